//! The Regions of one run, their backups, and the groups that do not run at the moment.

use std::collections::BTreeSet;
use std::time::Duration;

use meridian_fuzz_support::Seed;
use meridian_model::{AccessKeyId, KeyId, Partition, Region, Timestamp};
use meridian_state::records::command::COMMAND_FORMAT;
use meridian_state::records::groups::GroupId;
use meridian_state::{Command, IdentityChange, Op, RegionState, apply};

use crate::acknowledgements::Requests;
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

pub(crate) struct World {
    pub(crate) kind: Kind,
    pub(crate) plans: Plans,
    pub(crate) requests: Requests,
    /// The group of each Region that runs.
    pub(crate) groups: Vec<RegionState>,
    /// Groups whose nodes still have their disks, each with its Region.
    pub(crate) stopped: Vec<(usize, RegionState)>,
    pub(crate) backups: Vec<(usize, RegionState)>,
    pub(crate) now: Timestamp,
    pub(crate) keys: Vec<KeyId>,
    /// The deleted access keys, each with the Region whose audit trail has the deletion.
    pub(crate) trails: Vec<(usize, AccessKeyId)>,
    /// For each running group, the access keys that all Regions had while it was linked to them.
    pub(crate) shared_access_keys: Vec<BTreeSet<AccessKeyId>>,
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
        let mut world = Self::of(kind, regions, seed.below(2) == 0);
        if kind != Kind::Careless {
            world.begin_plans(seed);
        }
        world
    }

    pub(crate) fn of(kind: Kind, regions: usize, requires_signatures: bool) -> Self {
        let names = &REGIONS[..regions];
        let empty = |name: &&str| RegionState::new(name.parse().unwrap(), Partition::Aws);
        let mut world = Self {
            kind,
            plans: Plans::new(),
            requests: Requests::default(),
            groups: names.iter().map(empty).collect(),
            stopped: Vec::new(),
            backups: Vec::new(),
            now: Timestamp::from_millis(1_700_000_000_000),
            keys: Vec::new(),
            trails: Vec::new(),
            shared_access_keys: vec![BTreeSet::new(); names.len()],
            applied: BTreeSet::new(),
            reached: BTreeSet::new(),
            trace: Vec::new(),
            requires_signatures,
            ids: 0,
        };
        world.all().for_each(|at| world.configure(at));
        world.settle().unwrap();
        world.all().for_each(|at| world.back_up(at));
        world
    }

    pub(crate) fn step(&mut self, seed: &mut Seed) -> Result<(), String> {
        self.now = self.now.plus(Duration::from_millis(1 + seed.below(1_500)));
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
            }
            _ if self.kind == Kind::CarefulWithPlans => self.work_carefully(at, other, seed),
            _ => self.operate(at, other, seed),
        }
        self.check_step()
    }

    /// Does what a leader does whenever the state differs from its configuration.
    pub(crate) fn configure(&mut self, at: usize) {
        let regions = self.all().map(|it| self.region(it)).collect();
        let change = IdentityChange::SetRegions { home: self.region(0), regions };
        self.commit(at, Op::Identity(Box::new(change)));
        self.commit(at, Op::RaiseFormat(COMMAND_FORMAT));
        self.commit(at, Op::RequireSignedPromotions(self.requires_signatures));
    }

    /// Returns whether the command was accepted.
    pub(crate) fn commit(&mut self, at: usize, op: Op) -> bool {
        apply(&mut self.groups[at], &Command { at: self.now, op }).outcome.is_ok()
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

    fn random_region(&self, seed: &mut Seed) -> usize {
        *seed.pick(&self.all().collect::<Vec<_>>())
    }
}

/// Returns a random item; `None` if there is none.
pub(crate) fn choose<T: Clone>(seed: &mut Seed, items: impl Iterator<Item = T>) -> Option<T> {
    let items: Vec<T> = items.collect();
    (!items.is_empty()).then(|| seed.pick(&items).clone())
}
