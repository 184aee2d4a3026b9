//! The directory with all stacks. Each account has one lock for its stacks in each Region.

use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use meridian_crypto::aead::{AeadKey, KEY_LEN};
use meridian_crypto::random::random_bytes;
use meridian_model::{AccountId, Clock as _, Region};
use meridian_system::SystemClock;
use meridian_system::private_files::{self, FileError};
use tokio::sync::{Mutex, OwnedMutexGuard};

use crate::stacks::journal::Journal;
pub use crate::stacks::journal::StoreError;
use crate::stacks::published::Published;
use crate::stacks::status::Status;
use crate::stacks::{Change, Stack};
use crate::template::evaluator::{Exports, Place};

const KEY_FILE: &str = "stacks.key";
const EXTENSION: &str = "stack";
/// The deleted stacks that an account can still describe in each Region.
const DELETED_MAX: usize = 100;

type Scopes = BTreeMap<(AccountId, Region), Arc<Mutex<Stacks>>>;

pub(crate) struct Store {
    directory: PathBuf,
    key: Arc<AeadKey>,
    scopes: parking_lot::Mutex<Scopes>,
    pub(crate) published: Arc<Published>,
}

/// The stacks of one account in one Region.
pub(crate) struct Stacks {
    directory: PathBuf,
    key: Arc<AeadKey>,
    published: Arc<Published>,
    /// By stack ID.
    journals: BTreeMap<String, Journal>,
}

/// A store that was just read.
pub(crate) struct Opened {
    pub(crate) store: Store,
    /// Keeps other processes out of the directory until it is dropped.
    pub(crate) lock: File,
    /// The stacks whose operation was interrupted.
    pub(crate) interrupted: Vec<Place>,
}

impl Store {
    pub(crate) fn open(directory: &Path) -> Result<Opened, StoreError> {
        let journals = format!("*.{EXTENSION}");
        private_files::ownership::list_as_generated(directory, &[KEY_FILE, &journals])?;
        let lock = File::open(directory).map_err(FileError::during("opening", directory))?;
        lock.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => StoreError::InUse(directory.to_owned()),
            TryLockError::Error(error) => FileError::during("locking", directory)(error).into(),
        })?;
        let key = Arc::new(read_or_make_key(&directory.join(KEY_FILE))?);
        let store = Self {
            directory: directory.to_owned(),
            key,
            scopes: Scopes::new().into(),
            published: Arc::default(),
        };
        let mut interrupted = Vec::new();
        for entry in fs::read_dir(directory).map_err(FileError::during("reading", directory))? {
            let file = entry.map_err(FileError::during("reading", directory))?.path();
            if file.extension().is_some_and(|extension| extension == EXTENSION) {
                let journal = Journal::read(&file, &store.key)?;
                store.published.update(&journal.stack);
                let place = journal.stack.place.clone();
                interrupted.extend(journal.stack.status.is_running().then(|| place.clone()));
                let scope = store.scope(place.account, &place.region);
                let mut stacks = scope.try_lock().expect("the store isn't shared yet");
                stacks.journals.insert(place.stack_id, journal);
            }
        }
        Ok(Opened { store, lock, interrupted })
    }

    pub(crate) async fn lock(
        &self,
        account: AccountId,
        region: &Region,
    ) -> OwnedMutexGuard<Stacks> {
        self.scope(account, region).lock_owned().await
    }

    fn scope(&self, account: AccountId, region: &Region) -> Arc<Mutex<Stacks>> {
        let empty = || {
            let (directory, key) = (self.directory.clone(), Arc::clone(&self.key));
            Arc::new(Mutex::new(Stacks {
                directory,
                key,
                published: Arc::clone(&self.published),
                journals: BTreeMap::new(),
            }))
        };
        Arc::clone(self.scopes.lock().entry((account, region.clone())).or_insert_with(empty))
    }
}

impl Stacks {
    pub(crate) fn all(&self) -> impl Iterator<Item = &Stack> {
        self.journals.values().map(|journal| &journal.stack)
    }

    pub(crate) fn live(&self) -> impl Iterator<Item = &Stack> {
        self.all().filter(|stack| stack.status != Status::DeleteComplete)
    }

    /// Finds a stack by its ID or, unless it is deleted, by its name.
    pub(crate) fn find(&self, name_or_id: &str) -> Option<&Stack> {
        let by_id = self.journals.get(name_or_id).map(|journal| &journal.stack);
        by_id.or_else(|| self.live().find(|stack| stack.place.stack_name == name_or_id))
    }

    pub(crate) fn others<'a>(&'a self, own: &'a Place) -> impl Iterator<Item = &'a Stack> {
        self.live().filter(|stack| stack.place.stack_id != own.stack_id)
    }

    /// Returns the exports that a stack can import.
    pub(crate) fn exports_for(&self, own: &Place) -> Exports {
        let exports = self.others(own).flat_map(Stack::exports);
        exports.map(|(name, value)| (name.clone(), value.clone())).collect()
    }

    /// Stores and applies changes, and creates the stack if it is new. This blocks.
    pub(crate) fn commit(&mut self, place: &Place, changes: Vec<Change>) -> Result<(), StoreError> {
        let now = SystemClock.now();
        if let Some(journal) = self.journals.get_mut(&place.stack_id) {
            let committed = journal.commit(&self.key, changes, now);
            self.published.update(&journal.stack);
            return committed;
        }
        self.forget_old_stacks()?;
        let name = uuid::Uuid::new_v4().to_string();
        let file = self.directory.join(name).with_extension(EXTENSION);
        let stack = Stack::new(place.clone(), now);
        let journal = Journal::create(file, &self.key, stack, changes, now)?;
        self.published.update(&journal.stack);
        self.journals.insert(place.stack_id.clone(), journal);
        Ok(())
    }

    fn forget_old_stacks(&mut self) -> Result<(), FileError> {
        let deletion = |stack: &Stack| Some((stack.deleted_at?, stack.place.stack_id.clone()));
        let mut deleted: Vec<_> = self.all().filter_map(deletion).collect();
        deleted.sort();
        for (_, id) in deleted.iter().rev().skip(DELETED_MAX) {
            let Some(Journal { file, .. }) = self.journals.remove(id) else { continue };
            fs::remove_file(&file).map_err(FileError::during("removing", &file))?;
        }
        Ok(())
    }
}

fn read_or_make_key(file: &Path) -> Result<AeadKey, StoreError> {
    if !file.exists() {
        private_files::replace(file, &random_bytes::<KEY_LEN>()?)?;
    }
    let key = private_files::read_bytes(file)?.try_into();
    Ok(AeadKey::new(&key.map_err(|_| StoreError::Damaged(file.to_owned()))?))
}
