//! Automatic failover in a deployment: the plans in the configurations, and the files of a witness.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use figment::Figment;
use figment::providers::Format;
use meridian_model::nodes::default_witness;
use meridian_model::{NodeId, NodeName, Region};
use meridian_pki::tls::ClusterCa;
use meridian_state::records::plans::{AFTER_SECONDS, InvalidTerms, Terms};
use meridian_system::private_files::replace;
use meridian_system::time_text::DurationArgument;
use serde::Deserialize;
use toml_edit::{Item, Table};

use crate::addresses::expand;
use crate::certificates::issue_node;
use crate::error::{DeploymentError, Result};
use crate::existing::{node_folders, regions_with_nodes};
use crate::folder::{Deployment, NodeFolder, folders};
use crate::generated::Generated;
use crate::members::{CONFIGURATION, Members, edit, parse};
use crate::new_files::create;
use crate::quoting::toml_string;
use crate::toml_file::Toml;

/// File name of the configuration of a witness.
pub const WITNESS_FILE: &str = "witness.toml";

/// The number of Regions from which they can be each other's witnesses.
pub(crate) const REGIONS_WITHOUT_WITNESS_MIN: usize = 3;
/// The section of a node's configuration with its Region's first plan.
const SECTION: &str = "failover";

/// The choices for the plans of a new cluster.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FailoverInit {
    /// Silence of a Region before a takeover.
    pub after_seconds: u32,
    /// Peer addresses of the nodes of a witness. Without any, two Regions get one node at the
    /// address of the template, and more Regions are each other's witnesses.
    pub witness_addresses: Vec<String>,
}

impl Default for FailoverInit {
    fn default() -> Self {
        Self { after_seconds: 15, witness_addresses: Vec::new() }
    }
}

/// The plans and the witness of a cluster.
#[derive(Clone, Debug, Default)]
pub struct FailoverLayout {
    /// One plan for each Region.
    pub plans: Vec<Terms>,
    /// The nodes of the witness with their addresses; empty if the Regions are the witnesses.
    pub witness: Vec<(NodeName, String)>,
}

/// Parses the silence before a takeover, such as `15s`, into seconds.
///
/// # Errors
/// A sentence about the valid values.
pub fn parse_after(text: &str) -> std::result::Result<u32, String> {
    let DurationArgument(time) = text.parse()?;
    let seconds = u32::try_from(time.as_millis().div_ceil(1_000)).ok();
    seconds.filter(|it| AFTER_SECONDS.contains(it)).ok_or_else(|| InvalidTerms::Silence.to_string())
}

impl FailoverInit {
    /// Returns whether these earlier choices still apply to `regions`. After a Region was removed,
    /// the others may lack a standby, or a witness that no operator has asked for.
    ///
    /// # Errors
    /// If `directory` cannot be read.
    pub fn applies_to(&self, directory: &Path, regions: &[Region]) -> Result<bool> {
        if regions.len() != 2 {
            return Ok(regions.len() > 2);
        }
        let has_witness_files = directory.join(default_witness().as_str()).is_dir();
        Ok(has_witness_files || !self.witness_addresses.is_empty() || awaits_witness(directory)?)
    }

    pub(crate) fn layout(&self, regions: &[Region], template: &str) -> Result<FailoverLayout> {
        if regions.len() < 2 {
            return Err(DeploymentError::NoStandby);
        }
        if ![0, 1, 3].contains(&self.witness_addresses.len()) {
            return Err(DeploymentError::WitnessSize);
        }
        let name = |node| NodeName { region: default_witness(), node: NodeId(node) };
        let mut witness: Vec<_> = (1..).map(name).zip(self.witness_addresses.clone()).collect();
        if witness.is_empty() && regions.len() < REGIONS_WITHOUT_WITNESS_MIN {
            witness.push((name(1), expand(template, &name(1))));
        }
        let party = witness.first().map(|(name, _)| &name.region);
        Ok(FailoverLayout { plans: Terms::ring(regions, party, self.after_seconds), witness })
    }
}

impl FailoverLayout {
    /// Returns the section `[[witnesses]]` for the nodes of all Regions.
    pub(crate) fn witness_section(&self) -> String {
        let Some((first, _)) = self.witness.first() else { return String::new() };
        format!("\n[[witnesses]]\nname = \"{}\"\n{}", first.region, self.members())
    }

    /// Returns the name and the nodes of the witness, if there is one.
    pub(crate) fn witness_members(&self) -> Option<(&Region, Members)> {
        let (first, _) = self.witness.first()?;
        let members = self.witness.iter().map(|(name, address)| (name.node.0, address.clone()));
        Some((&first.region, members.collect()))
    }

    fn members(&self) -> String {
        let mut text = "members = [\n".to_owned();
        for (name, address) in &self.witness {
            let address = toml_string(address);
            let _ = writeln!(text, "  {{ id = {}, address = {address} }},", name.node);
        }
        text + "]\n"
    }

    /// Returns the section `[failover]` for the nodes of `region`.
    pub(crate) fn plan_section(&self, region: &Region) -> String {
        let section = |Terms { standby, witness, after_seconds, .. }: &Terms| {
            format!(
                "\n[failover]\nstandby = \"{standby}\"\nwitness = \"{witness}\"\n\
                 after_seconds = {after_seconds}\n"
            )
        };
        self.plans.iter().filter(|terms| terms.owner == *region).map(section).collect()
    }

    /// Writes the files of a node of the witness, unless it has them.
    pub(crate) fn write_witness(
        &self,
        authority: &ClusterCa,
        node: &NodeFolder,
        cluster_id: &str,
        data_dir: &str,
    ) -> Result<()> {
        let NodeFolder { folder, name, address } = node;
        Generated::NODE.prepare(folder)?;
        if folder.join(WITNESS_FILE).exists() {
            return Ok(());
        }
        let own = issue_node(authority, name, address)?;
        let identity = authority.issue_region(&name.region)?;
        for (file, content) in [
            ("ca.pem", &authority.pem().cert_pem),
            ("node.pem", &own.cert_pem),
            ("node.key", &own.key_pem),
            ("region.pem", &identity.cert_pem),
            ("region.key", &identity.key_pem),
        ] {
            replace(&folder.join(file), content.as_bytes())?;
        }
        let port = address.rsplit_once(':').map_or("7700", |(_, port)| port);
        let text = format!(
            "# Made by `meridian deployment init`, for `meridian witness`.\n{}\n\
             [witness]\nname = \"{}\"\nid = {}\ndata_dir = {}\n\n\
             [peer]\nlisten = \"0.0.0.0:{port}\"\nadvertise = {}\n\n\
             [tls]\ncluster_id = {}\nca = \"ca.pem\"\n\
             certificate = \"node.pem\"\nkey = \"node.key\"\n\
             region_certificate = \"region.pem\"\nregion_key = \"region.key\"\n",
            self.members(),
            name.region,
            name.node,
            toml_string(data_dir),
            toml_string(address),
            toml_string(cluster_id),
        );
        create(&folder.join(WITNESS_FILE), text.as_bytes())
    }
}

/// Returns whether a run may have been interrupted before the witness's files, which come last.
fn awaits_witness(directory: &Path) -> Result<bool> {
    let Some(region) = regions_with_nodes(directory)?.pop() else { return Ok(true) };
    let Some(folder) = node_folders(directory, &region)?.pop() else { return Ok(true) };
    Ok(parse(&folder)?.contains_key("witnesses"))
}

/// Returns the section `[failover]` of the first node in `folders` that has a configuration. An
/// operator may have changed or deleted that section, and a Region's nodes must agree on it.
pub(crate) fn existing_plan_section(folders: &[PathBuf]) -> Result<Option<String>> {
    let Some(folder) = folders.iter().find(|it| it.join(CONFIGURATION).exists()) else {
        return Ok(None);
    };
    let configuration = parse(folder)?;
    let Some(plan) = configuration.get(SECTION).and_then(Item::as_table_like) else {
        return Ok(Some(String::new()));
    };
    let settings: Table = plan.iter().map(|(name, item)| (name, item.clone())).collect();
    Ok(Some(format!("\n[{SECTION}]\n{settings}")))
}

/// Deletes `[failover]` from the configurations of `regions`. Returns the files that had it.
pub(crate) fn remove_plans(directory: &Path, regions: &[Region]) -> Result<BTreeSet<PathBuf>> {
    let mut changed = BTreeSet::new();
    for region in regions {
        for folder in node_folders(directory, region)? {
            let has_changed = edit(&folder, |configuration| {
                configuration.remove(SECTION);
                Ok(())
            })?;
            changed.extend(has_changed.then(|| folder.join(CONFIGURATION)));
        }
    }
    Ok(changed)
}

impl Deployment {
    /// Returns the nodes of the witness.
    ///
    /// # Errors
    /// If the configuration of one cannot be read.
    pub fn witness_nodes(&self) -> Result<Vec<NodeFolder>> {
        let parent = self.directory.join(default_witness().as_str());
        let found = if parent.is_dir() { folders(&parent)? } else { Vec::new() };
        found
            .into_iter()
            .filter(|folder| folder.join(WITNESS_FILE).is_file())
            .map(witness_node)
            .collect()
    }
}

fn witness_node(folder: PathBuf) -> Result<NodeFolder> {
    let file = folder.join(WITNESS_FILE);
    let settings = Figment::from(Toml::file_exact(&file));
    let invalid = |error: figment::Error| DeploymentError::invalid_configuration(&file, &error);
    let region = settings.extract_inner("witness.name").map_err(invalid)?;
    let node = settings.extract_inner("witness.id").map_err(invalid)?;
    let address = settings.extract_inner("peer.advertise").map_err(invalid)?;
    Ok(NodeFolder { folder, name: NodeName { region, node }, address })
}
