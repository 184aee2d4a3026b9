//! Limits the memory of open HTTP/2 requests.
//!
//! Every connection can have one open request, as with HTTP/1.1, so no client can be locked out.
//! Further ones need room in their address's share.

use std::net::IpAddr;
use std::sync::Arc;

use http::Version;
use http::request::Parts;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::addresses::{AddressShares, Portion};

/// What an open request holds besides its head, including an ordinary response.
const STREAM_BYTES: usize = 16 << 10;
/// What a header takes besides its name and value.
const HEADER_BYTES: usize = 128;

/// The open requests of one connection.
pub(crate) struct Streams {
    first: Arc<Semaphore>,
    shares: Arc<AddressShares>,
    address: IpAddr,
}

/// The reservation for one request, from its head until its response has been sent.
pub(crate) enum StreamMemory {
    /// HTTP/1.1 has only one request at a time.
    Unneeded,
    First {
        _permit: OwnedSemaphorePermit,
    },
    Further {
        _portion: Portion,
    },
    Exhausted,
}

impl Streams {
    pub(crate) fn new(shares: Arc<AddressShares>, address: IpAddr) -> Self {
        Self { first: Arc::new(Semaphore::new(1)), shares, address }
    }

    pub(crate) fn reserve(&self, parts: &Parts) -> StreamMemory {
        if parts.version != Version::HTTP_2 {
            return StreamMemory::Unneeded;
        }
        if let Ok(permit) = Arc::clone(&self.first).try_acquire_owned() {
            return StreamMemory::First { _permit: permit };
        }
        match self.shares.take(self.address, STREAM_BYTES + head_bytes(parts)) {
            Some(portion) => StreamMemory::Further { _portion: portion },
            None => StreamMemory::Exhausted,
        }
    }
}

fn head_bytes(parts: &Parts) -> usize {
    let host = parts.uri.authority().map_or(0, |host| host.as_str().len());
    let target = parts.uri.path_and_query().map_or(0, |target| target.as_str().len());
    let headers = parts.headers.iter();
    let headers = headers.map(|(name, value)| HEADER_BYTES + name.as_str().len() + value.len());
    parts.method.as_str().len() + host + target + headers.sum::<usize>()
}
