//! A file that gets its name only when it is complete and on stable storage.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use tokio::fs::{self, File};
use tokio::io::AsyncWriteExt;

/// Syncs are small, so that they do not delay those of a Raft log on the same disk.
const SYNC_BYTES: usize = 4 << 20;

/// A file that is being written. Dropping it removes the incomplete file.
#[derive(Debug)]
pub struct NewFile {
    file: File,
    draft: PathBuf,
    path: PathBuf,
    unsynced: usize,
}

impl NewFile {
    /// Starts a file with mode 0600.
    ///
    /// # Errors
    /// If `path` exists, or its folder is not writable.
    pub async fn create(path: &Path) -> Result<Self> {
        let path = std::path::absolute(path)?;
        ensure!(!fs::try_exists(&path).await.unwrap_or(false), "{} exists already", path.display());
        let draft = path.with_added_extension("part");
        let file = File::options().write(true).create_new(true).mode(0o600).open(&draft).await;
        let file = file.with_context(|| format!("creating {}", draft.display()))?;
        Ok(Self { file, draft, path, unsynced: 0 })
    }

    /// Appends bytes.
    ///
    /// # Errors
    /// If the disk is full, for example.
    pub async fn write(&mut self, bytes: &[u8]) -> Result<()> {
        self.unsynced += bytes.len();
        let written = async {
            self.file.write_all(bytes).await?;
            self.file.flush().await?;
            if self.unsynced >= SYNC_BYTES {
                self.unsynced = 0;
                self.file.sync_data().await?;
            }
            std::io::Result::Ok(())
        };
        written.await.with_context(|| format!("writing {}", self.path.display()))
    }

    /// Reads the file again as a backup, and gives it its name if its checksum is right.
    ///
    /// # Errors
    /// If it is damaged or cannot be stored.
    pub async fn finish(self) -> Result<crate::Summary> {
        let written = std::fs::File::open(&self.draft)?;
        let summary =
            tokio::task::spawn_blocking(|| crate::Backup::begin(written)?.check()).await??;
        let stored = async {
            self.file.sync_all().await?;
            fs::rename(&self.draft, &self.path).await?;
            File::open(self.path.parent().unwrap_or(&self.path)).await?.sync_all().await
        };
        stored.await.with_context(|| format!("writing {}", self.path.display()))?;
        Ok(summary)
    }
}

impl Drop for NewFile {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.draft); // gone if the file is complete
    }
}
