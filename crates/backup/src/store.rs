//! The place where scheduled backups are kept.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use meridian_model::Region;
use tokio::fs;
use tokio::io::AsyncReadExt;

use crate::bucket::{Bucket, BucketSection};
use crate::names::Name;
use crate::{NewFile, Parts, Summary};

/// A folder or a bucket.
#[derive(Clone, Debug)]
pub enum Store {
    /// A folder, which must exist: it may be the mount point of another disk.
    Folder(PathBuf),
    /// An S3 bucket.
    Bucket(Box<BucketSection>),
}

impl Store {
    /// Returns the backups of `region`, oldest first.
    ///
    /// # Errors
    /// Names the folder or the request.
    pub async fn list(&self, region: &Region) -> Result<Vec<Name>> {
        let texts = match self {
            Self::Folder(folder) => files(folder).await?,
            Self::Bucket(section) => Bucket::open(section)?.list(region.as_str()).await?,
        };
        let mut names: Vec<Name> =
            texts.iter().filter_map(|text| Name::parse(text, region)).collect();
        names.sort();
        Ok(names)
    }

    /// Stores a backup.
    ///
    /// # Errors
    /// Names the file or the request. Nothing is stored then.
    pub async fn put(&self, name: &Name, mut parts: Parts) -> Result<()> {
        let folder = match self {
            Self::Folder(folder) => folder,
            Self::Bucket(section) => return Bucket::open(section)?.put(&name.text, parts).await,
        };
        for left in files(folder).await?.iter().filter(|file| name.has_writer_of_draft(file)) {
            remove(&folder.join(left)).await?;
        }
        let mut file = NewFile::create(&folder.join(&name.text)).await?;
        while let Some(part) = parts.next().await? {
            file.write(&part).await?;
        }
        file.finish().await.map(drop)
    }

    /// Copies a backup to the new file `to`.
    ///
    /// # Errors
    /// If it cannot be read or is damaged.
    pub async fn fetch(&self, name: &Name, to: &Path) -> Result<Summary> {
        let mut file = NewFile::create(to).await?;
        match self {
            Self::Bucket(section) => Bucket::open(section)?.get(&name.text, &mut file).await?,
            Self::Folder(folder) => {
                let mut stored = fs::File::open(folder.join(&name.text)).await?;
                let mut buffer = Vec::with_capacity(1 << 20);
                while stored.read_buf(&mut buffer).await? > 0 {
                    file.write(&buffer).await?;
                    buffer.clear();
                }
            }
        }
        file.finish().await
    }

    /// Removes a backup, if another node has not removed it.
    ///
    /// # Errors
    /// Names the file or the request.
    pub async fn remove(&self, name: &Name) -> Result<()> {
        match self {
            Self::Folder(folder) => remove(&folder.join(&name.text)).await,
            Self::Bucket(section) => Bucket::open(section)?.remove(&name.text).await,
        }
    }
}

async fn files(folder: &Path) -> Result<Vec<String>> {
    let reading = || format!("reading the folder {}", folder.display());
    let mut entries = fs::read_dir(folder).await.with_context(reading)?;
    let mut names = Vec::new();
    while let Some(entry) = entries.next_entry().await.with_context(reading)? {
        names.extend(entry.file_name().into_string());
    }
    Ok(names)
}

async fn remove(file: &Path) -> Result<()> {
    match fs::remove_file(file).await {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        removed => removed.with_context(|| format!("removing {}", file.display())),
    }
}
