//! What all nodes of another Region know about this one, and about themselves.

use std::time::Duration;

use futures::future::join_all;
use meridian_pki::RefusedCertificate;
use meridian_state::records::groups::GroupId;
use tonic::Status;

use crate::link::context::{Link, LinkContext};
use crate::link::dialer::PeerNode;
use crate::link::status::LinkProblem;
use crate::receive::receiver::no_link;
use crate::send::membership::{self, Membership};
use crate::wire::{self, Reason};

const TIME_MAX: Duration = Duration::from_millis(1_500);

/// Whether another Region has met this one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Acquaintance {
    /// It has accepted a Raft group of this Region.
    Met,
    /// It hasn't, or it has no data itself.
    NeverMet,
    /// It has removed a Region with this name from the cluster.
    Removed,
    /// A node that may know can't say.
    Unknown(LinkProblem),
}

/// The answer of one node.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Answer {
    Met,
    NeverMet { leads: bool },
    NoLink,
    None(LinkProblem),
}

pub(crate) async fn ask(site: &LinkContext, link: &Link) -> Acquaintance {
    let answers: Vec<Answer> = greet_all(site, link).await.into_iter().map(answer_in).collect();
    let acquaintance = combine(&answers);
    let may_be_removed = acquaintance != Acquaintance::Met && answers.contains(&Answer::NoLink);
    if may_be_removed
        && matches!(membership::ask(site, link).await, Membership::Removed | Membership::LeftOut)
    {
        return Acquaintance::Removed;
    }
    acquaintance
}

/// Returns the groups to which the responding nodes of the other Region belong.
pub(crate) async fn running_groups(site: &LinkContext, link: &Link) -> Vec<GroupId> {
    let replies = greet_all(site, link).await.into_iter().flatten();
    let introduced = replies.filter_map(|reply| site.meet(link, &reply.introduction?).ok());
    introduced.map(|theirs| theirs.facts.group).collect()
}

async fn greet_all(site: &LinkContext, link: &Link) -> Vec<Result<wire::GreetReply, Status>> {
    let greet = async |node: &PeerNode| {
        site.gate.pass(&site.name, &node.name).await.map_err(|_| Status::unavailable("cut"))?;
        let cluster_id = site.cluster_id.clone();
        let introduction = site.introduce(&link.peer);
        let request = wire::GreetRequest { cluster_id, introduction, is_catching_up: false };
        node.client().greet(request).await.map(tonic::Response::into_inner)
    };
    let in_time = async |node| {
        let reply = tokio::time::timeout(TIME_MAX, greet(node)).await;
        reply.unwrap_or_else(|_| Err(Status::deadline_exceeded("no response")))
    };
    join_all(site.nodes_of(link).all().iter().map(in_time)).await
}

fn answer_in(reply: Result<wire::GreetReply, Status>) -> Answer {
    match reply {
        Ok(wire::GreetReply { introduction: Some(introduction), leads, .. }) => {
            if introduction.accepted.is_some() { Answer::Met } else { Answer::NeverMet { leads } }
        }
        // It has data, but is sealed and can't introduce itself.
        Ok(reply) if reply.last_sent > 0 => Answer::None(LinkProblem::Refused(Reason::Sealed)),
        Ok(_) => Answer::NeverMet { leads: false },
        Err(status) if status.message() == no_link().message() => Answer::NoLink,
        Err(status) if status.code() == tonic::Code::PermissionDenied => {
            Answer::None(LinkProblem::Refused(Reason::Cluster))
        }
        Err(status) => Answer::None(
            RefusedCertificate::behind(&status)
                .map_or(LinkProblem::Disconnected, LinkProblem::Certificate),
        ),
    }
}

/// A single node may be empty or outdated, so a denial counts only from a leader or from all nodes.
fn combine(answers: &[Answer]) -> Acquaintance {
    let mut problems = answers.iter().filter_map(|answer| match answer {
        Answer::None(problem) => Some(problem),
        Answer::Met | Answer::NeverMet { .. } | Answer::NoLink => None,
    });
    if answers.contains(&Answer::Met) {
        Acquaintance::Met
    } else if answers.contains(&Answer::NeverMet { leads: true }) {
        Acquaintance::NeverMet
    } else {
        problems.next().cloned().map_or(Acquaintance::NeverMet, Acquaintance::Unknown)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_denial_counts_only_from_a_leader_or_from_all_nodes() {
        let (leader, other) = (Answer::NeverMet { leads: true }, Answer::NeverMet { leads: false });
        let down = Answer::None(LinkProblem::Disconnected);
        let unknown = Acquaintance::Unknown(LinkProblem::Disconnected);
        for (answers, expected) in [
            ([&other, &other, &Answer::NoLink], Acquaintance::NeverMet),
            ([&leader, &other, &down], Acquaintance::NeverMet),
            ([&other, &Answer::NoLink, &down], unknown),
            ([&other, &Answer::Met, &down], Acquaintance::Met),
        ] {
            assert_eq!(combine(&answers.map(Answer::clone)), expected, "{answers:?}");
        }
    }
}
