//! Exhaustive searches on the real state machine. They cover what the models leave out: members,
//! key material, and transfers that consist of several messages.
//!
//! A script's actions happen in their order, and between them the links deliver their messages in
//! every possible order. The ledgers judge each step, and each final state must be healthy.

use std::collections::HashSet;
use std::time::Duration;

use meridian_state::records::signed_promotions::Role;
use meridian_state::{Op, RegionState};

use crate::world::{Kind, World};

const US: usize = 0;
const EU: usize = 1;
const AP: usize = 2;

/// What a user or an operator does to the only key, or to the identities.
#[derive(Clone, Copy, Debug)]
enum Action {
    Replicate(usize, usize),
    Rotate(usize),
    HandOver(usize, usize),
    Promote(usize),
    ScheduleDeletion(usize),
    WaitForDeletions,
    Import(usize),
    ImportMissing(usize),
    CreateUser(usize),
    PromoteIdentities(usize),
    DropOutbox(usize, usize),
}

impl World {
    fn act(&mut self, action: Action) {
        let key_id = self.keys[0];
        match action {
            Action::Replicate(at, to) => self.replicate(at, key_id, to),
            Action::Rotate(at) => self.rotate(at, key_id),
            Action::HandOver(at, to) => self.hand_over(at, key_id, to),
            Action::Promote(at) => self.promote_keys_unasked(at, key_id),
            Action::ScheduleDeletion(at) => self.schedule_deletion(at, key_id),
            Action::WaitForDeletions => self.let_days_pass(8),
            Action::Import(at) => self.import_new(at, key_id),
            Action::ImportMissing(at) => self.import_missing(at, key_id),
            Action::CreateUser(at) => drop(self.create_user(at)),
            Action::PromoteIdentities(at) => drop(self.promote_home(at, &[])),
            Action::DropOutbox(at, to) => {
                self.commit(at, Op::TrimOutbox { to: self.region(to), through: u64::MAX });
            }
        }
        self.answer_requests();
    }

    /// Promotes a key when no Region has answered in time.
    fn promote_keys_unasked(&mut self, at: usize, key_id: meridian_model::KeyId) {
        let promotion = self.promotion(at, Role::Primary(key_id));
        if self.promote_key(at, key_id) {
            self.fault_model.note(promotion);
            self.key_ledger.set(key_id).promote(at, self.now, true);
        }
    }

    /// Returns the states after one link has delivered up to `batch` more messages.
    fn deliveries(&self, batch: u64) -> Vec<Self> {
        let is_busy = |(from, to): &(usize, usize)| {
            self.groups[*from].outbox_for(self.groups[*to].region()).next().is_some()
        };
        let deliver = |(from, to)| {
            let mut next = self.clone();
            next.note(format!("{} delivers to {}", self.region(from), self.region(to)));
            next.exchange(from, to, batch).unwrap();
            next
        };
        self.pairs().into_iter().filter(is_busy).map(deliver).collect()
    }
}

/// Returns Regions in which us-east-1 and eu-west-1 share a key.
fn cluster(regions: usize, create: fn(&mut World, usize)) -> World {
    let mut world = World::of(Kind::Runbook, regions, false);
    create(&mut world, US);
    world.replicate(US, world.keys[0], EU);
    world.settle().unwrap();
    world.import_missing(EU, world.keys[0]);
    world.backups.clear();
    world.let_time_pass(Duration::from_mins(1));
    world
}

fn search(start: World, script: &[Action]) {
    search_in_batches(start, script, 1);
}

fn search_in_batches(start: World, script: &[Action], batch: u64) {
    let mut seen = HashSet::new();
    let mut open = vec![(start, script)];
    while let Some((mut world, remaining)) = open.pop() {
        assert_eq!(world.check_step(), Ok(()), "{:#?}", world.trace);
        let rows: Vec<u64> = world.groups.iter().map(RegionState::checksum).collect();
        if !seen.insert((rows, remaining.len())) {
            continue;
        }
        let next = world.deliveries(batch);
        if let Some((action, later)) = remaining.split_first() {
            world.act(*action);
            open.push((world, later));
        } else if next.is_empty() {
            assert_eq!(world.finish(), Ok(()), "{:#?}", world.trace);
        }
        open.extend(next.into_iter().map(|world| (world, remaining)));
    }
    println!("{script:?}: {} states", seen.len());
}

#[test]
fn a_rotation_crosses_a_promotion() {
    search(
        cluster(2, World::create_key),
        &[Action::Rotate(US), Action::Promote(EU), Action::Rotate(EU)],
    );
}

#[test]
fn a_rotation_crosses_a_new_replica() {
    search(cluster(3, World::create_key), &[Action::Rotate(US), Action::Replicate(US, AP)]);
}

#[test]
fn a_hand_over_crosses_a_deletion() {
    let script = [
        Action::ScheduleDeletion(EU),
        Action::HandOver(US, EU),
        Action::WaitForDeletions,
        Action::Rotate(US),
    ];
    search(cluster(2, World::create_key), &script);
}

#[test]
fn an_import_crosses_a_promotion() {
    let script = [
        Action::Import(US),
        Action::ImportMissing(EU),
        Action::Rotate(US),
        Action::Promote(EU),
        Action::Rotate(EU),
    ];
    search(cluster(2, World::create_imported_key), &script);
}

#[test]
fn key_material_is_dropped_from_an_outbox() {
    search(cluster(2, World::create_key), &[Action::Rotate(US), Action::DropOutbox(US, EU)]);
}

#[test]
fn an_identity_transfer_crosses_a_promotion() {
    let script = [Action::CreateUser(US), Action::PromoteIdentities(EU), Action::CreateUser(EU)];
    search(cluster(2, World::create_key), &script);
}

mod largest {
    use super::*;

    #[test]
    fn a_new_replica_crosses_a_promotion() {
        // Single messages have too many orders here.
        search_in_batches(
            cluster(3, World::create_key),
            &[Action::Replicate(US, AP), Action::Promote(EU)],
            u64::MAX,
        );
    }
}
