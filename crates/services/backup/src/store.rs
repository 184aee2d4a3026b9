//! The place where scheduled backups are kept.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use meridian_model::{Region, Timestamp};
use meridian_system::private_files::FileError;
use tokio::fs;
use tokio::io::{AsyncReadExt, AsyncSeekExt};

use crate::bucket::{Bucket, PART_BYTES};
use crate::names::{Name, last_of_other_histories};
use crate::{Backup, BucketError, Destination, Header, Parts, ReadError, StoreError, Summary};

/// More than the header and the sealed keys of a backup need.
const HEAD_BYTES: usize = 64 << 10;

/// A folder or a bucket.
#[derive(Clone, Debug)]
pub enum Store {
    /// A folder, which must exist: it may be the mount point of another disk.
    Folder(PathBuf),
    /// An S3 bucket.
    Bucket(Bucket),
}

/// A backup in a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    /// Its name.
    pub name: Name,
    /// Its header, which is not verified.
    pub header: Header,
}

impl Store {
    /// Returns the backups of `region`, oldest first.
    ///
    /// # Errors
    /// Names the folder or the request.
    pub async fn list(&self, region: &Region) -> Result<Vec<Name>, StoreError> {
        let texts = match self {
            Self::Folder(folder) => files(folder).await?,
            Self::Bucket(bucket) => {
                bucket.list(region.as_str()).await?.into_iter().map(|(name, _)| name).collect()
            }
        };
        let mut names: Vec<Name> =
            texts.iter().filter_map(|text| Name::parse(text, region)).collect();
        names.sort();
        Ok(names)
    }

    /// Returns the backup `wanted`, or else the newest one.
    ///
    /// # Errors
    /// If there is none, or the newest one is [emptier](Header::is_emptier_than) than an earlier
    /// one.
    pub async fn choose(&self, region: &Region, wanted: Option<&str>) -> Result<Name, StoreError> {
        let stored = self.list(region).await?;
        if let Some(wanted) = wanted {
            let found = stored.into_iter().find(|name| name.text == wanted);
            return found.ok_or_else(|| StoreError::NoSuchBackup(wanted.to_owned()));
        }
        let newest = stored.last().ok_or(StoreError::Empty)?;
        let header = self.header(newest).await?;
        match self.fuller_than(&header, &newest.history, &stored).await? {
            None => Ok(newest.clone()),
            Some(earlier) => Err(StoreError::Emptier {
                newest: newest.text.clone(),
                keys: header.keys,
                earlier: earlier.name.text,
                earlier_keys: earlier.header.keys,
            }),
        }
    }

    /// Returns a backup among `stored` than which one with this header and history is
    /// [emptier](Header::is_emptier_than).
    ///
    /// # Errors
    /// If a backup cannot be read. Damaged ones are ignored.
    pub async fn fuller_than(
        &self,
        header: &Header,
        history: &str,
        stored: &[Name],
    ) -> Result<Option<Stored>, StoreError> {
        let at = Timestamp::from_millis(header.at_ms);
        for name in last_of_other_histories(stored, history, at) {
            if let Some(earlier) = self.intact_header(name).await?
                && header.is_emptier_than(&earlier)
            {
                return Ok(Some(Stored { name: name.clone(), header: earlier }));
            }
        }
        Ok(None)
    }

    /// Stores a backup of `region`, reads it back, and finds it in the list.
    ///
    /// # Errors
    /// Names the file or the request. Nothing is stored then, except with
    /// [`StoreError::Unverified`].
    pub async fn put(&self, region: &Region, name: &Name, parts: Parts) -> Result<(), StoreError> {
        let unverified = |error| StoreError::Unverified(Box::new(error));
        match self {
            Self::Folder(folder) => put_file(folder, name, parts).await?,
            Self::Bucket(bucket) => bucket.put_verified(&name.text, parts).await?,
        }
        let stored = self.list(region).await.map_err(unverified)?;
        if stored.iter().any(|listed| listed.text == name.text) {
            return Ok(());
        }
        Err(unverified(StoreError::NotListed))
    }

    /// Copies a backup.
    ///
    /// # Errors
    /// If it cannot be read or is damaged.
    pub async fn fetch(&self, name: &Name, mut to: Destination) -> Result<Summary, StoreError> {
        let mut download = Download { store: self, name, offset: Some(0) };
        while let Some(part) = download.next().await? {
            to.write(&part).await?;
        }
        to.finish().await
    }

    /// Removes backups that a new one for the recovery key `recipient` replaces. Keeps the newest
    /// one for each other recovery key, because operators may have only that key. `expired` begins
    /// with the newest.
    ///
    /// # Errors
    /// Names the first backup that cannot be read or removed. The others are still removed.
    pub async fn remove_expired(
        &self,
        expired: &[&Name],
        recipient: &str,
    ) -> Result<(), StoreError> {
        let mut covered = BTreeSet::from([recipient.to_owned()]);
        let mut result = Ok(());
        for name in expired {
            result = result.and(self.remove_unless_last(name, &mut covered).await);
        }
        result.map_err(|error| StoreError::NotRemoved(Box::new(error)))
    }

    /// `covered` has the recovery keys for which a newer backup exists.
    async fn remove_unless_last(
        &self,
        name: &Name,
        covered: &mut BTreeSet<String>,
    ) -> Result<(), StoreError> {
        let header = self.intact_header(name).await?;
        let is_last = header.is_some_and(|header| covered.insert(header.recovery_key));
        if is_last { Ok(()) } else { self.remove(name).await }
    }

    async fn remove(&self, name: &Name) -> Result<(), StoreError> {
        match self {
            Self::Folder(folder) => remove(&folder.join(&name.text)).await,
            Self::Bucket(bucket) => Ok(bucket.remove(&name.text).await?),
        }
    }

    /// Returns the header of a backup, which is not verified.
    ///
    /// # Errors
    /// If it cannot be read.
    pub async fn header(&self, name: &Name) -> Result<Header, StoreError> {
        let (head, _) = self.read(name, 0, HEAD_BYTES).await?;
        Ok(Backup::begin(&head[..])?.header().clone())
    }

    /// Returns `None` if the backup is damaged, or another node has removed it.
    async fn intact_header(&self, name: &Name) -> Result<Option<Header>, StoreError> {
        match self.header(name).await {
            Err(
                StoreError::Invalid(
                    ReadError::NotABackup | ReadError::Incomplete | ReadError::Modified,
                )
                // The response for an empty object.
                | StoreError::Bucket(BucketError::Refused { status: 416, .. }),
            ) => Ok(None),
            Err(error) if error.is_not_found() => Ok(None),
            header => header.map(Some),
        }
    }

    /// Returns the bytes of a backup.
    ///
    /// # Errors
    /// If it cannot be read.
    pub async fn content(&self, name: &Name) -> Result<Vec<u8>, StoreError> {
        let mut content = Vec::new();
        let mut download = Download { store: self, name, offset: Some(0) };
        while let Some(part) = download.next().await? {
            content.extend_from_slice(&part);
        }
        Ok(content)
    }

    /// Returns about `length` bytes from `offset` on, and whether more may follow.
    async fn read(
        &self,
        name: &Name,
        offset: usize,
        length: usize,
    ) -> Result<(Bytes, bool), StoreError> {
        match self {
            Self::Bucket(bucket) => Ok(bucket.get(&name.text, offset, length).await?),
            Self::Folder(folder) => {
                let file = folder.join(&name.text);
                let bytes = read_file(&file, offset as u64, length as u64).await;
                let bytes = bytes.map_err(FileError::during("reading", &file))?;
                let is_full = bytes.len() == length;
                Ok((bytes.into(), is_full))
            }
        }
    }
}

/// A stored backup that is read part by part.
struct Download<'a> {
    store: &'a Store,
    name: &'a Name,
    /// `None` after the last part.
    offset: Option<usize>,
}

impl Download<'_> {
    async fn next(&mut self) -> Result<Option<Bytes>, StoreError> {
        let Some(offset) = self.offset else { return Ok(None) };
        let (part, has_more) = self.store.read(self.name, offset, PART_BYTES).await?;
        self.offset = has_more.then_some(offset + part.len());
        Ok(Some(part))
    }
}

async fn read_file(file: &Path, offset: u64, length: u64) -> std::io::Result<Vec<u8>> {
    let mut opened = fs::File::open(file).await?;
    opened.seek(std::io::SeekFrom::Start(offset)).await?;
    let mut bytes = Vec::new();
    opened.take(length).read_to_end(&mut bytes).await?;
    Ok(bytes)
}

async fn put_file(folder: &Path, name: &Name, mut parts: Parts) -> Result<(), StoreError> {
    for left in files(folder).await?.iter().filter(|file| name.has_writer_of_draft(file)) {
        remove(&folder.join(left)).await?;
    }
    let mut file = Destination::file(&folder.join(&name.text)).await?;
    while let Some(part) = parts.next().await.map_err(StoreError::Source)? {
        file.write(&part).await?;
    }
    file.finish().await.map(drop)
}

async fn files(folder: &Path) -> Result<Vec<String>, StoreError> {
    let failed = || FileError::during("reading the directory", folder);
    let mut entries = fs::read_dir(folder).await.map_err(failed())?;
    let mut names = Vec::new();
    while let Some(entry) = entries.next_entry().await.map_err(failed())? {
        names.extend(entry.file_name().into_string());
    }
    Ok(names)
}

/// Removes a file, if another node has not removed it.
async fn remove(file: &Path) -> Result<(), StoreError> {
    match fs::remove_file(file).await {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        removed => Ok(removed.map_err(FileError::during("removing", file))?),
    }
}
