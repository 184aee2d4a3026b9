//! A leader's record of how long each node can serve without hearing from it.
//!
//! A node serves from its own state while that is at most `max_staleness` old (see
//! [`super::freshness`]). Each message that tells it the age is therefore a *lease*. This module
//! only keeps the books, and `group::revocations` sends the messages.
//!
//! Always true: a renewal is recorded before the index that it requires is read. So after the
//! leader has applied an entry, every lease that doesn't require this entry is either recorded
//! here, or was given before this node began to lead. No lease is longer than the `limit` in the
//! Region's state, so a leader can wait for a node that it has never heard from.

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_model::NodeId;
use meridian_state::records::groups::LeaseLimit;
use tokio::time::Instant;

/// Another machine's clock may run slower than this one's by one part in this many.
const DRIFT_DIVISOR: u32 = 1_000;

/// What a node knows about its own role and the group.
#[derive(Clone, Debug)]
pub(crate) struct View {
    /// The term, if this node leads.
    pub(crate) leading_term: Option<u64>,
    /// The index of the entry that names the members. It is 0 until they have changed.
    pub(crate) members_index: u64,
    /// The other members, including learners.
    pub(crate) others: Vec<NodeId>,
}

/// What a node has reported about its lease.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Progress {
    pub(crate) applied: u64,
    /// Its own `max_staleness`.
    pub(crate) length: Duration,
}

/// The leases that must end before an entry is in force on every node.
#[derive(Debug)]
pub(crate) struct Outstanding {
    /// The expiry of each node's lease. It ends earlier if the node applies the entry.
    pub(crate) of_nodes: Vec<(NodeId, Instant)>,
    /// The expiry of any lease that an earlier leader gave to a node that has been removed since.
    pub(crate) of_former_members: Option<Instant>,
}

/// The leases of one group.
#[derive(Debug)]
pub(crate) struct Leases {
    own_length: Duration,
    leading_term: Option<u64>,
    /// No other leader has renewed a lease after this moment, unless it is a later leader.
    began_at: Instant,
    /// The [`View::members_index`] at that moment.
    first_members_index: u64,
    holders: BTreeMap<NodeId, Holder>,
}

#[derive(Debug, Default)]
struct Holder {
    /// `None` until the node reports it in this term. Version 0.4.0 reports nothing.
    length: Option<Duration>,
    renewed_at: Option<Instant>,
    applied: u64,
    /// The newest entry that a caller has waited for.
    wanted: u64,
    /// An entry that the node has yet to confirm, and since when.
    overdue: Option<(u64, Instant)>,
    is_being_asked: bool,
}

impl Leases {
    pub(crate) fn new(own_length: Duration) -> Self {
        Self {
            own_length,
            leading_term: None,
            began_at: Instant::now(),
            first_members_index: 0,
            holders: BTreeMap::new(),
        }
    }

    /// Follows the role and the members. Must precede every renewal and every wait.
    pub(crate) fn observe(&mut self, view: &View) {
        if view.leading_term.is_some() && view.leading_term == self.leading_term {
            return;
        }

        // A lease dates from a moment at which a majority followed its leader. That was before
        // this node's election, so it's safe to assume that every node got one just now.
        self.leading_term = view.leading_term;
        self.began_at = Instant::now();
        self.first_members_index = view.members_index;
        self.holders.retain(|node, _| view.others.contains(node));
        for node in &view.others {
            self.holders.entry(*node).or_default().length = None;
        }
    }

    /// Records that `node` gets a lease that counts from `asked_at`. Returns an earlier moment if
    /// the lease must count from that instead.
    ///
    /// A lease isn't extended while its holder has yet to confirm an entry. A node that answers but
    /// applies nothing would otherwise delay every revocation, not only the first.
    pub(crate) fn renew(&mut self, node: NodeId, asked_at: Instant) -> Option<Instant> {
        let holder = self.holders.entry(node).or_default();
        // A node of version 0.4.0 never confirms, so a limit would keep it stale for good.
        let overdue = holder.overdue.filter(|_| holder.length.is_some());
        let limit = overdue.map(|(_, since)| since).filter(|since| *since < asked_at);
        holder.renewed_at = holder.renewed_at.max(Some(limit.unwrap_or(asked_at)));
        limit
    }

    /// Returns whether `node` has reported the length of its lease in this term.
    pub(crate) fn knows_length_of(&self, node: NodeId) -> bool {
        self.holders.get(&node).is_some_and(|holder| holder.length.is_some())
    }

    /// Stores a node's report.
    pub(crate) fn on_progress(&mut self, node: NodeId, progress: Progress) {
        let holder = self.holders.entry(node).or_default();
        holder.length = Some(progress.length);
        holder.applied = holder.applied.max(progress.applied);
        if holder.applied >= holder.wanted {
            holder.overdue = None;
        } else if holder.overdue.is_some_and(|(index, _)| holder.applied >= index) {
            holder.overdue = Some((holder.wanted, Instant::now()));
        }
    }

    /// Returns the limit that the Region should have: as long as any member wants, and no shorter
    /// than a lease that may still be running. The next leader goes by it alone.
    pub(crate) fn needed_limit(&self, view: &View, limit: LeaseLimit) -> LeaseLimit {
        let mut length = self.own_length;
        for node in &view.others {
            let reported = self.holders.get(node).and_then(|holder| holder.length);
            length = length.max(reported.unwrap_or(limit.length));
        }
        let removed = self.holders.iter().filter(|(node, _)| !view.others.contains(node));
        let mut expiries = removed
            .map(|(_, holder)| holder.expires_at(self.began_at, limit.length))
            .chain(self.expiry_for_former_members(limit));
        if expiries.any(|expires_at| Instant::now() < expires_at) {
            return LeaseLimit { length: length.max(limit.length), ..limit };
        }
        LeaseLimit { length, members_index: view.members_index }
    }

    /// Requires every node to apply `index`, which this node has applied. Returns the leases under
    /// which a node may still serve without it.
    pub(crate) fn require(
        &mut self,
        index: u64,
        others: &[NodeId],
        limit: LeaseLimit,
    ) -> Outstanding {
        let now = Instant::now();
        for node in others {
            self.holders.entry(*node).or_default();
        }
        // The holders include nodes that this leader has removed.
        let mut of_nodes = Vec::new();
        for (node, holder) in &mut self.holders {
            if holder.applied >= index {
                continue;
            }
            holder.wanted = holder.wanted.max(index);
            holder.overdue.get_or_insert((index, now));
            let expires_at = holder.expires_at(self.began_at, limit.length);
            if now < expires_at {
                of_nodes.push((*node, expires_at));
            }
        }
        let of_former_members = self.expiry_for_former_members(limit).filter(|at| now < *at);
        Outstanding { of_nodes, of_former_members }
    }

    /// An earlier leader may have removed a node, and failed before that node's lease had expired.
    fn expiry_for_former_members(&self, limit: LeaseLimit) -> Option<Instant> {
        let is_unsettled = limit.members_index < self.first_members_index;
        is_unsettled.then(|| expiry(self.began_at, limit.length))
    }

    /// Returns whether `node` has confirmed that it has applied `index`.
    pub(crate) fn has_applied(&self, node: NodeId, index: u64) -> bool {
        self.holders.get(&node).is_some_and(|holder| holder.applied >= index)
    }

    /// Returns the index about which to ask `node`, unless there is none or a question is open.
    pub(crate) fn begin_question(&mut self, node: NodeId) -> Option<u64> {
        let holder = self.holders.get_mut(&node)?;
        if holder.is_being_asked || holder.applied >= holder.wanted {
            return None;
        }
        holder.is_being_asked = true;
        Some(holder.wanted)
    }

    /// Notes that the question to `node` was answered, or has failed.
    pub(crate) fn end_question(&mut self, node: NodeId) {
        if let Some(holder) = self.holders.get_mut(&node) {
            holder.is_being_asked = false;
        }
    }
}

impl Holder {
    /// Returns the end of its lease, according to a leader whose term has begun at `began_at`.
    fn expires_at(&self, began_at: Instant, limit: Duration) -> Instant {
        let renewed_at = self.renewed_at.map_or(began_at, |at| at.max(began_at));
        expiry(renewed_at, self.length.unwrap_or(limit))
    }
}

fn expiry(renewed_at: Instant, length: Duration) -> Instant {
    renewed_at + length + length / DRIFT_DIVISOR
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const NODE: NodeId = NodeId(2);

    fn view(leading_term: Option<u64>, members_index: u64) -> View {
        View { leading_term, members_index, others: vec![NODE] }
    }

    fn limit(seconds: u32, members_index: u64) -> LeaseLimit {
        LeaseLimit { length: SECOND * seconds, members_index }
    }

    fn progress(applied: u64, length: Duration) -> Progress {
        Progress { applied, length }
    }

    /// Returns the books of a node that has led for a minute.
    async fn of_old_leader() -> Leases {
        let mut leases = Leases::new(SECOND);
        leases.observe(&view(Some(1), 0));
        advance(Duration::from_mins(1)).await;
        leases
    }

    fn wait_ms(leases: &mut Leases, index: u64, others: &[NodeId]) -> u128 {
        let Outstanding { of_nodes, of_former_members } =
            leases.require(index, others, limit(1, 4));
        let last = of_nodes.into_iter().map(|(_, at)| at).chain(of_former_members).max();
        last.map_or(0, |at| (at - Instant::now()).as_millis())
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_answers_but_applies_nothing_delays_only_the_first_revocation() {
        let mut leases = of_old_leader().await;
        leases.on_progress(NODE, progress(4, SECOND));
        let began_at = Instant::now();
        assert_eq!(leases.renew(NODE, began_at), None);
        assert_eq!(wait_ms(&mut leases, 5, &[NODE]), 1001);
        advance(SECOND * 2).await;
        leases.on_progress(NODE, progress(4, SECOND));
        assert_eq!(leases.renew(NODE, Instant::now()), Some(began_at));
        assert_eq!(wait_ms(&mut leases, 6, &[NODE]), 0);

        leases.on_progress(NODE, progress(6, SECOND));
        assert_eq!(leases.renew(NODE, Instant::now()), None);
        assert_eq!(wait_ms(&mut leases, 6, &[NODE]), 0);
        assert_eq!(wait_ms(&mut leases, 7, &[NODE]), 1001);
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_reports_nothing_keeps_its_lease_and_is_waited_for_each_time() {
        let mut leases = of_old_leader().await;
        for index in [5, 6] {
            assert_eq!(leases.renew(NODE, Instant::now()), None);
            assert_eq!(wait_ms(&mut leases, index, &[NODE]), 1001);
            advance(SECOND * 2).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_removed_node_is_waited_for_as_long_as_its_own_lease_lasts() {
        let mut leases = of_old_leader().await;
        leases.on_progress(NODE, progress(4, SECOND * 3));
        leases.renew(NODE, Instant::now());
        let alone = View { others: Vec::new(), ..view(Some(1), 5) };
        leases.observe(&alone);
        assert_eq!(wait_ms(&mut leases, 6, &[]), 3003);
        assert_eq!(leases.needed_limit(&alone, limit(3, 0)), limit(3, 0));
        advance(SECOND * 4).await;
        assert_eq!(leases.needed_limit(&alone, limit(3, 0)), limit(1, 5));
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_leader_assumes_that_a_silent_node_has_the_longest_lease_allowed() {
        let mut leases = of_old_leader().await;
        leases.on_progress(NODE, progress(4, SECOND));
        let view = view(Some(2), 0);
        leases.observe(&view);
        let expected = (NODE, Instant::now() + Duration::from_millis(4004));
        assert_eq!(leases.require(5, &[NODE], limit(4, 0)).of_nodes, [expected]);
        assert_eq!(leases.needed_limit(&view, limit(4, 0)), limit(4, 0));

        leases.on_progress(NODE, progress(5, SECOND * 2));
        assert_eq!(leases.needed_limit(&view, limit(4, 0)), limit(2, 0));
        assert_eq!(leases.needed_limit(&view, limit(1, 0)), limit(2, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_waits_for_former_members_only_if_its_predecessor_left_a_change_unsettled() {
        for (at_election, expected_ms) in [(5, 1001), (4, 0)] {
            let mut leases = Leases::new(SECOND);
            leases.observe(&view(Some(2), at_election));
            leases.observe(&view(Some(2), 6));
            leases.on_progress(NODE, progress(7, SECOND));
            assert_eq!(wait_ms(&mut leases, 7, &[NODE]), expected_ms);
        }
    }
}
