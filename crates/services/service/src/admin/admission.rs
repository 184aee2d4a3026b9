//! The admission of a restored Region, and the promotions that a restored Region may make.
//!
//! Both decisions rest on greetings, in which the other Region signs the name of its group.

use std::time::Duration;

use futures::future::join_all;
use meridian_api_types::admin::Response;
use meridian_model::{Region, ServiceError};
use meridian_replication::{Greeting, Introduced, Replicator};
use meridian_state::records::groups::{GroupChange, Standing};
use meridian_state::records::recovery::Incarnation;
use meridian_state::records::restore_proofs::RestoreProof;
use meridian_state::records::signed_promotions::Role;
use meridian_system::pace::paced;
use tokio::time::{Instant, sleep, timeout};

use crate::admin::{Admin, invalid, no_leader};
use crate::changes::commit::Rejected;

/// A restored node that has just started elects itself in this time.
const START_TIME: Duration = Duration::from_secs(3);
const GREETING_PAUSE: Duration = Duration::from_millis(200);
/// Time for which a promotion waits for the state of a Region that has admitted this one.
const TRANSFER_TIME: Duration = Duration::from_secs(2);

impl Admin {
    pub(super) async fn admit_region(
        &self,
        region: &Region,
        ticket: &str,
        home_sent: Option<u64>,
        proof: Option<&RestoreProof>,
    ) -> Result<Response, Rejected> {
        let incarnation = Incarnation::from_ticket(ticket, region).ok_or_else(|| {
            invalid(format!(
                "This ticket doesn't belong to {region}. Run `meridian status` there to see its \
                 ticket."
            ))
        })?;
        let links = self.links()?;
        if links.watch_outgoing(region).is_none() {
            return Err(invalid(format!(
                "{region} is not one of the other Regions in this cluster."
            ))
            .into());
        }
        let Some(greeting) = find_incarnation(links, region, incarnation).await else {
            let known = Incarnation::of_sequence(self.node.state().cursor(region).last_applied);
            return if known == incarnation {
                Ok(Response::Done)
            } else {
                Err(not_shown(region).into())
            };
        };
        let theirs = greeting.introduced;
        if self.is_waiting(&theirs) {
            self.require_former_group_gone(region)?;
            if let Some(proof) = proof {
                self.check_restore_proof(region, theirs.facts.group, proof).await?;
            }
        }
        // Beside nodes of 0.4.0, which can't read the newer command, every copy has a record.
        let is_unranked = self.node.state().unranked_sequence().is_some();
        let change = match home_sent.filter(|_| is_unranked) {
            Some(sent) => GroupChange::AdmitHome(theirs.peer, theirs.facts, sent),
            None => GroupChange::Admit(theirs.peer, theirs.facts),
        };
        let response = self.commit_for_operator(change.into()).await?;
        links.wake(region);
        Ok(response)
    }

    fn is_waiting(&self, theirs: &Introduced) -> bool {
        self.node.state().standing_of(&theirs.peer.region, &theirs.facts) == Standing::NotAdmitted
    }

    /// Only the accepted group can have a session.
    fn require_former_group_gone(&self, region: &Region) -> Result<(), ServiceError> {
        let link = self.links()?.watch_outgoing(region);
        if link.is_some_and(|link| link.borrow().connected) {
            return Err(invalid(format!(
                "The old nodes in {region} are still running and connected. If the restore was a \
                 mistake, stop the restored node. Otherwise, stop the old nodes first."
            )));
        }
        Ok(())
    }

    /// Checks that `region` was restored and waits for its admission here.
    pub(super) async fn require_waiting(&self, region: &Region) -> Result<(), ServiceError> {
        let greeted = self.links()?.greet(region, |greeting| self.is_waiting(&greeting.introduced));
        greeted.await.map_err(|_| not_shown(region))?;
        self.require_former_group_gone(region)
    }

    /// Refuses a promotion with which the data of a backup would replace newer data.
    pub(super) async fn require_newest_data(&self, role: Role) -> Result<(), ServiceError> {
        let others = self.node.state().regions_with_newer_data(role, |_| false);
        if others.is_empty() {
            return Ok(());
        }
        let links = self.links()?;
        let greetings = join_all(others.iter().map(|region| links.greet(region, |_| true))).await;
        let is_restored = |region: &Region| {
            let mut groups = greetings.iter().flatten().map(|greeting| &greeting.introduced);
            groups.any(|theirs| theirs.peer.region == *region && theirs.facts.awaits_receiver)
        };
        let newer = || self.node.state().regions_with_newer_data(role, is_restored);
        if greetings.iter().flatten().any(|greeting| greeting.backlog.is_some()) {
            let mut applied = self.node.group().applied();
            let received =
                async { while !newer().is_empty() && applied.changed().await.is_ok() {} };
            let _ = timeout(TRANSFER_TIME, received).await; // the check below decides
        }
        let Some(region) = newer().pop() else { return Ok(()) };
        Err(invalid(format!(
            "This Region was restored, and {region} may have newer data. Run `meridian region \
             admit` first. If {region} is lost too, restore it or remove it from [[peer_regions]]."
        )))
    }

    pub(super) fn links(&self) -> Result<&Replicator, ServiceError> {
        self.node.replicator().ok_or_else(no_leader)
    }
}

async fn find_incarnation(
    links: &Replicator,
    region: &Region,
    incarnation: Incarnation,
) -> Option<Greeting> {
    let is_it = |greeting: &Greeting| greeting.introduced.facts.group.incarnation == incarnation;
    let deadline = Instant::now() + START_TIME;
    loop {
        let greeting = links.greet(region, is_it).await.ok();
        if greeting.is_some() || Instant::now() >= deadline {
            return greeting;
        }
        sleep(paced(GREETING_PAUSE)).await;
    }
}

pub(super) fn not_shown(region: &Region) -> ServiceError {
    invalid(format!(
        "No node in {region} has announced this restore yet. Start the restored node, and check \
         the ticket that `meridian status` shows there."
    ))
}
