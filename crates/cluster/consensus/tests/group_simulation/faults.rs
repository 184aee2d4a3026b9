//! Random combinations of faults. They stay within the promise: a majority keeps its data.

use std::collections::{BTreeMap, BTreeSet};

use meridian_model::NodeId;
use meridian_storage::{DivergenceMark, Generation};

use crate::disk::Disk;
use crate::node::Hindrance;
use crate::shared::MemberChange;
use crate::world::{Failure, Origin, Passed, RECOVERY, World};

const STEPS: u32 = 24;

/// What must happen regularly, or the simulation proves little.
pub(crate) const EVENTS: [&str; 13] = [
    "a crash loses unsynced entries",
    "a log is truncated",
    "a snapshot is installed",
    "a disk is empty",
    "a disk is an old copy",
    "a disk is set back unnoticed",
    "a former disk returns",
    "a disk is from another group",
    "a member is added",
    "a member is removed",
    "a node is paused",
    "the leader is cut off",
    "progress is required during faults",
];

/// The disks of other groups, by size and node. These had more elections than most runs, and a
/// snapshot.
///
/// A run gets the disks of a group of its own size. A majority of a smaller group's disks would
/// simply be that group, and no node could tell that it is unwanted.
pub(crate) struct ForeignDisks(Vec<((Origin, u64, u64), Disk)>);

impl ForeignDisks {
    pub(crate) fn make(sizes: &[u64]) -> Self {
        let mut disks = Vec::new();
        for origin in [Origin::Staging, Origin::EarlierGroup] {
            for size in sizes {
                let nodes = 1..=*size;
                disks.extend(nodes.map(|node| (origin, *size, node)).zip(disks_of(origin, *size)));
            }
        }
        Self(disks)
    }

    pub(crate) fn of(&self, origin: Origin, size: u64, node: u64) -> Option<&Disk> {
        self.0.iter().find(|known| known.0 == (origin, size, node)).map(|(_, disk)| disk)
    }
}

fn disks_of(origin: Origin, size: u64) -> Vec<Disk> {
    let mut world = World::formed(0, size, origin);
    for _ in 0..8 {
        let leader = world.leader().unwrap();
        world.stop(leader);
        world.start(leader);
        world.require_changes(10);
    }
    let disks = (1..=size).map(|node| world.swap_disk(node, Disk::empty(), "no disk")).collect();
    world.judge().unwrap();
    disks
}

/// Runs the simulation with one seed.
pub(crate) fn run(seed: u64, foreign: &ForeignDisks) -> Result<Passed, Failure> {
    let size = [3, 3, 3, 5][usize::try_from(seed % 4).unwrap()];
    let mut run = Run {
        world: World::new(seed, size, Origin::Production),
        foreign,
        size,
        members: (1..=size).collect(),
        change: None,
        backups: BTreeMap::new(),
        former_disks: BTreeMap::new(),
        lost: BTreeMap::new(),
        removed_generations: BTreeMap::new(),
        swapped: BTreeMap::new(),
    };
    run.form_group();
    for _ in 0..STEPS {
        if run.world.has_failed() {
            break;
        }
        run.take_step();
        let bound = run.pick(&[10, 100, 1_000, 1_500]).unwrap();
        run.world.run_for(run.world.shared.millis_below(bound));
        run.observe();
    }
    run.repair();
    let members: Vec<u64> = run.members.iter().copied().collect();
    run.world.finish(&members)
}

/// A disk of another group that is in a machine.
struct Swap<'a> {
    own: Disk,
    foreign: &'a Disk,
}

struct Run<'a> {
    world: World,
    foreign: &'a ForeignDisks,
    /// The number of founding members. There are never fewer voters.
    size: u64,
    /// The voters, before the change that is in progress.
    members: BTreeSet<u64>,
    change: Option<MemberChange>,
    /// An earlier image of the disk of each node.
    backups: BTreeMap<u64, Disk>,
    /// The disk that each node had before its current one.
    former_disks: BTreeMap<u64, Disk>,
    /// The nodes that have lost data, with the last index that was committed before. A node has its
    /// data back once it votes and has applied a later entry.
    lost: BTreeMap<u64, u64>,
    /// The highest generation on the disks that each node has had before. A node on a lower one
    /// still counts as lost, because it must rejoin as soon as it hears of the higher one.
    removed_generations: BTreeMap<u64, Generation>,
    swapped: BTreeMap<u64, Swap<'a>>,
}

impl Run<'_> {
    fn pick<T: Copy>(&self, choices: &[T]) -> Option<T> {
        self.world.shared.pick(choices)
    }

    /// Starts the founding members, which may crash at any step of the bootstrap.
    fn form_group(&mut self) {
        let founders: Vec<u64> = self.members.iter().copied().collect();
        for node in &founders {
            self.world.start(*node);
        }
        for _ in 0..self.world.shared.below(4) {
            self.world.run_for(self.world.shared.millis_below(150));
            let node = self.pick(&founders).unwrap();
            self.world.crash(node);
            self.world.start(node);
        }
        self.world.require_progress();
        let is_named = |world: &World, node| {
            world
                .group(node)
                .is_some_and(|group| group.state().group().is_some() && !group.status().is_newcomer)
        };
        let is_formed = |world: &World| founders.iter().all(|node| is_named(world, *node));
        self.world.require("the group is formed", RECOVERY, is_formed);
        self.back_up_disks();
    }

    fn take_step(&mut self) {
        let members: Vec<u64> = self.members.iter().copied().collect();
        let node = self.pick(&members).unwrap();
        let leader = self.world.leader().unwrap_or(node);
        let target = self.pick(&[node, leader]).unwrap();
        match self.world.shared.below(26) {
            0..=2 => {
                self.world.shared.count("the leader is cut off");
                self.world.isolate(leader);
                self.require_promised_progress();
            }
            3 => self.cut_at_random(),
            4..=6 => self.world.heal(),
            7 | 8 => self.world.crash(target),
            9 if self.world.is_running(target) => self.world.stop(target),
            9..=12 => self.start_some(),
            13 => self.hinder(target),
            14 => members.iter().for_each(|node| self.world.hinder(*node, Hindrance::None)),
            15..=19 => self.damage_disk(node),
            20 => self.back_up_disks(),
            21..=23 => self.change_members(node),
            24 => self.set_disk_back_unnoticed(node),
            _ => self.require_promised_progress(),
        }
    }

    fn cut_at_random(&mut self) {
        let nodes = self.world.nodes();
        for _ in 0..=self.world.shared.below(self.size) {
            self.world.cut(self.pick(&nodes).unwrap(), self.pick(&nodes).unwrap());
        }
        self.world.shared.mail.lock().loss_percent = self.pick(&[0, 0, 5, 20]).unwrap();
    }

    fn hinder(&mut self, node: u64) {
        let hindrance = self.pick(&[Hindrance::Paused, Hindrance::StalledDisk]).unwrap();
        if hindrance == Hindrance::Paused {
            self.world.shared.count("a node is paused");
        }
        self.world.hinder(node, hindrance);
    }

    fn start_some(&mut self) {
        for node in self.world.nodes() {
            if !self.world.is_running(node) && self.world.shared.below(4) > 0 {
                self.world.start(node);
            }
        }
    }

    fn back_up_disks(&mut self) {
        for node in self.members.iter().filter(|node| !self.lost.contains_key(node)) {
            self.backups.insert(*node, self.world.with_disk(*node, Disk::image));
        }
    }

    /// Replaces the disk of a node, if a majority then still has its data. Often another node goes
    /// down and the network heals at the same time, which gives a deposed leader its chance.
    fn damage_disk(&mut self, node: u64) {
        let others_lost = self.lost.keys().filter(|lost| **lost != node).count() as u64;
        if others_lost >= self.size / 2 {
            return;
        }
        self.return_own_disk(node);
        let origin = self.pick(&[Origin::Staging, Origin::EarlierGroup]).unwrap();
        let foreign = self.foreign.of(origin, self.size, node);
        let former = self.former_disks.remove(&node).filter(|_| self.world.shared.below(3) > 0);
        match (self.world.shared.below(4), self.backups.get(&node), foreign, former) {
            (.., Some(former)) => {
                self.world.shared.count("a former disk returns");
                self.replace_disk(node, former, "its former disk");
            }
            (0, Some(backup), ..) => {
                self.world.shared.count("a disk is an old copy");
                self.replace_disk(node, backup.copy(), "an old copy of its disk");
            }
            (1, _, Some(foreign), _) => {
                self.world.shared.count("a disk is from another group");
                let disk = self.pick(&[Disk::copy, Disk::image]).unwrap()(foreign);
                let own = self.world.swap_disk(node, disk, &format!("a disk of {origin:?}"));
                self.swapped.insert(node, Swap { own, foreign });
            }
            _ => {
                self.world.shared.count("a disk is empty");
                self.replace_disk(node, Disk::empty(), "an empty disk");
            }
        }
        self.note_loss(node);
        if let Some(leader) = self.world.leader().filter(|_| self.world.shared.below(2) == 0) {
            self.world.crash(leader);
            self.world.heal();
        }
        self.world.start(node);
    }

    fn replace_disk(&mut self, node: u64, disk: Disk, description: &str) {
        let former = self.world.swap_disk(node, disk, description);
        let highest = self.removed_generations.entry(node).or_default();
        *highest = former.generation_of(node).max(*highest);
        self.former_disks.insert(node, former);
    }

    fn note_loss(&mut self, node: u64) {
        let history = self.world.shared.history.lock();
        self.lost.insert(node, history.last_key_value().map_or(0, |(index, _)| *index));
    }

    /// Undoes a swap, and checks that the disk of the other group is unchanged.
    fn return_own_disk(&mut self, node: u64) {
        let Some(Swap { own, foreign }) = self.swapped.remove(&node) else { return };
        let used = self.world.swap_disk(node, own, "its own disk back");
        if used.data() != foreign.data() {
            self.world.shared.violate(&format!("node {node} changed the data of another group"));
        }
    }

    /// Sets a disk back to an image, which may be too young for anybody to notice. No protocol
    /// survives that unless the nodes that know better can be asked, so all other faults end first.
    fn set_disk_back_unnoticed(&mut self, node: u64) {
        if !self.lost.is_empty() || self.change.is_some() {
            return;
        }
        let Some(image) = self.backups.get(&node).map(Disk::image) else { return };
        self.end_faults();
        self.world.shared.count("a disk is set back unnoticed");
        self.world.swap_disk(node, image, "an old image of its disk");
        self.note_loss(node);
        let applied = |world: &World, node| Some(*world.group(node)?.applied().borrow());
        self.world.start(node);
        self.world.require_progress();
        let newest = self.members.iter().map(|node| applied(&self.world, *node)).max().flatten();
        self.world.require("the node catches up", RECOVERY, |now| applied(now, node) >= newest);
    }

    fn change_members(&mut self, node: u64) {
        if self.change.is_some() {
            return;
        }
        let outsider = self.world.nodes().into_iter().find(|node| !self.members.contains(node));
        self.change = Some(match outsider {
            _ if self.world.shared.below(4) == 0 => MemberChange::Transfer(node),
            Some(outsider) => {
                self.return_own_disk(outsider);
                self.backups.remove(&outsider);
                self.lost.remove(&outsider);
                self.world.swap_disk(outsider, Disk::empty(), "an empty disk, to be added");
                self.world.configure_all_members(outsider);
                self.world.start(outsider);
                MemberChange::Add(outsider)
            }
            None => MemberChange::Remove(node),
        });
        self.world.note(&format!("the operator begins: {:?}", self.change));
        *self.world.shared.member_change.lock() = self.change;
    }

    /// Requires acknowledged changes if a majority of the voters is intact and connected.
    fn require_promised_progress(&mut self) {
        let world = &self.world;
        let works = |node: &u64| {
            world.is_running(*node) && !world.is_hindered(*node) && !self.lost.contains_key(node)
        };
        let mut connected: Vec<u64> = Vec::new();
        for node in self.members.iter().copied().filter(works) {
            if connected.iter().all(|to| !world.is_cut(node, *to) && !world.is_cut(*to, node)) {
                connected.push(node);
            }
        }
        let is_lossless = world.shared.mail.lock().loss_percent == 0;
        if connected.len() * 2 > self.members.len() && self.change.is_none() && is_lossless {
            self.world.shared.count("progress is required during faults");
            self.world.note(&format!("nodes {connected:?} must accept changes"));
            self.world.require_progress();
        }
    }

    /// Notes finished changes of the members, and nodes that have their data back.
    fn observe(&mut self) {
        if self.world.shared.member_change.lock().is_none() {
            match self.change.take() {
                Some(MemberChange::Add(node)) => {
                    self.world.shared.count("a member is added");
                    self.members.insert(node);
                }
                Some(MemberChange::Remove(node)) => {
                    self.world.shared.count("a member is removed");
                    self.members.remove(&node);
                }
                Some(MemberChange::Transfer(_)) | None => {}
            }
        }
        for node in self.members.iter().filter(|node| !self.swapped.contains_key(node)) {
            if self.world.with_disk(*node, |disk| DivergenceMark::read(disk.path()).is_set()) {
                self.world.shared.violate(&format!("node {node} believes that it has diverged"));
            }
        }
        let has_data_back = |node, lost_at| {
            let group = self.world.group(node).filter(|_| !self.swapped.contains_key(&node));
            let generation = self.world.with_disk(node, |disk| disk.generation_of(node));
            let is_current = Some(&generation) >= self.removed_generations.get(&node);
            group.is_some_and(|group| {
                is_current && !group.status().is_newcomer && *group.applied().borrow() > lost_at
            })
        };
        self.lost.retain(|node, lost_at| !has_data_back(*node, *lost_at));
    }

    fn end_faults(&mut self) {
        self.world.heal();
        for node in self.world.nodes() {
            self.world.hinder(node, Hindrance::None);
            if !self.world.is_running(node) {
                self.world.start(node);
            }
        }
    }

    /// Follows the advice of `member add` for a node that has data but is not a member. It got the
    /// data from a leader that failed before the addition was committed.
    fn reset_refused_newcomer(&mut self) {
        let Some(MemberChange::Add(node)) = self.change else { return };
        self.world.require_progress();
        let leader = self.world.leader().and_then(|leader| self.world.group(leader));
        let is_unknown = leader.is_some_and(|group| !group.other_members().contains(&NodeId(node)));
        let has_data =
            self.world.group(node).is_some_and(|group| !group.other_members().is_empty());
        if is_unknown && has_data && self.world.leader() != Some(node) {
            self.world.swap_disk(node, Disk::empty(), "an empty disk, to be added again");
            self.world.start(node);
        }
    }

    fn repair(&mut self) {
        self.world.nodes().into_iter().for_each(|node| self.return_own_disk(node));
        self.end_faults();
        self.reset_refused_newcomer();
        let is_done = |world: &World| world.shared.member_change.lock().is_none();
        self.world.require("the change of the members ends", RECOVERY, is_done);
        self.observe();
    }
}
