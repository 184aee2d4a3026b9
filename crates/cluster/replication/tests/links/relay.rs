//! A relay that forwards frames from one Region to another, and can record, change, repeat or drop
//! them.
//!
//! It has certificates for nodes of both Regions, like an attacker who controls one node in each.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;

use futures::{Stream, StreamExt};
use meridian_consensus::{PeerListener, PeerServer, connect};
use meridian_model::{NodeId, NodeName, Region};
use meridian_pki::tls::{ClusterCa, PeerTls};
use meridian_replication::PeerAddress;
use meridian_replication::wire::link_frame::Body;
use meridian_replication::wire::{self, AskReply, AskRequest, Envelope, LinkFrame};
use parking_lot::Mutex;
use prost::Message as _;
use tokio::sync::watch;
use tonic::service::Routes;
use tonic::{Request, Response, Status, Streaming};

use crate::regions::{loopback, node_tls};

/// Returns the envelopes that are forwarded instead of a received one.
pub(crate) type Tamper = Box<dyn FnMut(Envelope) -> Vec<Envelope> + Send>;

/// Changes a frame of the receiver before it is forwarded to the sender.
pub(crate) type TamperAnswers = Box<dyn FnMut(&mut LinkFrame) + Send>;

type Frames = Pin<Box<dyn Stream<Item = Result<LinkFrame, Status>> + Send>>;

#[derive(Clone)]
pub(crate) struct Relay {
    shared: Arc<Shared>,
}

struct Shared {
    /// Certificate that the relay uses to connect to the receiving Region.
    tls: PeerTls,
    /// The node that frames are forwarded to.
    target: watch::Sender<Option<(NodeName, SocketAddr)>>,
    tamper: Mutex<Tamper>,
    tamper_answers: Mutex<TamperAnswers>,
    /// All frames of both directions, as bytes.
    seen: Mutex<Vec<Vec<u8>>>,
    envelopes: watch::Sender<Vec<Envelope>>,
    refusals: watch::Sender<Vec<wire::Refused>>,
    greetings: Mutex<usize>,
}

impl Relay {
    /// Starts a relay for frames from nodes of `from`. It listens as node 9 of `to`, and forwards
    /// nothing until [`Self::set_target`] sets the target.
    pub(crate) async fn start(
        ca: &ClusterCa,
        from: &Region,
        to: &Region,
    ) -> (Self, PeerAddress, PeerServer) {
        let name = |region: &Region| NodeName { region: region.clone(), node: NodeId(9) };
        let shared = Shared {
            tls: node_tls(ca, &name(from)),
            target: watch::Sender::new(None),
            tamper: Mutex::new(Box::new(|envelope| vec![envelope])),
            tamper_answers: Mutex::new(Box::new(|_| ())),
            seen: Mutex::default(),
            envelopes: watch::Sender::default(),
            refusals: watch::Sender::default(),
            greetings: Mutex::default(),
        };
        let relay = Self { shared: Arc::new(shared) };
        let listener =
            PeerListener::bind(loopback(), node_tls(ca, &name(to))).await.expect("a free port");
        let address = PeerAddress {
            node: NodeId(9),
            address: listener.local_addr().expect("bound").to_string(),
        };
        let server = listener.serve(Routes::new(wire::link_server::LinkServer::new(relay.clone())));
        (relay, address, server)
    }

    pub(crate) fn set_target(&self, name: &NodeName, address: SocketAddr) {
        self.shared.target.send_replace(Some((name.clone(), address)));
    }

    pub(crate) fn tamper(&self, tamper: impl FnMut(Envelope) -> Vec<Envelope> + Send + 'static) {
        *self.shared.tamper.lock() = Box::new(tamper);
    }

    pub(crate) fn tamper_answers(&self, tamper: impl FnMut(&mut LinkFrame) + Send + 'static) {
        *self.shared.tamper_answers.lock() = Box::new(tamper);
    }

    /// Returns all frames of both directions so far.
    pub(crate) fn seen(&self) -> Vec<Vec<u8>> {
        self.shared.seen.lock().clone()
    }

    /// Returns a watch on the envelopes so far, as their sender created them.
    pub(crate) fn envelopes(&self) -> watch::Receiver<Vec<Envelope>> {
        self.shared.envelopes.subscribe()
    }

    /// Returns a watch on the refusals by the receiver so far.
    pub(crate) fn refusals(&self) -> watch::Receiver<Vec<wire::Refused>> {
        self.shared.refusals.subscribe()
    }

    /// Returns the number of greetings so far.
    pub(crate) fn greetings(&self) -> usize {
        *self.shared.greetings.lock()
    }

    async fn client(&self) -> wire::link_client::LinkClient<tonic::transport::Channel> {
        let mut target = self.shared.target.subscribe();
        let target = target.wait_for(Option::is_some).await.expect("the relay exists").clone();
        let (name, address) = target.expect("waited for");
        let channel =
            connect(&self.shared.tls, &name, address.to_string()).expect("a valid address");
        wire::link_client::LinkClient::new(channel)
    }
}

impl Shared {
    fn outgoing(&self, frame: LinkFrame) -> Vec<LinkFrame> {
        self.seen.lock().push(frame.encode_to_vec());
        let Some(Body::Envelope(envelope)) = frame.body else { return vec![frame] };
        self.envelopes.send_modify(|envelopes| envelopes.push(envelope.clone()));
        let passed = self.tamper.lock()(envelope);
        passed.into_iter().map(LinkFrame::new).collect()
    }

    fn incoming(&self, frame: &mut LinkFrame) {
        self.tamper_answers.lock()(frame);
        self.seen.lock().push(frame.encode_to_vec());
        if let Some(Body::Refused(refused)) = &frame.body {
            self.refusals.send_modify(|refusals| refusals.push(refused.clone()));
        }
    }
}

#[tonic::async_trait]
impl wire::link_server::Link for Relay {
    type ExchangeStream = Frames;

    async fn exchange(
        &self,
        request: Request<Streaming<LinkFrame>>,
    ) -> Result<Response<Frames>, Status> {
        let shared = Arc::clone(&self.shared);
        let outgoing = request
            .into_inner()
            .filter_map(|frame| std::future::ready(frame.ok()))
            .flat_map(move |frame| futures::stream::iter(shared.outgoing(frame)));
        let incoming = self.client().await.exchange(outgoing).await?.into_inner();
        let shared = Arc::clone(&self.shared);
        let incoming = incoming.map(move |frame| {
            let mut frame = frame?;
            shared.incoming(&mut frame);
            Ok(frame)
        });
        Ok(Response::new(incoming.boxed()))
    }

    async fn ask(&self, request: Request<AskRequest>) -> Result<Response<AskReply>, Status> {
        self.client().await.ask(request.into_inner()).await
    }

    async fn greet(
        &self,
        request: Request<wire::GreetRequest>,
    ) -> Result<Response<wire::GreetReply>, Status> {
        *self.shared.greetings.lock() += 1;
        self.client().await.greet(request.into_inner()).await
    }

    async fn membership(
        &self,
        request: Request<wire::MembershipRequest>,
    ) -> Result<Response<wire::MembershipReply>, Status> {
        self.client().await.membership(request.into_inner()).await
    }
}
