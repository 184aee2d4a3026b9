//! The Regions of one run, their backups, and the groups that do not run at the moment.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meridian_fuzz_support::Seed;
use meridian_model::{KeyId, Partition, Region, Timestamp};
use meridian_state::apply::apply_observed;
use meridian_state::records::command::COMMAND_FORMAT;
use meridian_state::records::groups::GroupId;
use meridian_state::records::ownership::OWNERSHIP_FORMAT;
use meridian_state::records::rows::{self, IdentityRowId, Row, RowId};
use meridian_state::{Command, IdentityChange, Op, RegionState};

use crate::acknowledgements::Requests;
use crate::clocks::Clocks;
use crate::fault_model::{FaultModel, Tier};
use crate::kept_changes::Choice;
use crate::key_ledger::{self, Change, KeyLedger};
use crate::ledger::{Cause, Ledger, Notes};
use crate::links::MessageId;
use crate::nodes::Nodes;
use crate::plans::Plans;

const REGIONS: [&str; 5] =
    ["us-east-1", "eu-west-1", "ap-southeast-1", "sa-east-1", "ca-central-1"];
/// Runs with more Regions take much longer, so they are rarer.
const REGION_COUNTS: [usize; 20] = [2, 2, 2, 2, 2, 2, 2, 2, 3, 3, 3, 3, 3, 3, 3, 3, 3, 4, 4, 5];

/// What the operator does in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// No restores, removals or forced promotions.
    CarefulWithPlans,
    /// One disaster at a time.
    Runbook,
    RunbookWithPlans,
    /// Any command at any time.
    Careless,
    CarelessWithPlans,
}

impl Kind {
    pub(crate) const fn of(tier: Tier, seed: u64) -> Self {
        match (tier, seed % 4) {
            (Tier::Covered, 1) => Self::RunbookWithPlans,
            (Tier::Covered, 2) => Self::CarefulWithPlans,
            (Tier::Covered, _) => Self::Runbook,
            (Tier::Beyond, 0 | 2) => Self::Careless,
            (Tier::Beyond, _) => Self::CarelessWithPlans,
        }
    }

    pub(crate) const fn tier(self) -> Tier {
        match self {
            Self::CarefulWithPlans | Self::Runbook | Self::RunbookWithPlans => Tier::Covered,
            Self::Careless | Self::CarelessWithPlans => Tier::Beyond,
        }
    }

    pub(crate) const fn has_plans(self) -> bool {
        matches!(self, Self::CarefulWithPlans | Self::RunbookWithPlans | Self::CarelessWithPlans)
    }
}

/// Each run leaves some of these out, so that the others meet more often (Groce and others, "Swarm
/// Testing", 2012).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Feature {
    Crashes,
    Cuts,
    WrongClocks,
    Imports,
    /// The Regions begin in an old storage format, and are upgraded one by one.
    Upgrade,
}

/// Each feature occurs in one of so many runs.
const FEATURES: [(Feature, u64); 5] = [
    (Feature::Crashes, 2),
    (Feature::Cuts, 2),
    (Feature::WrongClocks, 4),
    (Feature::Imports, 4),
    (Feature::Upgrade, 4),
];

/// The data in a backup, or on the disks of stopped nodes.
#[derive(Clone)]
pub(crate) struct Saved {
    pub(crate) at: usize,
    pub(crate) state: RegionState,
    pub(crate) notes: Notes,
    pub(crate) key_notes: BTreeMap<KeyId, key_ledger::Notes>,
}

#[derive(Clone)]
pub(crate) struct World {
    pub(crate) kind: Kind,
    features: Vec<Feature>,
    pub(crate) fault_model: FaultModel,
    /// The last Region that was lost for good. It has no group and no nodes any more.
    pub(crate) lost_region: Option<Region>,
    pub(crate) nodes: Vec<Nodes>,
    /// The links that are down, by sender and receiver.
    pub(crate) cuts: BTreeSet<(usize, usize)>,
    pub(crate) plans: Plans,
    pub(crate) requests: Requests,
    /// The group of each Region that runs.
    pub(crate) groups: Vec<RegionState>,
    /// Groups whose nodes still have their disks.
    pub(crate) stopped: Vec<Saved>,
    pub(crate) backups: Vec<Saved>,
    /// The true time.
    pub(crate) now: Timestamp,
    pub(crate) keys: Vec<KeyId>,
    pub(crate) imported: BTreeSet<KeyId>,
    /// The keys that have had a rotation period from the start, and whose rotation no user has
    /// turned off yet. Only for these can the ledger tell that change from the initial state.
    pub(crate) always_rotating: BTreeSet<KeyId>,
    pub(crate) ledger: Ledger,
    pub(crate) key_ledger: KeyLedger,
    /// The newest storage format that each Region's nodes support.
    pub(crate) formats: Vec<u8>,
    /// The identity home in each Region's configuration.
    pub(crate) configured_homes: Vec<usize>,
    /// The messages that were applied, until they are acknowledged.
    pub(crate) applied: Vec<MessageId>,
    pub(crate) violations: Vec<String>,
    pub(crate) reached: BTreeSet<&'static str>,
    pub(crate) trace: Vec<String>,
    pub(crate) requires_signatures: bool,
    ids: u16,
}

impl World {
    pub(crate) fn new(seed: &mut Seed, kind: Kind) -> Self {
        let regions = *seed.pick(&REGION_COUNTS);
        let is_signed = seed.below(2) == 0;
        let mut world = Self::unconfigured(kind, regions, is_signed);
        let drawn = FEATURES.into_iter().filter(|(_, runs)| seed.below(*runs) == 0);
        world.features = drawn.map(|(feature, _)| feature).collect();
        world.note(format!(
            "{regions} Regions, {kind:?}, {:?}, signed: {is_signed}",
            world.features
        ));
        if world.has(Feature::Upgrade) {
            // Version 0.4.0 is upgraded while its links are up, and earlier ones while they are down.
            let is_rolling = seed.derive("old version").below(4) == 0;
            world.formats.fill(if is_rolling { OWNERSHIP_FORMAT } else { OWNERSHIP_FORMAT - 1 });
        }
        if world.has(Feature::WrongClocks) {
            world.nodes.iter_mut().for_each(|nodes| nodes.clocks = Some(Clocks::new(world.now)));
        }
        world.start();
        if world.has(Feature::WrongClocks) {
            // Before the cluster's first day, its certificates aren't valid.
            world.let_days_pass(32);
        }
        if kind.has_plans() {
            world.begin_plans(seed);
        }
        world
    }

    pub(crate) fn of(kind: Kind, regions: usize, requires_signatures: bool) -> Self {
        let mut world = Self::unconfigured(kind, regions, requires_signatures);
        world.start();
        world
    }

    pub(crate) fn unconfigured(kind: Kind, regions: usize, requires_signatures: bool) -> Self {
        let names = &REGIONS[..regions];
        let empty = |name: &&str| RegionState::new(name.parse().unwrap(), Partition::Aws);
        Self {
            kind,
            features: Vec::new(),
            fault_model: FaultModel::default(),
            lost_region: None,
            nodes: vec![Nodes::default(); regions],
            cuts: BTreeSet::new(),
            plans: Plans::new(),
            requests: Requests::default(),
            groups: names.iter().map(empty).collect(),
            stopped: Vec::new(),
            backups: Vec::new(),
            now: Timestamp::from_millis(1_700_000_000_000),
            keys: Vec::new(),
            imported: BTreeSet::new(),
            always_rotating: BTreeSet::new(),
            ledger: Ledger::new(regions),
            key_ledger: KeyLedger::default(),
            formats: vec![COMMAND_FORMAT; regions],
            configured_homes: vec![0; regions],
            applied: Vec::new(),
            violations: Vec::new(),
            reached: BTreeSet::new(),
            trace: Vec::new(),
            requires_signatures,
            ids: 0,
        }
    }

    pub(crate) fn start(&mut self) {
        self.all().for_each(|at| self.configure(at));
        self.replace_session_keys(0);
        self.answer_requests();
        // Real Regions often hear from the home before they meet each other.
        self.await_answers(0, &self.all().collect::<Vec<_>>());
        self.settle().unwrap();
        self.all().for_each(|at| self.back_up(at));
    }

    pub(crate) fn step(&mut self, seed: &mut Seed) -> Result<(), String> {
        self.now = self.now.plus(Duration::from_millis(1 + seed.below(1_500)));
        self.step_of_faults(&mut seed.derive("faults"));
        self.step_of_imports(&mut seed.derive("imports"));
        self.step_of_identities(&mut seed.derive("identities"));
        self.step_of_key_sets(&mut seed.derive("key sets"));
        let at = self.random_region(seed);
        let other = self.random_region(seed);
        if self.kind.has_plans() && seed.below(3) == 0 {
            self.step_of_plan(at, other, seed)?;
            return self.check_step();
        }
        match seed.below(100) {
            0..40 => self.use_region(at, other, seed),
            40..60 => self.exchange(at, other, 1 + seed.below(8)).map(drop)?,
            60..72 => {
                self.note("all messages arrive".to_owned());
                self.settle()?;
                if seed.below(3) == 0 {
                    self.compare_digests()?;
                }
            }
            _ => match self.kind {
                Kind::Careless | Kind::CarelessWithPlans => self.operate(at, other, seed)?,
                Kind::Runbook | Kind::RunbookWithPlans => self.follow_runbook(at, other, seed)?,
                Kind::CarefulWithPlans => self.work_carefully(at, other, seed),
            },
        }
        self.check_step()
    }

    /// Does what a leader does whenever the state differs from its configuration.
    pub(crate) fn configure(&mut self, at: usize) {
        self.commit(at, Op::RaiseFormat(self.formats[at]));
        // Only `region remove` takes a Region out of the cluster.
        let lost = self.lost_region.clone().filter(|lost| !self.groups[at].has_removed(lost));
        let regions = self.all().map(|region| self.region(region)).chain(lost).collect();
        let home = self.region(self.configured_homes[at]);
        self.commit(at, Op::Identity(Box::new(IdentityChange::SetRegions { home, regions })));
        self.commit(at, Op::RequireSignedPromotions(self.requires_signatures));
    }

    /// Returns whether the command was accepted.
    pub(crate) fn commit(&mut self, at: usize, op: Op) -> bool {
        if self.nodes[at].is_down {
            return false;
        }
        let clocks = self.nodes[at].clocks.as_ref();
        if let Some(correction) =
            clocks.and_then(|clocks| clocks.correction(self.now, &self.groups[at]))
        {
            self.reached.insert("deletions are held");
            self.apply_and_judge(at, correction);
        }
        self.apply_and_judge(at, op)
    }

    fn apply_and_judge(&mut self, at: usize, op: Op) -> bool {
        let command = Command { at: self.time(at), op };
        let state = &mut self.groups[at];
        let identity_changes = state.identities().changes();
        let identity_loss = last_identity_loss(state);
        let key_loss = last_key_loss(state);
        let key_change = Change::of(&command.op, state);
        let had_record = state.identity_record().is_some();
        let is_own_change = changes_identities(&command.op);
        let set_aside: Vec<_> = state.set_aside().filter(|_| is_own_change).cloned().collect();

        let mut concerns_keys = false;
        let mut written = Vec::new();
        let outcome = apply_observed(state, &command, &mut |_, change| {
            concerns_keys |= may_concern_keys(change);
            written.extend(written_identity(change).filter(|_| !set_aside.is_empty()));
        });
        self.violations.extend(self.nodes[at].replicate(&command, &outcome).err());

        let tier = self.fault_model.tier();
        let is_done = outcome.is_ok();
        let state = &self.groups[at];
        let has_listed = identity_loss != last_identity_loss(state);
        if is_done && is_own_change {
            let mut choice = Choice::default();
            for listed in &set_aside {
                choice.add(listed, &command.op, &written);
            }
            self.ledger.change(at, state, choice);
        } else if has_listed || identity_changes != state.identities().changes() {
            let source = self.source_of_rows(&command.op);
            self.ledger.observe(at, state, Cause { had_record, source }, tier);
        }
        self.reached.extend(has_listed.then_some("a lost identity change is listed"));
        self.reached
            .extend((key_loss != last_key_loss(state)).then_some("a lost key change is listed"));
        if let Some((key_id, change)) = key_change.filter(|_| is_done) {
            self.reached.extend(
                self.imported.get(&key_id).map(|_| "a key is rotated to imported material"),
            );
            self.key_ledger.set(key_id).enter(at, change);
        }
        if is_done && concerns_keys {
            self.key_ledger.observe(&self.groups, at, &command, key_loss, tier);
        }
        is_done
    }

    /// Sends a request whose result the caller doesn't need, so that it can be committed later.
    pub(crate) fn propose(&mut self, at: usize, what: String, op: Op) {
        match &mut self.nodes[at].stalled {
            Some(waiting) => waiting.push((what, op)),
            None => drop(self.request(at, &what, op)),
        }
    }

    pub(crate) fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    /// Returns the time on which the Region's nodes agree.
    pub(crate) fn time(&self, at: usize) -> Timestamp {
        self.nodes[at].time(self.now)
    }

    /// Commits the command of a user or an operator, if the Region serves.
    pub(crate) fn request(&mut self, at: usize, what: &str, op: Op) -> bool {
        let is_done = self.serves(at) && self.commit_shared(at, op);
        if is_done {
            self.note(format!("{}: {what}", self.region(at)));
        }
        is_done
    }

    pub(crate) fn serves(&self, at: usize) -> bool {
        !self.nodes[at].is_down && self.groups[at].successor(None).is_none()
    }

    pub(crate) fn group(&self, at: usize) -> GroupId {
        self.groups[at].group().unwrap()
    }

    pub(crate) fn region(&self, at: usize) -> Region {
        self.groups[at].region().clone()
    }

    pub(crate) fn all(&self) -> std::ops::Range<usize> {
        0..self.groups.len()
    }

    pub(crate) fn pairs(&self) -> Vec<(usize, usize)> {
        let pairs = self.all().flat_map(|one| self.all().map(move |other| (one, other)));
        pairs.filter(|(one, other)| one != other).collect()
    }

    pub(crate) fn new_id(&mut self) -> u16 {
        self.ids += 1;
        self.ids
    }

    pub(crate) fn note(&mut self, line: String) {
        self.trace.push(line);
    }

    pub(crate) fn random_region(&self, seed: &mut Seed) -> usize {
        usize::try_from(seed.below(self.groups.len() as u64)).unwrap()
    }
}

/// Most commands change nothing but link positions, outboxes, plans and identities.
const fn may_concern_keys(change: &rows::Change) -> bool {
    !matches!(
        change,
        rows::Change::Put(
            Row::Meta(_)
                | Row::Cursor(_)
                | Row::Outbox(_)
                | Row::LinkHealth(_)
                | Row::IdentityReport(_)
                | Row::Identity(_)
                | Row::IdentityRecord(_)
                | Row::JournalEntry(_)
                | Row::TimelinePage(_)
                | Row::SetExchange(_)
                | Row::OwnPlan(_)
                | Row::Watch(_)
                | Row::StagedIdentity(_)
                | Row::StagedTimelinePage(_)
        ) | rows::Change::Delete(
            RowId::Outbox(..) | RowId::Identity(_) | RowId::StagedIdentity(..)
        )
    )
}

fn written_identity(change: &rows::Change) -> Option<IdentityRowId> {
    match change {
        rows::Change::Put(Row::Identity(row)) => Some(row.id()),
        rows::Change::Delete(RowId::Identity(id)) => Some(id.clone()),
        rows::Change::Put(_) | rows::Change::Delete(_) => None,
    }
}

/// Applies a command to a clone that no ledger follows. Returns whether it was accepted.
pub(crate) fn try_command(state: &mut RegionState, command: &Command) -> bool {
    apply_observed(state, command, &mut |_, _| ()).is_ok()
}

fn last_identity_loss(state: &RegionState) -> u64 {
    state.lost_identities().next_back().map_or(0, |loss| loss.number)
}

fn last_key_loss(state: &RegionState) -> u64 {
    state.lost_changes().next_back().map_or(0, |loss| loss.number)
}

pub(crate) fn changes_identities(op: &Op) -> bool {
    matches!(op, Op::Identity(change) if !matches!(**change, IdentityChange::SetRegions { .. }))
}

/// Returns a random item; `None` if there is none.
pub(crate) fn choose<T: Clone>(seed: &mut Seed, items: impl Iterator<Item = T>) -> Option<T> {
    let items: Vec<T> = items.collect();
    (!items.is_empty()).then(|| seed.pick(&items).clone())
}
