//! Greetings: an exchange of introductions with every node of another Region, without a session.

use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;

use crate::link::context::{Link, LinkContext};
use crate::link::dialer::PeerNode;
use crate::link::introductions::Introduced;
use crate::wire;

/// The time limit of a greeting, with a new connection.
const TIME_MAX: Duration = Duration::from_millis(1_500);

/// The response of the leader of another Region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Greeting {
    /// Its group.
    pub introduced: Introduced,
    /// The sequence number of its newest message for this Region; 0 if the two groups do not accept
    /// each other.
    pub last_sent: u64,
    /// True if pages of a resynchronization will follow that message.
    pub has_more_pages: bool,
}

/// Why a Region's leader didn't respond. If its nodes differ, the greatest value counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NoGreeting {
    /// No node can be reached, or they refuse this one.
    Refused,
    /// A node is slow, or it responded but not as the leader that was wanted.
    NotYet,
}

pub(crate) async fn greet(
    site: &LinkContext,
    link: &Link,
    is_wanted: impl Fn(&Greeting) -> bool + Send,
) -> Result<Greeting, NoGreeting> {
    let nodes = site.nodes_of(link);
    let mut replies: FuturesUnordered<_> =
        nodes.all().iter().map(|node| greet_node(site, link, node)).collect();
    let first = async move {
        let mut reason = NoGreeting::Refused;
        while let Some(reply) = replies.next().await {
            match reply {
                Ok(greeting) if is_wanted(&greeting) => return Ok(greeting),
                Ok(_) => reason = NoGreeting::NotYet,
                Err(other) => reason = reason.max(other),
            }
        }
        Err(reason)
    };
    tokio::time::timeout(TIME_MAX, first).await.unwrap_or(Err(NoGreeting::NotYet))
}

async fn greet_node(
    site: &LinkContext,
    link: &Link,
    node: &PeerNode,
) -> Result<Greeting, NoGreeting> {
    site.gate.pass(&site.name, &node.name).await.map_err(|_| NoGreeting::Refused)?;
    let cluster_id = site.cluster_id.clone();
    let request = wire::GreetRequest { cluster_id, introduction: site.introduce(&link.peer) };
    let reply = node.client().greet(request).await.map_err(|_| NoGreeting::Refused)?.into_inner();
    // A group has no name before its first leader has converted the state.
    let introduction = reply.introduction.as_ref().ok_or(NoGreeting::NotYet)?;
    let introduced = site.meet(link, introduction).map_err(|_| NoGreeting::Refused)?;
    if !reply.leads {
        return Err(NoGreeting::NotYet);
    }
    link.leader_hint.set(Some(node.name.node));
    let is_linked = site.check_groups(&link.peer, &introduced).is_ok();
    Ok(Greeting {
        introduced,
        last_sent: if is_linked { reply.last_sent } else { 0 },
        has_more_pages: is_linked && reply.has_more_pages,
    })
}
