//! Files of a new cluster: its CA, certificates, root keys, the first administrator's access key,
//! and the configuration of each node.
//!
//! Another run adds the missing files. It changes existing configurations only to list a new Region
//! or witness in them, to redirect their backups or to turn off automatic failover, and existing
//! root keys only to seal those that are in plaintext.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use meridian_crypto::random;
use meridian_model::{NodeId, NodeName, Region};
use meridian_pki::tls::ClusterCa;
use meridian_system::private_files::{FileError, read_text, replace};
use toml_edit::DocumentMut;

use crate::addresses::{expand, is_host_and_port};
use crate::api_authority::{self, ApiAuthority};
use crate::backups::Backups;
use crate::certificates::{cluster_id, issue_node, load_or_make_ca, load_or_make_pem};
use crate::error::{DeploymentError, Result};
use crate::failover::{FailoverLayout, WITNESS_FILE, existing_plan_section, remove_plans};
use crate::folder::NodeFolder;
use crate::generated::Generated;
use crate::members::{CONFIGURATION, GroupList, Members, edit};
use crate::new_files::{create, read_or_create};
use crate::quoting::toml_string;
use crate::recovery_key::load_or_make_recovery_key;
use crate::region_files::RegionFiles;
use crate::sealing::{SealChoice, seal_root_keys};
use crate::settings::{DEFAULT_ADDRESS, Settings};
use crate::{existing, gateway_files};

/// Arguments of `meridian deployment init`.
#[derive(Debug)]
pub struct ClusterInit {
    /// Folder of the deployment.
    pub directory: PathBuf,
    /// The Regions; the first one is the home Region of identities.
    pub regions: Vec<Region>,
    /// The choices for new nodes, which are recorded for later runs.
    pub settings: Settings,
    /// The choices for backups that were made in this run. They apply to existing nodes too.
    pub backup_changes: Backups,
    /// True if this run turns off automatic failover. That applies to existing nodes too.
    pub ends_failover: bool,
    /// The protection of the root keys.
    pub seal: SealChoice,
    /// More hosts for the API certificates; `{region}` and `{node}` are replaced.
    pub api_names: Vec<String>,
    /// The hosts of a gateway; without any, it gets no certificate.
    pub gateway_names: Vec<String>,
}

/// The result of [`ClusterInit::run`].
#[derive(Debug)]
pub struct Initialized {
    /// Files that existing nodes lack, and that must be copied from another node of their Region.
    pub files_to_copy: Vec<PathBuf>,
    /// The existing configurations in which a new Region or witness was listed.
    pub changed_configurations: BTreeSet<PathBuf>,
    /// The existing configurations whose backups have another destination now.
    pub redirected_backups: BTreeSet<PathBuf>,
    /// The existing configurations that no longer have a failover plan.
    pub removed_plans: BTreeSet<PathBuf>,
    /// The existing Regions whose root keys were in plaintext, and are sealed now.
    pub sealed: Vec<Region>,
    /// The plans and the witness.
    pub failover: FailoverLayout,
    /// True if an operator must begin the plans: they need a signature, or the configurations
    /// existed before.
    pub needs_enabling: bool,
}

/// Name of the operator of a new cluster.
pub(crate) const OPERATOR: &str = "admin";

/// The access key of the first administrator.
#[derive(Clone)]
struct AdminKey {
    id: String,
    secret: String,
}

/// The nodes that the configurations list, and the plans.
struct Layout {
    /// The current nodes of each Region.
    members: BTreeMap<Region, Members>,
    /// The Regions that have no files yet.
    new_regions: Vec<Region>,
    failover: FailoverLayout,
}

impl ClusterInit {
    /// Creates the missing files.
    ///
    /// # Errors
    /// Names the file or folder.
    pub fn run(&self) -> Result<Initialized> {
        if self.regions.is_empty() {
            return Err(DeploymentError::NoRegion);
        }
        if self.settings.nodes_per_region == 0 {
            return Err(DeploymentError::NoNodes);
        }
        let failover = self.settings.failover.as_ref();
        let failover = failover.map(|init| init.layout(&self.regions, self.address_pattern()));
        let failover = failover.transpose()?.unwrap_or_default();
        self.check_names(&failover)?;
        gateway_files::hosts(&self.gateway_names)?;
        existing::check(&self.directory, &self.regions)?;
        let layout = self.layout(failover)?;
        self.check_settings_are_known(&layout)?;
        self.check_folders(&layout)?;
        let passphrase = self.seal.passphrase_for(&self.directory, &self.regions)?;
        self.check_backups(&layout)?;
        let sealed = match &self.seal {
            SealChoice::Passphrase(given) => seal_root_keys(&self.directory, given)?,
            SealChoice::Plaintext | SealChoice::AsBefore { .. } => Vec::new(),
        };
        // Before the record, because a retry would not know that failover had been on.
        let regions_without_plans = if self.ends_failover { &self.regions[..] } else { &[] };
        let removed_plans = remove_plans(&self.directory, regions_without_plans)?;
        self.settings.record(&self.directory)?;
        Generated::ADMINISTRATOR.prepare(&self.directory.join("admin"))?;
        let authority_folder = self.directory.join("ca");
        let authority = load_or_make_ca(&authority_folder)?;
        let admin = self.load_or_make_admin(&authority_folder)?;
        self.write_operator(&authority)?;
        let load =
            |region| RegionFiles::load_or_make(&authority, &authority_folder, region, passphrase);
        let region_files = self.regions.iter().map(load).collect::<Result<Vec<_>>>()?;
        // Before its nodes get files, because a Region or witness is no longer new after that.
        let changed_configurations = self.list_new_groups(&layout)?;
        let redirected_backups = self.redirect_backups()?;
        let mut files_to_copy = Vec::new();
        let mut needs_enabling = false;
        for (region, shared) in self.regions.iter().zip(&region_files) {
            for (node, address) in self.nodes_with_files(region, &layout) {
                let name = NodeName { region: region.clone(), node: NodeId(node) };
                let node = NodeFolder { folder: self.folder_of(&name), name, address };
                Generated::NODE.prepare(&node.folder)?;
                if !node.folder.join(CONFIGURATION).exists() {
                    self.write_node(&authority, shared, &admin, &node, &layout)?;
                }
                self.complete_node(&authority, &node)?;
                let text = read_text(&node.folder.join(CONFIGURATION))?;
                needs_enabling |=
                    self.settings.failover.is_some() && !text.contains("\n[failover]");
                files_to_copy.extend(files_to_copy_into(&node.folder));
            }
        }
        let failover = layout.failover;
        for (name, address) in failover.witness.iter().cloned() {
            let node = NodeFolder { folder: self.folder_of(&name), name, address };
            let cluster_id = self.cluster_id(&authority)?;
            failover.write_witness(&authority, &node, &cluster_id, self.data_dir())?;
            self.change_owner(&node.folder)?;
        }
        if !self.gateway_names.is_empty() {
            gateway_files::write(&self.directory, &self.gateway_names)?;
            self.change_owner(&gateway_files::folder(&self.directory))?;
        }
        Ok(Initialized {
            files_to_copy,
            changed_configurations,
            redirected_backups,
            removed_plans,
            sealed,
            failover,
            needs_enabling,
        })
    }

    /// Checks that each new Region survives the loss of its disks. Existing Regions that don't are
    /// left running, and their status shows a risk.
    fn check_backups(&self, layout: &Layout) -> Result<()> {
        let Settings { backups, data_dir, danger_test_deployment, .. } = &self.settings;
        self.backup_changes.check(&self.regions, data_dir.as_deref())?;
        if *danger_test_deployment {
            return Ok(());
        }
        let mut new_regions = layout.new_regions.iter();
        new_regions.try_for_each(|region| backups.require_destination(region, &self.regions))
    }

    /// Writes this run's choices for backups into the existing configurations. Returns those that
    /// have changed.
    fn redirect_backups(&self) -> Result<BTreeSet<PathBuf>> {
        let mut changed = BTreeSet::new();
        if self.backup_changes.is_empty() {
            return Ok(changed);
        }
        for region in &self.regions {
            for folder in existing::node_folders(&self.directory, region)? {
                let has_changed = edit(&folder, |configuration| {
                    self.backup_changes.write(configuration, region, &self.regions);
                    Ok(())
                })?;
                changed.extend(has_changed.then(|| folder.join(CONFIGURATION)));
            }
        }
        Ok(changed)
    }

    /// Checks that no new node would get a default in place of an unknown setting.
    fn check_settings_are_known(&self, layout: &Layout) -> Result<()> {
        let Settings { address, data_dir, failover, .. } = &self.settings;
        let is_new = |name: &NodeName| {
            let folder = self.folder_of(name);
            !folder.join(CONFIGURATION).exists() && !folder.join(WITNESS_FILE).exists()
        };
        let takes_pattern = |name: &NodeName| match layout.members.get(&name.region) {
            Some(members) => {
                layout.new_regions.contains(&name.region) || !members.contains_key(&name.node.0)
            }
            None => failover.as_ref().is_some_and(|settings| settings.witness_addresses.is_empty()),
        };
        let new: Vec<_> = self.names_with_files(layout).into_iter().filter(is_new).collect();
        if address.is_none() && new.iter().any(takes_pattern) {
            return Err(DeploymentError::UnknownSetting("--address"));
        }
        if data_dir.is_none() && !new.is_empty() {
            return Err(DeploymentError::UnknownSetting("--data-dir"));
        }
        Ok(())
    }

    /// Checks all folders for files of the user's that are in the way, before any is written to.
    fn check_folders(&self, layout: &Layout) -> Result<()> {
        let authority = self.directory.join("ca");
        Generated::AUTHORITY.check(&authority)?;
        Generated::ADMINISTRATOR.check(&self.directory.join("admin"))?;
        for region in &self.regions {
            Generated::REGION.check(&authority.join(region.as_str()))?;
        }
        for name in self.names_with_files(layout) {
            Generated::NODE.check(&self.folder_of(&name))?;
        }
        if !self.gateway_names.is_empty() {
            gateway_files::check(&self.directory, &self.gateway_names)?;
        }
        Ok(())
    }

    /// Returns all nodes that have files after this run, including those of the witness.
    fn names_with_files(&self, layout: &Layout) -> Vec<NodeName> {
        let mut names: Vec<_> =
            layout.failover.witness.iter().map(|(name, _)| name.clone()).collect();
        for region in &self.regions {
            let nodes = self.nodes_with_files(region, layout).into_keys();
            names.extend(nodes.map(|node| NodeName { region: region.clone(), node: NodeId(node) }));
        }
        names
    }

    /// While the pattern is unknown, no node gets an address from it.
    fn address_pattern(&self) -> &str {
        self.settings.address.as_deref().unwrap_or(DEFAULT_ADDRESS)
    }

    /// While the folder is unknown, no configuration is written.
    fn data_dir(&self) -> &str {
        self.settings.data_dir.as_deref().unwrap_or_default()
    }

    /// Takes the nodes of existing Regions from their files, because members may have changed.
    fn layout(&self, failover: FailoverLayout) -> Result<Layout> {
        let mut layout = Layout { members: BTreeMap::new(), new_regions: Vec::new(), failover };
        let mut names = self.regions.iter().flat_map(|region| self.names_in(region));
        let is_complete = names.all(|name| self.folder_of(&name).join(CONFIGURATION).exists());
        for region in &self.regions {
            let existing = match existing::members(&self.directory, region) {
                // Only a new configuration needs the list.
                Err(DeploymentError::UnknownMembers(_)) if is_complete => {
                    Some(self.requested_nodes(region))
                }
                found => found?,
            };
            layout.new_regions.extend(existing.is_none().then(|| region.clone()));
            let members = existing.unwrap_or_else(|| self.requested_nodes(region));
            layout.members.insert(region.clone(), members);
        }
        Ok(layout)
    }

    fn requested_nodes(&self, region: &Region) -> Members {
        self.names_in(region).map(|name| (name.node.0, self.address_of(&name))).collect()
    }

    /// Returns the current nodes of `region`, and the requested ones with higher numbers.
    fn nodes_with_files(&self, region: &Region, layout: &Layout) -> Members {
        let mut nodes = layout.members[region].clone();
        let last = nodes.keys().copied().max().unwrap_or_default();
        nodes.extend(self.requested_nodes(region).into_iter().filter(|(node, _)| *node > last));
        nodes
    }

    /// Lists new Regions and a new witness in the existing configurations. Returns those files.
    fn list_new_groups(&self, layout: &Layout) -> Result<BTreeSet<PathBuf>> {
        let region = |region| (GroupList::REGIONS, region, layout.members[region].clone());
        let mut groups: Vec<_> = layout.new_regions.iter().map(region).collect();
        let lacks_files = |name| !self.folder_of(name).join(WITNESS_FILE).exists();
        if layout.failover.witness.iter().all(|(name, _)| lacks_files(name))
            && let Some((witness, members)) = layout.failover.witness_members()
        {
            groups.push((GroupList::WITNESSES, witness, members));
        }
        let mut changed = BTreeSet::new();
        for region in &self.regions {
            for folder in existing::node_folders(&self.directory, region)? {
                for (list, group, members) in &groups {
                    list.insert(&folder, group, members)?;
                    changed.insert(folder.join(CONFIGURATION));
                }
            }
        }
        Ok(changed)
    }

    /// Checks that Regions and addresses are unique: nodes connect to each other by address.
    fn check_names(&self, failover: &FailoverLayout) -> Result<()> {
        let mut regions: BTreeSet<_> = failover.witness.iter().map(|(it, _)| &it.region).collect();
        for region in &self.regions {
            if !regions.insert(region) {
                return Err(DeploymentError::RegionTwice(region.clone()));
            }
        }
        let mut addresses = BTreeSet::new();
        let names = self.regions.iter().flat_map(|region| self.names_in(region));
        let nodes = names.map(|name| (name.clone(), self.address_of(&name)));
        for (name, address) in nodes.chain(failover.witness.clone()) {
            if !is_host_and_port(&address) {
                return Err(DeploymentError::InvalidAddress { node: name, address });
            }
            if !self.settings.plain_http {
                api_authority::hosts(&name, &address, &self.api_names)?;
            }
            if !addresses.insert(address.clone()) {
                return Err(DeploymentError::SharedAddress(address));
            }
        }
        Ok(())
    }

    fn load_or_make_admin(&self, authority_folder: &Path) -> Result<AdminKey> {
        let id = read_or_create(&authority_folder.join("admin.id"), new_access_key_id)?;
        let secret = read_or_create(&authority_folder.join("admin.secret"), new_secret)?;
        let admin = AdminKey { id, secret };
        let credentials = self.directory.join("admin/credentials");
        if !credentials.exists() {
            let AdminKey { id, secret } = &admin;
            let text =
                format!("[default]\naws_access_key_id = {id}\naws_secret_access_key = {secret}\n");
            create(&credentials, text.as_bytes())?;
        }
        Ok(admin)
    }

    /// Writes the files for `--operator <directory>/admin`: the operator's certificate and key, and
    /// the CA certificate to verify nodes.
    fn write_operator(&self, authority: &ClusterCa) -> Result<()> {
        let folder = self.directory.join("admin");
        load_or_make_pem(&folder, "operator", || Ok(authority.issue_operator(OPERATOR)?))?;
        let authority_pem = folder.join("ca.pem");
        if !authority_pem.exists() {
            create(&authority_pem, authority.pem().cert_pem.as_bytes())?;
        }
        Ok(())
    }

    /// Writes the files of a node. The configuration is the last one: if it exists, the others do
    /// too.
    fn write_node(
        &self,
        authority: &ClusterCa,
        region: &RegionFiles,
        admin: &AdminKey,
        node: &NodeFolder,
        layout: &Layout,
    ) -> Result<()> {
        let NodeFolder { folder, name, address } = node;
        let own = issue_node(authority, name, address)?;
        let cluster_id = self.cluster_id(authority)?;
        let secret = self.is_home(&name.region).then_some(("admin.secret", admin.secret.as_str()));
        let files = [
            ("ca.pem", authority.pem().cert_pem.as_str()),
            ("node.pem", &own.cert_pem),
            ("node.key", &own.key_pem),
            ("region.pem", &region.identity.cert_pem),
        ];
        for (file, content) in files.into_iter().chain(secret) {
            replace(&folder.join(file), content.as_bytes())?;
        }
        let has_own_certificate =
            folder.join("api.pem").exists() && !api_authority::has_certified(folder);
        if !self.settings.plain_http && !has_own_certificate {
            let api = ApiAuthority::load_or_make(&self.directory, &self.api_names)?
                .issue(name, address)?;
            replace(&folder.join("api.key"), api.key_pem.as_bytes())?;
            replace(&folder.join("api.pem"), api.cert_pem.as_bytes())?;
        }
        replace(&folder.join("region.key"), &region.key_for_nodes)?;
        replace(&folder.join("root.key"), &region.root_key)?;
        let mut text = self.configuration(node, layout, &cluster_id, admin, region);
        text += &layout.failover.witness_section();
        let members = layout.members[&name.region].keys();
        let peers = members.map(|node| NodeName { node: NodeId(*node), ..name.clone() });
        let peer_folders: Vec<_> = peers.map(|peer| self.folder_of(&peer)).collect();
        if let Some(section) = existing_plan_section(&peer_folders)? {
            text += &section;
        } else if !self.settings.require_signed_promotions {
            text += &layout.failover.plan_section(&name.region);
        }
        create(&folder.join(CONFIGURATION), text.as_bytes())
    }

    /// Returns the name of the cluster. It has a file of its own, because the CA may be replaced.
    fn cluster_id(&self, authority: &ClusterCa) -> Result<String> {
        let make = || Ok(cluster_id(&authority.pem().cert_pem));
        read_or_create(&self.directory.join("ca").join("cluster.id"), make)
    }

    /// Issues the files that the folder of a node lacks.
    fn complete_node(&self, authority: &ClusterCa, node: &NodeFolder) -> Result<()> {
        let NodeFolder { folder, name, address } = node;
        let recovery_key = load_or_make_recovery_key(&self.directory.join("ca"))?;
        let is_missing = |file: &str| !folder.join(file).exists();
        let mut files =
            Vec::from_iter(is_missing("recovery.pub").then_some(("recovery.pub", recovery_key)));
        if is_missing("node.pem") || is_missing("node.key") {
            let own = issue_node(authority, name, address)?;
            files.push(("node.key", own.key_pem.clone().into_bytes()));
            files.push(("node.pem", own.cert_pem.clone().into_bytes()));
        }
        for (file, content) in &files {
            replace(&folder.join(file), content)?;
        }
        self.change_owner(folder)
    }

    fn folder_of(&self, name: &NodeName) -> PathBuf {
        self.directory.join(name.region.as_str()).join(format!("node-{}", name.node))
    }

    fn address_of(&self, name: &NodeName) -> String {
        expand(self.address_pattern(), name)
    }

    fn configuration(
        &self,
        NodeFolder { name, address, .. }: &NodeFolder,
        layout: &Layout,
        cluster_id: &str,
        admin: &AdminKey,
        shared: &RegionFiles,
    ) -> String {
        let port = address.rsplit_once(':').map_or("7700", |(_, port)| port);
        let NodeName { region, node } = name;
        let api = if self.settings.plain_http { PLAIN_API } else { TLS_API };
        let (advertise, cluster_id) = (toml_string(address), toml_string(cluster_id));
        let mut text = format!(
            "# Made by `meridian deployment init`. config/region.toml explains every setting.\n\
             [node]\nid = {node}\nregion = \"{region}\"\ndata_dir = {}\n\
             identity_home_region = \"{}\"\n\n\
             {api}\n\n\
             [peer]\nlisten = \"0.0.0.0:{port}\"\nadvertise = {advertise}\n\n\
             [tls]\ncluster_id = {cluster_id}\nca = \"ca.pem\"\n\
             certificate = \"node.pem\"\nkey = \"node.key\"\n\
             region_certificate = \"region.pem\"\nregion_key = \"region.key\"\n\n\
             [seal]\nkind = \"{}\"\npath = \"root.key\"\n",
            toml_string(self.data_dir()),
            self.regions[0],
            shared.seal_kind()
        );
        // A node that `member add` has yet to add must list itself too.
        let current = &layout.members[region];
        let with_new = self.nodes_with_files(region, layout);
        for (id, address) in if current.contains_key(&node.0) { current } else { &with_new } {
            let _ = write!(text, "\n[[members]]\nid = {id}\naddress = {}\n", toml_string(address));
        }
        text.push_str(&self.admin_section());
        text.push_str(&self.backup_section(region));
        for other in self.regions.iter().filter(|other| *other != region) {
            let _ = write!(text, "\n[[peer_regions]]\nregion = \"{other}\"\nmembers = [\n");
            for (id, address) in &layout.members[other] {
                let _ = writeln!(text, "  {{ id = {id}, address = {} }},", toml_string(address));
            }
            text.push_str("]\n");
        }
        let id = toml_string(&admin.id);
        let account = self.settings.account;
        let _ = write!(text, "\n[console]\nenabled = true\ncluster_accounts = [\"{account}\"]\n");
        if self.is_home(region) {
            let _ = write!(
                text,
                "\n[administrator]\naccount = \"{account}\"\nuser = \"admin\"\n\
                 access_key_id = {id}\n\
                 secret_access_key_file = \"admin.secret\"\ndelete_secret_file = true\n"
            );
        }
        text
    }

    fn admin_section(&self) -> String {
        let Settings { admin_listen, require_signed_promotions, .. } = self.settings;
        let listen = admin_listen.map(|address| format!("listen = \"{address}\"\n"));
        let approvals = require_signed_promotions.then(|| "require_approvals = true\n".to_owned());
        let settings: String = listen.into_iter().chain(approvals).collect();
        if settings.is_empty() { settings } else { format!("\n[admin]\n{settings}") }
    }

    fn backup_section(&self, region: &Region) -> String {
        let mut section = DocumentMut::new();
        self.settings.backups.write(&mut section, region, &self.regions);
        if section.is_empty() { String::new() } else { format!("\n{section}") }
    }

    /// Returns whether `region` is the home Region of identities.
    fn is_home(&self, region: &Region) -> bool {
        self.regions.first() == Some(region)
    }

    fn names_in(&self, region: &Region) -> impl Iterator<Item = NodeName> {
        let region = region.clone();
        (1..=self.settings.nodes_per_region)
            .map(move |node| NodeName { region: region.clone(), node: NodeId(node) })
    }

    fn change_owner(&self, folder: &Path) -> Result<()> {
        let Some((user, group)) = self.settings.owner else { return Ok(()) };
        let change_owner = |path: &Path| {
            std::os::unix::fs::chown(path, Some(user), Some(group)).map_err(|source| {
                DeploymentError::Owner { path: path.to_owned(), user, group, source }
            })
        };
        for entry in std::fs::read_dir(folder).map_err(FileError::during("reading", folder))? {
            change_owner(&entry.map_err(FileError::during("reading", folder))?.path())?;
        }
        change_owner(folder)
    }
}

const TLS_API: &str =
    "[api]\nlisten = \"0.0.0.0:7600\"\ntls_certificate = \"api.pem\"\ntls_key = \"api.key\"";
const PLAIN_API: &str = "# Plain HTTP, for clients on this machine only. To serve other machines, \
                         set tls_certificate and tls_key, and listen on 0.0.0.0.\n[api]\nlisten = \
                         \"127.0.0.1:7600\"";

/// Returns the files that the folder of a node lacks, and that cannot be issued again.
fn files_to_copy_into(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let shared = ["ca.pem", "region.pem", "region.key", "root.key"];
    shared.map(|file| folder.join(file)).into_iter().filter(|file| !file.exists())
}

/// Returns 20 characters, like the access key IDs of AWS users.
fn new_access_key_id() -> Result<String> {
    const ALPHABET: &[u8; 32] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
    let random = random::random_bytes::<16>()?;
    let tail: String =
        random.iter().map(|byte| char::from(ALPHABET[usize::from(byte % 32)])).collect();
    Ok(format!("AKIA{tail}"))
}

/// Returns 40 characters from 240 random bits.
fn new_secret() -> Result<String> {
    Ok(STANDARD_NO_PAD.encode(random::random_bytes::<30>()?))
}
