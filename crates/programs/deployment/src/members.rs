//! The files of a new node, and the lists of nodes in all configurations. Comments and other
//! settings stay as they are.

use std::collections::BTreeMap;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};

use meridian_model::{NodeId, NodeName, Region};
use meridian_system::private_files::{
    FileError, private_folder, read_bytes, read_text, replace_keeping_old,
};
use toml_edit::{ArrayOfTables, DocumentMut, Item, Table, TomlError, value};

use crate::api_authority::{self, ApiAuthority};
use crate::certificates::issue_node;
use crate::error::{DeploymentError, Result};
use crate::folder::Deployment;

const CONFIGURATION: &str = "meridian.toml";
/// The files that are the same on all nodes of a Region.
const SHARED: [&str; 5] = ["ca.pem", "region.pem", "region.key", "root.key", "recovery.pub"];

/// Peer addresses by the number of the node.
pub type Members = BTreeMap<u64, String>;

impl Deployment {
    /// Creates or updates the folder of a node, which is among `members`.
    ///
    /// # Errors
    /// If the Region has no other member whose files could be copied, or a file cannot be written.
    pub fn prepare_node(&self, region: &Region, node: u64, members: &Members) -> Result<PathBuf> {
        let name = NodeName { region: region.clone(), node: NodeId(node) };
        let address = members.get(&node).ok_or(DeploymentError::NoMember(node))?;
        let current = self.nodes_of(region).filter(|it| members.contains_key(&it.name.node.0));
        let model = current.max_by_key(|it| it.name == name);
        let model = model.ok_or_else(|| DeploymentError::UnknownRegion {
            directory: self.directory.clone(),
            region: region.clone(),
        })?;
        let folder = model.folder.with_file_name(format!("node-{node}"));
        let mut configuration = parse(&model.folder)?;
        configuration["members"] = list(members)?;
        let mut files = Vec::new();
        if (&model.name, &model.address) != (&name, address) {
            let own = issue_node(&self.authority("ca")?, &name, address)?;
            files.push(("node.key", own.key_pem.clone().into_bytes()));
            files.push(("node.pem", own.cert_pem.clone().into_bytes()));
            if api_authority::has_certified(&model.folder) {
                let api =
                    ApiAuthority::load_or_make(&self.directory, &[])?.issue(&name, address)?;
                files.push(("api.key", api.key_pem.clone().into_bytes()));
                files.push(("api.pem", api.cert_pem.clone().into_bytes()));
            }
            let port = address.rsplit(':').next().unwrap_or_default();
            let any = if address.starts_with('[') { "[::]" } else { "0.0.0.0" };
            configuration["node"]["id"] = id(node)?;
            configuration["peer"]["advertise"] = value(address);
            configuration["peer"]["listen"] = value(format!("{any}:{port}"));
            configuration.remove("administrator");
        }
        for file in SHARED
            .into_iter()
            .filter(|it| model.folder.join(it).exists() && !folder.join(it).exists())
        {
            files.push((file, read_bytes(&model.folder.join(file))?));
        }
        // last: if the configuration exists, the other files do too
        files.push((CONFIGURATION, configuration.to_string().into_bytes()));
        write_like(&model.folder, &folder, &files)?;
        Ok(folder)
    }

    /// Lists `members` as the nodes of `region` in the configurations of all current nodes.
    ///
    /// # Errors
    /// Names the configuration that cannot be read or written.
    pub fn set_members(&self, region: &Region, members: &Members) -> Result<()> {
        for node in &self.nodes {
            let mut configuration = parse(&node.folder)?;
            if node.name.region == *region && members.contains_key(&node.name.node.0) {
                configuration["members"] = list(members)?;
            }
            let peers =
                configuration.get_mut("peer_regions").and_then(Item::as_array_of_tables_mut);
            for peer in peers.into_iter().flat_map(ArrayOfTables::iter_mut) {
                if peer.get("region").and_then(Item::as_str) == Some(region.as_str()) {
                    peer["members"] = list(members)?;
                    peer["members"].make_value();
                }
            }
            replace_keeping_old(
                &node.folder.join(CONFIGURATION),
                configuration.to_string().as_bytes(),
            )?;
        }
        Ok(())
    }
}

fn parse(folder: &Path) -> Result<DocumentMut> {
    let file = folder.join(CONFIGURATION);
    let configuration: DocumentMut = read_text(&file)?.parse().map_err(|error: TomlError| {
        DeploymentError::InvalidConfiguration { file: file.clone(), source: error.into() }
    })?;
    let has_table = |name: &str| configuration.get(name).is_some_and(Item::is_table_like);
    if !has_table("node") || !has_table("peer") {
        return Err(DeploymentError::IncompleteConfiguration(file));
    }
    Ok(configuration)
}

fn id(node: u64) -> Result<Item> {
    i64::try_from(node).map(value).map_err(|_| DeploymentError::NodeNumber(node))
}

fn list(members: &Members) -> Result<Item> {
    let member = |(node, address): (&u64, &String)| {
        Ok(Table::from_iter([("id", id(*node)?), ("address", value(address))]))
    };
    members.iter().map(member).collect::<Result<_>>().map(Item::ArrayOfTables)
}

/// Writes files that have the same owner as the folder `model`.
fn write_like(model: &Path, folder: &Path, files: &[(&str, Vec<u8>)]) -> Result<()> {
    let owner = std::fs::metadata(model).map_err(FileError::during("reading", model))?;
    let give = |path: &Path| {
        chown(path, Some(owner.uid()), Some(owner.gid()))
            .map_err(FileError::during("changing the owner of", path))
    };
    private_folder(folder)?;
    for (name, content) in files {
        replace_keeping_old(&folder.join(name), content)?;
        give(&folder.join(name))?;
    }
    Ok(give(folder)?)
}
