//! A place that keeps a Region's chains: a directory, a node of another Region, or a bucket.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::join_all;
use futures::{StreamExt, TryStreamExt, stream};
use meridian_model::{NodeName, Region};
use meridian_system::error_text::with_causes;
use tokio::time::timeout;

use super::catalog::{self, Chain, Content, End, Extent, Listed};
use super::names::{Kind, Name};
use super::shelf::{PART_BYTES, Reply, Request, Shelf};
use crate::{Bucket, BucketError, Cause, Parts, StoreError, WriteError, bucket};

/// Long enough to read a large base, which a shelf does before it first lists it.
const CALL_TIME_MAX: Duration = Duration::from_secs(30);
/// An operator is waiting, and a place may be lost together with the Region.
const SURVEY_TIME_MAX: Duration = Duration::from_secs(20);
/// A download over a long distance needs several requests in flight.
const PARTS_AT_ONCE: usize = 8;
/// Another Region chooses the text of its refusal.
const REFUSAL_CHARACTERS_MAX: usize = 400;

/// Reasons why a place can't be read or written.
#[derive(Debug, thiserror::Error)]
pub enum PlaceError {
    /// A node of another Region doesn't answer.
    #[error(transparent)]
    NoAnswer(Cause),
    /// The place takes too long.
    #[error("it isn't responding")]
    Silent,
    /// The place has answered with this reason.
    #[error("{0}")]
    Refused(String),
    /// A bucket has failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A file can't be encrypted.
    #[error(transparent)]
    Write(#[from] WriteError),
    /// The place no longer has files that it has accepted.
    #[error("it has lost files, and is getting a new base")]
    LostFiles,
    /// The node no longer has the changes that the place lacks.
    #[error("it has fallen behind, and is getting a new base")]
    FellBehind,
}

impl From<BucketError> for PlaceError {
    fn from(error: BucketError) -> Self {
        Self::Store(error.into())
    }
}

impl PlaceError {
    fn invalid_reply() -> Self {
        Self::Refused("its reply is not valid".to_owned())
    }
}

/// A request to a [`super::Shelves`], or its reply.
#[derive(Clone, Debug)]
pub struct Message {
    /// The request or reply.
    pub json: Bytes,
    /// A part of a file.
    pub data: Bytes,
}

/// A node of another Region, which keeps this Region's chains.
#[async_trait]
pub trait Keeper: fmt::Debug + Send + Sync {
    /// Returns its name.
    fn name(&self) -> &NodeName;

    /// Makes one attempt, without a time limit.
    async fn call(&self, request: Message) -> Result<Message, Cause>;
}

/// A place for the chains of one Region.
#[derive(Clone, Debug)]
pub enum Place {
    /// A directory on this machine.
    Folder(Shelf),
    /// A node of another Region.
    Node(Arc<dyn Keeper>),
    /// A bucket.
    Bucket {
        /// Its client.
        bucket: Bucket,
        /// The Region whose chains it keeps.
        region: Region,
        /// `None` if Meridian deletes nothing there.
        retention: Option<Duration>,
    },
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Folder(local) => write!(f, "the directory {}", local.folder().display()),
            Self::Node(keeper) => {
                write!(f, "node {} of {}", keeper.name().node, keeper.name().region)
            }
            Self::Bucket { .. } => f.write_str("the bucket"),
        }
    }
}

/// Asks all `places` how far they have the history of each Raft group. The result for a place is
/// either its ends, with the highest rank last, or the reason why it can't tell.
pub async fn survey(places: &[Place]) -> Vec<Result<Vec<End>, String>> {
    let ends = |place| async move { Ok(catalog::ends(&in_time(place, place.chains()).await?)) };
    join_all(places.iter().map(ends)).await
}

/// Runs a `listing` of `place` for which an operator waits, unless the place doesn't respond.
pub(super) async fn in_time<T>(
    place: &Place,
    listing: impl Future<Output = Result<T, PlaceError>>,
) -> Result<T, String> {
    let limited = async {
        let Place::Bucket { bucket, region, .. } = place else {
            return timeout(SURVEY_TIME_MAX, listing).await.map_err(|_| PlaceError::Silent)?;
        };
        // A bucket in which nothing is deleted can take minutes to list, so only an empty listing
        // has to be quick.
        let nothing = Place::path_of(region) + "none";
        timeout(SURVEY_TIME_MAX, bucket.list(&nothing)).await.map_err(|_| PlaceError::Silent)??;
        listing.await
    };
    limited.await.map_err(|error| with_causes(&error))
}

impl Place {
    /// The part of a directory or bucket that has the chains, apart from scheduled backups.
    #[must_use]
    pub fn path_of(region: &Region) -> String {
        format!("continuous/{region}/")
    }

    /// Returns the files, sorted by name.
    pub(super) async fn list(&self) -> Result<Vec<Listed>, PlaceError> {
        let mut files = if let Self::Bucket { bucket, region, .. } = self {
            let path = Self::path_of(region);
            let objects = bucket.list(&path).await?;
            let listed = |(text, bytes): &(String, u64)| {
                Some(object(Name::parse(text.strip_prefix(&path)?)?, *bytes))
            };
            objects.iter().filter_map(listed).collect()
        } else if let Reply::Files(files) = self.call(Request::List, Bytes::new()).await?.0 {
            files
        } else {
            return Err(PlaceError::invalid_reply());
        };
        files.sort_unstable_by_key(|file| file.name);
        Ok(files)
    }

    pub(super) async fn chains(&self) -> Result<Vec<Chain>, PlaceError> {
        if self.is_bucket() {
            return Ok(catalog::chains(&self.list().await?));
        }
        match self.call(Request::Chains, Bytes::new()).await?.0 {
            Reply::Chains(chains) => Ok(chains),
            Reply::Files(_) | Reply::Done | Reply::Refused(_) => Err(PlaceError::invalid_reply()),
        }
    }

    /// Returns whether a restore from the chain of `base` could reach the entry `index`.
    pub(super) async fn still_has(&self, base: Name, index: u64) -> Result<bool, PlaceError> {
        let reaches = |extent: Extent| extent.base.chain == base.chain && extent.end.index >= index;
        Ok(self.chains().await?.iter().filter_map(|chain| chain.extent).any(reaches))
    }

    pub(super) fn region_of_node(&self) -> Option<&Region> {
        match self {
            Self::Node(keeper) => Some(&keeper.name().region),
            Self::Folder(_) | Self::Bucket { .. } => None,
        }
    }

    pub(super) const fn is_bucket(&self) -> bool {
        matches!(self, Self::Bucket { .. })
    }

    /// Returns the content of a file as it was listed.
    pub(super) async fn read(&self, file: &Listed) -> Result<Vec<u8>, PlaceError> {
        let mut content = Vec::new();
        if let Self::Bucket { bucket, region, .. } = self {
            let name = object_name(region, file.name);
            loop {
                let (part, has_more) = bucket.get(&name, content.len(), bucket::PART_BYTES).await?;
                content.extend_from_slice(&part);
                if !has_more {
                    return Ok(content);
                }
            }
        }
        let read = |offset| self.call(Request::Read { name: file.name, offset }, Bytes::new());
        let offsets = stream::iter((0..file.bytes).step_by(PART_BYTES));
        let mut parts = offsets.map(read).buffered(PARTS_AT_ONCE);
        while let Some((_, part)) = parts.try_next().await? {
            content.extend_from_slice(&part);
            if part.len() < PART_BYTES {
                break;
            }
        }
        // Whatever was added since may be incomplete.
        content.truncate(usize::try_from(file.bytes).unwrap_or(usize::MAX));
        Ok(content)
    }

    /// Puts `bytes` on disk at the end of a log, which has `offset` bytes so far. A bucket takes
    /// only whole logs.
    pub(super) async fn append(
        &self,
        name: Name,
        offset: u64,
        mut bytes: Bytes,
    ) -> Result<(), PlaceError> {
        if let Self::Bucket { bucket, region, .. } = self {
            return Ok(bucket.put_bytes(&object_name(region, name), bytes).await?);
        }
        let end = offset + bytes.len() as u64;
        while !bytes.is_empty() {
            let offset = end - bytes.len() as u64;
            let part = bytes.split_to(bytes.len().min(PART_BYTES));
            self.call(Request::Append { name, offset }, part).await?;
        }
        Ok(())
    }

    /// Stores a base, and returns its size.
    pub(super) async fn put_base(&self, name: Name, parts: Parts) -> Result<u64, PlaceError> {
        if let Self::Bucket { bucket, region, .. } = self {
            bucket.put_verified(&object_name(region, name), parts).await?;
            let listed = self.list().await?.into_iter().find(|file| file.name == name);
            return Ok(listed.ok_or(StoreError::NotListed)?.bytes);
        }
        let draft = Name { kind: Kind::Draft, ..name };
        let written = self.write_draft(draft, parts).await;
        if let Err(PlaceError::Refused(_)) = written {
            // It would take the room that logs need. The first error is the cause.
            let _ = self.call(Request::Discard(draft), Bytes::new()).await;
        }
        written
    }

    async fn write_draft(&self, draft: Name, mut parts: Parts) -> Result<u64, PlaceError> {
        let (mut offset, mut buffer) = (0, Vec::new());
        loop {
            let part = parts.next().await.map_err(StoreError::Source)?;
            buffer.extend(part.iter().flatten());
            if part.is_none() || buffer.len() >= PART_BYTES / 2 {
                let length = buffer.len() as u64;
                self.append(draft, offset, std::mem::take(&mut buffer).into()).await?;
                offset += length;
            }
            if part.is_none() {
                self.call(Request::Complete(draft), Bytes::new()).await?;
                return Ok(offset);
            }
        }
    }

    /// Removes the expired objects of a bucket. A shelf does that by itself.
    pub(super) async fn expire(&self) -> Result<(), PlaceError> {
        let Self::Bucket { retention: Some(retention), .. } = self else { return Ok(()) };
        self.remove(&catalog::expired(&self.list().await?, *retention)).await
    }

    /// Removes objects from a bucket, unless Meridian deletes nothing there.
    pub(super) async fn remove(&self, names: &[Name]) -> Result<(), PlaceError> {
        let Self::Bucket { bucket, region, retention: Some(_) } = self else { return Ok(()) };
        for name in names {
            bucket.remove(&object_name(region, *name)).await?;
        }
        Ok(())
    }

    async fn call(&self, request: Request, data: Bytes) -> Result<(Reply, Bytes), PlaceError> {
        let reply = async {
            match self {
                Self::Folder(local) => Ok(local.call(request, data).await),
                Self::Node(keeper) => call_node(keeper.as_ref(), request, data).await,
                Self::Bucket { .. } => unreachable!("a bucket has requests of its own"),
            }
        };
        match timeout(CALL_TIME_MAX, reply).await.map_err(|_| PlaceError::Silent)?? {
            (Reply::Refused(reason), _) => {
                let shown = reason.chars().filter(|character| !character.is_control());
                Err(PlaceError::Refused(shown.take(REFUSAL_CHARACTERS_MAX).collect()))
            }
            reply => Ok(reply),
        }
    }
}

async fn call_node(
    keeper: &dyn Keeper,
    request: Request,
    data: Bytes,
) -> Result<(Reply, Bytes), PlaceError> {
    let json = serde_json::to_vec(&request).expect("a request has only numbers").into();
    let answer = keeper.call(Message { json, data }).await.map_err(PlaceError::NoAnswer)?;
    let reply = serde_json::from_slice(&answer.json).map_err(|_| PlaceError::invalid_reply())?;
    Ok((reply, answer.data))
}

fn object_name(region: &Region, name: Name) -> String {
    format!("{}{name}", Place::path_of(region))
}

/// Only this Region writes to its bucket, so the times in the names are good enough for expiry.
fn object(name: Name, bytes: u64) -> Listed {
    let content = match name.kind {
        Kind::Base => Content::Until(name.start),
        Kind::ClosedLog(end) => Content::Until(end),
        // Somebody has copied a shelf into the bucket.
        Kind::Draft | Kind::Log => Content::Unread,
    };
    let listed = Listed { name, bytes, age: Duration::ZERO, content };
    let at_ms = listed.end().unwrap_or(name.start).at_ms;
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    Listed { age: now.saturating_sub(Duration::from_millis(at_ms)), ..listed }
}
