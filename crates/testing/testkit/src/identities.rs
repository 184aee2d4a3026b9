//! Users and roles for tests. They are created by commands to the state machine, without IAM
//! requests and signatures.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use meridian_identity::{Caller, CallerKind, CallerSource, Session};
use meridian_model::{
    AccountId, Clock, EntityKind, EntityName, EntityPath, NodeName, Partition, Region, UniqueId,
};
use meridian_state::records::identity_changes::{Entity, IdentityChange, NewRole, NewUser};
use meridian_state::{Command, Op, RegionState};

use crate::cluster::Cluster;

/// A user or a role, with at most one inline policy.
#[derive(Clone, Debug)]
pub struct Identity {
    entity: Entity,
    /// The caller that signature verification returns for requests of this identity.
    pub caller: Arc<Caller>,
}

impl Cluster {
    /// Creates a user of `account` without policies, in the home Region of identities.
    ///
    /// # Panics
    /// If a change is refused.
    pub async fn create_user(&self, account: AccountId, name: &str) -> Identity {
        let entity = Entity { account, kind: EntityKind::User, name: entity_name(name) };
        let id = unique_id("AIDA", name);
        let user = NewUser {
            account,
            name: entity_name(name),
            path: root_path(),
            id: id.clone(),
            tags: BTreeMap::new(),
            boundary: None,
        };
        self.change_identities(IdentityChange::CreateUser(user)).await;
        let caller = Caller::user(Partition::Aws, account, name, id.as_str(), "ASIATEST");
        Identity { entity, caller: Arc::new(Caller { session: Some(self.session()), ..caller }) }
    }

    /// Creates a role of `account` without policies, and a session of this role.
    ///
    /// # Panics
    /// If a change is refused.
    pub async fn create_role(&self, account: AccountId, name: &str) -> Identity {
        let entity = Entity { account, kind: EntityKind::Role, name: entity_name(name) };
        let id = unique_id("AROA", name);
        let role = NewRole {
            account,
            name: entity_name(name),
            path: root_path(),
            id: id.clone(),
            tags: BTreeMap::new(),
            boundary: None,
            trust: TRUST.into(),
            description: String::new(),
            session_seconds_max: 3_600,
            linked_service: None,
            attached: BTreeSet::new(),
        };
        self.change_identities(IdentityChange::CreateRole(role)).await;
        let caller = Caller {
            account,
            arn: format!("arn:aws:sts::{account}:assumed-role/{name}/session"),
            principal_id: format!("{id}:session"),
            access_key_id: "ASIATEST".to_owned(),
            kind: CallerKind::AssumedRole {
                role_arn: format!("arn:aws:iam::{account}:role/{name}"),
                session_name: "session".to_owned(),
            },
            source: CallerSource::Iam,
            session: Some(self.session()),
            console: None,
            session_key: None,
            service_call: None,
        };
        Identity { entity, caller: Arc::new(caller) }
    }

    /// Returns the session of temporary credentials, which need no access key in the state.
    fn session(&self) -> Session {
        let now = self.clock().now();
        Session {
            issued_at: now,
            expires_at: now.plus(Duration::from_hours(1)),
            mfa_at: None,
            tags: BTreeMap::new(),
            transitive: BTreeSet::new(),
            policies: Vec::new(),
            policy_arns: Vec::new(),
            source_identity: None,
            federated_provider: None,
            claims: BTreeMap::new(),
        }
    }

    /// Sets the only inline policy of `identity`, or removes it.
    ///
    /// # Panics
    /// If a change is refused.
    pub async fn set_policy(&self, identity: &Identity, document: Option<&str>) {
        let leader = self.await_leader(&self.home().await).await;
        self.set_policy_on(&leader, identity, document).await;
    }

    /// Does the same as [`Cluster::set_policy`]. `leader` must be the leader of the home Region of
    /// identities.
    ///
    /// # Panics
    /// If a change is refused.
    pub async fn set_policy_on(
        &self,
        leader: &NodeName,
        identity: &Identity,
        document: Option<&str>,
    ) {
        let entity = identity.entity.clone();
        let policy = entity_name("inline");
        let change = match document {
            Some(document) => {
                IdentityChange::PutInlinePolicy { entity, policy, document: document.into() }
            }
            None if inline_policy_in(&self.group(leader).state(), identity).is_none() => return,
            None => IdentityChange::DeleteInlinePolicy { entity, policy },
        };
        self.change_identities_on(leader, change).await;
    }

    /// Creates an access key for `identity`, which must be a user. Returns the caller of requests
    /// that are signed with this key.
    ///
    /// # Panics
    /// If a change is refused.
    pub async fn create_access_key(&self, identity: &Identity) -> Arc<Caller> {
        let leader = self.await_leader(&self.home().await).await;
        let root = self.client_on(&leader).with_account(identity.entity.account);
        let answer =
            root.call_iam("CreateAccessKey", &format!("UserName={}", identity.entity.name)).await;
        let id = answer
            .split("<AccessKeyId>")
            .nth(1)
            .and_then(|rest| rest.split('<').next())
            .expect("an id");
        let caller = Caller::clone(&identity.caller);
        Arc::new(Caller { access_key_id: id.to_owned(), session: None, ..caller })
    }

    /// Deletes `identity` and its inline policy.
    ///
    /// # Panics
    /// If a change is refused.
    pub async fn delete_on(&self, leader: &NodeName, identity: &Identity) {
        self.set_policy_on(leader, identity, None).await;
        self.change_identities_on(leader, IdentityChange::DeleteEntity(identity.entity.clone()))
            .await;
    }

    /// Waits until every Region has the same inline policy of `identity` as the home Region.
    ///
    /// # Panics
    /// If this takes longer than [`WAIT_MAX`](crate::WAIT_MAX).
    pub async fn await_policy_everywhere(&self, identity: &Identity) {
        let expected = self.inline_policy(&self.home().await, identity);
        for region in self.regions() {
            for name in self.running(region) {
                self.await_state(&name, "the policy is the same as in the home Region", |state| {
                    inline_policy_in(state, identity) == expected
                })
                .await;
            }
        }
    }

    /// Proposes a change of identities in their home Region.
    ///
    /// # Panics
    /// If it is refused.
    pub async fn change_identities(&self, change: IdentityChange) {
        let leader = self.await_leader(&self.home().await).await;
        self.change_identities_on(&leader, change).await;
    }

    async fn change_identities_on(&self, leader: &NodeName, change: IdentityChange) {
        let command = Command { at: self.clock().now(), op: Op::Identity(Box::new(change)) };
        let committed = self.group(leader).propose(&command).await.expect("proposed");
        if let Err(refusal) = committed.outcome {
            panic!("a change of identities was refused: {refusal}");
        }
        if command.op.can_revoke() {
            self.group(leader).await_in_force(committed.log_index).await.expect("running");
        }
    }

    /// Waits until the state of the first Region names it as the home Region of identities, and
    /// returns it.
    async fn home(&self) -> Region {
        let region = self.regions()[0].clone();
        let is_home = |state: &RegionState| {
            state.identities().regions().is_some_and(|known| known.home == region)
        };
        self.await_state(&region, "the first Region is the home of identities", is_home).await;
        region
    }

    fn inline_policy(&self, region: &Region, identity: &Identity) -> Option<String> {
        let name: NodeName = self.running(region).into_iter().next().expect("a node runs");
        inline_policy_in(&self.group(&name).state(), identity)
    }
}

fn inline_policy_in(state: &RegionState, identity: &Identity) -> Option<String> {
    let Entity { account, kind, name } = &identity.entity;
    let policies = match kind {
        EntityKind::User => state.identities().user(*account, name).map(|user| &user.policies),
        _ => state.identities().role(*account, name).map(|role| &role.policies),
    };
    policies
        .and_then(|policies| policies.inline.get(&entity_name("inline")))
        .map(|policy| policy.text().to_owned())
}

fn entity_name(name: &str) -> EntityName {
    name.parse().expect("a valid name")
}

fn root_path() -> EntityPath {
    "/".parse().expect("a valid path")
}

/// Returns a unique ID that is derived from `name`, so that each run of a test has the same IDs.
fn unique_id(prefix: &str, name: &str) -> UniqueId {
    let letters =
        name.to_ascii_uppercase().replace(|letter: char| !letter.is_ascii_alphabetic(), "X");
    format!("{prefix}{letters:A<17.17}").parse().expect("a valid id")
}

const TRUST: &str = r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow",
    "Principal":{"AWS":"*"},"Action":"sts:AssumeRole"}}"#;
