//! Interface of links to their own Region: its state machine, its domain keys, and the handler for
//! requests of other Regions.
//!
//! The Raft group of the node implements [`LocalRegion`]. The layer above implements
//! [`MaterialResealer`] and [`AskHandler`].

pub(crate) mod group;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use meridian_consensus::Leadership;
use meridian_crypto::{MaterialBinding, SealedMaterial, SealedSecret, SecretBytes};
use meridian_model::{NodeId, NodeName, Region};
use meridian_state::records::groups::GroupId;
use meridian_state::records::identity_messages::SecretReference;
use meridian_state::{Command, Outcome, RegionState};
use tokio::sync::watch;

/// The state machine of this node's Region.
#[async_trait]
pub trait LocalRegion: Send + Sync {
    /// Returns the newest state that this node has applied.
    fn state(&self) -> Arc<RegionState>;

    /// Returns a watch on the log index of that state. It changes with every applied command.
    fn applied(&self) -> watch::Receiver<u64>;

    /// Returns a watch on the leadership of the Region.
    fn leadership(&self) -> watch::Receiver<Leadership>;

    /// Commits `command`; returns once this node has applied it.
    ///
    /// # Errors
    /// If this node is not the leader, or it is not known whether the command was committed.
    async fn propose(&self, command: Command) -> Result<Outcome, ProposeError>;

    /// Returns once [`LocalRegion::state`] holds everything that was committed before the call.
    ///
    /// # Errors
    /// If this could not be confirmed `within` the given time.
    async fn read_barrier(&self, within: Duration) -> Result<(), NotCurrent>;

    /// Returns the addresses of the nodes of the Region, by their numbers.
    fn members(&self) -> BTreeMap<u64, String>;

    /// Records that another group of this Region exists.
    fn note_group(&self, group: GroupId);

    /// Returns whether another group of this Region has superseded this one.
    fn is_superseded(&self) -> bool;
}

/// Error of [`LocalRegion::propose`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// Not committed: this node does not lead its Region.
    #[error("this node is not the leader")]
    NotLeader {
        /// The current leader, if known.
        leader: Option<NodeId>,
    },
    /// The command may or may not have been committed.
    #[error("it is not known whether the command was committed")]
    Unknown,
}

/// This node could not confirm that its state is current.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it is not known whether the state of this node is current")]
pub struct NotCurrent;

/// Opens and seals key material and secrets of identities with the domain keys of this Region.
pub trait MaterialResealer: Send + Sync {
    /// Returns whether `state` contains the domain key that is needed to seal, or cannot get it
    /// while this node runs. A new Region has no domain key for a short time; it accepts sessions
    /// after that.
    fn can_seal(&self, state: &RegionState) -> bool {
        let _ = state;
        true
    }

    /// Opens the material in `state` that `binding` identifies.
    ///
    /// # Errors
    /// See [`ResealError`].
    fn open(
        &self,
        state: &RegionState,
        binding: &MaterialBinding,
    ) -> Result<SecretBytes, ResealError>;

    /// Seals material with the newest domain key of `state`.
    ///
    /// # Errors
    /// See [`ResealError`].
    fn seal(
        &self,
        state: &RegionState,
        binding: &MaterialBinding,
        material: &SecretBytes,
    ) -> Result<SealedMaterial, ResealError>;

    /// Opens the secret in `state` that `reference` identifies.
    ///
    /// # Errors
    /// See [`ResealError`].
    fn open_secret(
        &self,
        state: &RegionState,
        reference: &SecretReference,
    ) -> Result<SecretBytes, ResealError>;

    /// Seals a secret with the newest domain key of `state`.
    ///
    /// # Errors
    /// See [`ResealError`].
    fn seal_secret(
        &self,
        state: &RegionState,
        reference: &SecretReference,
        secret: &SecretBytes,
    ) -> Result<SealedSecret, ResealError>;
}

/// Reason why material or a secret could not be opened or sealed.
#[derive(Debug, thiserror::Error)]
pub enum ResealError {
    /// The node waits for its root key, or the Region has no domain key yet.
    #[error("this node is sealed")]
    Sealed,
    /// The state does not contain it.
    #[error("the state of the Region does not contain it")]
    Missing,
    /// The bytes are not valid.
    #[error("the bytes are not valid")]
    Refused(#[source] Box<dyn std::error::Error + Send + Sync>),
}

/// Handles requests of other Regions. Called only while this node leads its Region.
pub trait AskHandler: Send + Sync {
    /// Returns the response to `question`, at most 1 MiB. Must be idempotent, because the other
    /// Region may repeat a request.
    ///
    /// # Errors
    /// After [`CannotAnswer`], the other Region repeats the request until its time limit.
    fn answer<'a>(
        &'a self,
        from: &'a Region,
        question: Bytes,
    ) -> BoxFuture<'a, Result<Bytes, CannotAnswer>>;

    /// Like [`Self::answer`], for handlers that need to know which node is asking. `from` is the
    /// name in its certificate.
    ///
    /// # Errors
    /// As [`Self::answer`].
    fn answer_node<'a>(
        &'a self,
        from: &'a NodeName,
        question: Bytes,
    ) -> BoxFuture<'a, Result<Bytes, CannotAnswer>> {
        self.answer(&from.region, question)
    }

    /// Decides about the client's `request` for a replica that `from` offers. The link waits for
    /// this, so it must refuse rather than block. `unapplied` replicas are about to be created.
    fn accepts_offer(&self, from: &Region, request: &[u8], unapplied: usize) -> bool {
        let _ = (from, request, unapplied);
        false
    }
}

/// The request cannot be handled at the moment.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("the request cannot be handled at the moment")]
pub struct CannotAnswer;
