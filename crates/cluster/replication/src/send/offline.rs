//! A request to another Region from a command, while this node isn't running.

use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use meridian_model::Region;
use meridian_pki::tls::PeerTls;

use crate::link::dialer::{PeerAddress, PeerNode, PeerNodes};
use crate::send::ask::AskError;
use crate::wire::{self, ask_reply};

const PAUSE: Duration = Duration::from_millis(100);

/// Like [`crate::Replicator::call`], with only a certificate and the addresses of `region`.
///
/// # Errors
/// If its leader doesn't respond `within` that time.
pub async fn call_offline(
    tls: &PeerTls,
    cluster_id: &str,
    (region, addresses): (&Region, &[PeerAddress]),
    question: Bytes,
    within: Duration,
) -> Result<Bytes, AskError> {
    let unreachable = || AskError::Unreachable { region: region.clone(), within };
    let nodes = PeerNodes::new(tls, region, addresses).map_err(|_| unreachable())?;
    let request = wire::AskRequest {
        from: tls.name().region.to_string(),
        to: region.to_string(),
        cluster_id: cluster_id.to_owned(),
        question,
    };
    let mut calls: FuturesUnordered<_> =
        nodes.all().iter().map(|node| call_until_answered(node, &request)).collect();
    tokio::time::timeout(within, calls.next()).await.ok().flatten().ok_or_else(unreachable)
}

async fn call_until_answered(node: &PeerNode, request: &wire::AskRequest) -> Bytes {
    loop {
        let reply = node.client().ask(request.clone()).await;
        if let Ok(Some(ask_reply::Body::Answer(answer))) =
            reply.map(|reply| reply.into_inner().body)
        {
            return answer;
        }
        tokio::time::sleep(PAUSE).await;
    }
}
