//! Samples of the data that applications were handed during a failover test, and their senders.
//!
//! Always true: its size has a limit, however many requests there are, and it holds a sample of
//! every key up to that limit.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;

use lru::LruCache;
use meridian_faults::recovery::{DataKind, Sender};
use serde_json::Value;

use crate::observation::Item;

const GROUPS_MAX: usize = 4_096;
const SAMPLES_PER_GROUP_MAX: usize = 256;
/// The number of samples in all groups, not counting the first one of each.
const MORE_SAMPLES_MAX: usize = 4_096;
/// The number of recent items whose copies are recognized.
const RECENT_MAX: usize = 1 << 16;
const SENDERS_MAX: usize = 512;
/// An application that always encrypts the same text seems to copy it whenever it changes keys.
const COPIES_MIN: u64 = 3;
const COPIED_PERCENT_MIN: u64 = 10;

/// A number of items, and the times of the first and the last one.
#[derive(Clone, Copy)]
pub(crate) struct Extent {
    pub(crate) count: u64,
    pub(crate) from_ms: u64,
    pub(crate) to_ms: u64,
}

impl Extent {
    pub(crate) fn merge(&mut self, other: Self) {
        self.count += other.count;
        self.from_ms = self.from_ms.min(other.from_ms);
        self.to_ms = self.to_ms.max(other.to_ms);
    }
}

/// One item, which stands for all with the same sender and class.
pub(crate) struct Sample {
    pub(crate) sender: Arc<Sender>,
    pub(crate) opener: Value,
    pub(crate) extent: Extent,
}

/// The items of one kind that one Region has made with one key, for one user or for sessions.
pub(crate) struct Group {
    pub(crate) kind: DataKind,
    pub(crate) key_arn: String,
    pub(crate) extent: Extent,
    /// Those with the lowest hashes, which makes them a random choice.
    pub(crate) samples: BTreeMap<u64, Sample>,
    /// The number of items whose content was also protected with another key.
    copied: u64,
    is_for_keyring: bool,
}

impl Group {
    pub(crate) fn key_id(&self) -> &str {
        self.key_arn.rsplit('/').next().unwrap_or_default()
    }

    pub(crate) fn region(&self) -> &str {
        self.key_arn.split(':').nth(3).unwrap_or_default()
    }

    pub(crate) fn may_have_copies(&self) -> bool {
        let count = self.extent.count;
        self.is_for_keyring
            || self.copied >= count.min(COPIES_MIN)
                && 100 * self.copied >= COPIED_PERCENT_MIN * count
    }
}

pub(crate) struct Ledger {
    pub(crate) groups: Vec<Group>,
    /// The position of each group, by its kind, key ARN and long-term access key.
    positions: BTreeMap<(DataKind, String, Option<String>), usize>,
    more_samples: usize,
    /// The number of items for whose groups there was no room.
    pub(crate) untried: u64,
    /// The group of the latest item with each content or ciphertext, by their hashes.
    recent: LruCache<u64, usize>,
    /// For each key ID, the latest sender of each operation in each Region.
    users: BTreeMap<String, BTreeMap<(String, String), Arc<Sender>>>,
    /// The senders by their access keys, each with the seconds in which it has sent requests.
    senders: BTreeMap<String, (Arc<Sender>, BTreeSet<u64>)>,
    hasher: RandomState,
}

impl Default for Ledger {
    fn default() -> Self {
        let (groups, positions, users, senders, hasher) = Default::default();
        let recent = LruCache::unbounded(); // allocates nothing until a test needs it
        Self { groups, positions, more_samples: 0, untried: 0, recent, users, senders, hasher }
    }
}

impl Ledger {
    /// Notes that a sender has sent a request.
    pub(crate) fn note_sender(&mut self, sender: &Arc<Sender>, at_ms: u64) {
        let id = &sender.access_key_id;
        if self.senders.len() < SENDERS_MAX && !self.senders.contains_key(id) {
            self.senders.insert(id.clone(), (Arc::clone(sender), BTreeSet::new()));
        }
        if let Some((_, seconds)) = self.senders.get_mut(id) {
            seconds.insert(at_ms / 1_000);
        }
    }

    /// Returns the senders whose activity is completely known.
    pub(crate) fn senders(&self) -> impl Iterator<Item = &(Arc<Sender>, BTreeSet<u64>)> {
        // A session for which there was no room may belong to the same role as a known one.
        let knows_all = self.senders.len() < SENDERS_MAX;
        self.senders.values().filter(move |(sender, _)| knows_all || sender.session_token.is_none())
    }

    /// Notes a successful cryptographic operation.
    pub(crate) fn note_use(&mut self, key: &str, what: (String, String), sender: &Arc<Sender>) {
        if self.users.len() < GROUPS_MAX || self.users.contains_key(key) {
            self.users.entry(key.to_owned()).or_default().insert(what, Arc::clone(sender));
        }
    }

    /// Returns senders that have used a key.
    pub(crate) fn users_of(&self, key_id: &str) -> impl Iterator<Item = &Arc<Sender>> {
        self.users.get(key_id).into_iter().flat_map(BTreeMap::values)
    }

    pub(crate) fn add(&mut self, item: Item, sender: &Arc<Sender>, at_ms: u64) {
        let extent = Extent { count: 1, from_ms: at_ms, to_ms: at_ms };
        let Some(position) = self.group_for(&item, sender, at_ms) else {
            self.untried += 1;
            return;
        };
        self.groups[position].extent.merge(extent);
        self.groups[position].is_for_keyring |= item.is_for_keyring;
        self.note_copy(&item, position);
        let class = self.hasher.hash_one((item.class, sender));
        self.keep(
            position,
            class,
            Sample { sender: Arc::clone(sender), opener: item.opener, extent },
        );
    }

    fn group_for(&mut self, item: &Item, sender: &Sender, at_ms: u64) -> Option<usize> {
        let user = sender.session_token.is_none().then(|| sender.access_key_id.clone());
        let name = (item.kind, item.key_arn.clone(), user);
        if self.groups.len() < GROUPS_MAX && !self.positions.contains_key(&name) {
            self.positions.insert(name.clone(), self.groups.len());
            self.groups.push(Group {
                kind: item.kind,
                key_arn: item.key_arn.clone(),
                extent: Extent { count: 0, from_ms: at_ms, to_ms: at_ms },
                samples: BTreeMap::new(),
                copied: 0,
                is_for_keyring: false,
            });
        }
        self.positions.get(&name).copied()
    }

    fn note_copy(&mut self, item: &Item, position: usize) {
        let original = item.source.and_then(|source| self.recent.put(source, position));
        let has_other_key =
            |other: &usize| self.groups[*other].key_id() != self.groups[position].key_id();
        if let Some(original) = original.filter(has_other_key) {
            self.groups[original].copied += 1;
            self.groups[position].copied += 1;
        }
        if let Some(ciphertext) = item.ciphertext {
            self.recent.put(ciphertext, position);
        }
        while self.recent.len() > RECENT_MAX {
            self.recent.pop_lru();
        }
    }

    fn keep(&mut self, position: usize, class: u64, sample: Sample) {
        let samples = &mut self.groups[position].samples;
        if let Some(known) = samples.get_mut(&class) {
            known.extent.merge(sample.extent);
            return;
        }
        samples.insert(class, sample);
        if samples.len() > 1 {
            if samples.len() > SAMPLES_PER_GROUP_MAX || self.more_samples >= MORE_SAMPLES_MAX {
                samples.pop_last();
            } else {
                self.more_samples += 1;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    /// Returns the ledger of items that each have a key, a class and a content.
    fn ledger(items: impl IntoIterator<Item = (u64, u64, u64)>) -> Ledger {
        let sender = Arc::new(Sender {
            access_key_id: "test".to_owned(),
            session_token: None,
            address: Ipv4Addr::LOCALHOST.into(),
            is_secure: false,
        });
        let mut ledger = Ledger::default();
        for (key, class, content) in items {
            let item = Item {
                kind: DataKind::DataKey,
                key_arn: format!("arn:aws:kms:us-east-1:000000000000:key/{key}"),
                opener: Value::Null,
                class,
                source: Some(content),
                ciphertext: None,
                is_for_keyring: false,
            };
            ledger.add(item, &sender, 0);
        }
        ledger
    }

    #[test]
    fn a_flood_is_sampled_and_does_not_push_out_a_rare_key() {
        let flood = (0..100_000).map(|number| (number % 100, number, number));
        let ledger = ledger(flood.chain([(777, 0, 0)]));
        let samples = ledger.groups.iter().map(|group| group.samples.len());
        assert_eq!(samples.sum::<usize>(), 101 + MORE_SAMPLES_MAX);
        assert_eq!(ledger.groups[0].extent.count, 1_000);
        assert_eq!((ledger.groups[100].key_id(), ledger.groups[100].samples.len()), ("777", 1));
        assert_eq!(ledger.recent.len(), RECENT_MAX);
    }

    #[test]
    fn keys_beyond_the_limit_are_counted() {
        assert_eq!(ledger((0..GROUPS_MAX as u64 + 5).map(|key| (key, 0, key))).untried, 5);
    }

    #[test]
    fn only_content_that_keeps_going_under_two_keys_has_copies() {
        let copies = |ledger: Ledger| ledger.groups.iter().any(Group::may_have_copies);
        assert!(copies(ledger((0..100).map(|number| (number % 2, 0, number / 2)))));
        assert!(!copies(ledger((0..100).map(|number| (number % 2, 0, number)))));
        assert!(!copies(ledger((0..90).map(|number| (number / 30 % 2, 0, 7)))));
    }
}
