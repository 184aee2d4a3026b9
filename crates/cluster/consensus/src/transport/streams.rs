//! Streams that carry one call after another. They save the headers, tasks and trailers that a call
//! of its own would cost.
//!
//! Always true: a stream has at most one call in progress, and is used again only after that call
//! has succeeded, so no response can reach another call. A stream is replaced when its headers no
//! longer describe the sender.

use std::time::Duration;

use futures::stream::BoxStream;
use futures::{FutureExt as _, StreamExt as _};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Code, Request, Response, Status, Streaming};

use crate::transport::group_name::Introduction;
use crate::transport::wire;

/// How long a peer that has no streams gets single calls, before it is asked again.
const UPGRADE_CHECK: Duration = Duration::from_secs(10);

/// The result of one call.
pub(crate) type Reply<T> = Result<Response<T>, Status>;
/// The responses to the calls on one stream.
pub(crate) type Replies<T> = BoxStream<'static, Result<T, Status>>;

/// The streams to one peer for calls of one kind.
#[derive(Debug)]
pub(crate) struct Streams<In, Out> {
    idle: Mutex<Vec<Stream<In, Out>>>,
    /// When the peer last turned out to run version 0.4.0.
    unsupported_at: Mutex<Option<Instant>>,
}

#[derive(Debug)]
struct Stream<In, Out> {
    introduction: Introduction,
    requests: mpsc::Sender<In>,
    replies: Streaming<Out>,
}

impl<In, Out> Default for Streams<In, Out> {
    fn default() -> Self {
        Self { idle: Mutex::default(), unsupported_at: Mutex::default() }
    }
}

impl<In, Out> Streams<In, Out> {
    /// Sends `request` on an idle stream, or on a new one from `open`. If the peer has no streams,
    /// the request goes to `call_once`. The caller must set a deadline.
    pub(crate) async fn call<Opening, Calling>(
        &self,
        introduction: Introduction,
        request: In,
        open: impl FnOnce(ReceiverStream<In>) -> Opening,
        call_once: impl FnOnce(In) -> Calling,
    ) -> Reply<Out>
    where
        In: Clone,
        Opening: Future<Output = Reply<Streaming<Out>>>,
        Calling: Future<Output = Reply<Out>>,
    {
        if let Some(stream) = self.take_idle(&introduction) {
            stream.requests.try_send(request).map_err(|_| ended())?;
            return self.receive(stream).await;
        }
        if self.unsupported_at.lock().is_some_and(|at| at.elapsed() < UPGRADE_CHECK) {
            return Box::pin(call_once(request)).await;
        }
        // The first request travels with the headers, which saves a round trip.
        let (requests, queue) = mpsc::channel(1);
        requests.try_send(request.clone()).map_err(|_| ended())?;
        match Box::pin(open(ReceiverStream::new(queue))).await {
            Ok(opened) => {
                self.receive(Stream { introduction, requests, replies: opened.into_inner() }).await
            }
            Err(status) if status.code() == Code::Unimplemented => {
                *self.unsupported_at.lock() = Some(Instant::now());
                Box::pin(call_once(request)).await
            }
            Err(status) => Err(status),
        }
    }

    fn take_idle(&self, introduction: &Introduction) -> Option<Stream<In, Out>> {
        loop {
            let mut stream = self.idle.lock().pop()?;
            // Without a call, only the end of a stream can arrive, as when the peer has restarted.
            let has_ended = stream.replies.message().now_or_never().is_some();
            if !has_ended && stream.introduction == *introduction {
                return Some(stream);
            }
        }
    }

    async fn receive(&self, mut stream: Stream<In, Out>) -> Reply<Out> {
        let reply = stream.replies.message().await?.ok_or_else(ended)?;
        self.idle.lock().push(stream);
        Ok(wire::response(reply))
    }
}

fn ended() -> Status {
    Status::unavailable("the peer has ended the stream")
}

/// Passes each request of a stream to `answer`, with the headers and the sender of the stream. So
/// every call is checked as if it had come alone. The stream ends with `stop`.
pub(crate) fn answer_each<In, Out, Answering>(
    stream: Request<Streaming<In>>,
    stop: CancellationToken,
    answer: impl Fn(Request<In>) -> Answering + Send + 'static,
) -> Response<Replies<Out>>
where
    In: Send + 'static,
    Out: Send + 'static,
    Answering: Future<Output = Reply<Out>> + Send + 'static,
{
    let (headers, extensions, requests) = stream.into_parts();
    let replies = requests.take_until(stop.cancelled_owned()).then(move |request| {
        let request =
            request.map(|body| Request::from_parts(headers.clone(), extensions.clone(), body));
        let answering = request.map(&answer);
        async move { answering?.await.map(Response::into_inner) }
    });
    wire::response(replies.boxed())
}
