//! What an admission does with identities that have no record.

use std::collections::{BTreeMap, BTreeSet};

use meridian_model::{Region, Timestamp};
use meridian_state::operator::admission::{RegionFacts, Survey};
use meridian_state::records::links::DroppedMessages;
use meridian_state::records::ownership::Record;

use crate::identity_regions::{EU, SOUTH, US};
use crate::identity_world::{Place, region};

/// A Region that follows US as the home.
struct Facts {
    home: Region,
    sent: Option<DroppedMessages>,
    record: Option<Record>,
    applied: Option<u64>,
}

impl RegionFacts for Facts {
    fn was_restored(&self) -> bool {
        false
    }
    fn sent_before_restore(&self, _: &Region) -> Option<&DroppedMessages> {
        self.sent.as_ref()
    }
    fn awaited(&self) -> BTreeSet<&Region> {
        BTreeSet::new()
    }
    fn refused_by(&self) -> BTreeSet<&Region> {
        BTreeSet::new()
    }
    fn requires_signatures(&self) -> bool {
        false
    }
    fn identity_home(&self) -> Option<&Region> {
        Some(&self.home)
    }
    fn identity_record(&self) -> Option<&Record> {
        self.record.as_ref()
    }
    fn unranked_sequence(&self) -> Option<u64> {
        self.applied
    }
    fn unranked_as_of(&self) -> Option<Timestamp> {
        None
    }
    fn has_identities(&self) -> bool {
        true
    }
    fn owns_identities(&self) -> bool {
        false
    }
}

/// A Region that runs 0.4.0, and so doesn't say how far its copy goes.
fn old_program() -> Facts {
    Facts { home: region(US), sent: None, record: None, applied: None }
}

fn copy_up_to(applied: u64) -> Facts {
    Facts { applied: Some(applied), ..old_program() }
}

fn backup_up_to(last: u64) -> Facts {
    let sent = DroppedMessages { to: region(EU), first: last + 1, commit_times: Vec::new() };
    Facts { sent: Some(sent), ..old_program() }
}

fn with_record() -> Facts {
    Facts { record: Place::home().state.identity_record().cloned(), ..old_program() }
}

/// Describes what happens when EU admits US.
fn decision(us: Facts, eu: Facts, south: Facts) -> String {
    let regions = BTreeMap::from([(region(US), us), (region(EU), eu), (region(SOUTH), south)]);
    let (restored, admitting) = (region(US), region(EU));
    let survey = Survey { entry: &restored, regions: &regions, is_complete: true };
    let step = survey.step(&admitting, &restored);
    if !step.needs_promotion(&regions[&admitting]) {
        return "the backup wins".to_owned();
    }
    survey.possibly_newer(step).map_or("EU is promoted".to_owned(), |it| format!("{it} may win"))
}

#[test]
fn a_copy_is_promoted_only_if_no_other_can_be_newer() {
    let may_win = |name| format!("{name} may win");
    assert_eq!(decision(backup_up_to(5), copy_up_to(9), copy_up_to(7)), "EU is promoted");
    assert_eq!(decision(backup_up_to(5), copy_up_to(4), old_program()), "the backup wins");
    assert_eq!(decision(with_record(), copy_up_to(9), copy_up_to(7)), "the backup wins");
    assert_eq!(decision(backup_up_to(5), old_program(), copy_up_to(4)), may_win(US));
    assert_eq!(decision(backup_up_to(5), copy_up_to(9), old_program()), may_win(SOUTH));
    assert_eq!(decision(backup_up_to(5), copy_up_to(9), with_record()), may_win(SOUTH));
}
