//! The folder of the state image. Every new image gets its own subfolder, so that files of a
//! discarded image are never used for the new one.

use std::path::{Path, PathBuf};

use meridian_model::{Partition, Region};
use meridian_state::RegionState;

use crate::StorageError;
use crate::codec::Position;
use crate::folder::data_dir::{private_file, sync_folder};
use crate::folder::disk::{Disk, SpaceLevel};
use crate::image::Image;

/// File that exists while an image is being loaded. If a start finds it, the process ended while it
/// loaded the image at the last start.
const LOADING: &str = "LOADING";

/// The folder of the state image and of discarded ones.
#[derive(Debug)]
pub(crate) struct Images {
    parent: PathBuf,
    generation: u64,
}

impl Images {
    pub(crate) fn open(parent: PathBuf) -> Result<Self, StorageError> {
        let generations =
            generations_in(&parent).map_err(|source| StorageError::io("list", &parent, source))?;
        let mut images = Self { generation: generations.into_iter().max().unwrap_or(0), parent };
        images.remove_before(images.generation);
        if images.parent.join(LOADING).exists() {
            tracing::warn!(
                "the process exited while loading the state image at the last start; rebuilding \
                 the image"
            );
            images.discard()?;
        }
        Ok(images)
    }

    /// Loads the image. Returns `None` if there is none, or if it is unusable and was discarded.
    pub(crate) fn load(
        &mut self,
        region: &Region,
        partition: Partition,
        disk: &Disk,
    ) -> Result<Option<(RegionState, Position)>, StorageError> {
        let folder = image_folder(&self.parent, self.generation);
        if !folder.exists() {
            return Ok(None);
        }
        self.mark_loading(true)?;
        let result = Image::open(&folder).and_then(|image| {
            let loaded = image.load(region, partition);
            // Closing the image writes to the disk, which sled does not survive if it is full.
            if disk.level() == SpaceLevel::Short {
                image.leak();
            }
            loaded
        });
        let loaded = match result {
            Ok(loaded) => loaded,
            Err(error) => {
                let cause = std::error::Error::source(&error).map(ToString::to_string);
                tracing::warn!(
                    %error, cause,
                    "the state image is unusable; rebuilding it from the snapshot and the log"
                );
                self.discard()?;
                None
            }
        };
        self.mark_loading(false)?;
        Ok(loaded)
    }

    /// Discards the image. The next one gets its own folder.
    pub(crate) fn discard(&mut self) -> Result<(), StorageError> {
        self.remove();
        self.mark_loading(false)
    }

    /// Removes the image, if there is one.
    pub(crate) fn remove(&mut self) {
        self.generation += 1;
        self.remove_before(self.generation);
    }

    /// Replaces the image. After a failure, there is none.
    pub(crate) fn replace(&mut self, state: &RegionState, position: &Position) {
        self.remove();
        let folder = image_folder(&self.parent, self.generation);
        if let Err(error) = Image::write(&folder, state, position) {
            tracing::error!(
                error = %error,
                cause = std::error::Error::source(&error).map(ToString::to_string),
                "the state image cannot be written; the log stays complete, but the next start \
                 may take longer"
            );
            self.remove();
        }
    }

    fn remove_before(&self, generation: u64) {
        let generations = generations_in(&self.parent).unwrap_or_default();
        for old in generations.into_iter().filter(|old| *old < generation) {
            // Files that sled still has open may remain until the next start.
            let _ = std::fs::remove_dir_all(image_folder(&self.parent, old));
        }
    }

    fn mark_loading(&self, loading: bool) -> Result<(), StorageError> {
        let path = self.parent.join(LOADING);
        let result = if loading {
            private_file().create(true).truncate(true).open(&path).map(drop)
        } else {
            std::fs::remove_file(&path).or_else(|error| match error.kind() {
                std::io::ErrorKind::NotFound => Ok(()),
                _ => Err(error),
            })
        };
        result
            .and_then(|()| sync_folder(&self.parent))
            .map_err(|source| StorageError::io("create or remove", &path, source))
    }
}

fn image_folder(parent: &Path, generation: u64) -> PathBuf {
    parent.join(format!("image-{generation}"))
}

fn generations_in(parent: &Path) -> std::io::Result<Vec<u64>> {
    let names = std::fs::read_dir(parent)?.flatten().map(|entry| entry.file_name());
    Ok(names.filter_map(|name| name.to_str()?.strip_prefix("image-")?.parse().ok()).collect())
}
