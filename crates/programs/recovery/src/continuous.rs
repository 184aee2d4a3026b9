//! The newest state of a Region that its backups have, and how they compare with other data.

use std::io::Cursor;
use std::time::Duration;

use meridian_backup::chain::{self, End, Lineage, Reach, ReplayError, Replayed, Search, Wanted};
use meridian_backup::{Contents, Store, StoreError, names};
use meridian_crypto::RootKey;
use meridian_crypto::backup::RecoveryKey;
use meridian_model::{Region, Timestamp};
use meridian_node::backups::places;
use meridian_node::config::NodeConfig;
use meridian_state::{Later, RowChange};
use meridian_storage::Survivor;
use meridian_system::error_text::with_causes;
use meridian_system::time_text::iso_millis;
use serde::Serialize;

use crate::BackupFile;
use crate::checked::Findings;
use crate::error::{RecoveryError, Result};

/// The store of backups may be lost together with the Region.
pub(crate) const STORE_TIME_MAX: Duration = Duration::from_secs(10);

/// What a restore has found in the continuous backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ChainReport {
    /// How far each place reaches.
    pub destinations: Vec<Reach>,
    /// One sentence for each file that could not be used in full.
    pub problems: Vec<String>,
    /// True if some place has, or had, changes that could not be replayed.
    pub is_cut_short: bool,
}

impl ChainReport {
    /// Returns what an operator must look into after the restore.
    pub(crate) fn lost_changes(&self) -> Vec<String> {
        let mut lost = if self.is_cut_short { self.problems.clone() } else { Vec::new() };
        let silent = self.destinations.iter().filter(|reach| reach.problem.is_some());
        let silent: Vec<&str> = silent.map(|reach| reach.place.as_str()).collect();
        if !silent.is_empty() {
            lost.push(format!(
                "{} couldn't be asked, and may have later changes, including keys; if so, that \
                 will be listed here once it responds",
                silent.join(", ")
            ));
        }
        lost
    }
}

/// Lists all places that may have the backup of the node's Region.
pub(crate) async fn search(config: &NodeConfig) -> Result<Search> {
    Ok(Search::new(places(config).map_err(RecoveryError::configuration)?).await)
}

/// Replays the continuous backup. Tries `other_root_key` if no base opens as `wanted`.
pub(crate) async fn replay(
    search: &Search,
    wanted: Wanted<'_>,
    other_root_key: Option<&RootKey>,
) -> std::result::Result<Replayed, ReplayError> {
    let replayed = Box::pin(search.replay(&wanted)).await;
    if matches!(replayed, Err(ReplayError::Unusable(_)))
        && other_root_key.is_some()
        && let Ok(other) =
            Box::pin(search.replay(&Wanted { root_key: other_root_key, ..wanted })).await
    {
        return Ok(other);
    }
    replayed
}

/// Returns the newest scheduled backup, if it is later than `chain`, the end of the continuous
/// backup. That happens if the continuous backup has stalled, or if 0.4.0 wrote the backup.
pub(crate) async fn later_scheduled(
    config: &NodeConfig,
    chain: Option<&Contents>,
    allows_fewer_keys: bool,
) -> Result<Option<BackupFile>> {
    let Some(store) = config.backup.store() else { return Ok(None) };
    let newest = newest_scheduled(&store, &config.node.region, chain, allows_fewer_keys);
    let name = match tokio::time::timeout(STORE_TIME_MAX, newest).await {
        Ok(Ok(Some(name))) => name,
        Ok(Err(error @ StoreError::Emptier { .. })) if chain.is_none() => return Err(error.into()),
        // The search of the same store has named any problem.
        Ok(Ok(None) | Err(_)) | Err(_) => return Ok(None),
    };
    let content = Cursor::new(store.content(&name).await?);
    BackupFile::begin(name.text.as_ref(), Box::new(content)).map(Some)
}

async fn newest_scheduled(
    store: &Store,
    region: &Region,
    chain: Option<&Contents>,
    allows_fewer_keys: bool,
) -> std::result::Result<Option<names::Name>, StoreError> {
    let name = match store.choose(region, None).await {
        Err(StoreError::Emptier { newest, .. }) if allows_fewer_keys => {
            store.choose(region, Some(&newest)).await?
        }
        chosen => chosen?,
    };
    let Some(Contents { summary, state, .. }) = chain else { return Ok(Some(name)) };
    let header = store.header(&name).await?;
    let is_later = if name.is_of(state) {
        header.log_index > summary.header.log_index
    } else {
        u64::from(header.incarnation.unwrap_or_default()) * 2 > state.rank_among_groups()
    };
    Ok(is_later.then_some(name))
}

/// Returns the rows of the continuous backup if it is later than `file`, and entries for the list of
/// lost changes.
pub(crate) async fn after_file(
    search: &Search,
    file: &Contents,
    recovery_keys: &[RecoveryKey],
) -> (Option<Later>, Vec<String>) {
    let (own, index) = (Lineage::of(&file.state), file.summary.header.log_index);
    let is_later = |end: &End| own.is_some_and(|own| end.is_after(own, index));
    let Some(furthest) = search.ends().filter(is_later).max() else { return (None, Vec::new()) };
    let reach = format!("the continuous backup reaches {}", time(furthest));
    let root_key = Some(&file.root_key);
    let wanted = Wanted { recovery_keys, root_key, until: None, allows_fewer_keys: false };
    let Replayed { contents, end, problems, is_cut_short, .. } =
        match Box::pin(search.replay(&wanted)).await {
            Ok(replayed) => replayed,
            Err(error) => {
                let cause = with_causes(&error).replace('\n', " ");
                return (None, vec![format!("{reach}, but its keys are missing here: {cause}")]);
            }
        };
    let mut lost_changes = if is_cut_short { problems } else { Vec::new() };
    if !is_later(&end) {
        return (None, lost_changes);
    }
    lost_changes.insert(0, format!("{reach}; to restore all its changes, leave out the file"));
    let mut later = Later::default();
    for (key, value) in contents.state.rows() {
        later.note(&RowChange { key, value: Some(value) }).expect("the rows were just encoded");
    }
    (Some(later), lost_changes)
}

/// Compares `survivor` with the continuous backup.
pub(crate) async fn after_survivor(config: &NodeConfig, survivor: &Survivor) -> Result<Findings> {
    let places = places(config).map_err(RecoveryError::configuration)?;
    let ends: Vec<End> = chain::survey(&places).await.into_iter().flatten().flatten().collect();
    let own = Lineage::of(&survivor.state);
    let is_later = |end: &&End| own.is_some_and(|own| end.is_after(own, survivor.last.1));
    let newer = ends.iter().filter(is_later).max().map(|end| {
        format!(
            "the continuous backup is newer than this node's data: it reaches {}, and may have keys \
             that this node lacks. To keep them, use `meridian node restore --replace-data` instead",
            time(*end)
        )
    });
    let known_backups = ends.into_iter().map(End::position).max();
    Ok(Findings { lost_changes: Vec::from_iter(newer), known_backups, ..Findings::default() })
}

fn time(end: End) -> String {
    iso_millis(Timestamp::from_millis(end.moment.at_ms), "Z")
}
