//! The clients of each node. They create, describe, disable and read keys, and record every call in
//! the ledger. No node may be able to use a key once DisableKey has been acknowledged.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use meridian_consensus::{Effects, ForwardError, ForwardHandler, Group, ProposeError, Unavailable};
use meridian_crypto::{DomainKeyId, SealedMaterial};
use meridian_ledger::{ABSENT, Change, Outcome, Read, Span};
use meridian_model::{
    Clock as _, KeyId, KeyMaterialId, KeySpec, KeyState, KeyUsageType, NodeName, OriginType,
};
use meridian_state::records::command::{CreateKey, NewMaterial};
use meridian_state::{Command, Op, RegionState};
use tokio::time::{Instant, sleep};

use crate::node::{Machine, Process, host};
use crate::shared::{Shared, TICK};

/// The first key of the groups that foreign disks come from.
pub(crate) const FOREIGN_KEY: u64 = 1_000_000;
/// The default of `max_staleness`.
const STALENESS_MAX: Duration = Duration::from_secs(1);
/// The number of the newest keys that clients work with.
const RECENT: usize = 4;

/// The keys that the clients have tried to create.
pub(crate) struct Keys {
    numbers: std::ops::Range<u64>,
    /// Those whose creation was acknowledged.
    created: Vec<u64>,
    /// Those for which DisableKey was acknowledged. No client enables a key again.
    disabled: Vec<u64>,
}

impl Keys {
    pub(crate) fn starting_at(first: u64) -> Self {
        Self { numbers: first..first, created: Vec::new(), disabled: Vec::new() }
    }

    fn all(&self) -> Vec<u64> {
        self.numbers.clone().collect()
    }

    fn recent(&self) -> Vec<u64> {
        self.created.iter().rev().take(RECENT).copied().collect()
    }
}

/// Sends requests to one node for as long as it runs.
pub(crate) async fn run(machine: Arc<Machine>, process: Arc<Process>) {
    process.group.set_forward_handler(Arc::new(Leader(Arc::downgrade(&process))));
    tokio::spawn(watch_disabled_keys(Arc::clone(&machine.shared), process.group.clone()));
    loop {
        sleep(machine.shared.millis_below(300)).await;
        machine.wait_until_resumed().await;
        if !machine.shared.is_idle.load(Ordering::Relaxed) {
            tokio::spawn(call(Arc::clone(&machine.shared), process.group.clone()));
        }
        if machine.shared.final_readers.lock().contains(&machine.node) {
            let keys = machine.shared.keys.lock().all();
            if read_current(&machine.shared, &process.group, &keys).await.is_ok() {
                machine.shared.final_readers.lock().remove(&machine.node);
            }
        }
    }
}

/// Reports a violation if this node would encrypt with a key that has been disabled.
async fn watch_disabled_keys(shared: Arc<Shared>, group: Group) {
    loop {
        sleep(TICK * 4).await;
        // The clocks of two hosts differ by up to one step.
        if group.freshness().is_none_or(|age| age + TICK * 2 > STALENESS_MAX) {
            continue;
        }
        let state = group.state();
        let is_enabled =
            |key: &u64| state.key(key_id(*key)).is_some_and(|it| it.state == KeyState::Enabled);
        let usable = shared.keys.lock().disabled.iter().copied().find(is_enabled);
        if let Some(key) = usable {
            shared.violate(&format!("{} can use the disabled key {key}", group.name()));
            return;
        }
    }
}

async fn call(shared: Arc<Shared>, group: Group) {
    let recent = shared.keys.lock().recent();
    match (shared.below(8), shared.pick(&recent)) {
        (0 | 1, _) | (_, None) => create_key(&shared, &group).await,
        (2, Some(key)) => {
            let op = Op::DisableKey(key_id(key));
            let outcome = change(&shared, &group, state_of(key), "Disabled".to_owned(), op).await;
            if outcome == Outcome::Acknowledged {
                shared.keys.lock().disabled.push(key);
            }
        }
        (3 | 4, Some(key)) => {
            let description = format!("\"{:?}\"", shared.now());
            let op =
                Op::UpdateKeyDescription { key_id: key_id(key), description: description.clone() };
            change(&shared, &group, description_of(key), description, op).await;
        }
        (5 | 6, Some(_)) => drop(read_current(&shared, &group, &recent).await),
        (_, Some(_)) => {
            // Like Encrypt, which uses the state of the node if that is fresh enough. The clocks of
            // two hosts differ by up to one step.
            if group.freshness().is_some_and(|age| age <= STALENESS_MAX) {
                read(&shared, &group, &recent, shared.now(), STALENESS_MAX + TICK * 2);
            }
        }
    }
}

async fn create_key(shared: &Arc<Shared>, group: &Group) {
    let key = {
        let mut keys = shared.keys.lock();
        keys.numbers.end += 1;
        keys.numbers.end - 1
    };
    let sealed =
        SealedMaterial { domain_key_id: DomainKeyId([1; 16]), nonce: [2; 12], ciphertext: vec![3] };
    let op = Op::CreateKey(CreateKey {
        key_id: key_id(key),
        account: "000000000000".parse().unwrap(),
        spec: KeySpec::SymmetricDefault,
        usage: KeyUsageType::EncryptDecrypt,
        origin: OriginType::AwsKms,
        description: ABSENT.to_owned(),
        policy: None,
        tags: BTreeMap::new(),
        material: Some(NewMaterial { id: KeyMaterialId::from_bytes([4; 32]), sealed }),
    });
    let outcome = change(shared, group, state_of(key), "Enabled".to_owned(), op).await;
    if outcome == Outcome::Acknowledged {
        shared.keys.lock().created.push(key);
    }
}

/// A change that is recorded when it is dropped, so that a crash leaves its outcome unknown.
struct PendingChange<'a> {
    shared: &'a Shared,
    subject: String,
    change: Change,
}

impl Drop for PendingChange<'_> {
    fn drop(&mut self) {
        self.shared.ledger.lock().add_change(&self.subject, self.change.clone());
    }
}

async fn change(shared: &Shared, group: &Group, subject: String, value: String, op: Op) -> Outcome {
    let span = Span { from: shared.now(), to: Duration::MAX };
    let change = Change { value, span, outcome: Outcome::Unknown };
    let mut pending = PendingChange { shared, subject, change };
    let command = Command { at: group.clock().now(), op };
    pending.change.outcome = match group.forward(command.encode().into(), Effects::Proposals).await
    {
        Ok(response) => OUTCOMES[usize::from(response[0])],
        Err(ForwardError::NoLeader | ForwardError::NotLeader(_)) => Outcome::Refused,
        Err(ForwardError::Unknown { .. }) => Outcome::Unknown,
    };
    pending.change.span.to = shared.now();
    pending.change.outcome
}

const OUTCOMES: [Outcome; 3] = [Outcome::Acknowledged, Outcome::Refused, Outcome::Unknown];

/// Proposes the commands that clients send to any node.
struct Leader(Weak<Process>);

impl ForwardHandler for Leader {
    fn handle<'a>(&'a self, _: &'a NodeName, body: Bytes) -> BoxFuture<'a, Bytes> {
        Box::pin(async move {
            let group = self.0.upgrade().unwrap().group.clone();
            let command = Command::decode(&body).unwrap();
            let outcome = match group.propose(&command).await {
                Ok(committed) if committed.outcome.is_ok() && command.op.can_revoke() => {
                    let in_force = group.await_in_force(committed.log_index).await;
                    in_force.map_or(Outcome::Unknown, |()| Outcome::Acknowledged)
                }
                Ok(committed) if committed.outcome.is_ok() => Outcome::Acknowledged,
                Ok(_)
                | Err(
                    ProposeError::NotLeader { .. }
                    | ProposeError::TooLong { .. }
                    | ProposeError::NoSpace
                    | ProposeError::OldNodes,
                ) => Outcome::Refused,
                Err(ProposeError::Unknown | ProposeError::Stopped) => Outcome::Unknown,
            };
            let position = OUTCOMES.iter().position(|known| *known == outcome).unwrap();
            vec![u8::try_from(position).unwrap()].into()
        })
    }
}

/// Reads like DescribeKey, which must see every change that was acknowledged before the call.
async fn read_current(shared: &Shared, group: &Group, keys: &[u64]) -> Result<(), Unavailable> {
    let from = shared.now();
    group.read_barrier(Instant::now() + Duration::from_secs(3)).await?;
    read(shared, group, keys, from, Duration::ZERO);
    Ok(())
}

/// Records what the state of `group` says about `keys`, and about the first foreign key.
fn read(shared: &Shared, group: &Group, keys: &[u64], from: Duration, staleness: Duration) {
    let state = group.state();
    let span = Span { from, to: shared.now() };
    let node = host(group.name().node.0);
    let mut ledger = shared.ledger.lock();
    for key in keys.iter().copied().chain([FOREIGN_KEY]) {
        for (subject, value) in values(&state, key) {
            ledger.add_read(&subject, Read { value, span, node: node.clone(), staleness });
        }
    }
}

fn values(state: &RegionState, key: u64) -> [(String, String); 2] {
    let (key_state, description) = match state.key(key_id(key)) {
        Some(record) => (format!("{:?}", record.state), record.description.clone()),
        None => (ABSENT.to_owned(), ABSENT.to_owned()),
    };
    [(state_of(key), key_state), (description_of(key), description)]
}

fn state_of(key: u64) -> String {
    format!("key {key}")
}

fn description_of(key: u64) -> String {
    format!("the description of key {key}")
}

fn key_id(number: u64) -> KeyId {
    let mut bytes = [7; 16];
    bytes[..4].copy_from_slice(&u32::try_from(number).unwrap().to_be_bytes());
    KeyId::single_region(bytes)
}
