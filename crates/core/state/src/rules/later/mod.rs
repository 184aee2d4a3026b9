//! What a restore to an earlier moment keeps of the changes after it.
//!
//! Such a restore undoes an intruder's work, but can't tell it from that of the other users. So it
//! keeps only what would be dangerous to undo, and gives nobody more access.
//!
//! Always true: all later key material is kept, and no deleted credential returns.

mod credentials;
mod keys;
mod safeguards;

use meridian_model::Timestamp;

use crate::draft::Draft;
use crate::records::command::DecodeError;
use crate::records::rows::{Row, RowChange};
use crate::tables::region_state::RegionState;

/// The changes after the moment that is being restored.
#[derive(Debug, Default)]
pub struct Later {
    keys: keys::LaterKeys,
    credentials: credentials::LaterCredentials,
    safeguards: safeguards::LaterSafeguards,
}

impl Later {
    /// Notes the next changed row. The rows of a later base count as changes too.
    ///
    /// # Errors
    /// If the row is damaged, or of a version that this build does not know.
    pub fn note(&mut self, change: &RowChange) -> Result<(), DecodeError> {
        // Deleted credentials have rows of their own, and all other deletions are undone.
        let Some(value) = &change.value else { return Ok(()) };
        let row = Row::decode(&change.key, value)?;
        self.keys.note(&row);
        self.credentials.note(&row);
        self.safeguards.note(&row);
        Ok(())
    }
}

/// Adds to `state` what must outlast the restore. Returns descriptions for the list of lost changes.
/// Call it before [`prepare_restore`](crate::prepare_restore).
pub fn keep_later(state: &mut RegionState, later: Later, now: Timestamp) -> Vec<String> {
    let Later { keys, credentials, safeguards } = later;
    // The list has a limit, so the rare and important entries come first.
    let mut descriptions = commit(state, now, |draft| safeguards.keep(draft));
    descriptions.extend(credentials.keep(state, now));
    descriptions.extend(commit(state, now, |draft| keys.keep(draft)));
    descriptions
}

fn commit<T>(state: &mut RegionState, now: Timestamp, rule: impl FnOnce(&mut Draft<'_>) -> T) -> T {
    let mut draft = Draft::new(state, now);
    let result = rule(&mut draft);
    let changes = draft.changes;
    state.commit_all(changes.into_iter(), &mut |_, _| ());
    result
}
