//! The arguments of `deployment init`, which the deployment records so that a later run reuses
//! them. The hosts for API certificates have their own files, because a renewal can change them.
//!
//! Always true: the record contains no secret, and a setting that existing nodes don't reveal is
//! unknown instead of having its default.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use figment::Figment;
use figment::providers::Format;
use meridian_model::{AccountId, Region};
use meridian_system::private_files::{FileError, replace};
use serde::Deserialize;
use serde::de::IgnoredAny;
use toml_edit::{Array, DocumentMut, Item, Table, value};

use crate::addresses::expand;
use crate::backups::Backups;
use crate::error::{DeploymentError, Result};
use crate::existing::regions_with_nodes;
use crate::failover::{FailoverInit, REGIONS_WITHOUT_WITNESS_MIN};
use crate::folder::{Deployment, NodeFolder};
use crate::generated::Generated;
use crate::members::CONFIGURATION;
use crate::toml_file::Toml;

/// File name of the record, in the folder of the CA.
pub(crate) const RECORD: &str = "arguments.toml";
const HEADING: &str = "# The arguments of `meridian deployment init`. Later runs reuse them.\n";
pub(crate) const DEFAULT_ADDRESS: &str = "node-{node}.{region}:7700";
const DEFAULT_DATA_DIR: &str = "/var/lib/meridian";
const DEFAULT_ACCOUNT: &str = "000000000000";
const DEFAULT_NODES: u64 = 3;

/// The choices that apply to new nodes.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    /// Nodes in each Region.
    pub nodes_per_region: u64,
    /// Peer address of a node; `{region}` and `{node}` are replaced. `None` if it is unknown.
    pub address: Option<String>,
    /// Data folder on the nodes. `None` if it is unknown.
    pub data_dir: Option<String>,
    /// Account of the administrator's access key.
    pub account: AccountId,
    /// User and group that own the files of the nodes.
    pub owner: Option<(u32, u32)>,
    /// Absolute path of the file from which the passphrase of the root keys was read.
    pub passphrase_file: Option<PathBuf>,
    /// True if the operator has asked for root keys in plaintext.
    pub danger_test_deployment: bool,
    /// True if forced changes need the signature of an operator.
    pub require_signed_promotions: bool,
    /// The address on which new nodes listen for operators.
    pub admin_listen: Option<SocketAddr>,
    /// True if new nodes serve plain HTTP, to clients on their own machine.
    pub plain_http: bool,
    /// The choices for automatic failover.
    pub failover: Option<FailoverInit>,
    /// The choices for backups.
    #[serde(default)]
    pub backups: Backups,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            nodes_per_region: DEFAULT_NODES,
            address: Some(DEFAULT_ADDRESS.to_owned()),
            data_dir: Some(DEFAULT_DATA_DIR.to_owned()),
            account: DEFAULT_ACCOUNT.parse().expect("it has twelve digits"),
            owner: None,
            passphrase_file: None,
            danger_test_deployment: false,
            require_signed_promotions: false,
            admin_listen: None,
            plain_http: false,
            failover: None,
            backups: Backups::default(),
        }
    }
}

impl Settings {
    /// Returns the recorded settings of the deployment in `directory`. Without a record, they are
    /// those that its nodes have, or the defaults if there are no nodes.
    ///
    /// # Errors
    /// If the record or a configuration is not valid.
    pub fn of(directory: &Path) -> Result<Self> {
        let record = directory.join("ca").join(RECORD);
        if record.exists() {
            return read(&record);
        }
        match Deployment::open(directory) {
            Ok(deployment) => Self::of_nodes(&deployment),
            Err(DeploymentError::NoDeployment(_) | DeploymentError::NoConfiguration(_)) => {
                Ok(Self::default())
            }
            Err(error) => Err(error),
        }
    }

    /// Returns the same, with the defaults that a new deployment gets for these Regions.
    ///
    /// # Errors
    /// Those of [`Self::of`].
    pub fn for_regions(directory: &Path, regions: &[Region]) -> Result<Self> {
        let mut settings = Self::of(directory)?;
        // A cluster may be running even if its nodes' files have been moved elsewhere.
        let has_run = [RECORD, "admin.id"].iter().any(|it| directory.join("ca").join(it).exists());
        let is_new = !has_run && regions_with_nodes(directory)?.is_empty();
        if is_new && regions.len() >= REGIONS_WITHOUT_WITNESS_MIN {
            settings.failover = Some(FailoverInit::default());
        }
        Ok(settings)
    }

    fn of_nodes(deployment: &Deployment) -> Result<Self> {
        let configuration = |node: &NodeFolder| read(&node.folder.join(CONFIGURATION));
        let nodes: Vec<Configured> =
            deployment.nodes().iter().map(configuration).collect::<Result<_>>()?;
        let has_default_address =
            |node: &NodeFolder| node.address == expand(DEFAULT_ADDRESS, &node.name);
        let accounts = nodes.iter().flat_map(|node| &node.console.cluster_accounts);
        let administrators = nodes.iter().filter_map(|node| node.administrator.as_ref());
        let account =
            administrators.map(|section| &section.account).chain(accounts).next().copied();
        let sizes = nodes.iter().map(|node| node.members.len() as u64).filter(|size| *size > 0);
        let defaults = Self::default();
        Ok(Self {
            nodes_per_region: sizes.min().unwrap_or(1),
            address: defaults
                .address
                .filter(|_| deployment.nodes().iter().all(has_default_address)),
            data_dir: common(nodes.iter().map(|node| node.node.data_dir.clone())),
            account: account.unwrap_or(defaults.account),
            owner: separate_owner(deployment)?,
            passphrase_file: None,
            danger_test_deployment: false,
            require_signed_promotions: nodes.iter().any(|node| node.admin.require_approvals),
            admin_listen: common(nodes.iter().map(|node| node.admin.listen)),
            plain_http: nodes.iter().all(|node| node.api.tls_certificate.is_none()),
            failover: failover_of(deployment, &nodes)?,
            backups: backups_of(&nodes),
        })
    }

    /// Records the settings in the deployment in `directory`.
    ///
    /// # Errors
    /// Names the file.
    pub fn record(&self, directory: &Path) -> Result<()> {
        let folder = directory.join("ca");
        Generated::AUTHORITY.prepare(&folder)?;
        Ok(replace(&folder.join(RECORD), format!("{HEADING}{}", self.document()).as_bytes())?)
    }

    fn document(&self) -> DocumentMut {
        let Self {
            nodes_per_region,
            address,
            data_dir,
            account,
            owner,
            passphrase_file,
            danger_test_deployment,
            require_signed_promotions,
            admin_listen,
            plain_http,
            failover,
            backups,
        } = self;
        let ids = |(user, group): (u32, u32)| Array::from_iter([user, group].map(i64::from));
        let plans = |FailoverInit { after_seconds, witness_addresses }: &FailoverInit| {
            Item::Table(Table::from_iter([
                ("after_seconds", value(i64::from(*after_seconds))),
                ("witness_addresses", value(Array::from_iter(witness_addresses))),
            ]))
        };
        let settings = [
            ("nodes_per_region", i64::try_from(*nodes_per_region).ok().map(value)),
            ("address", address.as_ref().map(value)),
            ("data_dir", data_dir.as_ref().map(value)),
            ("account", Some(value(account.to_string()))),
            ("owner", owner.map(ids).map(value)),
            ("passphrase_file", passphrase_file.as_deref().and_then(Path::to_str).map(value)),
            ("danger_test_deployment", Some(value(*danger_test_deployment))),
            ("require_signed_promotions", Some(value(*require_signed_promotions))),
            ("admin_listen", admin_listen.map(|address| value(address.to_string()))),
            ("plain_http", Some(value(*plain_http))),
            ("failover", failover.as_ref().map(plans)),
            ("backups", backups.record()),
        ];
        let present = settings.into_iter().filter_map(|(name, item)| Some((name, item?)));
        present.collect::<Table>().into()
    }
}

/// The parts of a node's configuration that come from the settings.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Configured {
    node: Node,
    api: Api,
    admin: Admin,
    console: Console,
    members: Vec<IgnoredAny>,
    administrator: Option<Administrator>,
    failover: Option<Plan>,
    backup: Backup,
}

#[derive(Default, Deserialize)]
struct Backup {
    regions: Option<Vec<Region>>,
}

#[derive(Default, Deserialize)]
struct Node {
    data_dir: Option<String>,
}

#[derive(Default, Deserialize)]
struct Api {
    tls_certificate: Option<IgnoredAny>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Admin {
    listen: Option<SocketAddr>,
    require_approvals: bool,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Console {
    cluster_accounts: Vec<AccountId>,
}

#[derive(Deserialize)]
struct Administrator {
    account: AccountId,
}

#[derive(Deserialize)]
struct Plan {
    after_seconds: Option<u32>,
}

fn read<T: for<'de> Deserialize<'de>>(file: &Path) -> Result<T> {
    let parsed = Figment::from(Toml::file_exact(file)).extract();
    parsed.map_err(|error| DeploymentError::invalid_configuration(file, &error))
}

/// Returns the value that all nodes have.
fn common<T: PartialEq>(mut values: impl Iterator<Item = Option<T>>) -> Option<T> {
    let first = values.next()?;
    values.all(|other| other == first).then_some(first)?
}

/// Returns the owner of the nodes' files, unless that is whoever has created the deployment.
fn separate_owner(deployment: &Deployment) -> Result<Option<(u32, u32)>> {
    let owner = |path: &Path| {
        let found = path.metadata().map_err(FileError::during("reading", path))?;
        Ok::<_, FileError>((found.uid(), found.gid()))
    };
    let of_nodes = owner(&deployment.nodes()[0].folder)?;
    Ok((of_nodes != owner(&deployment.authority_file("ca.pem"))?).then_some(of_nodes))
}

/// If the existing nodes limit the Regions that store their backups, new ones get the same limit.
fn backups_of(nodes: &[Configured]) -> Backups {
    let lists: Vec<_> = nodes.iter().filter_map(|node| node.backup.regions.as_ref()).collect();
    let allowed: BTreeSet<_> = lists.iter().copied().flatten().cloned().collect();
    Backups { to: None, regions: (!lists.is_empty()).then(|| allowed.into_iter().collect()) }
}

fn failover_of(deployment: &Deployment, nodes: &[Configured]) -> Result<Option<FailoverInit>> {
    let witness_addresses: Vec<_> =
        deployment.witness_nodes()?.into_iter().map(|node| node.address).collect();
    let regions: BTreeSet<_> = deployment.nodes().iter().map(|node| &node.name.region).collect();
    let plan = nodes.iter().find_map(|node| node.failover.as_ref());
    let are_regions_witnesses = plan.is_some() && regions.len() >= REGIONS_WITHOUT_WITNESS_MIN;
    if witness_addresses.is_empty() && !are_regions_witnesses {
        return Ok(None);
    }
    let after_seconds = plan.and_then(|plan| plan.after_seconds);
    let after_seconds = after_seconds.unwrap_or(FailoverInit::default().after_seconds);
    Ok(Some(FailoverInit { after_seconds, witness_addresses }))
}
