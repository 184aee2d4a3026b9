//! The first uses that the leader hasn't confirmed, in a file that outlives a crash of the process.
//! Without it, an access key that was used once could look unused for good.
//!
//! The file has one JSON line for each use. It isn't synced, like the last second of the audit
//! trail.

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use meridian_state::records::credential_usage::{Credential, CredentialUse};
use meridian_system::private_files::private_folder;
use parking_lot::Mutex;

const FILE: &str = "unsent-uses-1.jsonl";
/// The file is compacted once it has this many outdated lines.
const OUTDATED_LINES_MAX: usize = 1_000;

#[derive(Debug)]
pub(super) struct Journal {
    folder: PathBuf,
    /// Locked while the file is written.
    content: Mutex<Content>,
}

#[derive(Debug, Default)]
struct Content {
    uses: BTreeMap<Credential, CredentialUse>,
    lines: usize,
}

impl Journal {
    /// Reads what an earlier process has left in `folder`. A crash may have cut off a line.
    pub(super) fn load(folder: &Path) -> Self {
        let stored = fs::read(folder.join(FILE)).unwrap_or_default();
        let lines = stored.split(|byte| *byte == b'\n');
        let mut content = Content::default();
        for used in lines.filter_map(|line| serde_json::from_slice::<CredentialUse>(line).ok()) {
            content.uses.insert(used.credential.clone(), used);
            content.lines += 1;
        }
        Self { folder: folder.to_owned(), content: Mutex::new(content) }
    }

    /// Adds a use. If the disk fails, the use is still sent from memory.
    pub(super) fn add(&self, used: CredentialUse) {
        let mut content = self.content.lock();
        log_failure(self.append(FILE, [&used]));
        content.uses.insert(used.credential.clone(), used);
        content.lines += 1;
        if content.lines > content.uses.len() + OUTDATED_LINES_MAX {
            log_failure(self.compact(&mut content));
        }
    }

    pub(super) fn unconfirmed(&self) -> Vec<CredentialUse> {
        self.content.lock().uses.values().cloned().collect()
    }

    /// Forgets the uses that aren't later than those which the leader has stored.
    pub(super) fn confirm(&self, stored: &[CredentialUse]) {
        let mut content = self.content.lock();
        for used in stored {
            if content.uses.get(&used.credential).is_some_and(|known| known.at <= used.at) {
                content.uses.remove(&used.credential);
            }
        }
        if content.uses.is_empty() && content.lines > 0 {
            log_failure(self.compact(&mut content));
        }
    }

    fn compact(&self, content: &mut Content) -> io::Result<()> {
        content.lines = content.uses.len();
        if content.uses.is_empty() {
            return fs::remove_file(self.folder.join(FILE));
        }
        let draft = format!("{FILE}.new");
        let _absent = fs::remove_file(self.folder.join(&draft));
        self.append(&draft, content.uses.values())?;
        fs::rename(self.folder.join(draft), self.folder.join(FILE))
    }

    /// Puts each line break first, so that an incomplete line can't spoil the next one.
    fn append<'a>(
        &self,
        name: &str,
        uses: impl IntoIterator<Item = &'a CredentialUse>,
    ) -> io::Result<()> {
        let mut lines = Vec::new();
        for used in uses {
            lines.push(b'\n');
            serde_json::to_writer(&mut lines, used)?;
        }
        private_folder(&self.folder).map_err(io::Error::other)?;
        let mut options = OpenOptions::new();
        options
            .append(true)
            .create(true)
            .mode(0o600)
            .open(self.folder.join(name))?
            .write_all(&lines)
    }
}

/// A disk that is full or failing has its own risk and log messages.
fn log_failure(result: io::Result<()>) {
    if let Err(error) = result {
        tracing::debug!(%error, "the journal of credential uses cannot be written");
    }
}
