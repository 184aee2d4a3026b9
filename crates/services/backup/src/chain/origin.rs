//! What a node needs to write the files of a chain.

use std::sync::Arc;

use meridian_crypto::backup::fingerprint;
use meridian_crypto::random::random_bytes;
use meridian_crypto::{RootKey, TransportError, TransportPublicKey};
use meridian_model::Region;
use meridian_storage::{Feed, Head, Moment};
use tokio::sync::watch;

use super::log::{LogHeader, LogWriter};
use super::names::{ChainId, Kind, Lineage, Name};
use crate::{Author, Parts, WriteError, Writer};

/// The source of a node's streams.
#[derive(Clone)]
pub struct Origin {
    /// The node.
    pub author: Author,
    /// Its Region.
    pub region: Region,
    /// Its Raft group.
    pub lineage: Lineage,
    /// Its changes.
    pub feed: Feed,
    /// The index of the feed's head.
    pub applied: watch::Receiver<u64>,
    /// The key that authenticates the files.
    pub root_key: Arc<dyn AsRef<RootKey> + Send + Sync>,
    /// The public recovery key.
    pub recipient: TransportPublicKey,
}

impl Origin {
    /// Returns [`ChainId::keys`] for the chains that this node may continue.
    pub(super) fn keys(&self, with_root_key: bool) -> u32 {
        crc32fast::hash(format!("{} {with_root_key}", fingerprint(&self.recipient)).as_bytes())
    }

    pub(super) fn new_chain(&self, with_root_key: bool) -> Result<ChainId, WriteError> {
        Ok(ChainId { lineage: self.lineage, keys: self.keys(with_root_key), random: random()? })
    }

    pub(super) fn name(
        &self,
        chain: ChainId,
        start: Moment,
        kind: Kind,
    ) -> Result<Name, WriteError> {
        Ok(Name { chain, start, kind, node: self.author.node, random: random()? })
    }

    pub(super) fn begin_log(&self, after: Moment) -> Result<(LogWriter, Vec<u8>), WriteError> {
        let header = LogHeader { region: self.region.clone(), lineage: self.lineage, after };
        LogWriter::begin(&header, (*self.root_key).as_ref(), &self.recipient)
    }

    pub(super) fn begin_base(&self, head: Head, with_root_key: bool) -> Result<Parts, WriteError> {
        let (Head { state, mark }, root_key) = (head, (*self.root_key).as_ref());
        let header =
            self.author.header(&state, mark.moment, root_key, &self.recipient, with_root_key);
        Writer::start(&header, state, root_key, &self.recipient)
    }
}

fn random() -> Result<u32, WriteError> {
    Ok(u32::from_be_bytes(random_bytes().map_err(TransportError::Random)?))
}
