//! Holds new connections until they send something.
//!
//! A port for nodes or operators runs only a few TLS handshakes at once. Connections that stay
//! silent must not take those places, and must not pile up either.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::ReadBuf;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until};

/// A TLS client speaks right after it has connected, so it hardly spends any time among these.
const SILENT_MAX: usize = 32;
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// A listener for a protocol in which the client speaks first.
#[derive(Debug)]
pub struct Lobby {
    listener: TcpListener,
    /// The oldest first.
    silent: Mutex<VecDeque<Newcomer>>,
}

#[derive(Debug)]
struct Newcomer {
    stream: TcpStream,
    address: SocketAddr,
    deadline: Instant,
}

impl Lobby {
    /// Returns the lobby of a bound socket.
    #[must_use]
    pub fn new(listener: TcpListener) -> Self {
        Self { listener, silent: Mutex::default() }
    }

    /// Returns the next connection that has sent something. Dropping the future loses none.
    ///
    /// # Errors
    /// Those of [`TcpListener::accept`].
    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        let mut silent = self.silent.lock().await;
        loop {
            let deadline = silent.front().map(|oldest| oldest.deadline);
            tokio::select! {
                biased;
                speaker = poll_fn(|context| take_speaker(&mut silent, context)) => {
                    return Ok((speaker.stream, speaker.address));
                }
                () = sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => {}
                accepted = self.listener.accept() => {
                    let (stream, address) = accepted?;
                    let deadline = Instant::now() + SILENCE_MAX;
                    silent.push_back(Newcomer { stream, address, deadline });
                    if silent.len() <= SILENT_MAX {
                        continue;
                    }
                }
            }
            if let Some(speaker) = silent.pop_front().and_then(close_if_silent) {
                return Ok(speaker);
            }
        }
    }
}

fn take_speaker(silent: &mut VecDeque<Newcomer>, context: &mut Context<'_>) -> Poll<Newcomer> {
    // Readiness isn't enough: tokio assumes that a new connection is readable.
    let has_spoken = |newcomer: &Newcomer| {
        newcomer.stream.poll_peek(context, &mut ReadBuf::new(&mut [0])).is_ready()
    };
    let index = silent.iter().position(has_spoken);
    index.and_then(|index| silent.remove(index)).map_or(Poll::Pending, Poll::Ready)
}

/// Asks the kernel, because after a burst of connections the event loop may not have noticed the
/// first bytes yet.
fn close_if_silent(newcomer: Newcomer) -> Option<(TcpStream, SocketAddr)> {
    let stream = newcomer.stream.into_std().ok()?;
    stream.peek(&mut [0]).ok()?;
    Some((TcpStream::from_std(stream).ok()?, newcomer.address))
}
