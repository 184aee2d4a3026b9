//! Connects to one of several addresses, without waiting for those that drop packets (RFC 8305).

use std::io;
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use lru::LruCache;
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::time::sleep;

/// The head start of each address over the next one.
const HEAD_START: Duration = Duration::from_millis(250);
const SILENT_MAX: NonZeroUsize = NonZeroUsize::new(1024).expect("not zero");

/// When each address was last tried first and didn't answer. Such addresses move to the back.
/// Otherwise a caller with a short timeout, like the XKS client, would never get past them.
static SILENT: LazyLock<Mutex<LruCache<SocketAddr, Instant>>> =
    LazyLock::new(|| Mutex::new(LruCache::new(SILENT_MAX)));

/// Connects to whichever of `addresses` accepts first. The next address is tried after 250 ms, or
/// as soon as an attempt fails. The caller limits the time.
///
/// # Errors
/// The first error. A later one often says only that there is no IPv6.
pub async fn connect_any(addresses: &[SocketAddr]) -> io::Result<TcpStream> {
    let mut ordered = alternate_families(addresses);
    ordered.sort_by_cached_key(|address| SILENT.lock().peek(address).copied());
    let mut untried = ordered.into_iter();
    let mut attempts = FuturesUnordered::new();
    let mut first_error = None;
    loop {
        let is_first = attempts.is_empty(); // not counting addresses that have refused
        attempts.extend(untried.next().map(|address| attempt(address, is_first)));
        tokio::select! {
            biased;
            ended = attempts.next() => match ended {
                Some(Ok(stream)) => return Ok(stream),
                Some(Err(error)) => first_error = first_error.or(Some(error)),
                None => break,
            },
            () = sleep(HEAD_START), if untried.len() > 0 => {}
        }
    }
    Err(first_error.unwrap_or_else(|| io::Error::other("the host has no address")))
}

async fn attempt(address: SocketAddr, is_first: bool) -> io::Result<TcpStream> {
    // A later attempt may be dropped right after its start, which says nothing about its address.
    let mut unanswered = Unanswered(is_first.then_some(address));
    let result = TcpStream::connect(address).await;
    unanswered.0 = None;
    SILENT.lock().pop(&address);
    result
}

/// Records an address as silent if its attempt is dropped.
struct Unanswered(Option<SocketAddr>);

impl Drop for Unanswered {
    fn drop(&mut self) {
        if let Some(address) = self.0 {
            SILENT.lock().put(address, Instant::now());
        }
    }
}

/// Alternates between IPv6 and IPv4, because a broken route affects a whole family.
fn alternate_families(addresses: &[SocketAddr]) -> Vec<SocketAddr> {
    let mut counts = [0_usize; 2];
    let mut ranked = Vec::new();
    for address in addresses {
        let family = usize::from(address.is_ipv4() != addresses[0].is_ipv4());
        ranked.push((counts[family], family, *address));
        counts[family] += 1;
    }
    ranked.sort_unstable();
    ranked.into_iter().map(|(_, _, address)| address).collect()
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, TcpListener};

    use tokio::net::TcpSocket;
    use tokio::time::timeout;

    use super::*;

    /// The kernel drops packets for a listener whose queue is full, as a firewall would.
    fn silent_address() -> (SocketAddr, impl Sized) {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        let listener = socket.listen(1).unwrap();
        let address = listener.local_addr().unwrap();
        let join_queue = || std::net::TcpStream::connect_timeout(&address, HEAD_START * 2).ok();
        (address, (listener, std::iter::from_fn(join_queue).collect::<Vec<_>>()))
    }

    #[tokio::test]
    async fn an_address_that_drops_packets_does_not_hide_the_next_one() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let working = listener.local_addr().unwrap();
        let refusing = TcpSocket::new_v4().unwrap();
        refusing.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        for (limit, tries) in [(Duration::from_secs(30), 1), (HEAD_START / 2, 20)] {
            let (silent, _queue) = silent_address();
            let addresses = [refusing.local_addr().unwrap(), silent, working];
            let mut reached = None;
            for _ in 0..tries {
                if let Ok(stream) = timeout(limit, connect_any(&addresses)).await {
                    reached = stream.unwrap().peer_addr().ok();
                    break;
                }
            }
            assert_eq!(reached, Some(working), "with a timeout of {limit:?}");
        }
    }

    #[tokio::test]
    async fn it_fails_when_every_address_has_failed() {
        let unused = TcpSocket::new_v4().unwrap();
        unused.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        let error = connect_any(&[unused.local_addr().unwrap(); 3]).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
        assert!(connect_any(&[]).await.is_err());
    }

    #[test]
    fn families_take_turns() {
        let parse = |texts: [&str; 4]| texts.map(|text| text.parse().unwrap());
        assert_eq!(
            alternate_families(&parse(["[::3]:1", "[::2]:1", "[::1]:1", "127.0.0.1:1"])),
            parse(["[::3]:1", "127.0.0.1:1", "[::2]:1", "[::1]:1"])
        );
    }
}
