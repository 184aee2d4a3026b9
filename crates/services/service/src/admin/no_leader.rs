//! The reason why a Region has no leader, and the remedy.
//!
//! Always true: `node recover` is advised without a condition only if every voter has answered.

use std::collections::{BTreeMap, BTreeSet};

use meridian_consensus::{Founding, NodeReport, Surveyed};
use meridian_model::NodeId;

use crate::admin::node_list;

/// A voter that has answered.
#[derive(Clone, Copy)]
struct Voter {
    node: NodeId,
    /// Term and index of its last entry.
    last: Option<(u64, u64)>,
    may_vote: bool,
    is_sealed: bool,
    has_diverged: bool,
}

/// Returns the explanation for the node `own`. `voters` are those in its log, and `format` is the
/// one that its data uses.
pub(super) fn explain(
    own: NodeId,
    format: u8,
    voters: &BTreeSet<NodeId>,
    survey: &BTreeMap<NodeId, Surveyed>,
) -> String {
    // A node without a log knows only the configured nodes.
    let asked: BTreeSet<NodeId> =
        if voters.is_empty() { survey.keys().copied().collect() } else { voters.clone() };
    let with = |response: Surveyed| {
        node_list(asked.iter().copied().filter(|node| survey.get(node) == Some(&response)))
    };
    let answered: Vec<Voter> =
        asked.iter().filter_map(|node| voter(*node, format, survey.get(node)?)).collect();
    let majority = asked.len() / 2 + 1;
    if !asked.contains(&own) {
        return NOT_A_VOTER.to_owned();
    }
    let diverged = answered.iter().filter(|answer| answer.has_diverged);
    if let Some(nodes) = node_list(diverged.map(|answer| answer.node)) {
        return format!(
            "the data on {nodes} differs from the last leader's. The other nodes may still have a \
             leader. Keep every data directory, and see \"A node has diverged\" in the \
             troubleshooting guide"
        );
    }
    if answered.iter().filter(|voter| voter.may_vote).count() >= majority {
        return with_majority(&answered, majority);
    }
    let refusing = |is_current| with(Surveyed::Refuses { is_current });
    if let Some(nodes) = refusing(true).or_else(|| refusing(false)) {
        let after_restore = if voters.is_empty() {
            "After a restore, this node joins by itself once the restored node is unsealed. "
        } else {
            ""
        };
        return format!(
            "this node is not in the same Raft group as {nodes}. {after_restore}If \
             `meridian status` shows a leader there, this node was removed, is new, or has \
             different data. To add it, start it with an empty data directory and run `meridian \
             member add` on the other nodes. If they have no leader, start the nodes that are \
             down. Either way, keep this node's current data"
        );
    }
    without_majority(&answered, with(Surveyed::Silent), &founding(survey))
}

const NOT_A_VOTER: &str = "this node can't vote, because it was removed or is still being added. \
                           Run `meridian status` on another node";
/// The first node doesn't begin a Region once it has seen another node with data.
const NO_DATA: &str = "no node has data. If the Region had data before, stop all nodes and run \
                       `meridian node restore` on one of them. A new, empty Region is created when \
                       the lowest-numbered node starts; restart that node if nothing happens";

fn founding(survey: &BTreeMap<NodeId, Surveyed>) -> Founding {
    Founding::of_region(survey.values().filter_map(|response| match response {
        Surveyed::Answers { report, .. } => Some(&report.as_ref()?.facts.founding),
        Surveyed::Silent | Surveyed::Refuses { .. } => None,
    }))
}

fn voter(node: NodeId, format: u8, response: &Surveyed) -> Option<Voter> {
    let Surveyed::Answers { last, report } = response else { return None };
    let has = |applies: fn(&NodeReport) -> bool| report.as_deref().is_some_and(applies);
    let is_sealed = has(|report| report.facts.is_sealed);
    let is_reverted = report.as_deref().is_some_and(|report| report.format < format);
    let may_vote = last.is_some() && !is_reverted && !has(|report| report.catching_up.is_some());
    let has_diverged = has(|report| report.has_diverged);
    Some(Voter { node, last: *last, may_vote, is_sealed, has_diverged })
}

fn with_majority(answered: &[Voter], majority: usize) -> String {
    // A node votes only for a candidate whose log is at least as new as its own.
    let would_win = |candidate: &&Voter| {
        let votes = answered.iter().filter(|voter| voter.may_vote && voter.last <= candidate.last);
        candidate.may_vote && votes.count() >= majority
    };
    let candidates: Vec<&Voter> = answered.iter().filter(would_win).collect();
    let sealed = node_list(candidates.iter().filter(|it| it.is_sealed).map(|it| it.node));
    match sealed.filter(|_| candidates.iter().all(|candidate| candidate.is_sealed)) {
        Some(nodes) => format!(
            "only {nodes} could be elected, but a sealed node can't become the leader. Run \
             `meridian node unseal` there"
        ),
        None => "a majority of its nodes are responding, so they should elect a leader soon. If \
                 they don't, repair the network between the nodes; do not run `meridian node \
                 recover`"
            .to_owned(),
    }
}

fn without_majority(answered: &[Voter], silent: Option<String>, founding: &Founding) -> String {
    let with_data = answered.iter().filter(|voter| voter.last.is_some());
    let best = with_data.max_by_key(|voter| (voter.last, voter.may_vote)).map(|voter| voter.node);
    let behind = node_list(answered.iter().filter(|voter| !voter.may_vote).map(|voter| voter.node));
    let behind = behind.map(|nodes| format!("{nodes} must first copy the data from a leader"));
    match (silent, best) {
        (Some(silent), Some(best)) => format!(
            "too few nodes can vote to form a majority: there is no response from {silent}{}. \
             Start the nodes that are down, or repair the network. Run `meridian node recover` on \
             node {best} only if their data is lost",
            behind.map(|behind| format!(", and {behind}")).unwrap_or_default()
        ),
        (Some(silent), None) => format!(
            "none of the responding nodes has data, and there is no response from {silent}. Start \
             the nodes that are down: a new Region is created once all its nodes are running. If \
             the Region has lost all its data, first run `meridian node restore` on one stopped \
             node"
        ),
        (None, Some(best)) => format!(
            "too few nodes can vote to form a majority: {}. If this persists, stop all nodes and \
             run `meridian node recover` on node {best}",
            behind.unwrap_or_default()
        ),
        (None, None) => founding.obstacle().unwrap_or_else(|| NO_DATA.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses the responses of the nodes 1, 2 and so on. A number is the index of the last entry.
    fn survey(responses: &[&str]) -> BTreeMap<NodeId, Surveyed> {
        let response = |text: &&str| match *text {
            "silent" => Surveyed::Silent,
            "refuses" => Surveyed::Refuses { is_current: true },
            text => {
                let mut report = NodeReport::default();
                report.format = if text.ends_with("reverted") { 13 } else { 14 };
                report.facts.is_sealed = text.ends_with("sealed");
                report.has_diverged = text.ends_with("diverged");
                report.catching_up = (text == "empty").then(String::new);
                let index = text.split(' ').next().and_then(|index| index.parse().ok());
                Surveyed::Answers {
                    last: index.map(|index| (1, index)),
                    report: Some(report.into()),
                }
            }
        };
        (1..).map(NodeId).zip(responses.iter().map(response)).collect()
    }

    #[test]
    fn each_cause_has_its_remedy() {
        let three = &[1, 2, 3][..];
        for (voters, responses, expected) in [
            (&[1][..], &["5 sealed"][..], "only node 1 could be elected"),
            (&[1], &["5 sealed", "refuses", "silent"], "only node 1 could be elected"),
            (three, &["5", "6 sealed", "silent"], "only node 2 could be elected"),
            (three, &["5 sealed", "5 sealed", "5 sealed"], "only nodes 1, 2 and 3 could"),
            (three, &["5", "5 sealed", "silent"], "they should elect a leader soon"),
            (three, &["5", "6 sealed", "5"], "they should elect a leader soon"),
            (three, &["5", "6 diverged", "silent"], "node 2 differs from the last leader's"),
            (three, &["5", "silent", "silent"], "no response from nodes 2 and 3. Start"),
            (three, &["5", "empty", "silent"], "node 3, and node 2 must first copy"),
            (three, &["5", "4 reverted", "silent"], "node 3, and node 2 must first copy"),
            (
                three,
                &["5", "empty", "empty"],
                "all nodes and run `meridian node recover` on node 1",
            ),
            (&[], &["empty", "7", "empty"], "all nodes and run `meridian node recover` on node 2"),
            (&[], &["empty", "silent", "empty"], "a new Region is created once all"),
            (&[], &["empty", "empty", "empty"], "no node has data"),
            (&[], &["empty", "refuses", "empty"], "not in the same Raft group as node 2"),
            (three, &["5", "refuses", "refuses"], "not in the same Raft group as nodes 2 and 3"),
            (&[2, 3], &["5", "refuses", "refuses"], "it was removed"),
        ] {
            let voters = voters.iter().copied().map(NodeId).collect();
            let text = explain(NodeId(1), 14, &voters, &survey(responses));
            assert!(text.contains(expected), "{responses:?}: {text}");
        }
    }
}
