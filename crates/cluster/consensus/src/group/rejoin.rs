//! The return of a node to its group, which decides from when it counts toward a quorum.
//!
//! A node that has lost data may have forgotten a vote or an entry. If it acknowledged anything, a
//! deposed leader could form a second majority with it. So it *abstains* until it has learned a
//! *floor*: a vote and an entry that are at least as new as any that it may have forgotten. It gets
//! one in either of two ways:
//!
//! - A leader commits a new entry without this node. No older leader can then commit anything, and
//!   no candidate can win with a vote that this node gave before.
//! - All other members answer and have kept their data, so they know every vote and entry.
//!
//! The node adopts the vote, follows a leader as usual, and votes only for candidates that have the
//! entry. Once it has the entry itself, it is an ordinary member.
//!
//! A disk that was set back by only a few seconds escapes [`super::generations`]. So every other
//! node also takes a floor when it starts, but only from the members that answer at once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meridian_model::NodeId;
use meridian_storage::raft_types::{LeaderId, LogId, TypeConfig};
use meridian_storage::{CatchUpReason, Generations};
use meridian_system::pace::paced;
use openraft::errors::Fatal;
use tokio::sync::{Notify, watch};
use tokio::time::sleep;

use crate::group::bootstrap::last_entry;
use crate::group::core::{Core, Engine};
use crate::group::discovery::Description;
use crate::group::elections::adopt_vote;
use crate::proto::Confirmation;
use crate::transport::group_name::GroupName;

/// Pause between two questions to the other members.
const ASK_AGAIN: Duration = Duration::from_millis(100);

type Answers = BTreeMap<NodeId, Option<Description>>;
type Stopped = Fatal<TypeConfig>;

/// The part that a node takes in its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    /// It acknowledges nothing and grants no vote.
    Abstains,
    /// It follows a leader, and votes only for a candidate that has this entry.
    CatchesUp(Option<LogId>),
    Full,
}

/// The progress of this node's return.
#[derive(Debug)]
pub(crate) struct Rejoining {
    part: watch::Sender<Part>,
    restart: Notify,
}

impl Rejoining {
    pub(crate) fn new() -> Self {
        Self { part: watch::Sender::new(Part::Abstains), restart: Notify::new() }
    }

    /// Returns whether the node may acknowledge a leader.
    pub(crate) fn may_follow(&self) -> bool {
        *self.part.borrow() != Part::Abstains
    }

    /// Returns whether the node may vote for a candidate whose log ends at `last`.
    pub(crate) fn may_vote_for(&self, last: Option<LogId>) -> bool {
        match *self.part.borrow() {
            Part::Abstains => false,
            Part::CatchesUp(floor) => floor.is_some() && last >= floor,
            Part::Full => true,
        }
    }

    pub(crate) fn is_complete(&self) -> bool {
        *self.part.borrow() == Part::Full
    }

    pub(crate) async fn wait_until_complete(&self) {
        // The sender is a field of `self`, so the channel cannot close.
        let _ = self.part.subscribe().wait_for(|part| *part == Part::Full).await;
    }
}

impl Core {
    /// Makes this node abstain and begin its return, because it has turned out to have lost data.
    pub(crate) async fn rejoin(&self, reason: CatchUpReason) {
        let newcomer = Arc::clone(self.storage.newcomer());
        if let Err(error) = self.storage.run_blocking(move || Ok(newcomer.require(reason)?)).await {
            tracing::error!(
                %error,
                "this could not be stored; after a restart the node may vote without having \
                 caught up"
            );
        }
        self.rejoining.part.send_replace(Part::Abstains);
        self.rejoining.restart.notify_one();
    }
}

/// What a node must have before it is an ordinary member.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Floor {
    group: GroupName,
    vote: Option<LeaderId>,
    entry: LogId,
    /// An index that the node must apply.
    committed: u64,
    generations: Generations,
}

/// Runs until the engine has ended.
pub(crate) async fn run(core: Arc<Core>, engine: Engine) -> Result<(), Stopped> {
    let mut has_just_started = true;
    loop {
        let returning = async {
            if core.storage.newcomer().must_catch_up() {
                recover(&core, &engine).await?;
            } else if has_just_started {
                compare_with_peers(&core, &engine).await?;
            }
            core.rejoining.part.send_replace(Part::Full);
            std::future::pending().await
        };
        tokio::select! {
            biased;
            () = core.rejoining.restart.notified() => has_just_started = false,
            stopped = returning => return stopped,
        }
    }
}

/// Makes this node an ordinary member at once, because the group is about to be formed.
pub(crate) async fn found_group(core: &Core) -> std::io::Result<()> {
    end_catch_up(core).await?;
    core.rejoining.part.send_replace(Part::Full);
    core.rejoining.restart.notify_one();
    Ok(())
}

async fn end_catch_up(core: &Core) -> std::io::Result<()> {
    let newcomer = Arc::clone(core.storage.newcomer());
    core.storage.run_blocking(move || Ok(newcomer.finish()?)).await
}

/// Returns a node that knows that it has lost data.
async fn recover(core: &Core, engine: &Engine) -> Result<(), Stopped> {
    core.rejoining.part.send_replace(Part::Abstains);
    // The first floor tells this node its former generation. The second spreads the new one.
    let first = take_floor(core, engine).await?;
    let has_newest_log = Some(first.entry) <= last_entry(engine).await?;
    if has_newest_log && core.is_only_voter() {
        continue_alone(core).await;
    } else {
        follow_group(core, engine, &first.generations).await?;
    }
    while let Err(error) = end_catch_up(core).await {
        tracing::error!(%error, "this node has caught up but cannot vote");
        sleep(core.timing.propose).await;
    }
    tracing::info!("this node has caught up and votes again");
    Ok(())
}

/// Lets an only voter go on with its own log. It keeps its generation, so that nodes which joined
/// after the copy was made can still tell it that it is outdated. Once they have, it never goes on.
async fn continue_alone(core: &Core) {
    if core.storage.newcomer().reason() == Some(CatchUpReason::Behind) {
        core.diverge_alone().await;
        std::future::pending::<()>().await;
    }
}

/// Begins a generation above the `known` ones, and waits for the entries of the group.
async fn follow_group(core: &Core, engine: &Engine, known: &Generations) -> Result<(), Stopped> {
    while let Err(error) = core.begin_generation(known).await {
        tracing::error!(%error, "this node cannot store that it rejoins");
        sleep(core.timing.propose).await;
    }
    let floor = take_floor(core, engine).await?;
    let own = last_entry(engine).await?;
    core.rejoining.part.send_replace(Part::CatchesUp(Some(floor.entry)));
    if own < Some(floor.entry) {
        wait_until_synced(engine, Some(floor.entry)).await?;
    }
    // The state must be complete too, because the root key is checked against it.
    let committed = engine.with_raft_state(|state| state.local_committed().copied()).await?;
    let committed = committed.map_or(0, |id| id.index).max(floor.committed);
    let mut applied = core.storage.reader().applied();
    applied.wait_for(|applied| *applied >= committed).await.map(drop).map_err(|_| Fatal::Stopped)
}

/// Waits for a floor, and then refuses other groups and earlier leaders.
async fn take_floor(core: &Core, engine: &Engine) -> Result<Floor, Stopped> {
    let floor = loop {
        if let Some(floor) = find_floor(core, engine).await? {
            break floor;
        }
        sleep(paced(ASK_AGAIN)).await;
    };
    core.peers.group.join(floor.group.clone());
    if let Some(vote) = floor.vote {
        adopt_vote(engine, vote).await?;
    }
    Ok(floor)
}

async fn wait_until_synced(engine: &Engine, entry: Option<LogId>) -> Result<(), Stopped> {
    let mut progress = engine.watch_log_progress();
    let synced = progress.wait_until(|point| point.as_ref().and_then(|at| at.last_log_id) >= entry);
    synced.await.map(drop).map_err(|_| Fatal::Stopped)
}

async fn find_floor(core: &Core, engine: &Engine) -> Result<Option<Floor>, Stopped> {
    let answers = core.describe_all(core.timing.read_index).await;
    let own = Description::from_wire(core.description(engine).await?);
    if let Some(floor) = floor_of_all(core.name.node, &own, &answers) {
        return Ok(Some(floor));
    }
    let responding = answers.iter().filter_map(|(node, answer)| Some((*node, answer.as_ref()?)));
    for (node, _) in responding.filter(|(node, answer)| answer.may_lead(*node)) {
        if let Some(floor) = floor_of_leader(core, node).await {
            return Ok(Some(floor));
        }
    }
    Ok(None)
}

/// Asks `node` to commit a new entry, which it can do only as the leader of a majority that does
/// not include this node.
async fn floor_of_leader(core: &Core, node: NodeId) -> Option<Floor> {
    let peer = core.peer(node).ok()?;
    let mut client = peer.control();
    let request = client.read_index(Confirmation { is_rejoining: true, ..Confirmation::default() });
    let committed = core.peers.call(&peer.name, core.timing.propose, request).await.ok()?.index;
    let leader = core.describe(node).await.filter(|leader| leader.loss.is_none())?;
    Some(Floor {
        group: leader.group,
        vote: leader.vote,
        entry: leader.last?,
        committed,
        generations: leader.generations,
    })
}

/// Returns the floor if the answers cover everything that the node `own_id` may have forgotten.
///
/// That is so if all other members have kept their data. If some run on copies, as after a move to
/// other machines, nothing newer can exist anywhere once all have answered.
fn floor_of_all(own_id: NodeId, own: &Description, answers: &Answers) -> Option<Floor> {
    let responding = answers.iter().filter_map(|(node, answer)| Some((*node, answer.as_ref()?)));
    let all: BTreeMap<NodeId, &Description> = responding.chain([(own_id, own)]).collect();
    let newest = *all.values().filter(|node| node.last.is_some()).max_by_key(|node| node.last)?;
    // The configuration may list removed nodes. Only an intact log can tell that they are removed.
    if newest.loss.is_some() && answers.values().any(Option::is_none) {
        return None;
    }
    let generations: Generations = all.values().flat_map(|node| node.generations.iter()).collect();
    // A node may not know that it is outdated.
    let loss_of = |node: &NodeId| {
        let answer = all.get(node)?;
        let is_outdated = answer.generations.of(node.0) < generations.of(node.0);
        Some(answer.loss.max(is_outdated.then_some(CatchUpReason::Copied)))
    };
    let others = newest.members.keys().filter(|node| **node != own_id);
    let worst_loss = others.map(loss_of).collect::<Option<Vec<_>>>()?.into_iter().max().flatten();
    let is_covered =
        worst_loss.is_none() || worst_loss.max(own.loss) == Some(CatchUpReason::Copied);
    let is_one_group = all.values().all(|node| !node.group.contradicts(&newest.group));
    let entry = newest.last?;
    // Applying an entry takes a leader. Only intact members can elect one without this node.
    let committed = all.values().filter_map(|node| node.committed).max();
    let committed = committed.filter(|_| worst_loss.is_none()).map_or(0, |id| id.index);
    (is_covered && is_one_group).then(|| Floor {
        group: newest.group.clone(),
        vote: all.values().filter_map(|node| node.vote).max(),
        entry,
        committed,
        generations,
    })
}

/// Returns a node whose data looks intact. It waits only for entries that are committed or belong
/// to nodes that could be elected, and only while these answer, so it never keeps an intact
/// majority from a leader.
async fn compare_with_peers(core: &Core, engine: &Engine) -> Result<(), Stopped> {
    let responding = async || {
        let answers = core.describe_all(core.timing.election_min).await;
        answers.into_values().flatten().collect::<Vec<_>>()
    };
    let newest_entry =
        |peers: &[Description]| peers.iter().filter_map(Description::awaited_entry).max();
    let peers = responding().await;
    let mut floor = newest_entry(&peers);
    let votes = peers.iter().filter(|peer| peer.is_electable).filter_map(|peer| peer.vote);
    if let Some(vote) = votes.chain(floor.map(|entry| entry.leader_id)).max() {
        adopt_vote(engine, vote).await?;
    }
    while last_entry(engine).await? < floor {
        core.rejoining.part.send_replace(Part::CatchesUp(floor));
        let ask_again = async {
            sleep(paced(ASK_AGAIN)).await;
            newest_entry(&responding().await)
        };
        tokio::select! {
            synced = wait_until_synced(engine, floor) => return synced,
            newest = ask_again => floor = floor.min(newest),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use meridian_storage::Generation;
    use meridian_storage::raft_types::log_id;

    use super::*;
    use crate::group::founding::Founding;

    /// Parses what the nodes 1, 2 and so on say. A number is the term of the vote and last entry.
    fn floor_from(nodes: &[&str]) -> Option<Floor> {
        let size = nodes.iter().filter(|node| **node != "removed").count() as u64;
        let members: BTreeMap<_, _> =
            (1..=size).map(|node| (NodeId(node), String::new())).collect();
        let describe = |text: &&str| {
            let term = text.split(' ').next()?.parse().ok();
            let loss = match text.rsplit(' ').next()? {
                "silent" | "removed" => return None,
                "empty" => Some(CatchUpReason::Empty),
                "copy" => Some(CatchUpReason::Copied),
                "behind" => Some(CatchUpReason::Behind),
                _ => None,
            };
            let last = term.map(|term| log_id(term, 1, 9));
            Some(Description {
                last,
                committed: last,
                vote: last.map(|id| id.leader_id),
                members: members.clone(),
                loss,
                is_electable: false,
                founding: Founding::Allowed,
                group: GroupName::default(),
                generations: (1..=size)
                    .filter(|_| !text.ends_with("reverted"))
                    .map(|node| (node, Generation { disk: 1, age: 1 }))
                    .collect(),
            })
        };
        let mut answers: Answers = (1..).map(NodeId).zip(nodes.iter().map(describe)).collect();
        let own = answers.remove(&NodeId(1)).unwrap().unwrap();
        floor_of_all(NodeId(1), &own, &answers)
    }

    fn floor(nodes: &[&str]) -> Option<u64> {
        floor_from(nodes).map(|floor| floor.vote.unwrap().term)
    }

    #[test]
    fn a_node_applies_what_intact_members_have_committed_before_it_has_caught_up() {
        assert_eq!(floor_from(&["empty", "1", "2"]).unwrap().committed, 9);
        assert_eq!(floor_from(&["1 copy", "2 copy", "1"]).unwrap().committed, 0);
    }

    #[test]
    fn answers_give_a_floor_only_if_nothing_newer_can_exist() {
        assert_eq!(floor(&["empty", "1", "2"]), Some(2));
        assert_eq!(floor(&["empty", "3"]), Some(3));
        assert_eq!(floor(&["1 copy"]), Some(1));
        assert_eq!(floor(&["1 copy", "2 copy", "1"]), Some(2));
        assert_eq!(floor(&["empty", "3", "removed"]), Some(3));
        assert_eq!(floor(&["1 copy", "removed"]), None);
        assert_eq!(floor(&["empty"]), None);
        assert_eq!(floor(&["empty", "1", "silent"]), None);
        assert_eq!(floor(&["empty", "1", "empty"]), None);
        assert_eq!(floor(&["empty", "1", "1 copy"]), None);
        assert_eq!(floor(&["empty", "1", "1 reverted"]), None);
        assert_eq!(floor(&["1 copy", "1", "1 behind"]), None);
        assert_eq!(floor(&["1 copy", "1 copy", "silent"]), None);
    }
}
