//! A short notation for the input of a decision.

use std::sync::Arc;

use meridian_model::{GrantOperation, KeyArn, Partition, WireEnum};

use crate::action::Action;
use crate::context::{ConditionContext, ContextKey, ContextValue};
use crate::decision::{AccountScope, Cause, Denial, Inquiry, Layer, PolicySet, RequestContext};
use crate::document::{Policy, PolicyKind};
use crate::grant::{Constraints, ContextConstraint, ContextPairs, GrantTerms};
use crate::principal::{Party, Principal, PrincipalArn, PrincipalKind};

pub(super) const OWNER: &str = "111122223333";
pub(super) const OTHER: &str = "444455556666";
pub(super) const KEY: &str =
    "arn:aws:kms:us-west-2:111122223333:key/1234abcd-12ab-34cd-56ef-1234567890ab";

/// The input of a decision. Each part is given as a short string.
#[derive(Clone, Default)]
pub(super) struct DecisionInput {
    key_policy: Vec<String>,
    /// True if the key policy was stored by a version with less strict rules.
    pub(super) is_stored: bool,
    identity: Vec<String>,
    boundary: Option<String>,
    session: Vec<String>,
    endpoint: Option<String>,
    control: Vec<Vec<String>>,
    facts: Vec<(String, Vec<String>)>,
    pub(super) pairs: ContextPairs,
    pub(super) grants: Vec<GrantTerms>,
}

impl ConditionContext for DecisionInput {
    fn value(&self, key: &ContextKey) -> Option<ContextValue<'_>> {
        let (_, values) =
            self.facts.iter().find(|(name, _)| name.eq_ignore_ascii_case(&key.to_string()))?;
        Some(match (&values[..], key.name()) {
            ([value], name) if !SEVERAL.contains(&name) => ContextValue::one(value.as_str()),
            (values, _) => {
                ContextValue::Many(values.iter().map(|value| value.as_str().into()).collect())
            }
        })
    }
}

const SEVERAL: [&str; 4] =
    ["aws:tagkeys", "kms:resourcealiases", "kms:encryptioncontextkeys", "kms:grantoperations"];

/// Creates a statement from a form like `Allow user/alice,111122223333 kms:Encrypt,kms:Decrypt`.
/// Further members can follow after ` | `.
fn key_statement(text: &str) -> String {
    let (head, rest) = text
        .split_once(" | ")
        .map_or((text, String::new()), |(head, rest)| (head, format!(",{rest}")));
    let words: Vec<&str> = head.split(' ').collect();
    let [effect, principals, actions] = words[..] else { panic!("three words: {text}") };
    let principal = match principals.strip_prefix("service=") {
        Some(name) => format!(r#"{{"Service":"{name}"}}"#),
        None => format!(r#"{{"AWS":{}}}"#, quoted(principals.split(',').map(arn))),
    };
    let actions = quoted(actions.split(',').map(str::to_owned));
    format!(
        r#"{{"Effect":"{effect}","Principal":{principal},"Action":{actions},"Resource":"*"{rest}}}"#
    )
}

/// Creates a statement from a form like `Allow kms:Encrypt,kms:Decrypt arn:...`. Further members
/// can follow after ` | `.
fn identity_statement(text: &str) -> String {
    let (head, rest) = text
        .split_once(" | ")
        .map_or((text, String::new()), |(head, rest)| (head, format!(",{rest}")));
    let words: Vec<&str> = head.split(' ').collect();
    let [effect, actions, resources] = words[..] else { panic!("three words: {text}") };
    let action_list = quoted(actions.split(',').map(str::to_owned));
    let resource_list = quoted(resources.split(',').map(str::to_owned));
    format!(r#"{{"Effect":"{effect}","Action":{action_list},"Resource":{resource_list}{rest}}}"#)
}

fn quoted(texts: impl Iterator<Item = String>) -> String {
    let texts: Vec<String> = texts.map(|text| format!(r#""{text}""#)).collect();
    format!("[{}]", texts.join(","))
}

/// Returns the ARN for a short name: `user/alice` is a user of the owner of the key,
/// `444455556666/user/bob` a user of the other account.
pub(super) fn arn(short: &str) -> String {
    if short == "*"
        || short.len() == 12
        || short.starts_with("arn:")
        || short.ends_with(".amazonaws.com")
    {
        return short.to_owned();
    }
    let is_of_other = short.split_once('/').is_some_and(|(account, _)| account == OTHER);
    let (account, name) = if is_of_other { (OTHER, &short[13..]) } else { (OWNER, short) };
    let service = if name.starts_with("assumed-role/") || name.starts_with("federated-user/") {
        "sts"
    } else {
        "iam"
    };
    format!("arn:aws:{service}::{account}:{name}")
}

pub(super) fn document(statements: &[String]) -> String {
    format!(r#"{{"Version":"2012-10-17","Statement":[{}]}}"#, statements.join(","))
}

impl DecisionInput {
    pub(super) fn key(mut self, statement: &str) -> Self {
        self.key_policy.push(key_statement(statement));
        self
    }

    /// A key policy that allows everything to the account, so that identity policies can give
    /// permissions.
    pub(super) fn delegating() -> Self {
        Self::default().key("Allow 111122223333 kms:*")
    }

    pub(super) fn iam(mut self, statement: &str) -> Self {
        self.identity.push(identity_statement(statement));
        self
    }

    pub(super) fn boundary(mut self, statement: &str) -> Self {
        self.boundary = Some(identity_statement(statement));
        self
    }

    pub(super) fn session(mut self, statement: &str) -> Self {
        self.session.push(identity_statement(statement));
        self
    }

    /// Adds a level of service control policies, with one statement in each policy.
    pub(super) fn control(mut self, statements: &[&str]) -> Self {
        self.control.push(statements.iter().map(|text| identity_statement(text)).collect());
        self
    }

    pub(super) fn endpoint(mut self, statement: &str) -> Self {
        self.endpoint = Some(key_statement(statement));
        self
    }

    /// Adds a value of the context: `name=value` or `name=value,value`.
    pub(super) fn fact(mut self, text: &str) -> Self {
        let (name, values) = text.split_once('=').expect("name=value");
        self.facts.push((name.to_owned(), values.split(',').map(str::to_owned).collect()));
        self
    }

    pub(super) fn pairs(mut self, text: &str) -> Self {
        self.pairs = pairs(text);
        self
    }

    pub(super) fn grant(mut self, grantee: &str, operations: &str) -> Self {
        self.grants.push(grant(grantee, operations));
        self
    }

    pub(super) fn constrained(mut self, grantee: &str, operations: &str, subset: &str) -> Self {
        let mut terms = grant(grantee, operations);
        terms.constraints.encryption_context = Some(ContextConstraint::Subset(pairs(subset)));
        self.grants.push(terms);
        self
    }

    pub(super) fn with_inquiry<T>(
        &self,
        caller: &str,
        question: impl FnOnce(Inquiry<'_>) -> T,
    ) -> T {
        let parse = |statements: &[String], kind| {
            Policy::parse(&document(statements), kind).expect("a policy")
        };
        let many = |statements: &[String]| {
            let policy = |statement: &String| {
                Arc::new(parse(std::slice::from_ref(statement), PolicyKind::Identity))
            };
            statements.iter().map(policy).collect::<Vec<_>>()
        };
        let one = |statement: &Option<String>, kind| {
            statement.clone().map(|statement| parse(&[statement], kind))
        };
        let key_policy = (!self.key_policy.is_empty()).then(|| {
            if self.is_stored {
                return Policy::parse_stored(&document(&self.key_policy), PolicyKind::Key);
            }
            parse(&self.key_policy, PolicyKind::Key)
        });
        let identity = many(&self.identity);
        let session = many(&self.session);
        let control: Vec<_> = self.control.iter().map(|level| many(level)).collect();
        let boundary = one(&self.boundary, PolicyKind::Identity);
        let endpoint = one(&self.endpoint, PolicyKind::Endpoint);
        let policies = PolicySet {
            resource: key_policy.as_ref(),
            identity: &identity,
            boundary: boundary.as_ref(),
            session: &session,
            endpoint: endpoint.as_ref(),
            control: &control,
        };
        let arn = arn(caller);
        let origin = origin(caller);
        question(Inquiry { principal: principal(&arn, &origin), policies, context: self })
    }

    pub(super) fn decide<A: Action>(&self, caller: &str) -> Result<(), Denial> {
        let request = RequestContext { encryption_context: Some(&self.pairs), source_arn: None };
        self.with_inquiry(caller, |inquiry| {
            inquiry.authorize::<A>(key(), &request, &self.grants).map(|_| ())
        })
    }

    /// Returns `allowed`, or the reason of the denial, such as `no identity` or `deny resource`.
    pub(super) fn answer<A: Action>(&self, caller: &str) -> String {
        answer(&self.decide::<A>(caller))
    }
}

pub(super) fn answer(decision: &Result<(), Denial>) -> String {
    let layer = |layer: Layer| format!("{layer:?}").to_lowercase();
    match decision.as_ref().map_err(|denial| denial.cause) {
        Ok(()) => "allowed".to_owned(),
        Err(Cause::NoAllow(missing)) => format!("no {}", layer(missing)),
        Err(Cause::ExplicitDeny(denying)) => format!("deny {}", layer(denying)),
        Err(Cause::SetAside) => "set aside".to_owned(),
        Err(Cause::Hidden) => "hidden".to_owned(),
        Err(Cause::TooComplex) => "too complex".to_owned(),
    }
}

pub(super) fn principal<'a>(arn: &'a str, origin: &'a str) -> Principal<'a> {
    let resource = arn.rsplit(':').next().expect("an ARN");
    let kind = match resource.split('/').next() {
        Some("root") => PrincipalKind::Root,
        Some("assumed-role") => PrincipalKind::Session { role_arn: origin },
        Some("federated-user") => PrincipalKind::FederatedUser { user_arn: origin },
        Some("user") => PrincipalKind::User,
        _ => PrincipalKind::Service { name: arn },
    };
    let account = arn.split(':').nth(4).unwrap_or(OWNER).parse().expect("12 digits");
    Principal { account, arn, kind, unique_id: None }
}

/// Returns the role of a session. All federated sessions belong to the user alice.
fn origin(caller: &str) -> String {
    match caller.split_once("assumed-role/") {
        Some((account, names)) => {
            arn(&format!("{account}role/{}", names.split('/').next().expect("a role")))
        }
        None => arn("user/alice"),
    }
}

fn pairs(text: &str) -> ContextPairs {
    let pair =
        |pair: &str| pair.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned()));
    text.split(',').filter_map(pair).collect()
}

pub(super) fn grant(grantee: &str, operations: &str) -> GrantTerms {
    let party = PrincipalArn::parse(&arn(grantee))
        .map_or_else(|| Party::Service(grantee.to_owned()), Party::Principal);
    GrantTerms {
        grantee: party,
        retiring: None,
        operations: operations
            .split(',')
            .map(|name| GrantOperation::from_wire(name).expect(name))
            .collect(),
        constraints: Constraints::default(),
    }
}

pub(super) fn key() -> KeyArn {
    KEY.parse().expect("an ARN")
}

pub(super) fn scope() -> AccountScope {
    AccountScope {
        partition: Partition::Aws,
        region: "us-west-2".parse().expect("a Region"),
        account: key().account,
    }
}
