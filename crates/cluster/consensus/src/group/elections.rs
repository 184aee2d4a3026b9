//! The time at which a follower becomes a candidate, or votes for one.
//!
//! Every node decides for itself whether the leader has failed ([`super::leader_watch`]). A
//! candidate first asks whether a majority would vote for it, so a node that alone has lost the
//! leader disturbs nobody. The followers become candidates one after the other, which avoids split
//! votes.

use std::time::Duration;

use meridian_storage::raft_types::{LeaderId, TypeConfig, Vote};
use openraft::errors::Fatal;
use openraft::raft::{TransferLeaderRequest, VoteRequest};
use tokio::time::{Instant, sleep, sleep_until};

use crate::group::bootstrap::last_entry;
use crate::group::core::{Core, Engine};
use crate::timing::Timing;

/// Starts elections when they are due. Must be started again when the vote or the members change.
/// The first election is due after `patience`, unless a leader is heard. Ends only with the engine.
pub(crate) async fn campaign(
    core: &Core,
    engine: &Engine,
    mut patience: Duration,
) -> Result<(), Fatal<TypeConfig>> {
    loop {
        let vote = newest_vote(engine).await?;
        campaign_against(core, engine, vote, Instant::now() + patience).await?;
        patience = core.timing.election_min;
    }
}

/// Returns when `vote` was replaced. If no leader is heard, an election is due at `unheard_until`.
async fn campaign_against(
    core: &Core,
    engine: &Engine,
    vote: Vote,
    unheard_until: Instant,
) -> Result<(), Fatal<TypeConfig>> {
    let timing = &core.timing;
    let others = core.other_voters().into_iter().map(|node| node.0);
    let rivals = others.filter(|node| !is_leader_in(&vote, *node));
    let delay = stagger(core.name.node.0, rivals, timing);
    let mut has_overslept = false;
    loop {
        let contact = core.leader_watch.contact(vote.leader_id);
        let due = contact.as_ref().map_or(unheard_until, |it| it.fails_at(timing)) + delay;
        let now = Instant::now();
        let wake_at = if now < due {
            // The connection can close at any time, but that counts only after a missed heartbeat.
            let overdue = contact.map_or(due, |contact| contact.alive_at + timing.overdue());
            overdue.max(now + look_again(timing)).min(due)
        } else if newest_vote(engine).await? != vote {
            return Ok(());
        } else if core.may_be_candidate() {
            end_lease(core, engine, vote).await?;
            engine.trigger().elect(true).await?;
            Instant::now() + pause_after_attempt(now - due, timing)
        } else {
            Instant::now() + look_again(timing)
        };
        sleep_until(wake_at).await;
        // Messages of the leader may be waiting to be read after this process was held up.
        has_overslept = !has_overslept && wake_at.elapsed() > timing.heartbeat;
        if has_overslept {
            sleep(timing.overdue()).await;
        }
    }
}

/// Returns the vote of this node. The metrics show it only after it was synced.
pub(crate) async fn newest_vote(engine: &Engine) -> Result<Vote, Fatal<TypeConfig>> {
    engine.with_raft_state(|state| *state.vote_ref()).await
}

/// Makes this node refuse all leaders before `leader`, unless it has a later vote already. This
/// grants no vote, because the response goes to nobody.
pub(crate) async fn adopt_vote(engine: &Engine, leader: LeaderId) -> Result<(), Fatal<TypeConfig>> {
    // Entries or votes that arrive in between make the engine refuse the request.
    loop {
        let own_vote = newest_vote(engine).await?;
        if own_vote.leader_id >= leader {
            return Ok(());
        }
        let request = VoteRequest {
            vote: Vote::new(leader.term, leader.node_id),
            last_log_id: last_entry(engine).await?,
            // Overrides the lease of the current leader.
            leadership_transfer_from: Some(own_vote),
        };
        engine.vote(request).await.map_err(|error| error.into_fatal().unwrap_or(Fatal::Stopped))?;
    }
}

/// Returns whether the leader of this node works, so that no other one may be elected. Otherwise
/// lets the engine vote.
pub(crate) async fn keeps_leader(core: &Core, engine: &Engine) -> Result<bool, Fatal<TypeConfig>> {
    let vote = Core::own_vote(engine);
    let contact = core.leader_watch.contact(vote.leader_id);
    if contact.is_some_and(|contact| Instant::now() < contact.fails_at(&core.timing)) {
        return Ok(true);
    }
    // Also without any contact, because the engine renews the lease when it starts.
    end_lease(core, engine, vote).await?;
    Ok(false)
}

/// Ends the time for which the engine refuses votes after a message of the leader. The engine does
/// this when it hears of a transfer of leadership; one to the leader itself has no other effect.
async fn end_lease(core: &Core, engine: &Engine, vote: Vote) -> Result<(), Fatal<TypeConfig>> {
    let leader = vote.leader_id.node_id;
    if !vote.committed || leader == core.name.node.0 {
        return Ok(());
    }
    engine.handle_transfer_leader(TransferLeaderRequest::new(vote, leader, None)).await.map(drop)
}

const fn is_leader_in(vote: &Vote, node: u64) -> bool {
    vote.committed && vote.leader_id.node_id == node
}

/// Returns the time for which the node `own` leaves the election to its rivals. The highest number
/// goes first, because it also wins against other candidates of the same term.
fn stagger(own: u64, rivals: impl Iterator<Item = u64>, timing: &Timing) -> Duration {
    let rank = u32::try_from(rivals.filter(|rival| *rival > own).count()).unwrap_or(u32::MAX);
    let delay_max = timing.election_max.saturating_sub(timing.election_min);
    (timing.heartbeat / 2).saturating_mul(rank).min(delay_max)
}

/// Returns the pause after asking for votes. It is short at first, because the other nodes notice
/// the failure a moment later.
fn pause_after_attempt(since_due: Duration, timing: &Timing) -> Duration {
    (since_due / 2).max(look_again(timing)).min(timing.election_min)
}

fn look_again(timing: &Timing) -> Duration {
    timing.heartbeat / 4
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn followers_become_candidates_in_turn_within_the_configured_range() {
        let delay_ms = |own, timing| stagger(own, 1..=4, timing).as_millis();
        let timing = Timing::default();
        assert_eq!([4, 3, 2, 1].map(|own| delay_ms(own, &timing)), [0, 50, 100, 150]);
        let narrow = Timing { election_max: Duration::from_millis(560), ..Timing::default() };
        assert_eq!([4, 3, 2, 1].map(|own| delay_ms(own, &narrow)), [0, 50, 60, 60]);
    }

    #[test]
    fn a_node_without_a_majority_asks_less_and_less_often() {
        let pause_ms = |ms| pause_after_attempt(Duration::from_millis(ms), &Timing::default());
        assert_eq!([0, 200, 60_000].map(|ms| pause_ms(ms).as_millis()), [25, 100, 500]);
    }
}
