//! The ledger of ReplicateKey and UpdatePrimaryRegion, which change the members of a key set.
//!
//! - A standby that takes over must list every acknowledged replica that still exists.
//! - Once the copies agree, the recipient of an acknowledged hand-over must be the primary. A later
//!   hand-over or promotion overwrites that, and so does a takeover from the recipient. The
//!   recipient may refuse while its key isn't enabled, and a restore may lose every trace of it.

use std::collections::BTreeSet;

use meridian_model::Region;
use meridian_state::MultiRegion;

use crate::key_rows::Rows;
use crate::ledger::Answer;

#[derive(Clone)]
struct HandOver {
    from: usize,
    to: Region,
    /// Tells this hand-over from earlier ones to the same Region.
    epoch: u64,
    answer: Answer,
}

#[derive(Clone, Default)]
pub(crate) struct Moves {
    replicas: BTreeSet<Region>,
    /// The latest hand-over, while it decides who the primary must be.
    hand_over: Option<HandOver>,
    /// The number of the latest hand-over.
    pub(crate) hand_overs: usize,
}

impl Moves {
    pub(crate) fn acknowledge_replica(&mut self, region: Region) {
        self.replicas.insert(region);
    }

    pub(crate) fn forget_replica(&mut self, region: &Region) {
        self.replicas.remove(region);
    }

    pub(crate) fn check_takeover(&mut self, before: &Rows, after: &Rows) -> Result<(), String> {
        self.hand_over.take_if(|moved| moved.to == before.set().primary);
        match self.replicas.iter().find(|region| !after.set().regions().any(|it| it == *region)) {
            Some(region) => Err(format!("takes over without the acknowledged replica in {region}")),
            None => Ok(()),
        }
    }

    pub(crate) fn hand_over(&mut self, from: usize, set: &MultiRegion) {
        self.hand_overs += 1;
        self.hand_over = Some(HandOver {
            from,
            to: set.primary.clone(),
            epoch: set.epoch,
            answer: Answer::Open,
        });
    }

    pub(crate) fn acknowledge_hand_over(&mut self, at: usize, number: usize) -> Result<(), String> {
        let is_latest = number == self.hand_overs;
        let Some(moved) = self.hand_over.as_mut().filter(|it| is_latest && it.from == at) else {
            return Ok(());
        };
        if std::mem::replace(&mut moved.answer, Answer::Acknowledged) == Answer::Dropped {
            return Err(format!(
                "the hand-over to {} is acknowledged after it was dropped",
                moved.to
            ));
        }
        Ok(())
    }

    pub(crate) fn recipient(&self) -> Option<&Region> {
        self.hand_over.as_ref().map(|moved| &moved.to)
    }

    pub(crate) fn excuse_hand_over(&mut self) {
        self.hand_over = None;
    }

    /// Excuses the hand-over if none of the remaining copies has heard of it.
    pub(crate) fn give_up_unheld<'a>(&mut self, mut copies: impl Iterator<Item = &'a Rows>) {
        self.hand_over.take_if(|moved| {
            !copies.any(|rows| {
                rows.is_complete()
                    && rows.set().primary == moved.to
                    && rows.set().epoch >= moved.epoch
            })
        });
    }

    /// A promoted copy may lack any of these changes.
    pub(crate) fn excuse_all(&mut self) {
        self.replicas.clear();
        self.excuse_hand_over();
    }

    pub(crate) fn check_agreement(&mut self, primary: &Region) -> Result<(), String> {
        let Some(moved) = self.hand_over.as_mut().filter(|moved| moved.to != *primary) else {
            return Ok(());
        };
        if std::mem::replace(&mut moved.answer, Answer::Dropped) == Answer::Acknowledged {
            return Err(format!("the acknowledged hand-over to {} is lost", moved.to));
        }
        Ok(())
    }
}
