//! Index that finds the grants of a key that may allow a request without reading the other grants.

use std::ops::Bound;
use std::sync::Arc;

use imbl::OrdSet;
use meridian_model::{GrantId, KeyId};
use meridian_policy::GrantScope;

use crate::records::grants::GrantRecord;
use crate::tables::grants::LOWEST;

/// Grants by key, grantee and scope.
#[derive(Clone, Debug, Default)]
pub(crate) struct GrantIndex(OrdSet<Entry>);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Entry {
    key_id: KeyId,
    grantee: Arc<str>,
    scope: GrantScope,
    grant_id: GrantId,
}

/// The highest ID, after all grants with the same scope.
const HIGHEST: GrantId = GrantId::from_bytes([0xff; 32]);

impl GrantIndex {
    pub(crate) fn insert(&mut self, grant: &GrantRecord) {
        entries(grant).for_each(|entry| {
            self.0.insert(entry);
        });
    }

    pub(crate) fn remove(&mut self, grant: &GrantRecord) {
        entries(grant).for_each(|entry| {
            self.0.remove(&entry);
        });
    }

    /// Returns one grant of the key for `grantee` for each scope that includes `wanted`. Other
    /// grants with the same scope allow the same. The search ends early if `spend` refuses steps.
    pub(crate) fn allowing(
        &self,
        key_id: KeyId,
        grantee: Arc<str>,
        wanted: Arc<GrantScope>,
        spend: impl Fn(usize) -> bool,
    ) -> impl Iterator<Item = GrantId> {
        let start = Entry { key_id, grantee, scope: GrantScope::default(), grant_id: LOWEST };
        search(&self.0, start, wanted, spend)
    }
}

fn entries(grant: &GrantRecord) -> impl Iterator<Item = Entry> {
    let key_id = grant.key_id;
    let grant_id = grant.grant_id;
    let grantee: Arc<str> = grant.terms.grantee.name().into();
    GrantScope::of_grant(&grant.terms).map(move |scope| Entry {
        key_id,
        grantee: Arc::clone(&grantee),
        scope,
        grant_id,
    })
}

/// Skips from one scope that may include `wanted` to the next.
fn search(
    entries: &OrdSet<Entry>,
    start: Entry,
    wanted: Arc<GrantScope>,
    spend: impl Fn(usize) -> bool,
) -> impl Iterator<Item = GrantId> {
    let key_id = start.key_id;
    let grantee = Arc::clone(&start.grantee);
    let mut from = Some(Bound::Included(start));
    std::iter::from_fn(move || {
        loop {
            let entry = entries
                .range((from.take()?, Bound::Unbounded))
                .next()
                .filter(|entry| entry.key_id == key_id && entry.grantee == grantee)
                .filter(|entry| spend(entry.scope.steps_against(&wanted)))?;
            from = if entry.scope.is_met_by(&wanted) {
                Some(Bound::Excluded(Entry { grant_id: HIGHEST, ..entry.clone() }))
            } else {
                let next = entry.scope.next_met_by(&wanted);
                next.map(|scope| {
                    Bound::Included(Entry { scope, grant_id: LOWEST, ..entry.clone() })
                })
            };
            if entry.scope.includes(&wanted) {
                return Some(entry.grant_id);
            }
        }
    })
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::collections::BTreeSet;

    use meridian_model::{AccountId, GrantOperation, Timestamp};
    use meridian_policy::{
        Constraints, ContextConstraint, ContextPairs, GrantTerms, Party, Principal, PrincipalArn,
        PrincipalKind, RequestContext,
    };
    use proptest::prelude::*;

    use super::*;

    const ROLE: &str = "arn:aws:iam::111122223333:role/volumes";
    const OPERATIONS: [GrantOperation; 4] = [
        GrantOperation::CreateGrant,
        GrantOperation::Decrypt,
        GrantOperation::DescribeKey,
        GrantOperation::Encrypt,
    ];

    fn account() -> AccountId {
        "111122223333".parse().expect("12 digits")
    }

    fn key_id() -> KeyId {
        KeyId::single_region([1; 16])
    }

    fn grant(
        number: u32,
        operations: BTreeSet<GrantOperation>,
        constraints: Constraints,
    ) -> GrantRecord {
        let mut id = [0; 32];
        id[..4].copy_from_slice(&number.to_be_bytes());
        let grantee = Party::Principal(PrincipalArn::parse(ROLE).expect("an ARN"));
        GrantRecord {
            key_id: key_id(),
            grant_id: GrantId::from_bytes(id),
            name: None,
            created_at: Timestamp::default(),
            issuing_account: account(),
            terms: GrantTerms { grantee, retiring: None, operations, constraints },
        }
    }

    fn volume(number: u32) -> ContextPairs {
        [("aws:ebs:id".to_owned(), format!("vol-{number}")), ("tenant".to_owned(), "a".to_owned())]
            .into()
    }

    #[test]
    fn of_50000_grants_few_are_looked_at() {
        let mut index = GrantIndex::default();
        for number in 0..50_000 {
            let encryption_context = Some(match number % 2 {
                0 => ContextConstraint::Subset(volume(number)),
                _ => ContextConstraint::Equals(volume(number)),
            });
            let operations = [GrantOperation::Decrypt, GrantOperation::DescribeKey].into();
            index.insert(&grant(
                number,
                operations,
                Constraints { encryption_context, source_arn: None },
            ));
        }
        let reads = Cell::new(0);
        let found = |operation, context: Option<&ContextPairs>| {
            reads.set(0);
            let context = RequestContext { encryption_context: context, source_arn: None };
            let wanted = Arc::new(GrantScope::of_request(operation, &context));
            let count = |_| {
                reads.set(reads.get() + 1);
                true
            };
            index.allowing(key_id(), ROLE.into(), wanted, count).count()
        };
        for (operation, context, expected) in [
            (GrantOperation::Decrypt, Some(volume(20_000)), 1),
            (GrantOperation::Decrypt, Some(volume(20_001)), 1),
            (GrantOperation::Decrypt, Some(volume(50_000)), 0),
            (GrantOperation::Decrypt, None, 0),
            (GrantOperation::Encrypt, Some(volume(20_000)), 0),
            (GrantOperation::DescribeKey, None, 1),
        ] {
            assert_eq!(found(operation, context.as_ref()), expected, "{operation:?} {context:?}");
            assert!(
                reads.get() <= 10,
                "{operation:?} {context:?}: {} entries were read",
                reads.get()
            );
        }
    }

    fn pairs(least: usize) -> impl Strategy<Value = ContextPairs> {
        prop::collection::btree_map("[aAb]", "[12]", least..3)
    }

    fn operations() -> impl Strategy<Value = BTreeSet<GrantOperation>> {
        prop::sample::subsequence(OPERATIONS.to_vec(), 1..4)
            .prop_map(|operations| operations.into_iter().collect())
    }

    /// No grant has a constraint without pairs.
    fn constraints() -> impl Strategy<Value = Constraints> {
        let constraint = prop_oneof![
            Just(None),
            pairs(1).prop_map(|pairs| Some(ContextConstraint::Equals(pairs))),
            pairs(1).prop_map(|pairs| Some(ContextConstraint::Subset(pairs))),
        ];
        (constraint, prop::option::of("[st]")).prop_map(|(encryption_context, source_arn)| {
            Constraints { encryption_context, source_arn }
        })
    }

    proptest! {
        #[test]
        fn whatever_a_grant_allows_is_found(
            grants in prop::collection::vec((operations(), constraints()), 1..12),
            removed in 0usize..12,
            operation in prop::sample::select(OPERATIONS[1..].to_vec()), // all but CreateGrant
            context in pairs(0),
            source in prop::option::of("[st]"),
            child in (operations(), constraints()),
        ) {
            let numbered = grants.into_iter().zip(0..);
            let mut grants: Vec<_> = numbered
                .map(|((operations, constraints), number)| grant(number, operations, constraints))
                .collect();
            let mut index = GrantIndex::default();
            for grant in &grants {
                index.insert(grant);
            }
            if removed < grants.len() {
                index.remove(&grants.remove(removed));
            }
            let principal = Principal {
                account: account(),
                arn: ROLE,
                kind: PrincipalKind::User,
                unique_id: None,
            };
            let request = RequestContext {
                encryption_context: Some(&context),
                source_arn: source.as_deref(),
            };
            let child = grant(99, child.0, child.1).terms;
            let allows = |grant: &&GrantRecord| {
                grant.terms.check(&principal, operation, &request).is_ok()
            };
            let is_parent = |grant: &&GrantRecord| {
                grant.terms.check(&principal, GrantOperation::CreateGrant, &request).is_ok()
                    && grant.terms.covers(&child)
            };
            let found = |wanted: GrantScope| {
                let ids: Vec<_> =
                    index.allowing(key_id(), ROLE.into(), Arc::new(wanted), |_| true).collect();
                grants.iter().filter(move |grant| ids.contains(&grant.grant_id))
            };
            let of_request = GrantScope::of_request(operation, &request);
            prop_assert_eq!(
                found(of_request).any(|grant| allows(&grant)),
                grants.iter().any(|grant| allows(&grant))
            );
            let of_parent = GrantScope::of_parent(&child);
            prop_assert_eq!(
                found(of_parent).any(|grant| is_parent(&grant)),
                grants.iter().any(|grant| is_parent(&grant))
            );
        }
    }
}
