//! The forms that have acted, so that a double click or a reload does not repeat them.

use std::num::NonZeroUsize;

use lru::LruCache;
use parking_lot::{Mutex, MutexGuard};
use sha2::{Digest as _, Sha256};

use crate::context::Values;

const FORMS_MAX: NonZeroUsize = NonZeroUsize::new(10_000).expect("not zero");

pub(super) struct SubmittedForms(Mutex<LruCache<[u8; 32], ()>>);

impl Default for SubmittedForms {
    fn default() -> Self {
        Self(Mutex::new(LruCache::new(FORMS_MAX)))
    }
}

impl SubmittedForms {
    /// Returns false if the same form with the same values has acted, or is doing so.
    pub(super) fn begin(&self, values: &Values) -> bool {
        name(values).is_none_or(|name| self.lock().put(name, ()).is_none())
    }

    /// Allows a form again, which has changed nothing.
    pub(super) fn forget(&self, values: &Values) {
        if let Some(name) = name(values) {
            self.lock().pop(&name);
        }
    }

    fn lock(&self) -> MutexGuard<'_, LruCache<[u8; 32], ()>> {
        self.0.lock()
    }
}

/// Returns `None` for a request that only shows the command.
fn name(values: &Values) -> Option<[u8; 32]> {
    let id = values.optional("_once").filter(|_| !values.is_set("_preview"))?;
    Some(Sha256::digest(format!("{id} {}", values.digest())).into())
}
