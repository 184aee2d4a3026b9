//! Concurrent clients with a shared list of requests: each one takes the next request after the
//! response to its last one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use meridian_aws_protocol::sigv4::ClientCredentials;
use meridian_client::Endpoint;
use meridian_identity::credentials::DEV_ACCESS_KEY;
use meridian_model::{Region, Request, Response};
use parking_lot::Mutex;
use tokio::task::JoinSet;

use crate::client::{KmsClient, failure_name};
use crate::samples::Samples;

/// Clients of one gateway.
pub(crate) struct ClientPool {
    endpoint: Endpoint,
    clients: usize,
}

/// Results of the requests.
#[derive(Default)]
pub(crate) struct BatchResult {
    /// Time from the first request until the last response.
    pub(super) took: Duration,
    /// Latencies of successful requests.
    pub(super) latencies: Samples,
    /// Responses of successful requests with their index in the list, in the order of the list.
    pub(super) responses: Vec<(usize, Response)>,
    /// Number of failed requests, by error code.
    pub(crate) failures: BTreeMap<String, u64>,
}

type Queue = Arc<Mutex<std::iter::Enumerate<std::vec::IntoIter<Request>>>>;

impl ClientPool {
    pub(crate) fn new(url: &str, clients: usize) -> Result<Self> {
        Ok(Self { endpoint: Endpoint::parse(url, None)?, clients })
    }

    /// Returns a single client.
    pub(super) fn client(&self, region: &Region) -> KmsClient {
        let credentials = ClientCredentials::new(DEV_ACCESS_KEY, DEV_ACCESS_KEY);
        KmsClient::new(self.endpoint.clone(), credentials, region.clone())
    }

    /// Sends all requests to `region`, and waits for all responses.
    pub(crate) async fn send(&self, region: &Region, requests: Vec<Request>) -> BatchResult {
        let clients = self.clients.min(requests.len());
        let queue: Queue = Arc::new(Mutex::new(requests.into_iter().enumerate()));
        let started = Instant::now();
        let mut crowd = JoinSet::new();
        for _ in 0..clients {
            crowd.spawn(serve_queue(self.client(region), Arc::clone(&queue)));
        }
        let parts = crowd.join_all().await;
        let mut answers = BatchResult { took: started.elapsed(), ..BatchResult::default() };
        for part in parts {
            answers.merge(part);
        }
        answers.responses.sort_unstable_by_key(|(number, _)| *number);
        answers
    }
}

impl BatchResult {
    fn merge(&mut self, part: Self) {
        self.latencies.merge(part.latencies);
        self.responses.extend(part.responses);
        for (code, count) in part.failures {
            *self.failures.entry(code).or_default() += count;
        }
    }
}

async fn serve_queue(mut client: KmsClient, queue: Queue) -> BatchResult {
    let mut answers = BatchResult::default();
    let next = || queue.lock().next();
    while let Some((number, request)) = next() {
        let started = Instant::now();
        match client.call(request).await {
            Ok(response) => {
                answers.latencies.record(started.elapsed());
                answers.responses.push((number, response));
            }
            Err(error) => *answers.failures.entry(failure_name(&error)).or_default() += 1,
        }
    }
    answers
}

#[cfg(test)]
mod tests {
    use meridian_model::DescribeKeyRequest;

    use super::*;
    use crate::test_server::{KEY_ID, TestServer};

    fn describe(key_id: &str) -> Request {
        DescribeKeyRequest { key_id: key_id.to_owned(), ..DescribeKeyRequest::default() }.into()
    }

    #[tokio::test]
    async fn every_request_gets_one_response_with_its_index() {
        let server = TestServer::start().await;
        let crowd = ClientPool::new(&server.url(), 3).expect("an address");
        let ids = [KEY_ID, "absent", KEY_ID, KEY_ID, "absent"];
        let answers =
            crowd.send(&"us-east-1".parse().expect("a Region"), ids.map(describe).into()).await;
        assert_eq!(
            answers.responses.iter().map(|(number, _)| *number).collect::<Vec<_>>(),
            [0, 2, 3]
        );
        assert_eq!(answers.failures, BTreeMap::from([("NotFoundException".to_owned(), 2)]));
        assert_eq!((answers.latencies.len(), server.connections()), (3, 3));
    }
}
