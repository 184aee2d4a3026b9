//! An interface through which tests drop and delay messages between nodes.

use async_trait::async_trait;
use meridian_model::NodeName;

/// The error of a dropped message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the connection is cut")]
pub struct MessageDropped;

/// Decides about every message between two nodes: called before a request is sent, and before its
/// response is returned to the caller.
#[async_trait]
pub trait FaultGate: Send + Sync + 'static {
    /// Waits until the message may pass, which can be immediately.
    ///
    /// # Errors
    /// [`MessageDropped`] if the message is dropped.
    async fn pass(&self, from: &NodeName, to: &NodeName) -> Result<(), MessageDropped>;
}

/// The gate for use outside of tests, which lets all messages pass.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoFaults;

#[async_trait]
impl FaultGate for NoFaults {
    async fn pass(&self, _: &NodeName, _: &NodeName) -> Result<(), MessageDropped> {
        Ok(())
    }
}
