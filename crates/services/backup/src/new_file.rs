//! A file that gets its name only when it is complete and on stable storage.
//!
//! Its draft is locked while it is written, so the draft of a killed process can be told apart.

use std::fs::TryLockError;
use std::io::{self, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use meridian_system::private_files::FileError;
use tokio::fs::{self, File};
use tokio::io::AsyncWriteExt;

use crate::format::MAGIC;
use crate::{Backup, ReadError, StoreError, Summary};

/// Syncs are small, so that they do not delay those of a Raft log on the same disk.
const SYNC_BYTES: usize = 4 << 20;

/// A file that is being written. Dropping it removes the incomplete file.
#[derive(Debug)]
pub(crate) struct NewFile {
    file: File,
    draft: PathBuf,
    path: PathBuf,
    unsynced: usize,
}

impl NewFile {
    /// Starts a file with mode 0600.
    pub(crate) async fn create(path: &Path) -> Result<Self, StoreError> {
        let path = std::path::absolute(path).map_err(FileError::during("creating", path))?;
        if fs::try_exists(&path).await.unwrap_or(false) {
            return Err(StoreError::Exists(path));
        }
        let draft = path.with_added_extension("part");
        let created = tokio::task::spawn_blocking({
            let draft = draft.clone();
            move || create_draft(&draft)
        });
        let created = created.await.map_err(io::Error::other);
        let file = File::from_std(created.map_err(FileError::during("creating", &draft))??);
        Ok(Self { file, draft, path, unsynced: 0 })
    }

    pub(crate) async fn write(&mut self, bytes: &[u8]) -> Result<(), StoreError> {
        self.unsynced += bytes.len();
        let written = async {
            self.file.write_all(bytes).await?;
            self.file.flush().await?;
            if self.unsynced >= SYNC_BYTES {
                self.unsynced = 0;
                self.file.sync_data().await?;
            }
            io::Result::Ok(())
        };
        Ok(written.await.map_err(FileError::during("writing", &self.path))?)
    }

    /// Reads the file again as a backup, and gives it its name if its checksum is right.
    pub(crate) async fn finish(self) -> Result<Summary, StoreError> {
        let written =
            std::fs::File::open(&self.draft).map_err(FileError::during("reading", &self.draft))?;
        let checked = tokio::task::spawn_blocking(|| Backup::begin(written)?.check()).await;
        let summary = checked.map_err(|error| ReadError::Io(io::Error::other(error)))??;
        let stored = async {
            self.file.sync_all().await?;
            fs::rename(&self.draft, &self.path).await?;
            File::open(self.path.parent().unwrap_or(&self.path)).await?.sync_all().await
        };
        stored.await.map_err(FileError::during("writing", &self.path))?;
        Ok(summary)
    }
}

impl Drop for NewFile {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.draft); // gone if the file is complete
    }
}

fn create_draft(draft: &Path) -> Result<std::fs::File, StoreError> {
    if draft.is_file() {
        remove_abandoned(draft)?;
    }
    let file = std::fs::File::options().write(true).create_new(true).mode(0o600).open(draft);
    let file = file.map_err(FileError::during("creating", draft))?;
    let _ = file.try_lock(); // some network file systems have no locks
    Ok(file)
}

/// Removes the draft of a killed process, but no other file with this name.
fn remove_abandoned(draft: &Path) -> Result<(), StoreError> {
    let file = std::fs::File::options().read(true).write(true).open(draft);
    let file = file.map_err(FileError::during("reading", draft))?;
    if let Err(TryLockError::WouldBlock) = file.try_lock() {
        return Err(StoreError::BeingWritten(draft.to_owned()));
    }
    let mut start = Vec::new();
    let read = (&file).take(MAGIC.len() as u64).read_to_end(&mut start);
    read.map_err(FileError::during("reading", draft))?;
    if !MAGIC.starts_with(&start) {
        return Err(StoreError::Exists(draft.to_owned()));
    }
    Ok(std::fs::remove_file(draft).map_err(FileError::during("removing", draft))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_an_abandoned_draft_is_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let (path, draft) = (folder.path().join("f"), folder.path().join("f.part"));
        for left in ["", "MRD-BACK and more"] {
            std::fs::write(&draft, left).unwrap();
            let _first = NewFile::create(&path).await.unwrap();
            assert!(matches!(NewFile::create(&path).await, Err(StoreError::BeingWritten(_))));
        }
        std::fs::write(&draft, "notes").unwrap();
        assert!(matches!(NewFile::create(&path).await, Err(StoreError::Exists(_))));
        assert_eq!(std::fs::read_to_string(&draft).unwrap(), "notes");
    }
}
