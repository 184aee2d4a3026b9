//! Errors of all operations on a deployment.

use std::io;
use std::path::{Path, PathBuf};

use meridian_crypto::RandomError;
use meridian_model::{NodeName, Region};
use meridian_pki::tls::TlsError;
use meridian_seals::SealError;
use meridian_storage::vault::VaultError;
use meridian_system::private_files::FileError;

use crate::parse_errors::describe;

pub(crate) type Result<T> = std::result::Result<T, DeploymentError>;

/// The error of a parser or of another crate, which callers only show.
pub type Cause = Box<dyn std::error::Error + Send + Sync>;

/// Reasons why a deployment cannot be created, read or changed.
#[derive(Debug, thiserror::Error)]
pub enum DeploymentError {
    /// Settings without a Region.
    #[error("a cluster needs at least one Region")]
    NoRegion,
    /// Settings without a node.
    #[error("--nodes-per-region: a Region needs at least one node")]
    NoNodes,
    /// Automatic failover was requested for one Region.
    #[error("automatic failover needs at least two Regions")]
    NoStandby,
    /// A witness would have another number of nodes than one or three.
    #[error("a witness must have either one node or three")]
    WitnessSize,
    /// A Region is named twice.
    #[error("--regions contains {0} twice")]
    RegionTwice(Region),
    /// The original of a key that existing nodes use is not in the folder.
    #[error(
        "{missing} is missing, but {region} already has nodes; put your copy back first, because a \
         new key wouldn't match theirs"
    )]
    OriginalMissing {
        /// The Region of the nodes.
        region: Region,
        /// The file.
        missing: PathBuf,
    },
    /// A new Region would have another home of identities than the existing ones.
    #[error("--regions must begin with {0}, the identity home of the existing nodes")]
    HomeNotFirst(Region),
    /// The new Regions would form a cluster of their own.
    #[error(
        "--regions must list the existing Regions too, such as {0}. For a separate cluster, choose \
         another --directory"
    )]
    SecondCluster(Region),
    /// The address of a node lacks its host or its port.
    #[error("--address gives {node} the address {address:?}; it must be HOST:PORT")]
    InvalidAddress {
        /// The node.
        node: NodeName,
        /// Its address.
        address: String,
    },
    /// Several nodes have this address.
    #[error("--address gives several nodes the address {0:?}; use {{region}} and {{node}} in it")]
    SharedAddress(String),
    /// A certificate cannot name this host.
    #[error(
        "{0:?} can't go into the API certificate: it must be a host name or an IP address, without \
         a port"
    )]
    InvalidApiName(String),
    /// A certificate cannot name this operator.
    #[error("an operator name must consist of 1 to 63 lowercase letters, digits and hyphens")]
    InvalidOperatorName,
    /// The number of a node does not fit into a configuration.
    #[error("{0} is too large for a node number")]
    NodeNumber(u64),
    /// The new node is not in the list of members.
    #[error("node {0} is not listed in [[members]]")]
    NoMember(u64),
    /// A root key would be created in plaintext, although nobody has asked for that.
    #[error(
        "root keys must be sealed, or anyone with a copy of a node's disk could read all your \
         keys. Create a passphrase, and store a copy somewhere safe:\n\n  \
         (umask 077; set -C; openssl rand -base64 24 > ~/meridian-passphrase)\n\n\
         Then add `--passphrase-file ~/meridian-passphrase` to this command. If the deployment \
         will only hold test data, add --danger-test-deployment instead"
    )]
    NoSeal,
    /// The backups of this new Region would never leave its own disks.
    #[error(
        "no other Region would store the backups of {0}, so it would lose all its keys with its \
         disks. Add one of these to the command:\n\n  \
         --backup-to /mnt/backups    (a directory on the nodes, mounted from another machine)\n  \
         --backup-to https://s3.eu-west-1.amazonaws.com/BUCKET    (any S3-compatible bucket)"
    )]
    NoBackups(Region),
    /// This Region would store backups, but is not part of the cluster.
    #[error("--backup-regions lists {0}, but --regions doesn't")]
    UnknownBackupRegion(Region),
    /// The backups would be among the data that they protect.
    #[error(
        "--backup-to is inside the data directory, so the backups would be lost together with the \
         data; choose a directory that is mounted from another machine"
    )]
    BackupsInDataDir,
    /// A new Region needs the seal of the existing ones, and its passphrase isn't available.
    #[error(
        "the existing root keys are sealed, so a new Region's must be too; pass the deployment's \
         current passphrase with --passphrase-file"
    )]
    PassphraseNeeded,
    /// The given passphrase is not that of the existing root keys.
    #[error(
        "--passphrase-file: this passphrase doesn't open any existing root key; pass the current \
         one, or change it first with `meridian deployment slot add passphrase`"
    )]
    OtherPassphrase,
    /// Two copies of a Region's root key differ.
    #[error("{0} may be a different root key from {1}; move the wrong one away")]
    DifferentRootKeys(PathBuf, PathBuf),
    /// Another process has locked the root key of this Region.
    #[error("another command is changing the root key of {0}; try again when it has finished")]
    RootKeyInUse(Region),
    /// New nodes need a setting that is neither recorded nor evident from the existing nodes.
    #[error(
        "this directory has no record of {0}, and the default wouldn't match its nodes; pass {0} \
         once, and later runs will reuse it"
    )]
    UnknownSetting(&'static str),
    /// The plain file of a root key cannot be opened or created.
    #[error("the root key of the Region")]
    RootKeyFile(#[source] VaultError),
    /// A protected root key cannot be opened.
    #[error("the root key of {region}")]
    RootKey {
        /// Its Region.
        region: Region,
        /// The reason.
        source: Cause,
    },
    /// The slots of a root key cannot be read.
    #[error(transparent)]
    SealFile(#[from] SealError),
    /// Both halves of a recovery key would be in the same file.
    #[error("the name of the private key file must not end in .pub")]
    RecoveryKeyName,
    /// A new file would replace this one.
    #[error("{0} already exists")]
    Exists(PathBuf),
    /// The folder lacks this certificate of the CA.
    #[error(
        "{0} is missing; --directory must be a directory created by `meridian deployment init`"
    )]
    NoDeployment(PathBuf),
    /// The deployment in this folder has no nodes.
    #[error("{0} contains no node configuration")]
    NoConfiguration(PathBuf),
    /// The deployment has no node whose files a new node could get.
    #[error("{directory} has no node in {region}")]
    UnknownRegion {
        /// Folder of the deployment.
        directory: PathBuf,
        /// The Region of the new node.
        region: Region,
    },
    /// The configuration of a node cannot be parsed.
    #[error("reading {file}: {mistake}")]
    InvalidConfiguration {
        /// The configuration.
        file: PathBuf,
        /// The mistake, without any content of the file.
        mistake: String,
    },
    /// The configurations of a Region's nodes don't agree on its members.
    #[error(
        "the configurations in {0} list different [[members]]; retry the last `meridian member` \
         command with --directory, or correct the lists"
    )]
    UnknownMembers(PathBuf),
    /// This configuration lacks a section.
    #[error("{0} lacks [node] or [peer]")]
    IncompleteConfiguration(PathBuf),
    /// The name of the cluster would change together with its CA.
    #[error(
        "add `cluster_id` to [tls] on every node before you replace the CA; config/region.toml \
         explains the setting"
    )]
    NoClusterId,
    /// The files of an authority are not usable.
    #[error("the CA in {file}")]
    Authority {
        /// Its certificate.
        file: PathBuf,
        /// The reason.
        source: TlsError,
    },
    /// A file of certificates is not PEM. The parser's error is left out: it can quote a key.
    #[error("not valid PEM")]
    NotPem,
    /// A certificate cannot be parsed.
    #[error("not a certificate")]
    NotCertificate(#[source] Cause),
    /// The owner of a file cannot be changed.
    #[error("changing the owner of {path} to {user}:{group}")]
    Owner {
        /// The file or folder.
        path: PathBuf,
        /// The new user.
        user: u32,
        /// The new group.
        group: u32,
        /// The error of the system.
        source: io::Error,
    },
    /// A file cannot be read or written.
    #[error(transparent)]
    File(#[from] FileError),
    /// A certificate cannot be issued.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// There are no random numbers.
    #[error(transparent)]
    Random(#[from] RandomError),
}

impl DeploymentError {
    pub(crate) fn invalid_configuration(file: &Path, error: &figment::Error) -> Self {
        Self::InvalidConfiguration { file: file.to_owned(), mistake: describe(error) }
    }
}
