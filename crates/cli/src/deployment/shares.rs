//! The share files of a new Shamir slot.
//!
//! The shares must be on disk before any `root.key` has their slot, so a killed command can leave
//! shares behind. To recognize them, the command first saves the future `root.key` as
//! `root.key.pending`. A retry then finishes that slot if all its shares exist, and deletes them
//! otherwise.
//!
//! Always true: a share is deleted only if its slot has never reached a `root.key`.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use meridian_crypto::RootKey;
use meridian_deployment::PENDING_ROOT_KEY;
use meridian_seals::{SealFile, Share, Unlock};
use meridian_system::private_files::ownership::list_as_generated;
use meridian_system::private_files::{replace, write_new};

use crate::unlock::read_share;

/// The shares of a slot that no file has yet.
pub(super) struct NewShares<'a> {
    /// The name of the slot.
    pub(super) slot: &'a str,
    pub(super) shares: Vec<Share>,
    /// The folder for their files.
    pub(super) out: &'a Path,
}

impl NewShares<'_> {
    fn files(&self) -> impl Iterator<Item = PathBuf> {
        (1..=self.shares.len()).map(|number| share_file(self.out, number))
    }

    fn sync(&self) -> std::io::Result<()> {
        self.files().chain([self.out.to_owned()]).try_for_each(|path| File::open(path)?.sync_all())
    }
}

/// The record of a Shamir slot that is being added to the root key of a Region.
pub(super) struct PendingSlot {
    record: PathBuf,
    /// The Region's `root.key`, and the copies for its nodes.
    root_keys: Vec<PathBuf>,
}

impl PendingSlot {
    /// `folder` has the original `root.key`, and `nodes` have its copies.
    pub(super) fn in_folder(folder: &Path, nodes: &[&Path]) -> Self {
        let root_keys = nodes.iter().chain([&folder]).map(|own| own.join("root.key")).collect();
        Self { record: folder.join(PENDING_ROOT_KEY), root_keys }
    }

    /// Writes the shares for `file`, unless an interrupted run has written a complete set. Returns
    /// the content for `root.key` that the share files open.
    pub(super) fn store(
        &self,
        new: &NewShares<'_>,
        file: SealFile,
        root_key: &RootKey,
    ) -> Result<SealFile> {
        if self.record.exists() {
            let interrupted = SealFile::read(&self.record)?;
            if interrupted.is_for(root_key) && can_finish(&interrupted, &file, new) {
                new.sync()?;
                return Ok(interrupted);
            }
            self.delete_unused_shares(&interrupted, new.out)?;
        }
        if let Some(existing) = new.files().find(|share| share.exists()) {
            bail!(
                "{} already exists and may unlock a root key; choose another --out. To see whether \
                 an earlier run added the slot, use `meridian deployment slot list`",
                existing.display()
            );
        }
        let names: Vec<_> = (1..=new.shares.len()).map(share_name).collect();
        list_as_generated(new.out, &names.iter().map(String::as_str).collect::<Vec<_>>())?;
        replace(&self.record, &file.content()?)?;
        for (share, path) in new.shares.iter().zip(new.files()) {
            write_new(&path, share.text().as_bytes())?;
        }
        new.sync()?;
        Ok(file)
    }

    /// Removes the record, once its slot is in every `root.key` or will never be.
    pub(super) fn forget(&self) -> Result<()> {
        if self.record.exists() { remove(&self.record) } else { Ok(()) }
    }

    fn delete_unused_shares(&self, interrupted: &SealFile, out: &Path) -> Result<()> {
        let existing = self.root_keys.iter().filter(|file| file.exists());
        let in_use = existing.map(|file| SealFile::read(file)).collect::<Result<Vec<_>, _>>()?;
        for path in (1..=u8::MAX.into()).map(|number| share_file(out, number)) {
            let is_empty = path.metadata().is_ok_and(|file| file.is_file() && file.len() == 0);
            let is_unused = read_share(&path).is_ok_and(|share| {
                let share = Unlock::Shares(vec![share]);
                interrupted.accepts(&share) && !in_use.iter().any(|file| file.accepts(&share))
            });
            if is_empty || is_unused {
                remove(&path)?;
            }
        }
        Ok(())
    }
}

/// Returns whether the interrupted run was adding the wanted slot, and has written all its shares.
fn can_finish(interrupted: &SealFile, wanted: &SealFile, new: &NewShares<'_>) -> bool {
    let described = |file: &SealFile| -> Vec<String> {
        file.slots().iter().map(|(name, slot)| format!("{name}: {slot}")).collect()
    };
    let is_written =
        |path: PathBuf| read_share(&path).is_ok_and(|share| interrupted.has_share(new.slot, share));
    described(interrupted) == described(wanted) && new.files().all(is_written)
}

fn share_file(out: &Path, number: usize) -> PathBuf {
    out.join(share_name(number))
}

fn share_name(number: usize) -> String {
    format!("share-{number}")
}

fn remove(file: &Path) -> Result<()> {
    fs::remove_file(file).with_context(|| format!("removing {}", file.display()))
}
