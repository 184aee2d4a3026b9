//! Tests that a simulation makes the decisions that each action needs, with the results of real
//! requests.

use std::collections::{BTreeMap, BTreeSet};

use meridian_crypto::{DomainKeyId, SealedMaterial};
use meridian_model::{
    AccountId, EntityKind, EntityName, ErrorCode, GrantOperation, KeyId, KeyMaterialId, Partition,
    Region, UniqueId,
};
use meridian_model::{KeySpec, KeyUsageType, OriginType};
use meridian_policy::{Constraints, GrantTerms, Party};
use meridian_state::records::command::{AliasTarget, CreateGrant, CreateKey, NewMaterial};
use meridian_state::records::identity_changes::{Entity, IdentityChange, NewUser};
use meridian_state::{Command, Op, apply};

use super::*;

const POLICY: &str = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow",
    "Action":["kms:ListKeys","kms:CreateAlias","kms:UpdateAlias","kms:DisableKey"],
    "Resource":"*"}]}"#;
const ALIAS: &str = "alias/a";

/// A Region with two keys, an alias of the first, Alice with the policy above, and Bob.
struct Fixture(RegionState);

fn account() -> AccountId {
    "111122223333".parse().expect("12 digits")
}

fn key_id(number: u8) -> KeyId {
    KeyId::single_region([number; 16])
}

fn grant_id(number: u16) -> GrantId {
    let mut bytes = [0; 32];
    bytes[..2].copy_from_slice(&number.to_be_bytes());
    GrantId::from_bytes(bytes)
}

fn id_of(name: &str) -> UniqueId {
    format!("AIDA{:A<17}", name.to_ascii_uppercase()).parse().expect("an id")
}

impl Fixture {
    fn new() -> Self {
        let region: Region = "us-east-1".parse().expect("valid");
        let mut scene = Self(RegionState::new(region.clone(), Partition::Aws));
        scene.change(IdentityChange::SetRegions {
            home: region.clone(),
            regions: BTreeSet::from([region]),
        });
        for name in ["alice", "bob"] {
            scene.change(IdentityChange::CreateUser(NewUser {
                account: account(),
                name: name.parse().expect("valid"),
                path: "/".parse().expect("valid"),
                id: id_of(name),
                tags: BTreeMap::new(),
                boundary: None,
            }));
        }
        let name: EntityName = "alice".parse().expect("valid");
        let entity = Entity { account: account(), kind: EntityKind::User, name: name.clone() };
        scene.change(IdentityChange::PutInlinePolicy {
            entity,
            policy: name,
            document: POLICY.into(),
        });
        scene.create_key(1);
        scene.create_key(2);
        let name = ALIAS.parse().expect("a name");
        scene.run(Op::CreateAlias(AliasTarget { account: account(), name, target: key_id(1) }));
        scene
    }

    fn run(&mut self, op: Op) {
        apply(&mut self.0, &Command { at: Timestamp::from_millis(1), op })
            .outcome
            .expect("accepted");
    }

    fn change(&mut self, change: IdentityChange) {
        self.run(Op::Identity(Box::new(change)));
    }

    fn create_key(&mut self, number: u8) {
        let sealed = SealedMaterial {
            domain_key_id: DomainKeyId([7; 16]),
            nonce: [8; 12],
            ciphertext: vec![9; 48],
        };
        self.run(Op::CreateKey(CreateKey {
            key_id: key_id(number),
            account: account(),
            spec: KeySpec::SymmetricDefault,
            usage: KeyUsageType::EncryptDecrypt,
            origin: OriginType::AwsKms,
            description: String::new(),
            policy: None,
            tags: BTreeMap::new(),
            material: Some(NewMaterial { id: KeyMaterialId::from_bytes([number; 32]), sealed }),
        }));
    }

    /// Creates a grant that allows `grantee` to encrypt with the first key, and Bob to retire it.
    fn grant(&mut self, number: u16, grantee: &str) {
        self.run(Op::CreateGrant(CreateGrant {
            key_id: key_id(1),
            grant_id: grant_id(number),
            name: None,
            issuing_account: "444455556666".parse().expect("12 digits"),
            terms: GrantTerms {
                grantee: Party::Entity(id_of(grantee)),
                retiring: Some(Party::Entity(id_of("bob"))),
                operations: [GrantOperation::Encrypt].into(),
                constraints: Constraints::default(),
            },
        }));
    }

    fn simulate(
        &self,
        user: &str,
        action: &str,
        about: Simulation,
    ) -> Result<Simulated, ServiceError> {
        let principal = format!("arn:aws:iam::{}:user/{user}", account());
        let action = format!("kms:{action}");
        let state = Arc::new(self.0.clone());
        let simulation = Simulation { principal, action, ..about };
        let now = Timestamp::from_millis(2);
        let simulated = simulate(&state, &simulation, now)?;
        let quick = simulate_with(&state, &simulation, now, Explained::Candidates)?;
        assert_eq!(quick.allowed, simulated.allowed, "{simulation:?}");
        Ok(simulated)
    }
}

/// Returns a simulation with the resources in `words`: the `first` or `second` key, the `alias` and
/// the `grant` of the first key.
fn resources(words: &str) -> Simulation {
    let named = |word: &str, value: String| words.contains(word).then_some(value);
    Simulation {
        key: named("first", key_id(1).to_string()).or(named("second", key_id(2).to_string())),
        alias: named("alias", ALIAS.to_owned()),
        grant: named("grant", grant_id(1).to_string()),
        ..Simulation::default()
    }
}

#[test]
fn every_action_by_its_own_rule() {
    let mut scene = Fixture::new();
    scene.grant(1, "alice");
    for (user, action, words, expected) in [
        ("alice", "ListKeys", "", "allowed by 1"),
        ("alice", "CreateKey", "", "denied by 1 of 1"),
        ("alice", "ListKeys", "second", "invalid"),
        ("alice", "DisableKey", "second", "allowed by 1"),
        ("alice", "DisableKey", "", "invalid"),
        ("alice", "Decrypt", "second", "denied by 1 of 1"),
        ("alice", "CreateAlias", "second alias", "allowed by 2"),
        ("alice", "CreateAlias", "second", "invalid"),
        ("alice", "UpdateAlias", "second alias", "allowed by 3"),
        ("alice", "DeleteAlias", "alias", "denied by 2 of 2"),
        ("alice", "DeleteAlias", "second alias", "invalid"),
        ("alice", "RetireGrant", "first grant", "denied by 1 of 1"),
        ("bob", "RetireGrant", "first grant", "allowed by 1"),
        ("bob", "RetireGrant", "first", "invalid"),
        ("bob", "ListKeys", "", "denied by 1 of 1"),
    ] {
        let outcome = match scene.simulate(user, action, resources(words)) {
            Ok(Simulated { allowed: true, decisions, .. }) => {
                format!("allowed by {}", decisions.len())
            }
            Ok(Simulated { decisions, .. }) => {
                let denied = decisions.iter().filter(|decision| !decision.allowed).count();
                format!("denied by {denied} of {}", decisions.len())
            }
            Err(error) => {
                assert_eq!(error.code, ErrorCode::Validation, "{error}");
                "invalid".to_owned()
            }
        };
        assert_eq!(outcome, expected, "{user} {action} {words}");
    }
}

#[test]
fn the_last_of_many_grants_counts() {
    let mut scene = Fixture::new();
    let last = 1_200;
    (0..last).for_each(|number| scene.grant(number, "bob"));
    let encrypt = |scene: &Fixture| {
        let mut simulated =
            scene.simulate("alice", "Encrypt", resources("first")).expect("a decision");
        simulated.decisions.remove(0)
    };
    assert!(!encrypt(&scene).allowed);
    scene.grant(last, "alice");
    let decision = encrypt(&scene);
    assert!(decision.allowed);
    assert_eq!(
        (decision.grants.len(), &decision.grants[0].grant_id),
        (GRANTS_MAX, &grant_id(last).to_string())
    );
}

#[test]
fn an_endpoint_bounds_and_another_region_is_named() {
    let scene = Fixture::new();
    let disable = |policy: &str| {
        let endpoint_policy = Some(policy.to_owned());
        scene.simulate("alice", "DisableKey", Simulation { endpoint_policy, ..resources("second") })
    };
    let allowing = |action: &str| {
        let statement =
            format!(r#"{{"Effect":"Allow","Principal":"*","Action":"{action}","Resource":"*"}}"#);
        format!(r#"{{"Version":"2012-10-17","Statement":[{statement}]}}"#)
    };
    assert!(disable(&allowing("kms:DisableKey")).expect("a decision").allowed);
    assert!(!disable(&allowing("kms:Encrypt")).expect("a decision").allowed);
    assert_eq!(disable("{}").expect_err("no policy").code, ErrorCode::MalformedPolicyDocument);
    let replicate =
        scene.simulate("alice", "ReplicateKey", resources("second")).expect("a decision");
    assert!(replicate.elsewhere.is_some_and(|needed| needed.contains("kms:CreateKey")));
}
