//! Carries the real gRPC requests and responses of the nodes over turmoil's network.
//!
//! Each message is one datagram, so it can be delayed, overtaken or lost on its own. The datagram
//! holds only the number of the message, which waits in [`Mail`]. HTTP/2 and TLS are left out.
//! The same holds for each call on a stream.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use http_body_util::{BodyExt as _, Full, StreamBody};
use hyper::body::Frame;
use meridian_consensus::{Connection, Group, Transport};
use meridian_model::NodeName;
use meridian_pki::tls::PeerIdentity;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response, Uri};
use tower::{BoxError, ServiceExt as _};
use turmoil::net::UdpSocket;

use crate::node::{Machine, host};

const PORT: u16 = 7700;
/// The time after which the pings of a real connection have shown that it is dead.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// A request or a response, with the number of its call.
enum Message {
    Request(u64, Request<Body>),
    Response(u64, Response<Body>),
    /// A further part of a stream, and its way into the body that the receiver reads.
    Frame(Frame<Bytes>, mpsc::UnboundedSender<Frame<Bytes>>),
}

impl Message {
    fn remove_generations(&mut self) {
        match self {
            Self::Request(_, request) => request.headers_mut().remove("meridian-generations-bin"),
            Self::Response(_, response) => response.headers_mut().remove("meridian-has-generation"),
            Self::Frame(..) => None,
        };
    }
}

/// The messages that are on their way, and the calls that wait for a response.
#[derive(Default)]
pub(crate) struct Mail {
    last_number: u64,
    messages: BTreeMap<u64, Message>,
    /// The node that was called, and the caller.
    calls: BTreeMap<u64, (u64, oneshot::Sender<Response<Body>>)>,
    /// The share of the messages that get lost.
    pub(crate) loss_percent: u64,
    /// A node whose messages lack the headers about generations, as in version 0.3.0.
    pub(crate) earlier_version: Option<u64>,
}

impl Mail {
    fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    /// Fails all calls to `node` at once, as the end of its process does.
    pub(crate) fn reset_connections_to(&mut self, node: u64) {
        self.calls.retain(|_, (called, _)| *called != node);
    }
}

/// The network interface of one run of a node.
#[derive(Clone)]
pub(crate) struct Interface {
    name: NodeName,
    machine: Arc<Machine>,
    port: Weak<Port>,
}

/// The resources that end with the process of a node.
pub(crate) struct Port {
    socket: UdpSocket,
    /// Stands for its TCP connections.
    connection: Arc<()>,
}

impl Interface {
    pub(crate) async fn bind(name: NodeName, machine: Arc<Machine>) -> (Self, Arc<Port>) {
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, PORT)).await.unwrap();
        let port = Arc::new(Port { socket, connection: Arc::default() });
        (Self { name, machine, port: Arc::downgrade(&port) }, port)
    }

    fn port(&self) -> Arc<Port> {
        self.port.upgrade().unwrap()
    }

    /// Passes requests to the service of `group`, and responses to their callers.
    pub(crate) async fn serve(self, group: Group) {
        let mut number = [0; 8];
        loop {
            let (_, sender) = self.port().socket.recv_from(&mut number).await.unwrap();
            self.machine.wait_until_resumed().await;
            let number = u64::from_be_bytes(number);
            let message = self.machine.shared.mail.lock().messages.remove(&number).unwrap();
            match message {
                Message::Response(call, response) => {
                    let waiting = self.machine.shared.mail.lock().calls.remove(&call);
                    if let Some((_, caller)) = waiting {
                        drop(caller.send(response));
                    }
                }
                Message::Frame(frame, body) => drop(body.send(frame)),
                Message::Request(call, request) => {
                    tokio::spawn(self.clone().answer(group.clone(), call, request, sender.ip()));
                }
            }
        }
    }

    async fn answer(self, group: Group, call: u64, request: Request<Body>, to: IpAddr) {
        let is_snapshot = request.uri().path().ends_with("InstallSnapshot");
        let is_stream = is_stream(request.uri());
        let is_old = self.machine.shared.mail.lock().earlier_version == Some(self.machine.node);
        if is_stream && is_old {
            let refusal = Status::unimplemented("").into_http();
            return self.send(to, Message::Response(call, refusal)).await;
        }
        let Ok(response) = group.service().oneshot(request).await;
        let (head, body) = response.into_parts();
        if is_snapshot && Status::from_header_map(&head.headers).is_none() {
            self.machine.shared.count("a snapshot is installed");
        }
        let body =
            if is_stream { self.relay(body, to) } else { Body::new(body.collect().await.unwrap()) };
        self.send(to, Message::Response(call, Response::from_parts(head, body))).await;
    }

    async fn call(self, to: u64, request: Request<Body>) -> Result<Response<Body>, Status> {
        let (mut head, body) = request.into_parts();
        let connection = Arc::downgrade(&self.port().connection);
        let identity = PeerIdentity { name: self.name.clone(), connection };
        head.extensions.insert(identity);
        let body = if is_stream(&head.uri) {
            self.relay(body, turmoil::lookup(host(to)))
        } else {
            Body::new(Full::new(body.collect().await?.to_bytes()))
        };
        let (caller, response) = oneshot::channel();
        let call = self.machine.shared.mail.lock().next_number();
        self.machine.shared.mail.lock().calls.insert(call, (to, caller));
        let request = Message::Request(call, Request::from_parts(head, body));
        self.send(turmoil::lookup(host(to)), request).await;
        let response = tokio::time::timeout(SILENCE_MAX, response).await.ok().and_then(Result::ok);
        response.ok_or_else(|| Status::unavailable("the connection was reset"))
    }

    /// Sends each part of `body` as a message. Returns the body in which they arrive, which ends
    /// with this process.
    fn relay(&self, mut body: Body, to: IpAddr) -> Body {
        let (arrivals, arrived) = mpsc::unbounded_channel();
        let interface = self.clone();
        tokio::spawn(async move {
            while let Some(Ok(frame)) = body.frame().await {
                interface.send(to, Message::Frame(frame, arrivals.clone())).await;
            }
        });
        Body::new(StreamBody::new(UnboundedReceiverStream::new(arrived).map(Ok::<_, Status>)))
    }

    async fn send(&self, to: IpAddr, mut message: Message) {
        self.machine.wait_until_resumed().await;
        let shared = &self.machine.shared;
        let (number, loss_percent) = {
            let mut mail = shared.mail.lock();
            if mail.earlier_version == Some(self.machine.node) {
                message.remove_generations();
            }
            let number = mail.next_number();
            mail.messages.insert(number, message);
            (number, mail.loss_percent)
        };
        if shared.below(100) >= loss_percent {
            self.port().socket.send_to(&number.to_be_bytes(), (to, PORT)).await.unwrap();
        }
    }
}

fn is_stream(uri: &Uri) -> bool {
    uri.path().ends_with("Each")
}

impl Transport for Interface {
    fn name(&self) -> &NodeName {
        &self.name
    }

    fn connect(&self, node: &NodeName, address: &str) -> Result<Connection, BoxError> {
        assert_eq!(address, host(node.node.0));
        let interface = self.clone();
        let to = node.node.0;
        Ok(Connection::new(tower::service_fn(move |request| interface.clone().call(to, request))))
    }
}
