//! A backup that was found, opened and checked, whether it is a file or the continuous backup.

use meridian_backup::chain::{End, Replayed, Wanted};
use meridian_backup::{Contents, Header, Store, StoreError, Stored, names};
use meridian_crypto::RootKey;
use meridian_crypto::backup::RecoveryKey;
use meridian_model::{Clock, Timestamp};
use meridian_node::config::{NodeConfig, SealSection};
use meridian_state::Later;
use meridian_state::records::recovery::BackupPosition;
use meridian_system::SystemClock;
use meridian_system::error_text::with_causes;
use serde::Serialize;

use crate::checks::{self, Place};
use crate::continuous::{self, ChainReport, STORE_TIME_MAX};
use crate::error::{RecoveryError, Result};
use crate::{BackupFile, Keys};

/// The backup that an operator asks for.
pub enum BackupChoice {
    /// This file.
    File(Box<BackupFile>),
    /// The newest state in any backup of the node's Region.
    Newest,
    /// The state in the continuous backup at this time, or else its newest one.
    Continuous(Option<Timestamp>),
}

/// A backup to restore, and what the operator allows.
pub struct BackupRequest<'a> {
    /// The backup.
    pub choice: BackupChoice,
    /// The keys that open it.
    pub keys: &'a OpenKeys<'a>,
    /// True if the node may have another CA and another root key than the backup.
    pub is_new_cluster: bool,
    /// True if the backup may be that of a Region that had lost its data.
    pub allows_fewer_keys: bool,
}

/// An operator's keys, of which the recovery keys were read. Their files may be pipes.
pub struct OpenKeys<'a> {
    pub(crate) recovery_keys: Vec<RecoveryKey>,
    named: Keys<'a>,
}

impl<'a> OpenKeys<'a> {
    /// Reads the recovery keys.
    ///
    /// # Errors
    /// Names the file.
    pub fn read(named: Keys<'a>) -> Result<Self> {
        Ok(Self { recovery_keys: named.read_recovery_keys()?, named })
    }

    pub(crate) const fn has_root_key(&self) -> bool {
        self.named.root_key.is_some()
    }
}

/// The scheduled backups in the store of the node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct OtherBackups {
    /// The names of those that are newer than the chosen one, oldest first.
    pub newer: Vec<String>,
    /// The reason why the store was not read.
    pub problem: Option<String>,
}

/// A backup that has passed all checks.
pub(crate) struct CheckedBackup {
    pub(crate) contents: Contents,
    /// The root key of the node, if it is not that of the backup.
    pub(crate) new_root_key: Option<RootKey>,
    pub(crate) findings: Findings,
}

/// What else was learned about a backup.
#[derive(Default)]
pub(crate) struct Findings {
    pub(crate) other_backups: OtherBackups,
    /// `None` if the continuous backup wasn't asked for.
    pub(crate) chain: Option<ChainReport>,
    /// The end of the continuous backup, if all of it is restored.
    pub(crate) chain_end: Option<End>,
    /// Descriptions of changes that the backup is known to lack.
    pub(crate) lost_changes: Vec<String>,
    /// The last moment in the continuous backup, whether it is restored or not.
    pub(crate) known_backups: Option<BackupPosition>,
}

/// The node for which a backup is opened.
#[derive(Clone, Copy)]
pub(crate) struct Target<'a> {
    /// A drill may have none.
    pub(crate) config: Option<&'a NodeConfig>,
    pub(crate) seal: Option<&'a SealSection>,
    pub(crate) replaces_data: bool,
}

/// A request without its choice, for one node.
struct Opening<'a> {
    keys: &'a OpenKeys<'a>,
    is_new_cluster: bool,
    allows_fewer_keys: bool,
    target: Target<'a>,
}

/// The root key that the operator has named, and that of the node.
struct RootKeys {
    given: Option<RootKey>,
    own: Option<RootKey>,
}

impl BackupRequest<'_> {
    /// Checks what the header of a file can show, before anything slower happens.
    pub(crate) fn check_header(&self, config: Option<&NodeConfig>) -> Result<()> {
        let BackupChoice::File(file) = &self.choice else { return Ok(()) };
        check_origin(file.header(), config, self.is_new_cluster)?;
        file.choose_key(&self.keys.recovery_keys).map(drop)
    }
}

fn check_origin(header: &Header, config: Option<&NodeConfig>, is_new_cluster: bool) -> Result<()> {
    let Some(config) = config else { return Ok(()) };
    let cluster_id = config.cluster_id().map_err(RecoveryError::configuration)?;
    let (region, partition) = (&config.node.region, config.node.partition);
    let place = Place { region, partition, cluster_id: &cluster_id };
    Ok(checks::origin(header, &place, is_new_cluster)?)
}

impl CheckedBackup {
    /// Finds and opens the backup, and compares it with the others.
    pub(crate) async fn open(request: BackupRequest<'_>, target: Target<'_>) -> Result<Self> {
        let BackupRequest { choice, keys, is_new_cluster, allows_fewer_keys } = request;
        let opening = Opening { keys, is_new_cluster, allows_fewer_keys, target };
        let own = keys.named.root_key_of(target.seal)?;
        let root_keys = RootKeys { own, given: keys.named.given_root_key()? };
        match choice {
            BackupChoice::File(file) => opening.file(*file, root_keys).await,
            BackupChoice::Newest => opening.chain(None, true, root_keys).await,
            BackupChoice::Continuous(until) => opening.chain(until, false, root_keys).await,
        }
    }

    /// Treats whatever the continuous backup has after this file like the changes after `--until`,
    /// because an old file must not cost the keys that were created since.
    pub(crate) async fn keep_later_keys(
        mut self,
        config: &NodeConfig,
        keys: &OpenKeys<'_>,
    ) -> Result<Self> {
        let search = continuous::search(config).await?;
        self.findings.known_backups = search.last_position();
        let (later, lost_changes) =
            continuous::after_file(&search, &self.contents, &keys.recovery_keys).await;
        self.findings.lost_changes.extend(lost_changes);
        match later {
            Some(later) => self.keep(later),
            None => Ok(self),
        }
    }

    /// Adds what a restore to an earlier moment keeps of the `later` changes.
    fn keep(mut self, later: Later) -> Result<Self> {
        let (contents, kept) =
            self.contents.keep_later(later, SystemClock.now()).map_err(RecoveryError::Material)?;
        self.findings.lost_changes.extend(kept);
        Ok(Self { contents, ..self })
    }
}

impl Opening<'_> {
    async fn file(&self, file: BackupFile, root_keys: RootKeys) -> Result<CheckedBackup> {
        let RootKeys { given, own } = root_keys;
        let (same, new_root_key) = self.compare_root_key(file.header(), own)?;
        let contents = file.decrypt(&self.keys.recovery_keys, given.or(same))?;
        let store = self.target.config.and_then(|config| config.backup.store());
        let (other_backups, fuller) = match store {
            Some(store) => look_into(&store, &contents).await,
            None => Default::default(),
        };
        if !self.allows_fewer_keys {
            checks::history(&contents.summary.header, fuller.as_ref(), self.target.replaces_data)?;
        }
        let findings = Findings { other_backups, ..Findings::default() };
        Ok(CheckedBackup { contents, new_root_key, findings })
    }

    /// Returns the node's root key as the first value if it is that of the backup, and otherwise
    /// as the second.
    fn compare_root_key(
        &self,
        header: &Header,
        own: Option<RootKey>,
    ) -> Result<(Option<RootKey>, Option<RootKey>)> {
        let Some(own) = own else { return Ok((None, None)) };
        let is_same = checks::has_same_root_key(header, &own.fingerprint(), self.is_new_cluster)?;
        Ok(if is_same { (Some(own), None) } else { (None, Some(own)) })
    }

    async fn chain(
        &self,
        until: Option<Timestamp>,
        may_use_scheduled: bool,
        root_keys: RootKeys,
    ) -> Result<CheckedBackup> {
        let config =
            self.target.config.ok_or_else(|| RecoveryError::configuration("no --config"))?;
        let search = continuous::search(config).await?;
        let (given, own) = (root_keys.given.as_ref(), root_keys.own.as_ref());
        // A new cluster usually has a new root key, so the base must bring its own.
        let (root_key, other) =
            if self.is_new_cluster { (given, own) } else { (given.or(own), None) };
        let (recovery_keys, allows_fewer_keys) = (&self.keys.recovery_keys, self.allows_fewer_keys);
        let wanted = Wanted { recovery_keys, root_key, until, allows_fewer_keys };
        let replayed = continuous::replay(&search, wanted, other).await;
        let mut report =
            ChainReport { destinations: search.reaches().to_vec(), ..Default::default() };

        let found = replayed.as_ref().ok().map(|replayed| &replayed.contents);
        if may_use_scheduled
            && (found.is_some() || !search.has_base())
            && let Some(file) =
                continuous::later_scheduled(config, found, allows_fewer_keys).await?
        {
            check_origin(file.header(), Some(config), self.is_new_cluster)?;
            let only_file = format!(
                "no continuous backup reaches as far as the scheduled backup {}, so single-Region \
                 keys that were created after it are missing",
                file.name().display()
            );
            let mut backup = self.file(file, root_keys).await?;
            backup.findings.lost_changes = [vec![only_file], report.lost_changes()].concat();
            backup.findings.known_backups = search.last_position();
            backup.findings.chain = Some(report);
            return Ok(backup);
        }

        let Replayed { contents, end, later, problems, is_cut_short } = replayed?;
        (report.problems, report.is_cut_short) = (problems, is_cut_short);
        let header = &contents.summary.header;
        check_origin(header, Some(config), self.is_new_cluster)?;
        let (_, new_root_key) = self.compare_root_key(header, root_keys.own)?;
        if !allows_fewer_keys && later.is_none() {
            checks::history(header, None, self.target.replaces_data)?;
        }
        let findings = Findings {
            other_backups: OtherBackups::default(),
            chain_end: (later.is_none() && !is_cut_short).then_some(end),
            lost_changes: report.lost_changes(),
            chain: Some(report),
            known_backups: search.last_position(),
        };
        let backup = CheckedBackup { contents, new_root_key, findings };
        match later {
            Some(later) => backup.keep(later),
            None => Ok(backup),
        }
    }
}

/// Returns the newer backups, and an earlier one with more keys.
async fn look_into(store: &Store, contents: &Contents) -> (OtherBackups, Option<Stored>) {
    let problem = match tokio::time::timeout(STORE_TIME_MAX, compare(store, contents)).await {
        Ok(Ok((newer, fuller))) => return (OtherBackups { newer, problem: None }, fuller),
        Ok(Err(error)) => with_causes(&error),
        Err(_) => "it isn't responding".to_owned(),
    };
    (OtherBackups { newer: Vec::new(), problem: Some(problem) }, None)
}

async fn compare(
    store: &Store,
    Contents { summary, state, .. }: &Contents,
) -> std::result::Result<(Vec<String>, Option<Stored>), StoreError> {
    let header = Header { incarnation: Some(state.incarnation().0), ..summary.header.clone() };
    let stored = store.list(&header.region).await?;
    let history = names::history_of(state).unwrap_or_default();
    let fuller = store.fuller_than(&header, &history, &stored).await?;
    let newer = stored.into_iter().filter(|name| name.at.as_millis() > header.at_ms);
    Ok((newer.map(|name| name.text).collect(), fuller))
}
