//! Settings for automatic failover: those of a node, and the configuration of a witness.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use figment::Figment;
use figment::providers::Format;
use meridian_deployment::toml_file::Toml;
use meridian_model::{NodeId, NodeName, Region};
use meridian_replication::PeerAddress;
use meridian_state::records::plans::{DEFAULT_AFTER_SECONDS, Terms};
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::checks::{check_distinct, check_own_members};
use super::{
    AuditSection, ConfigError, LogSection, MemberSection, MonitoringSection, NodeConfig,
    PeerSection, RaftSection, TlsSection,
};
use crate::node::peer_addresses;

/// `[[witnesses]]`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct WitnessSection {
    /// Name of the witness.
    #[schemars(with = "String")]
    pub name: Region,
    /// The nodes to connect to.
    pub members: Vec<MemberSection>,
}

/// `[failover]`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FailoverSection {
    /// The Region that takes over.
    #[schemars(with = "String")]
    pub standby: Region,
    /// A third Region, or one of the witnesses.
    #[schemars(with = "String")]
    pub witness: Region,
    /// How long this Region must be unreachable before the standby takes over.
    #[serde(default = "default_after_seconds")]
    pub after_seconds: u32,
    /// Acknowledges a shared change only once the standby has it.
    #[serde(default)]
    pub require_standby: bool,
}

const fn default_after_seconds() -> u32 {
    DEFAULT_AFTER_SECONDS
}

impl NodeConfig {
    /// Returns the plan of `[failover]`.
    pub(crate) fn first_plan(&self) -> Option<Terms> {
        self.failover.as_ref().map(|section| Terms {
            owner: self.node.region.clone(),
            standby: section.standby.clone(),
            witness: section.witness.clone(),
            after_seconds: section.after_seconds,
            requires_standby: section.require_standby,
        })
    }

    pub(crate) fn witness_addresses(&self) -> BTreeMap<Region, Vec<PeerAddress>> {
        self.witnesses.iter().map(|it| (it.name.clone(), peer_addresses(&it.members))).collect()
    }

    pub(super) fn check_failover(&self, check: &mut impl FnMut(bool, String)) {
        let mut parties: BTreeSet<&Region> =
            self.peer_regions.iter().map(|it| &it.region).collect();
        for WitnessSection { name, members } in &self.witnesses {
            let is_new = *name != self.node.region && parties.insert(name);
            check(
                is_new,
                format!("witnesses: {name} occurs twice, or is also the name of a Region"),
            );
            check(!members.is_empty(), format!("witnesses: {name} has no members"));
            check_distinct(members, &format!("witnesses {name}"), check);
        }
        // The names are checked when the plan begins. After that, a party may have been removed.
        if let Some(Err(mistake)) = self.first_plan().as_ref().map(Terms::check) {
            check(false, format!("failover: {mistake}"));
        }
    }
}

/// Configuration of a witness: the file that `meridian witness --config FILE` reads.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WitnessConfig {
    /// The file with these settings.
    #[serde(skip)]
    pub file: PathBuf,
    /// Identity of this node.
    pub witness: WitnessNodeSection,
    /// Listener for the Regions, and for the other nodes of the witness.
    pub peer: PeerSection,
    /// Certificates; those of the Region are those of the witness.
    pub tls: TlsSection,
    /// All nodes of the witness.
    pub members: Vec<MemberSection>,
    /// Listener for health checks and metrics.
    #[serde(default)]
    pub monitoring: MonitoringSection,
    /// Raft timing.
    #[serde(default)]
    pub raft: RaftSection,
    /// Location and retention of the audit trail.
    #[serde(default)]
    pub audit: AuditSection,
    /// Log format and filter.
    #[serde(default)]
    pub log: LogSection,
}

/// `[witness]`
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WitnessNodeSection {
    /// Name of the witness.
    pub name: Region,
    /// The node's number, 1 or more.
    pub id: u64,
    /// The node's data directory.
    pub data_dir: PathBuf,
}

impl WitnessConfig {
    /// Reads `file` and the environment; relative paths become relative to the folder of the file.
    ///
    /// # Errors
    /// Names the file, the setting and the expected value.
    pub fn load(file: &Path) -> Result<Self, ConfigError> {
        let mut config: Self = read_instead_of::<_, NodeConfig>(file, "node")?;
        file.clone_into(&mut config.file);
        let folder = file.parent().unwrap_or(Path::new("."));
        let paths = config.tls.paths().into_iter().chain(&mut config.audit.directory);
        for path in paths.chain([&mut config.witness.data_dir]) {
            *path = folder.join(&*path);
        }
        let mut mistakes = Vec::new();
        let mut check = |is_right: bool, text: String| {
            mistakes.extend((!is_right).then(|| format!("- {text}")));
        };
        check_own_members(config.witness.id, &config.peer, &config.members, &mut check);
        config.raft.check(&mut check);
        config.audit.check(&mut check);
        check(
            config.audit.s3.is_none(),
            "audit.s3: a witness can't ship its audit trail".to_owned(),
        );
        super::require_none(file, mistakes)?;
        Ok(config)
    }

    /// Returns the files that a start reads.
    pub(crate) fn into_needed_files(mut self) -> BTreeSet<PathBuf> {
        self.tls.paths().into_iter().map(std::mem::take).collect()
    }

    /// Returns the name of the node.
    #[must_use]
    pub fn name(&self) -> NodeName {
        NodeName { region: self.witness.name.clone(), node: NodeId(self.witness.id) }
    }

    pub(crate) fn member_addresses(&self) -> BTreeMap<NodeId, String> {
        self.members.iter().map(|member| (NodeId(member.id), member.address.clone())).collect()
    }
}

/// The configuration of a node or of a witness, for commands that accept both.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub enum AnyConfig {
    /// A file without the section `[witness]`.
    Node(Box<NodeConfig>),
    /// A file with it.
    Witness(Box<WitnessConfig>),
}

impl AnyConfig {
    /// Reads `file` and the environment.
    ///
    /// # Errors
    /// Names the file, the setting and the expected value.
    pub fn load(file: &Path) -> Result<Self, ConfigError> {
        if file.is_file() && Figment::from(Toml::file_exact(file)).contains("witness") {
            return Ok(Self::Witness(Box::new(WitnessConfig::load(file)?)));
        }
        Ok(Self::Node(Box::new(NodeConfig::load(file)?)))
    }
}

/// Reads the settings `T`. If the file has those of `Other`, the error names its command.
pub(super) fn read_instead_of<T: DeserializeOwned, Other: DeserializeOwned>(
    file: &Path,
    command: &str,
) -> Result<T, ConfigError> {
    super::reading::read(file).map_err(|error| {
        let hint = format!("- this file configures a {command}; run it with `meridian {command}`");
        match super::reading::read::<Other>(file) {
            Ok(_) => ConfigError::Load { file: file.to_owned(), mistakes: vec![hint] },
            Err(_) => error,
        }
    })
}
