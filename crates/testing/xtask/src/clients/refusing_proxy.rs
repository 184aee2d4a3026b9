//! An HTTP proxy that refuses everything and remembers the hosts.
//!
//! The programs are told to use it for all hosts except this machine. A test therefore fails if its
//! program looks for another host, and nothing leaves the machine.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result};

/// The address of the proxy, and the hosts that were requested.
pub(super) struct RefusingProxy {
    url: String,
    requested: Arc<Mutex<BTreeSet<String>>>,
}

impl RefusingProxy {
    /// Starts the proxy on a free port, until the end of this process.
    pub(super) fn start() -> Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).context("no free port")?;
        let url = format!("http://{}", listener.local_addr()?);
        let requested = Arc::new(Mutex::new(BTreeSet::new()));
        let hosts = Arc::clone(&requested);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                // Remembered first: the program may end as soon as it has the response.
                let target = read_target(&stream).unwrap_or_else(|error| error.to_string());
                let mut hosts = hosts.lock().unwrap_or_else(PoisonError::into_inner);
                if hosts.len() < HOSTS_MAX {
                    hosts.insert(target);
                }
                drop(hosts);
                let _ = (&stream).write_all(REFUSAL); // the program may be gone
            }
        });
        Ok(Self { url, requested })
    }

    /// Returns the environment variables that make programs use the proxy. Some programs read only
    /// one of the two spellings.
    pub(super) fn variables(&self) -> Vec<(&'static str, String)> {
        let proxies = ["http_proxy", "https_proxy", "HTTP_PROXY", "HTTPS_PROXY"];
        let proxies = proxies.map(|name| (name, self.url.clone()));
        let exceptions = ["no_proxy", "NO_PROXY"].map(|name| (name, "127.0.0.1,localhost".into()));
        proxies.into_iter().chain(exceptions).collect()
    }

    /// Returns the hosts that were requested since the last call.
    pub(super) fn take_requested(&self) -> BTreeSet<String> {
        std::mem::take(&mut *self.requested.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// Reads the head of a request. Returns its target, such as `example.com:443`.
fn read_target(stream: &TcpStream) -> std::io::Result<String> {
    stream.set_read_timeout(Some(READ_LIMIT))?;
    let lines = BufReader::new(stream.take(HEAD_BYTES_MAX)).lines();
    let head: Vec<String> = lines
        .take_while(|line| !matches!(line, Ok(line) if line.is_empty()))
        .collect::<Result<_, _>>()?;
    let first = head.first().map(String::as_str).unwrap_or_default();
    Ok(first.split_whitespace().nth(1).unwrap_or_default().to_owned())
}

const REFUSAL: &[u8] = b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";
const HOSTS_MAX: usize = 100;
const HEAD_BYTES_MAX: u64 = 16 * 1024;
const READ_LIMIT: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpStream;

    use super::RefusingProxy;

    #[test]
    fn requests_are_refused_and_remembered() {
        let proxy = RefusingProxy::start().expect("a free port");
        let address = proxy.url.strip_prefix("http://").expect("a URL");
        let mut stream = TcpStream::connect(address).expect("it listens");
        stream.write_all(b"CONNECT example.com:443 HTTP/1.1\r\n\r\n").expect("it reads");
        let mut response = String::new();
        stream.read_to_string(&mut response).expect("a complete response");
        assert!(response.starts_with("HTTP/1.1 403 "), "{response}");
        assert_eq!(proxy.take_requested().into_iter().collect::<Vec<_>>(), ["example.com:443"]);
        assert!(proxy.take_requested().is_empty());
    }
}
