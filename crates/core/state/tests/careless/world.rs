//! The Regions of one run, their backups, and the groups that do not run at the moment.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meridian_fuzz_support::Seed;
use meridian_model::{KeyId, Partition, Region, Timestamp};
use meridian_state::records::command::COMMAND_FORMAT;
use meridian_state::records::groups::GroupId;
use meridian_state::records::ownership::OWNERSHIP_FORMAT;
use meridian_state::records::recovery::Repetition;
use meridian_state::{Command, IdentityChange, Op, RegionState, apply};

use crate::acknowledgements::Requests;
use crate::key_ledger::{self, KeyLedger};
use crate::ledger::{Ledger, Notes};
use crate::plans::Plans;

const REGIONS: [&str; 3] = ["us-east-1", "eu-west-1", "ap-southeast-1"];

/// The events of a run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Careless,
    CarelessWithPlans,
    /// No restores and no forced promotions.
    CarefulWithPlans,
}

impl Kind {
    pub(crate) const fn of(seed: u64) -> Self {
        match seed % 3 {
            0 => Self::Careless,
            1 => Self::CarelessWithPlans,
            _ => Self::CarefulWithPlans,
        }
    }
}

/// The data in a backup, or on the disks of stopped nodes.
#[derive(Clone)]
pub(crate) struct Saved {
    pub(crate) at: usize,
    pub(crate) state: RegionState,
    pub(crate) notes: Notes,
    pub(crate) key_notes: BTreeMap<KeyId, key_ledger::Notes>,
    /// The length of the audit trails at that time.
    pub(crate) trail_len: usize,
}

pub(crate) struct World {
    pub(crate) kind: Kind,
    pub(crate) plans: Plans,
    pub(crate) requests: Requests,
    /// The group of each Region that runs.
    pub(crate) groups: Vec<RegionState>,
    /// Groups whose nodes still have their disks.
    pub(crate) stopped: Vec<Saved>,
    pub(crate) backups: Vec<Saved>,
    pub(crate) now: Timestamp,
    pub(crate) keys: Vec<KeyId>,
    /// The changes that a restore can repeat, each with the Region whose audit trail has it.
    pub(crate) trails: Vec<(usize, Repetition)>,
    pub(crate) ledger: Ledger,
    pub(crate) key_ledger: KeyLedger,
    /// The newest storage format that each Region's nodes support.
    pub(crate) formats: Vec<u8>,
    /// The identity home in each Region's configuration.
    pub(crate) configured_homes: Vec<usize>,
    /// Sender, receiver and number of each message that was applied.
    pub(crate) applied: BTreeSet<(String, usize, u64)>,
    pub(crate) reached: BTreeSet<&'static str>,
    pub(crate) trace: Vec<String>,
    pub(crate) requires_signatures: bool,
    ids: u8,
}

impl World {
    pub(crate) fn new(seed: &mut Seed, kind: Kind) -> Self {
        let regions = *seed.pick(&[2, 3]);
        let is_old = seed.derive("format").below(4) == 0;
        let format = if is_old { OWNERSHIP_FORMAT - 1 } else { COMMAND_FORMAT };
        let mut world = Self::unconfigured(kind, regions, seed.below(2) == 0);
        world.formats.fill(format);
        world.start();
        if kind != Kind::Careless {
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
            plans: Plans::new(),
            requests: Requests::default(),
            groups: names.iter().map(empty).collect(),
            stopped: Vec::new(),
            backups: Vec::new(),
            now: Timestamp::from_millis(1_700_000_000_000),
            keys: Vec::new(),
            trails: Vec::new(),
            ledger: Ledger::new(regions),
            key_ledger: KeyLedger::default(),
            formats: vec![COMMAND_FORMAT; regions],
            configured_homes: vec![0; regions],
            applied: BTreeSet::new(),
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
        self.settle().unwrap();
        self.all().for_each(|at| self.back_up(at));
    }

    pub(crate) fn step(&mut self, seed: &mut Seed) -> Result<(), String> {
        self.now = self.now.plus(Duration::from_millis(1 + seed.below(1_500)));
        self.step_of_identities(&mut seed.derive("identities"));
        self.step_of_key_sets(&mut seed.derive("key sets"));
        let at = self.random_region(seed);
        let other = self.random_region(seed);
        if self.kind != Kind::Careless && seed.below(3) == 0 {
            self.step_of_plan(at, other, seed)?;
            return self.check_step();
        }
        match seed.below(100) {
            0..40 => self.use_region(at, other, seed),
            40..60 => self.exchange(at, other, 1 + seed.below(8)).map(drop)?,
            60..72 => {
                self.note("all messages arrive".to_owned());
                self.settle()?;
                if self.groups.iter().any(RegionState::identities_lack_owner) {
                    self.promote_newest_copy()?; // the last step of `region admit`
                }
                if seed.below(3) == 0 {
                    self.compare_digests()?;
                }
                self.promote_orphans()?;
            }
            _ if self.kind == Kind::CarefulWithPlans => self.work_carefully(at, other, seed),
            _ => self.operate(at, other, seed),
        }
        self.check_step()
    }

    /// Does what a leader does whenever the state differs from its configuration.
    pub(crate) fn configure(&mut self, at: usize) {
        self.commit(at, Op::RaiseFormat(self.formats[at]));
        let regions = self.all().map(|region| self.region(region)).collect();
        let home = self.region(self.configured_homes[at]);
        self.commit(at, Op::Identity(Box::new(IdentityChange::SetRegions { home, regions })));
        self.commit(at, Op::RequireSignedPromotions(self.requires_signatures));
    }

    /// Returns whether the command was accepted.
    pub(crate) fn commit(&mut self, at: usize, op: Op) -> bool {
        let is_by_user = changes_identities(&op);
        let state = &mut self.groups[at];
        let last_loss =
            |state: &RegionState| state.lost_identities().next_back().map(|loss| loss.number);
        let (changes, loss) = (state.identities().changes(), last_loss(state));
        let key_loss = last_key_loss(state);
        let command = Command { at: self.now, op };
        let applied = apply(state, &command);
        let is_done = applied.outcome.is_ok();
        let has_listed = loss != last_loss(state);
        if is_by_user && is_done {
            self.ledger.change(at, state);
        } else if has_listed || changes != state.identities().changes() {
            self.ledger.observe(at, state);
        }
        if has_listed {
            self.reached.insert("a lost identity change is listed");
        }
        if key_loss != last_key_loss(state) {
            self.reached.insert("a lost key change is listed");
        }
        if is_done && !applied.changes.is_empty() {
            self.key_ledger.observe(&self.groups, at, &command, key_loss);
        }
        is_done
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
        self.groups[at].successor(None).is_none()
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

    pub(crate) fn new_id(&mut self) -> u8 {
        self.ids += 1;
        self.ids
    }

    pub(crate) fn note(&mut self, line: String) {
        self.trace.push(line);
    }

    pub(crate) fn random_region(&self, seed: &mut Seed) -> usize {
        *seed.pick(&self.all().collect::<Vec<_>>())
    }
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
