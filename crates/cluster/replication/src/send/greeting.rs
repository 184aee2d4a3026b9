//! Greetings: an exchange of introductions with every node of another Region, without a session.

use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use meridian_state::records::ownership::Record;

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
    /// What it has for this Region; `None` if the two groups do not accept each other.
    pub backlog: Option<Backlog>,
}

/// The messages that another Region had for this one at the time of a greeting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backlog {
    /// The sequence number of the newest message.
    pub last_sent: u64,
    /// The sequence number up to which this Region has to apply messages to have all revocations
    /// and identities; `None` if a resynchronization has yet to send them.
    pub last_about_access: Option<u64>,
    /// The record of its identities. Only the identity home sends them unasked.
    pub identities: Option<Record>,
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
    is_catching_up: bool,
    is_wanted: impl Fn(&Greeting) -> bool + Send,
) -> Result<Greeting, NoGreeting> {
    let nodes = site.nodes_of(link);
    let mut replies: FuturesUnordered<_> =
        nodes.all().iter().map(|node| greet_node(site, link, node, is_catching_up)).collect();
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
    is_catching_up: bool,
) -> Result<Greeting, NoGreeting> {
    site.gate.pass(&site.name, &node.name).await.map_err(|_| NoGreeting::Refused)?;
    let cluster_id = site.cluster_id.clone();
    let introduction = site.introduce(&link.peer);
    let request = wire::GreetRequest { cluster_id, introduction, is_catching_up };
    let reply = node.client().greet(request).await.map_err(|_| NoGreeting::Refused)?.into_inner();
    // A group has no name before its first leader has converted the state.
    let introduction = reply.introduction.as_ref().ok_or(NoGreeting::NotYet)?;
    let introduced = site.meet(link, introduction).map_err(|_| NoGreeting::Refused)?;
    if !reply.leads {
        return Err(NoGreeting::NotYet);
    }
    link.leader_hint.set(Some(node.name.node));
    let is_linked = site.check_groups(&link.peer, &introduced).is_ok();
    Ok(Greeting { introduced, backlog: is_linked.then(|| backlog_in(&reply)) })
}

fn backlog_in(reply: &wire::GreetReply) -> Backlog {
    let is_complete = reply.has_sent_access || !reply.has_more_pages;
    Backlog {
        last_sent: reply.last_sent,
        last_about_access: is_complete
            .then_some(reply.last_sent.saturating_sub(reply.later_messages)),
        identities: postcard::from_bytes(&reply.identity_record).ok(),
    }
}
