//! The identity workload: users, groups, roles, policies and access keys. It follows the rules that
//! [`crate::facts`] needs.

use std::collections::{BTreeMap, BTreeSet};

use meridian_crypto::{SealedSecret, SessionKeyId};
use meridian_fuzz_support::Seed;
use meridian_model::{AccessKeyId, EntityKind, EntityName, Partition, UniqueId};
use meridian_state::records::identities::{AccessKeyRecord, AccessKeyStatus};
use meridian_state::records::identity_changes::{
    Entity, Membership, NewAccessKey, NewGroup, NewPolicy, NewRole, NewSessionKey, NewUser, Tagged,
};
use meridian_state::{IdentityChange, Op};

use crate::facts::{REMOVAL_TAG, number_in};
use crate::users::{account, secret};
use crate::world::{World, choose};

/// With more users, groups, roles and policies, two changes would rarely meet in one row.
const ENTITIES_MAX: usize = 5;

pub(crate) fn new_user(number: u16) -> NewUser {
    NewUser {
        account: account(),
        name: name("user", number),
        path: "/".parse().unwrap(),
        id: unique_id("AIDA", number),
        tags: BTreeMap::new(),
        boundary: None,
    }
}

/// The state machine never opens a secret, so its bytes only have to be recognizable.
pub(crate) fn secret_of(id: &AccessKeyId) -> SealedSecret {
    SealedSecret { ciphertext: id.as_str().as_bytes().to_vec(), ..secret() }
}

fn name(prefix: &str, number: u16) -> EntityName {
    format!("{prefix}{number}").parse().unwrap()
}

fn unique_id(prefix: &str, number: u16) -> UniqueId {
    format!("{prefix}{number:017}").parse().unwrap()
}

fn document(number: u16) -> String {
    format!(r#"{{"Statement":{{"Effect":"Deny","Action":"*","Resource":"*","Sid":"S{number}"}}}}"#)
}

fn entity(kind: EntityKind, name: &EntityName) -> Entity {
    Entity { account: account(), kind, name: name.clone() }
}

fn membership(user: &Entity, group: &EntityName) -> Membership {
    Membership { account: account(), user: user.name.clone(), group: group.clone() }
}

impl World {
    /// Sends a random change to `at`.
    pub(crate) fn use_iam(&mut self, at: usize, seed: &mut Seed) {
        let entities = self.entities(at);
        let policies = self.groups[at].identities().policies(account(), None);
        let policies: Vec<EntityName> = policies.map(|policy| policy.name.clone()).collect();
        let has_room = entities.len() + policies.len() < ENTITIES_MAX;
        let policy = choose(seed, policies.into_iter());
        match (seed.below(24), choose(seed, entities.into_iter()), policy) {
            (0..2, ..) => self.replace_session_keys(at),
            (2..4, ..) => {
                let active =
                    self.access_keys(at).filter(|key| key.status == AccessKeyStatus::Active);
                let id = choose(seed, active.map(|key| key.id.clone()));
                if let Some(id) = id {
                    self.deactivate(at, &id);
                }
            }
            (4..10, ..) | (_, None, _) if has_room => self.create_entity(at, seed),
            (4, _, Some(policy)) => self.change_policy(at, policy, seed),
            (5 | 10, Some(entity), _) => self.delete_entity(at, entity),
            (6 | 11, Some(entity), _) => self.tag(at, &entity, "tag", None),
            (7 | 12..14, Some(entity), _) => self.create_access_key_for(at, &entity),
            (8 | 14..19, Some(entity), policy) => self.add_part(at, &entity, policy, seed),
            (_, Some(entity), _) => self.remove_part(at, entity, seed),
            (_, None, _) => {}
        }
    }

    fn entities(&self, at: usize) -> Vec<Entity> {
        let identities = self.groups[at].identities();
        let users = identities.users(account(), None).map(|it| entity(EntityKind::User, &it.name));
        let groups =
            identities.groups(account(), None).map(|it| entity(EntityKind::Group, &it.name));
        let roles = identities.roles(account(), None).map(|it| entity(EntityKind::Role, &it.name));
        users.chain(groups).chain(roles).collect()
    }

    /// Returns the access keys of the root user and of all other users.
    pub(crate) fn access_keys(&self, at: usize) -> impl Iterator<Item = &AccessKeyRecord> {
        let identities = self.groups[at].identities();
        let users = identities.users(account(), None).map(|user| Some(&user.id));
        let owners = std::iter::once(None).chain(users);
        owners.flat_map(move |owner| identities.access_keys_of(account(), owner)).map(|key| &**key)
    }

    fn change_identities(&mut self, at: usize, what: &str, change: IdentityChange) -> bool {
        self.request(at, what, Op::Identity(Box::new(change)))
    }

    fn create_entity(&mut self, at: usize, seed: &mut Seed) {
        let number = self.new_id();
        let path = "/".parse().unwrap();
        let (kind, change) = match seed.below(5) {
            0 => {
                let (name, id) = (name("group", number), unique_id("AGPA", number));
                (
                    "group",
                    IdentityChange::CreateGroup(NewGroup { account: account(), name, path, id }),
                )
            }
            1 => ("role", IdentityChange::CreateRole(new_role(number))),
            2 => ("policy", IdentityChange::CreatePolicy(new_policy(number))),
            _ => ("user", IdentityChange::CreateUser(new_user(number))),
        };
        self.change_identities(at, &format!("creates {kind}{number}"), change);
    }

    pub(crate) fn create_user(&mut self, at: usize) -> bool {
        let user = new_user(self.new_id());
        let what = format!("creates {}", user.name);
        self.change_identities(at, &what, IdentityChange::CreateUser(user))
    }

    pub(crate) fn delete_user(&mut self, at: usize, name: &EntityName) {
        self.delete_entity(at, entity(EntityKind::User, name));
    }

    fn delete_entity(&mut self, at: usize, entity: Entity) {
        let what = format!("deletes {}", entity.name);
        self.change_identities(at, &what, IdentityChange::DeleteEntity(entity));
    }

    fn change_policy(&mut self, at: usize, policy: EntityName, seed: &mut Seed) {
        let account = account();
        if seed.below(2) == 0 {
            let what = format!("deletes {policy}");
            self.change_identities(at, &what, IdentityChange::DeletePolicy { account, policy });
            return;
        }
        let number = self.new_id();
        let what = format!("adds version {number} to {policy}");
        let document = document(number).into();
        let change =
            IdentityChange::CreatePolicyVersion { account, policy, document, set_as_default: true };
        self.change_identities(at, &what, change);
    }

    /// Adds a tag that ends with `number`, or with a new number.
    fn tag(&mut self, at: usize, entity: &Entity, prefix: &str, number: Option<u32>) {
        let resource = match entity.kind {
            EntityKind::User => Tagged::User(account(), entity.name.clone()),
            EntityKind::Role => Tagged::Role(account(), entity.name.clone()),
            EntityKind::Group => return,
        };
        let tag = format!("{prefix}{}", number.unwrap_or_else(|| self.new_id().into()));
        let what = format!("adds {tag} to {}", entity.name);
        let tags = BTreeMap::from([(tag, String::new())]);
        self.change_identities(at, &what, IdentityChange::Tag { resource, tags });
    }

    fn has_removal_tag(&self, at: usize, entity: &Entity, part: u32) -> bool {
        let identities = self.groups[at].identities();
        let tags = match entity.kind {
            EntityKind::User => identities.user(account(), &entity.name).map(|user| &user.tags),
            EntityKind::Role => identities.role(account(), &entity.name).map(|role| &role.tags),
            EntityKind::Group => None,
        };
        tags.is_some_and(|tags| tags.contains_key(&format!("{REMOVAL_TAG}{part}")))
    }

    fn add_part(&mut self, at: usize, to: &Entity, policy: Option<EntityName>, seed: &mut Seed) {
        let identities = self.groups[at].identities();
        let group = choose(seed, identities.groups(account(), None).map(|it| it.name.clone()));
        let (part, change) = match (seed.below(4), group, policy) {
            (0..2, Some(group), _) if to.kind == EntityKind::User => {
                (group.clone(), IdentityChange::AddUserToGroup(membership(to, &group)))
            }
            (0..3, _, Some(name)) => {
                let policy = identities.policy(account(), &name).unwrap().arn(Partition::Aws);
                (name, IdentityChange::AttachPolicy { entity: to.clone(), policy })
            }
            _ => {
                let number = self.new_id();
                let (policy, document) = (name("deny", number), document(number).into());
                let entity = to.clone();
                (policy.clone(), IdentityChange::PutInlinePolicy { entity, policy, document })
            }
        };
        if !self.has_removal_tag(at, to, number_in(part.as_str())) {
            self.change_identities(at, &format!("adds {part} to {}", to.name), change);
        }
    }

    fn remove_part(&mut self, at: usize, from: Entity, seed: &mut Seed) {
        let Some((part, change)) = choose(seed, self.removals(at, &from).into_iter()) else {
            return self.delete_entity(at, from);
        };
        self.tag(at, &from, REMOVAL_TAG, Some(part));
        if self.has_removal_tag(at, &from, part)
            && self.change_identities(at, &format!("takes {part} from {}", from.name), change)
        {
            self.reached.insert("a policy or a group membership is taken away");
        }
    }

    /// Returns each part of `from` with the change that removes it.
    fn removals(&self, at: usize, from: &Entity) -> Vec<(u32, IdentityChange)> {
        let identities = self.groups[at].identities();
        let policies = identities.policies_within(from).unwrap();
        let mut removals = Vec::new();
        for policy in policies.inline.keys().cloned() {
            let part = number_in(policy.as_str());
            removals
                .push((part, IdentityChange::DeleteInlinePolicy { entity: from.clone(), policy }));
        }
        for policy in policies.attached.iter().cloned() {
            let part = number_in(policy.as_str());
            removals.push((part, IdentityChange::DetachPolicy { entity: from.clone(), policy }));
        }
        let user = identities.user(account(), &from.name);
        for group in user.into_iter().flat_map(|user| identities.groups_of(user)) {
            let change = IdentityChange::RemoveUserFromGroup(membership(from, &group.name));
            removals.push((number_in(group.name.as_str()), change));
        }
        removals
    }

    /// Creates an access key for the root user.
    pub(crate) fn create_access_key(&mut self, at: usize) {
        self.create_access_key_of(at, None);
    }

    fn create_access_key_for(&mut self, at: usize, owner: &Entity) {
        if let Some(user) = self.groups[at].identities().user(account(), &owner.name) {
            self.create_access_key_of(at, Some(user.id.clone()));
        }
    }

    fn create_access_key_of(&mut self, at: usize, user: Option<UniqueId>) {
        let number = self.new_id();
        if let Some(user) = &user {
            self.ledger.note_user_of_key(number, user);
        }
        let id: AccessKeyId = format!("AKIA{number:016}").parse().unwrap();
        let what = format!("creates {id} for {}", user.as_ref().map_or("root", |id| id.as_str()));
        let new = NewAccessKey { sealed: secret_of(&id), id, account: account(), user };
        self.change_identities(at, &what, IdentityChange::CreateAccessKey(new));
    }

    pub(crate) fn delete_access_key(&mut self, at: usize, seed: &mut Seed) {
        let keys = self.access_keys(at).map(|key| (key.id.clone(), key.user.clone()));
        let chosen = choose(seed, keys);
        let Some((id, user)) = chosen else { return };
        let what = format!("deletes {id}");
        let change = IdentityChange::DeleteAccessKey { account: account(), user, id };
        if self.change_identities(at, &what, change)
            && !self.groups[at].identities().is_home(&self.region(at))
        {
            self.reached.insert("an access key is deleted outside of the home");
        }
    }

    pub(crate) fn deactivate(&mut self, at: usize, id: &AccessKeyId) {
        let key = self.groups[at].identities().access_key(id.as_str());
        let change = IdentityChange::UpdateAccessKey {
            account: account(),
            user: key.and_then(|key| key.user.clone()),
            id: id.clone(),
            status: AccessKeyStatus::Inactive,
        };
        self.change_identities(at, &format!("deactivates {id}"), change);
    }

    pub(crate) fn replace_session_keys(&mut self, at: usize) {
        let number = self.new_id();
        let key =
            NewSessionKey { id: SessionKeyId(u128::from(number).to_be_bytes()), sealed: secret() };
        let what = format!("switches to session key {number}");
        self.change_identities(at, &what, IdentityChange::ReplaceSessionKeys(key));
    }
}

fn new_role(number: u16) -> NewRole {
    NewRole {
        account: account(),
        name: name("role", number),
        path: "/".parse().unwrap(),
        id: unique_id("AROA", number),
        tags: BTreeMap::new(),
        boundary: None,
        trust: document(number).into(),
        description: String::new(),
        session_seconds_max: 3_600,
        linked_service: None,
        attached: BTreeSet::new(),
    }
}

fn new_policy(number: u16) -> NewPolicy {
    NewPolicy {
        account: account(),
        name: name("policy", number),
        path: "/".parse().unwrap(),
        id: unique_id("ANPA", number),
        description: String::new(),
        tags: BTreeMap::new(),
        document: document(number).into(),
    }
}
