//! The state of one run: Regions, links, users and faults. Runs one step at a time.

use std::collections::BTreeSet;

use meridian_model::{AccountId, KeyId, Region, Timestamp};
use meridian_state::Op;
use meridian_state::records::command::COMMAND_FORMAT;
use meridian_state::records::messages::{Delivered, Message};

use super::clocks::{Clocks, TrueTime};
use super::group::{Group, NODES, Waiter};
use super::link::Link;
use super::operation_mix::OperationMix;
use super::oracle::Oracle;
use super::sealing::{KeptCiphertext, Material, MaterialSealer, random_bytes};
use super::{Reached, Violation, dates};
use crate::Seed;

/// The state of one run.
pub(crate) struct World {
    pub(crate) time: TrueTime,
    pub(crate) groups: Vec<Group>,
    /// Links by the sending Region, then by the receiving Region.
    pub(crate) links: Vec<Vec<Link>>,
    /// Pairs of Regions that cannot reach each other. The lower index is first.
    pub(crate) cut: BTreeSet<(usize, usize)>,
    pub(crate) keys: Vec<UserKey>,
    pub(crate) ciphertexts: Vec<KeptCiphertext>,
    pub(crate) oracle: Oracle,
    /// Maximum number of envelopes without acknowledgement. Small windows find more bugs.
    pub(crate) window: u64,
    pub(crate) habits: OperationMix,
    /// True if forced changes need the approval of an operator.
    requires_signed_promotions: bool,
    pub(crate) id_seed: Seed,
    pub(crate) users: u64,
    sessions: u64,
    changed: bool,
    reached: Reached,
    trace: Option<Vec<String>>,
    step: u64,
}

/// A key that a user has created.
#[derive(Clone, Copy)]
pub(crate) struct UserKey {
    pub(crate) id: KeyId,
    /// For a key with imported material: the IDs and bytes that its owner imports in every Region.
    pub(crate) imported: Option<[(Material, Material); 3]>,
}

impl World {
    pub(crate) fn new(mut seed: Seed) -> Self {
        let count = usize::try_from(3 + seed.below(3)).expect("3 to 5");
        let regions: Vec<Region> =
            REGIONS[..count].iter().map(|name| name.parse().expect("valid")).collect();
        let time = TrueTime::starting_at(Timestamp::from_millis(1_700_000_000_000));
        let group = |region: Region| {
            Group::new(region, MaterialSealer::new(account()), Clocks::new(time.clone()))
        };
        let groups: Vec<_> = regions.into_iter().map(group).collect();
        let mut world = Self {
            time,
            groups,
            links: (0..count).map(|_| (0..count).map(|_| Link::default()).collect()).collect(),
            cut: BTreeSet::new(),
            keys: Vec::new(),
            ciphertexts: Vec::new(),
            oracle: Oracle::default(),
            requires_signed_promotions: seed.derive("approvals").below(2) == 0,
            habits: OperationMix::draw(&mut seed),
            window: *seed.pick(&[1, 2, 4, 16]),
            id_seed: seed.derive("ids"),
            users: 0,
            sessions: 0,
            changed: false,
            reached: Reached::new(),
            trace: None,
            step: 0,
        };
        for at in 0..count {
            world.groups[at].heartbeat();
            world.propose(at, Op::RaiseFormat(COMMAND_FORMAT), Waiter::Nobody);
            if world.requires_signed_promotions {
                world.propose(at, Op::RequireSignedPromotions(true), Waiter::Nobody);
            }
            world.propose_regions(at);
        }
        world
    }

    /// Creates a multi-Region key with replicas in some Regions, so that the steps of the run have
    /// one to work with.
    pub(crate) fn prepare(&mut self) -> Result<(), Violation> {
        let mut seed = self.id_seed.derive("before");
        let at = self.create(&mut seed);
        let key_id = self.keys[0].id;
        for to in 0..=random_index(&mut seed, self.groups.len()) {
            self.propose(at, self.replicate(key_id, to), Waiter::User);
        }
        self.deliver_all_messages()
    }

    pub(crate) fn step(&mut self, step: u64, seed: &mut Seed) -> Result<(), Violation> {
        self.step = step;
        match seed.below(100) {
            0..38 => self.exchange_messages(seed)?,
            38..58 => self.commit_some(seed)?,
            58..62 => {
                let at = self.random_group(seed);
                let node = random_node(seed);
                let entries = 1 + seed.below(8);
                self.groups[at].catch_up(node, usize::try_from(entries).expect("few"))?;
            }
            62..82 => self.send_random_request(seed),
            82..89 => self.encrypt_or_decrypt(seed)?,
            89..92 => self.do_scheduled_work(seed),
            92..95 => self.advance_random_time(seed)?,
            _ => self.cause_fault(seed)?,
        }
        self.check()
    }

    /// Checks the invariants if a command was committed since the last check.
    pub(crate) fn check(&mut self) -> Result<(), Violation> {
        if std::mem::take(&mut self.changed) {
            self.oracle.check(&self.groups, &self.keys)?;
        }
        Ok(())
    }

    pub(crate) fn random_group(&self, seed: &mut Seed) -> usize {
        random_index(seed, self.groups.len())
    }

    pub(crate) fn propose(&mut self, at: usize, op: Op, waits: Waiter) {
        let leader = self.groups[at].leader();
        self.groups[at].propose(leader, op, waits);
    }

    fn commit_some(&mut self, seed: &mut Seed) -> Result<(), Violation> {
        let at = self.random_group(seed);
        for _ in 0..=seed.below(8) {
            self.commit(at)?;
        }
        Ok(())
    }

    /// Commits the oldest proposal of a Region and reports it to the oracle and to the link that
    /// waits for it.
    pub(crate) fn commit(&mut self, at: usize) -> Result<(), Violation> {
        let clock = self.groups[at].state().clock();
        let Some(committed) = self.groups[at].commit()? else { return Ok(()) };
        if self.groups[at].state().clock() < clock {
            self.count("a clock is corrected");
        }
        self.changed = true;
        let result = committed
            .outcome
            .as_ref()
            .map_or_else(|error| error.code.to_string(), |_| "done".to_owned());
        if !is_routine(&committed.command.op) {
            self.trace_step(|world| {
                format!("{}: {}: {result}", world.name(at), format_command(&committed.command.op))
            });
        }
        self.oracle.committed(&self.groups[at], &self.keys, &committed);
        self.count_outcome(&committed);
        dates::check(&committed.destroyed, &self.groups[at].clocks)?;
        if let Waiter::Link { from, session, sequence } = committed.waits {
            let link = &mut self.links[from][at];
            link.committed(session, sequence, &self.groups[at], &self.groups[from]);
        }
        Ok(())
    }

    /// Sends, delivers and acknowledges some messages on a random link.
    fn exchange_messages(&mut self, seed: &mut Seed) -> Result<(), Violation> {
        let from = self.random_group(seed);
        let to = self.random_group(seed);
        if from == to || self.cut.contains(&(from.min(to), from.max(to))) {
            return Ok(());
        }
        let sender = self.random_leader(from, seed);
        for _ in 0..=seed.below(16) {
            match seed.below(3) {
                0 => self.send(from, to, sender)?,
                1 => self.deliver(from, to),
                _ => self.acknowledge(from, to),
            }
        }
        Ok(())
    }

    /// Starts a session if there is none; otherwise sends the next message.
    pub(crate) fn send(&mut self, from: usize, to: usize, sender: usize) -> Result<(), Violation> {
        let link = &mut self.links[from][to];
        if link.session.is_none() {
            self.sessions += 1;
            return link.connect(self.sessions, &self.groups[from], sender, &self.groups[to]);
        }
        link.send(self.window, &self.groups[from], &self.groups[to])
    }

    pub(crate) fn deliver(&mut self, from: usize, to: usize) {
        let [from_group, to_group] =
            self.groups.get_disjoint_mut([from, to]).expect("two Regions of this world");
        let link = &mut self.links[from][to];
        link.deliver(from, from_group, to_group);
    }

    /// Delivers an acknowledgement. The sender then removes the acknowledged messages from its
    /// outbox.
    pub(crate) fn acknowledge(&mut self, from: usize, to: usize) {
        let link = &mut self.links[from][to];
        let Some((sender, through)) = link.acknowledge(&self.groups[from], &self.groups[to]) else {
            return;
        };
        let op = Op::AcknowledgeOutbox { to: self.groups[to].region.clone(), through };
        self.groups[from].propose(sender, op, Waiter::Nobody);
    }

    /// Returns a node that believes that it leads the Region: mostly the leader, sometimes a
    /// deposed one.
    pub(crate) fn random_leader(&self, at: usize, seed: &mut Seed) -> usize {
        let group = &self.groups[at];
        group.stale().filter(|_| seed.below(3) == 0).unwrap_or_else(|| group.leader())
    }

    /// Returns whether all messages between Regions were delivered and acknowledged, and no
    /// proposal waits.
    pub(crate) fn is_quiet(&self) -> bool {
        let others = |at: usize| (0..self.groups.len()).filter(move |other| *other != at);
        (0..self.groups.len()).all(|at| {
            let has_rows = |other: usize| {
                self.groups[at].state().outbox_for(&self.groups[other].region).next().is_some()
            };
            !self.groups[at].has_proposals() && !others(at).any(has_rows)
        })
    }

    /// Checks the invariants that hold after all messages have arrived.
    pub(crate) fn check_converged(&mut self) -> Result<(), Violation> {
        for group in &mut self.groups {
            group.check_equal()?;
        }
        self.oracle.check(&self.groups, &self.keys)?;
        self.oracle.check_converged(&self.groups, &self.keys)?;
        self.groups.iter().try_for_each(dates::check_converged)?;
        for index in 0..self.ciphertexts.len() {
            for at in 0..self.groups.len() {
                let leader = self.groups[at].leader();
                self.decrypt(index, at, leader)?;
            }
        }
        Ok(())
    }

    pub(crate) fn name(&self, at: usize) -> &str {
        self.groups[at].region.as_str()
    }

    pub(crate) fn count(&mut self, what: &'static str) {
        *self.reached.entry(what).or_default() += 1;
    }

    pub(crate) fn trace_step(&mut self, text: impl FnOnce(&Self) -> String) {
        let Some(mut trace) = self.trace.take() else { return };
        trace.push(format!("step {}: {}", self.step, text(self)));
        self.trace = Some(trace);
    }

    /// Starts to record a trace of the steps.
    pub(crate) fn start_trace(&mut self) {
        self.trace = Some(Vec::new());
    }

    pub(crate) fn take_trace(&mut self) -> Vec<String> {
        self.trace.take().unwrap_or_default()
    }

    pub(crate) fn reached(&self) -> Reached {
        self.reached.clone()
    }

    /// Returns 32 bytes that no other key or material of this run has.
    pub(crate) fn fresh_bytes(&mut self) -> Material {
        random_bytes(&mut self.id_seed)
    }
}

/// Returns whether traces leave out a command because it occurs all the time.
const fn is_routine(op: &Op) -> bool {
    matches!(
        op,
        Op::AcknowledgeOutbox { .. }
            | Op::Tick
            | Op::SendDigests { .. }
            | Op::ApplyMessage { message: Delivered::Plain(Message::Digest(_)), .. }
    )
}

/// Formats a command without its sealed material, whose bytes differ in each run.
fn format_command(op: &Op) -> String {
    let mut text = format!("{op:?}");
    while let Some((start, len)) =
        text.find("SealedMaterial {").and_then(|at| Some((at, text[at..].find('}')?)))
    {
        text.replace_range(start..=start + len, "(sealed)");
    }
    text
}

pub(crate) fn account() -> AccountId {
    "111122223333".parse().expect("12 digits")
}

pub(crate) fn random_index(seed: &mut Seed, count: usize) -> usize {
    usize::try_from(seed.below(u64::try_from(count).expect("small"))).expect("small")
}

pub(crate) fn random_node(seed: &mut Seed) -> usize {
    random_index(seed, NODES)
}

const REGIONS: [&str; 5] = ["us-east-1", "eu-west-1", "ap-southeast-1", "sa-east-1", "us-west-2"];
