//! Calls to single nodes of another Region, which keep this Region's continuous backup. The crate
//! `backup` defines their content.
//!
//! They have connections of their own, so that a large backup never delays a link, and they need
//! neither a leader nor an unsealed node.

use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use meridian_model::{NodeName, Region};
use meridian_pki::tls::{PeerIdentity, PeerTls};
use meridian_system::fault_gate::FaultGate;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

use crate::link::context::LinkContext;
use crate::link::dialer::{InvalidAddress, PeerAddress};
pub use crate::wire::BackupMessage;
use crate::wire::backups_client::BackupsClient;
use crate::wire::backups_server::{Backups, BackupsServer};

const MESSAGE_BYTES_MAX: usize = 16 << 20;

/// Answers the calls of other Regions.
#[async_trait]
pub trait BackupHandler: Send + Sync {
    /// `from` is the Region in the caller's certificate.
    async fn answer(&self, from: &Region, call: BackupMessage) -> BackupMessage;
}

/// The reason why a call has no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoAnswer {
    /// There is no connection, or the node is starting.
    #[error("it isn't responding")]
    Unreachable,
    /// The node doesn't know these calls.
    #[error("it runs a version before 0.5.0")]
    TooOld,
    /// The node has no link with the caller's Region.
    #[error("its cluster doesn't include this Region")]
    NoMember,
}

/// A client of one node. It connects when it is first used, and again after a failure.
#[derive(Clone)]
pub struct BackupCaller {
    own: NodeName,
    peer: NodeName,
    channel: Channel,
    gate: Arc<dyn FaultGate>,
}

impl BackupCaller {
    /// Creates a client of the node `at` in `region`.
    ///
    /// # Errors
    /// If the address is not valid.
    pub fn new(
        tls: &PeerTls,
        region: &Region,
        at: &PeerAddress,
        gate: Arc<dyn FaultGate>,
    ) -> Result<Self, InvalidAddress> {
        let peer = NodeName { region: region.clone(), node: at.node };
        match meridian_consensus::connect(tls, &peer, at.address.clone()) {
            Ok(channel) => Ok(Self { own: tls.name().clone(), peer, channel, gate }),
            Err(source) => Err(InvalidAddress { name: peer, address: at.address.clone(), source }),
        }
    }

    /// Returns the name of the other node.
    #[must_use]
    pub const fn peer(&self) -> &NodeName {
        &self.peer
    }

    /// Makes one attempt, without a time limit.
    ///
    /// # Errors
    /// See [`NoAnswer`].
    pub async fn call(&self, message: BackupMessage) -> Result<BackupMessage, NoAnswer> {
        self.gate.pass(&self.own, &self.peer).await.map_err(|_| NoAnswer::Unreachable)?;
        let mut client =
            BackupsClient::new(self.channel.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX);
        match client.call(message).await {
            Ok(answer) => Ok(answer.into_inner()),
            Err(status) if status.code() == Code::Unimplemented => Err(NoAnswer::TooOld),
            Err(status) if status.code() == Code::PermissionDenied => Err(NoAnswer::NoMember),
            Err(_) => Err(NoAnswer::Unreachable),
        }
    }
}

impl std::fmt::Debug for BackupCaller {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("BackupCaller").field(&self.peer).finish()
    }
}

pub(crate) type HandlerSlot = Arc<OnceLock<Box<dyn BackupHandler>>>;

/// The gRPC service that passes calls to the [`BackupHandler`].
#[derive(Clone)]
pub struct BackupServer {
    site: Arc<LinkContext>,
    handler: HandlerSlot,
}

impl BackupServer {
    pub(crate) fn service(site: Arc<LinkContext>, handler: HandlerSlot) -> BackupsServer<Self> {
        BackupsServer::new(Self { site, handler }).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }
}

#[async_trait]
impl Backups for BackupServer {
    async fn call(
        &self,
        request: Request<BackupMessage>,
    ) -> Result<Response<BackupMessage>, Status> {
        let caller = request.extensions().get::<PeerIdentity>().map(|peer| peer.name.clone());
        // A removed Region still has valid certificates.
        let caller = caller.filter(|caller| self.site.link(&caller.region).is_some());
        let caller = caller.ok_or_else(|| Status::permission_denied("no link to this Region"))?;
        let handler = self.handler.get().ok_or_else(|| Status::unavailable("starting"))?;
        let answer = handler.answer(&caller.region, request.into_inner()).await;
        let passed = self.site.gate.pass(&self.site.name, &caller).await;
        passed.map(|()| Response::new(answer)).map_err(|_| Status::unavailable("cut"))
    }
}
