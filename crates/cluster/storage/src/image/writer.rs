//! Writes the state image at checkpoints: with each snapshot, and at a clean stop.
//!
//! Each image is written whole into a new folder, and closed at once, so sled costs nothing in
//! between. A state that is too large gets no image, and neither does one on a disk that is short
//! of space, because sled does not survive a full disk. A failure only makes the next start replay
//! more of the log.

use std::sync::Arc;

use meridian_state::RegionState;
use parking_lot::Mutex;

use crate::codec::Position;
use crate::folder::disk::{Disk, SpaceLevel};
use crate::image::ROWS_MAX;
use crate::image::store::Images;

/// The writer of one node. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct ImageWriter(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    /// `None` if the node keeps no image, or has closed its storage.
    images: Mutex<Option<Images>>,
    /// What a clean stop writes.
    newest: Mutex<Option<(Arc<RegionState>, Position)>>,
    disk: Disk,
}

impl ImageWriter {
    /// Returns a writer, which does nothing without `images`.
    pub(crate) fn new(images: Option<Images>, disk: Disk) -> Self {
        Self(Arc::new(Shared { images: Mutex::new(images), newest: Mutex::default(), disk }))
    }

    /// Notes the newest applied state.
    pub(crate) fn note(&self, state: Arc<RegionState>, position: Position) {
        let former = self.0.newest.lock().replace((state, position));
        drop(former); // may free much memory, so the lock is released first
    }

    /// Replaces the image with the state of a new snapshot.
    pub(crate) async fn follow_snapshot(&self, state: Arc<RegionState>, position: Position) {
        self.run(move |shared| {
            let mut images = shared.images.lock();
            let Some(images) = images.as_mut() else { return };
            if shared.has_room_for(&state) {
                images.replace(&state, &position);
            } else {
                // A start has no use for an image that is older than the snapshot.
                images.remove();
            }
        })
        .await;
    }

    /// Ends all writing. If `clean`, first replaces the image with the newest state.
    pub(crate) async fn close(&self, clean: bool) {
        self.run(move |shared| {
            let images = shared.images.lock().take();
            let newest = shared.newest.lock().take();
            if let Some((mut images, (state, position))) = images.zip(newest)
                && clean
                && shared.has_room_for(&state)
            {
                images.replace(&state, &position);
            }
        })
        .await;
    }

    async fn run(&self, work: impl FnOnce(&Shared) + Send + 'static) {
        let shared = Arc::clone(&self.0);
        let written = self.0.disk.run_blocking(move || {
            work(&shared);
            Ok(())
        });
        // Fails only if the runtime stops, and the image is never the only copy.
        let _ = written.await;
    }
}

impl Shared {
    fn has_room_for(&self, state: &RegionState) -> bool {
        self.disk.level() != SpaceLevel::Short && state.rows().nth(ROWS_MAX).is_none()
    }
}
