//! The files of one Region in a directory, and the requests that read and write them. The same
//! requests come from this node and from other Regions, so none of them can change or remove a file.
//!
//! All functions of a shelf block the thread.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufReader, Write};
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use meridian_model::Region;
use meridian_system::error_text::with_causes;
use meridian_system::private_files::FileError;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::catalog::{self, Chain, Content, Listed};
use super::log;
use super::names::{Kind, Name};
use super::place::Message;
use crate::Backup;

/// The most bytes that one request writes or reads.
pub(super) const PART_BYTES: usize = 2 << 20;
/// An empty file takes space too, which limits the number of files.
const FILE_BYTES_MIN: u64 = 4 << 10;
/// The Raft log and the audit trail come first, so a tenth of the disk stays free, or this much.
const FREE_BYTES_ENOUGH: u64 = 1 << 30;
const EXPIRY_INTERVAL: Duration = Duration::from_mins(1);

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum Request {
    Chains,
    List,
    /// Creates a draft or log if the offset is 0, and appends to it.
    Append {
        name: Name,
        offset: u64,
    },
    /// Turns a draft into a base.
    Complete(Name),
    /// Removes a draft, which no restore can use.
    Discard(Name),
    Read {
        name: Name,
        offset: u64,
    },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Reply {
    Chains(Vec<Chain>),
    Files(Vec<Listed>),
    Done,
    Refused(String),
}

#[derive(Debug, thiserror::Error)]
enum ShelfError {
    #[error(transparent)]
    File(#[from] FileError),
    #[error(
        "the backups in {} have reached their share of the disk, {} MiB; enlarge the disk, or \
         lower [backup] history_days there",
        .0.display(), .1 >> 20
    )]
    ShareUsed(PathBuf, u64),
    #[error("the disk of {0} is nearly full")]
    DiskFull(PathBuf),
    #[error("{0} is not as it was written")]
    Changed(PathBuf),
    #[error("the request is not valid")]
    Invalid,
}

/// The files of one Region. Clones share what they know about them.
#[derive(Clone, Debug)]
pub struct Shelf(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    /// Never created, because it may be the mount point of another disk.
    root: PathBuf,
    folder: PathBuf,
    percent_of_disk: u64,
    /// `None` if nothing expires.
    retention: Option<Duration>,
    known: Mutex<Known>,
}

#[derive(Debug, Default)]
struct Known {
    /// `None` before the first listing.
    used_bytes: Option<u64>,
    expired_at: Option<Instant>,
    /// The files that were read, with their length and time of modification back then.
    inspected: BTreeMap<Name, (Version, Content)>,
}

type Version = (u64, SystemTime);

impl Shelf {
    /// Returns the shelf in the subdirectory `path` of `root`.
    #[must_use]
    pub fn new(
        root: &Path,
        path: &Path,
        percent_of_disk: u64,
        retention: Option<Duration>,
    ) -> Self {
        let (root, folder) = (root.to_owned(), root.join(path));
        Self(Arc::new(Inner { root, folder, percent_of_disk, retention, known: Mutex::default() }))
    }

    pub(super) fn folder(&self) -> &Path {
        &self.0.folder
    }

    /// Handles a request on a thread that may block.
    pub(super) async fn call(&self, request: Request, data: Bytes) -> (Reply, Bytes) {
        let this = self.clone();
        match tokio::task::spawn_blocking(move || this.handle(request, &data)).await {
            Ok(Ok(reply)) => reply,
            Ok(Err(error)) => (Reply::Refused(with_causes(&error)), Bytes::new()),
            Err(ended) => (Reply::Refused(ended.to_string()), Bytes::new()),
        }
    }

    fn handle(&self, request: Request, data: &[u8]) -> Result<(Reply, Bytes), ShelfError> {
        let reply = match request {
            Request::Chains => Reply::Chains(catalog::chains(&self.list()?)),
            Request::List => Reply::Files(self.list()?),
            Request::Append { name, offset } => self.append(name, offset, data)?,
            Request::Complete(draft) => self.complete(draft)?,
            Request::Discard(name) => self.remove(Name { kind: Kind::Draft, ..name })?,
            Request::Read { name, offset } => return Ok((Reply::Done, self.read(name, offset)?)),
        };
        Ok((reply, Bytes::new()))
    }

    fn path(&self, name: Name) -> PathBuf {
        self.0.folder.join(name.to_string())
    }

    /// Returns the files, sorted by name.
    fn list(&self) -> Result<Vec<Listed>, FileError> {
        let failed = FileError::during("reading the directory", &self.0.folder);
        let versions = self.versions().map_err(failed)?;
        let unread = |(name, (bytes, modified)): (&Name, &Version)| Listed {
            name: *name,
            bytes: *bytes,
            age: modified.elapsed().unwrap_or_default(),
            content: Content::Unread,
        };
        let mut files: Vec<Listed> = versions.iter().map(unread).collect();
        for chain in files.chunk_by_mut(|first, second| first.name.chain == second.name.chain) {
            // Reading everything would take too long, and the newest base replaces the rest.
            for file in chain.iter_mut().rev().filter(|file| file.name.kind != Kind::Draft) {
                file.content = self.inspect(file.name, versions[&file.name]);
                if file.is_usable_base() {
                    break;
                }
            }
        }
        let mut known = self.0.known.lock();
        known.inspected.retain(|name, _| versions.contains_key(name));
        known.used_bytes = Some(files.iter().map(|file| file.bytes + FILE_BYTES_MIN).sum());
        Ok(files)
    }

    fn versions(&self) -> io::Result<BTreeMap<Name, Version>> {
        let entries = match fs::read_dir(&self.0.folder) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && self.0.root.is_dir() => {
                return Ok(BTreeMap::new());
            }
            entries => entries?,
        };
        let mut versions = BTreeMap::new();
        for entry in entries {
            let entry = entry?;
            // Another node that shares the directory may have just removed the file.
            if let Some(name) = entry.file_name().to_str().and_then(Name::parse)
                && let Ok(metadata) = entry.metadata()
            {
                versions.insert(name, (metadata.len(), metadata.modified()?));
            }
        }
        Ok(versions)
    }

    fn inspect(&self, name: Name, version: Version) -> Content {
        if let Some((inspected, content)) = self.0.known.lock().inspected.get(&name)
            && *inspected == version
        {
            return *content;
        }
        let path = self.path(name);
        let content = if name.is_log() {
            fs::read(path).map(|bytes| log::inspect(&bytes, name.start))
        } else {
            File::open(path).map(|file| {
                match Backup::begin(BufReader::new(file)).and_then(Backup::check) {
                    Ok(_) => Content::Until(name.start),
                    Err(_) => Content::Damaged(name.start),
                }
            })
        };
        // The file may open next time.
        let Ok(content) = content else { return Content::Damaged(name.start) };
        self.0.known.lock().inspected.insert(name, (version, content));
        content
    }

    fn append(&self, name: Name, offset: u64, data: &[u8]) -> Result<Reply, ShelfError> {
        if !matches!(name.kind, Kind::Draft | Kind::Log) || data.len() > PART_BYTES {
            return Err(ShelfError::Invalid);
        }
        let is_new = offset == 0;
        if is_new {
            self.create_folder().map_err(FileError::during("creating", &self.0.folder))?;
        }
        self.expire()?;
        self.reserve(data.len() as u64 + if is_new { FILE_BYTES_MIN } else { 0 })?;
        let path = self.path(name);
        let failed = || FileError::during("writing", &path);
        let file = File::options().append(true).create_new(is_new).mode(0o600).open(&path);
        let mut file = file.map_err(failed())?;
        // The disk may have been replaced or rolled back since the last request.
        if file.metadata().map_err(failed())?.len() != offset {
            return Err(ShelfError::Changed(path));
        }
        file.write_all(data).and_then(|()| file.sync_data()).map_err(failed())?;
        if is_new {
            sync_folder(&self.0.folder).map_err(failed())?;
        }
        Ok(Reply::Done)
    }

    fn create_folder(&self) -> io::Result<()> {
        let below_root = self.0.folder.ancestors().take_while(|folder| *folder != self.0.root);
        for folder in below_root.collect::<Vec<_>>().into_iter().rev() {
            match fs::DirBuilder::new().mode(0o700).create(folder) {
                Ok(()) => sync_folder(folder.parent().unwrap_or(folder))?,
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// A full shelf refuses new data rather than dropping old data, or an intruder in the sending
    /// Region could push the last good backup out.
    fn reserve(&self, bytes: u64) -> Result<(), ShelfError> {
        let folder = &self.0.folder;
        let disk = rustix::fs::statvfs(folder).map_err(io::Error::from);
        let disk = disk.map_err(FileError::during("writing to", folder))?;
        let total = disk.f_blocks.saturating_mul(disk.f_frsize);
        let free = disk.f_bavail.saturating_mul(disk.f_frsize);
        // Some network file systems report no size.
        if total == 0 {
            return Ok(());
        }
        if free < bytes + FREE_BYTES_ENOUGH.min(total / 10) {
            return Err(ShelfError::DiskFull(folder.clone()));
        }
        let share = total / 100 * self.0.percent_of_disk;
        let mut known = self.0.known.lock();
        let used = known.used_bytes.unwrap_or_default() + bytes;
        if used > share {
            return Err(ShelfError::ShareUsed(folder.clone(), share));
        }
        known.used_bytes = Some(used);
        Ok(())
    }

    /// Removes expired files, unless that was just done.
    fn expire(&self) -> Result<(), ShelfError> {
        let last = self.0.known.lock().expired_at;
        if last.is_some_and(|last| last.elapsed() < EXPIRY_INTERVAL) {
            return Ok(());
        }
        self.0.known.lock().expired_at = Some(Instant::now());
        for name in catalog::expired(&self.list()?, self.0.retention.unwrap_or(Duration::MAX)) {
            self.remove(name)?;
        }
        Ok(self.list().map(drop)?)
    }

    fn remove(&self, name: Name) -> Result<Reply, FileError> {
        let path = self.path(name);
        match fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(FileError::during("removing", &path)(error))
            }
            Ok(()) | Err(_) => Ok(Reply::Done),
        }
    }

    fn complete(&self, draft: Name) -> Result<Reply, ShelfError> {
        let base = Name { kind: Kind::Base, ..draft };
        let (from, to) = (self.path(draft), self.path(base));
        // A rename would replace an existing base.
        if draft.kind != Kind::Draft || to.exists() {
            return Err(ShelfError::Invalid);
        }
        let failed = || FileError::during("writing", &to);
        let metadata = fs::metadata(&from).map_err(failed())?;
        let version = (metadata.len(), metadata.modified().map_err(failed())?);
        let Content::Until(end) = self.inspect(draft, version) else {
            return Err(ShelfError::Changed(from));
        };
        fs::rename(from, &to).and_then(|()| sync_folder(&self.0.folder)).map_err(failed())?;
        self.0.known.lock().inspected.insert(base, (version, Content::Until(end)));
        Ok(Reply::Done)
    }

    fn read(&self, name: Name, offset: u64) -> Result<Bytes, FileError> {
        let path = self.path(name);
        let read = || {
            let file = File::open(&path)?;
            let left = file.metadata()?.len().saturating_sub(offset);
            let mut bytes = vec![0; usize::try_from(left).unwrap_or(PART_BYTES).min(PART_BYTES)];
            file.read_exact_at(&mut bytes, offset)?;
            Ok(bytes.into())
        };
        read().map_err(FileError::during("reading", &path))
    }
}

fn sync_folder(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}

/// The shelves that a node keeps for other Regions, in `backups` in its data directory.
#[derive(Debug)]
pub struct Shelves {
    root: PathBuf,
    retention: Duration,
    open: Mutex<BTreeMap<Region, Shelf>>,
}

impl Shelves {
    /// By default, a node keeps the backups of two Regions, and its audit trail may take half of
    /// the disk.
    const PERCENT_OF_DISK: u64 = 10;

    /// Returns the shelves below `root`.
    #[must_use]
    pub fn new(root: &Path, retention: Duration) -> Self {
        Self { root: root.to_owned(), retention, open: Mutex::default() }
    }

    /// Returns the shelf for the files of `region`.
    #[must_use]
    pub fn of(&self, region: &Region) -> Shelf {
        let path = Path::new("backups").join(region.as_str());
        let new = || Shelf::new(&self.root, &path, Self::PERCENT_OF_DISK, Some(self.retention));
        self.open.lock().entry(region.clone()).or_insert_with(new).clone()
    }

    /// Answers the Region in the caller's certificate, which gets at no other Region's files.
    ///
    /// # Panics
    /// Never: a reply has only strings and numbers.
    pub async fn answer(&self, from: &Region, call: Message) -> Message {
        let (reply, data) = match serde_json::from_slice(&call.json) {
            Ok(request) => self.of(from).call(request, call.data).await,
            Err(_) => (Reply::Refused(ShelfError::Invalid.to_string()), Bytes::new()),
        };
        let json = serde_json::to_vec(&reply).expect("a reply has only strings and numbers");
        Message { json: json.into(), data }
    }
}
