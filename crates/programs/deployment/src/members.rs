//! The files of a new node, and the lists of nodes in all configurations. Comments and other
//! settings stay as they are.

use std::collections::BTreeMap;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};

use meridian_model::{NodeId, NodeName, Region};
use meridian_system::private_files::ownership::IGNORE_FILE;
use meridian_system::private_files::{FileError, read_bytes, read_text, replace_keeping_old};
use toml_edit::{DocumentMut, Item, Table, TomlError, value};

use crate::api_authority::{self, ApiAuthority};
use crate::backups::BUCKET_CREDENTIALS;
use crate::certificates::issue_node;
use crate::error::{DeploymentError, Result};
use crate::folder::Deployment;
use crate::generated::Generated;
use crate::parse_errors::without_content;

pub(crate) const CONFIGURATION: &str = "meridian.toml";
/// The files that are the same on all nodes of a Region.
const SHARED: [&str; 6] =
    ["ca.pem", "region.pem", "region.key", "root.key", "recovery.pub", BUCKET_CREDENTIALS];

/// Peer addresses by the number of the node.
pub type Members = BTreeMap<u64, String>;

/// A section in which a node's configuration lists other groups and their nodes.
#[derive(Clone, Copy)]
pub(crate) struct GroupList {
    section: &'static str,
    /// The setting with the name of a group.
    name: &'static str,
}

impl GroupList {
    pub(crate) const REGIONS: Self = Self { section: "peer_regions", name: "region" };
    pub(crate) const WITNESSES: Self = Self { section: "witnesses", name: "name" };

    /// Adds `group` to the configuration in `folder`, or updates its nodes.
    pub(crate) fn insert(self, folder: &Path, group: &Region, members: &Members) -> Result<()> {
        edit(folder, |configuration| {
            if self.update(configuration, group, members)? {
                return Ok(());
            }
            let listed = configuration.remove(self.section).map(Item::into_array_of_tables);
            let mut groups = listed.and_then(std::result::Result::ok).unwrap_or_default();
            let name = (self.name, value(group.as_str()));
            groups.push(Table::from_iter([name, ("members", inline_list(members)?)]));
            configuration[self.section] = Item::ArrayOfTables(groups);
            Ok(())
        })
        .map(drop)
    }

    /// Updates the nodes of `group`. Returns false if the configuration doesn't list the group.
    fn update(
        self,
        configuration: &mut DocumentMut,
        group: &Region,
        members: &Members,
    ) -> Result<bool> {
        let is_it =
            |listed: &Item| listed.get(self.name).and_then(Item::as_str) == Some(group.as_str());
        let index = configuration.get(self.section).and_then(|list| elements(list).position(is_it));
        let Some(index) = index else { return Ok(false) };
        configuration[self.section][index]["members"] = inline_list(members)?;
        Ok(true)
    }
}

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
            edit(&node.folder, |configuration| {
                if node.name.region == *region && members.contains_key(&node.name.node.0) {
                    configuration["members"] = list(members)?;
                }
                GroupList::REGIONS.update(configuration, region, members).map(drop)
            })?;
        }
        Ok(())
    }
}

/// Changes the configuration in `folder`, and returns whether it differs now. A retry leaves the
/// file and its `.old` copy alone.
pub(crate) fn edit(
    folder: &Path,
    change: impl FnOnce(&mut DocumentMut) -> Result<()>,
) -> Result<bool> {
    let mut configuration = parse(folder)?;
    let before = configuration.to_string();
    change(&mut configuration)?;
    let after = configuration.to_string();
    if after != before {
        replace_keeping_old(&folder.join(CONFIGURATION), after.as_bytes())?;
    }
    Ok(after != before)
}

/// Returns the elements of a list, whether it is written with `[[...]]` or inline.
fn elements(list: &Item) -> impl Iterator<Item = &Item> {
    (0..).map_while(|index: usize| list.get(index))
}

pub(crate) fn parse(folder: &Path) -> Result<DocumentMut> {
    let file = folder.join(CONFIGURATION);
    let configuration: DocumentMut = read_text(&file)?.parse().map_err(|error: TomlError| {
        let mistake = without_content(&error.to_string());
        DeploymentError::InvalidConfiguration { file: file.clone(), mistake }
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

fn inline_list(members: &Members) -> Result<Item> {
    let mut list = list(members)?;
    list.make_value();
    Ok(list)
}

/// Writes files that have the same owner as the folder `model`.
fn write_like(model: &Path, folder: &Path, files: &[(&str, Vec<u8>)]) -> Result<()> {
    let owner = std::fs::metadata(model).map_err(FileError::during("reading", model))?;
    let give = |path: &Path| {
        chown(path, Some(owner.uid()), Some(owner.gid()))
            .map_err(FileError::during("changing the owner of", path))
    };
    Generated::NODE.prepare(folder)?;
    for (name, content) in files {
        replace_keeping_old(&folder.join(name), content)?;
        give(&folder.join(name))?;
    }
    give(&folder.join(IGNORE_FILE))?;
    Ok(give(folder)?)
}
