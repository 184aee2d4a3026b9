//! Sends a request to the nodes of a Region, until one has answered it.

use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;
use meridian_faults::{ActiveFault, FaultKind};
use meridian_model::{ErrorCode, ServiceError};
use meridian_server::answer::Answer;
use prometheus_client::metrics::counter::Counter;
use tokio::time::{Instant, sleep};

use crate::node::{Condition, Node, RegionNodes, Request, Undelivered};
use crate::unserved::own_error;

/// Time for which a request is repeated in a Region that has lost a node; longer than an election.
const RETRY_WINDOW: Duration = Duration::from_secs(4);
/// Pause after every node has failed once.
const PAUSE: Duration = Duration::from_millis(100);

/// Counters of one gateway.
#[derive(Clone, Debug, Default)]
pub(crate) struct Counters {
    /// Attempts after the first one.
    pub(crate) repeated: Counter,
    /// Requests that no node has answered.
    pub(crate) unanswered: Counter,
}

/// One request on its way.
pub(crate) struct Delivery<'a, N> {
    pub(crate) region: &'a RegionNodes<N>,
    pub(crate) request: Request<'a>,
    pub(crate) faults: &'a [Arc<ActiveFault>],
    pub(crate) counters: &'a Counters,
}

/// The result of one attempt at each node, if none is final.
struct Round<'a, N> {
    /// The node that got the request and gave no response. The request may have crashed it.
    lost_at: Option<&'a N>,
    attempts: u32,
    /// The last server error.
    error: Option<Answer>,
    /// True if a node could not be used.
    lacks_node: bool,
    /// True if a node was left out until its check has ended.
    awaits_check: bool,
    /// A fault that holds a node.
    freeze: Option<&'a ActiveFault>,
}

impl<'a, N: Node> Delivery<'a, N> {
    pub(crate) async fn run(&self) -> Answer {
        let mut round = Round {
            lost_at: None,
            attempts: 0,
            error: None,
            lacks_node: false,
            awaits_check: false,
            freeze: None,
        };
        let mut deadline = None;
        loop {
            if let Some(answer) = self.try_nodes(&mut round).await {
                return answer;
            }
            let deadline = *deadline.get_or_insert_with(|| Instant::now() + RETRY_WINDOW);
            let may_recover = round.lacks_node || self.region.has_node(Condition::Unready);
            let has_time = Instant::now() < deadline;
            match (round.error.take(), round.freeze.take()) {
                (Some(_), _) if may_recover && has_time => sleep(PAUSE).await,
                (Some(error), _) => return error,
                (None, Some(freeze)) => {
                    freeze.ended().await;
                    return self.unanswered("didn't respond. Try again.");
                }
                (None, None) if round.awaits_check && has_time => sleep(PAUSE).await,
                (None, None) => return self.unanswered("has no available nodes. Try again."),
            }
        }
    }

    /// Returns the response for the client, if there is one already.
    async fn try_nodes(&self, round: &mut Round<'a, N>) -> Option<Answer> {
        round.awaits_check = false;
        for node in self.region.candidates() {
            if let Some(halt) = halting(self.faults, node) {
                halt.hit();
                round.lacks_node = true;
                round.freeze =
                    round.freeze.or((halt.fault.kind == FaultKind::Freeze).then_some(halt));
                continue;
            }
            // One more loss ends the request, so don't spend it on a node that is probably down.
            if let Some(lost_at) = round.lost_at {
                if std::ptr::eq(lost_at, node) {
                    continue;
                }
                match node.condition() {
                    Condition::Ready | Condition::Unready => {}
                    // After a pause of the whole machine, every node looks like this for a moment.
                    Condition::Late => {
                        round.awaits_check = true;
                        continue;
                    }
                    Condition::Silent | Condition::Unusable => continue,
                }
            }
            if round.attempts > 0 {
                self.counters.repeated.inc();
            }
            round.attempts += 1;
            match node.send(self.request).await {
                Ok(answer) if self.request.is_repeatable && is_fault_of_node(&answer) => {
                    round.error = Some(answer);
                }
                Ok(answer) => return Some(answer),
                Err(Undelivered::NoResponse) if !self.request.is_repeatable => {
                    return Some(self.unanswered("didn't respond, but may have made the change."));
                }
                Err(Undelivered::NoResponse) => {
                    if round.lost_at.replace(node).is_some() {
                        return Some(
                            self.unanswered("didn't respond on either of two nodes. Try again."),
                        );
                    }
                    round.lacks_node = true;
                }
                Err(Undelivered::NoMemory) => {
                    let reason = "responded, but you have too many unread responses.";
                    return Some(self.unavailable(reason));
                }
                Err(Undelivered::NotSent) => round.lacks_node = true,
            }
        }
        round.lacks_node |= self.region.has_node(Condition::Unusable);
        None
    }

    fn unanswered(&self, predicate: &str) -> Answer {
        self.counters.unanswered.inc();
        self.unavailable(predicate)
    }

    fn unavailable(&self, predicate: &str) -> Answer {
        let text = format!("The Region {} {predicate}", self.region.region);
        own_error(self.request.parts, &ServiceError::new(ErrorCode::ServiceUnavailable, text))
    }
}

/// Returns the fault that stops or freezes a node.
pub(crate) fn halting<'a>(
    faults: &'a [Arc<ActiveFault>],
    node: &impl Node,
) -> Option<&'a ActiveFault> {
    if faults.is_empty() {
        return None;
    }
    let name = node.name()?;
    faults.iter().map(Arc::as_ref).find(|active| active.fault.halts(&name))
}

/// Returns whether another node may do better.
fn is_fault_of_node(answer: &Answer) -> bool {
    [StatusCode::INTERNAL_SERVER_ERROR, StatusCode::SERVICE_UNAVAILABLE].contains(&answer.status())
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use bytes::Bytes;
    use meridian_faults::api::{Failover, ListedFault};
    use meridian_faults::recovery::{Attempt, Opening};
    use meridian_model::NodeName;
    use meridian_server::{Client, Connection, NodeReadiness};

    use super::*;
    use crate::node::Regions;

    const CHECK_TIME: Duration = Duration::from_secs(2);

    /// Answers nothing until its check ends, and has the condition `then` afterwards.
    struct LateNode {
        check_ends_at: Instant,
        then: Condition,
    }

    impl Node for LateNode {
        fn name(&self) -> Option<NodeName> {
            None
        }

        fn condition(&self) -> Condition {
            if Instant::now() < self.check_ends_at { Condition::Late } else { self.then }
        }

        fn readiness(&self) -> Option<NodeReadiness> {
            None
        }

        async fn send(&self, _: Request<'_>) -> Result<Answer, Undelivered> {
            let is_ready = self.condition() == Condition::Ready;
            is_ready.then(Answer::default).ok_or(Undelivered::NoResponse)
        }

        async fn share(&self, _: &[ListedFault]) -> Result<Vec<ListedFault>, String> {
            unreachable!("a delivery shares no faults")
        }

        async fn fail_over(&self, _: &Failover) -> Result<String, String> {
            unreachable!("a delivery starts no failover")
        }

        async fn attempt(&self, _: &Attempt) -> Opening {
            unreachable!("a delivery opens no data")
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_waits_for_the_checks_of_late_nodes_and_no_longer() {
        for (then, expected) in [
            (Condition::Ready, StatusCode::OK),
            (Condition::Silent, StatusCode::SERVICE_UNAVAILABLE),
        ] {
            let check_ends_at = Instant::now() + CHECK_TIME;
            let nodes = Vec::from([then; 3].map(|then| LateNode { check_ends_at, then }));
            let regions = Regions::from_iter([("eu-west-1".parse().unwrap(), nodes)]);
            let client = Client { address: Ipv4Addr::LOCALHOST.into(), is_secure: false };
            let request = Request {
                connection: &Connection::on_behalf_of(client),
                parts: &http::Request::new(()).into_parts().0,
                body: &Bytes::new(),
                is_repeatable: true,
            };
            let counters = &Counters::default();
            let delivery = Delivery { region: &regions.0[0], request, faults: &[], counters };
            assert_eq!(delivery.run().await.status(), expected);
            assert!(check_ends_at.elapsed() <= PAUSE);
        }
    }
}
