//! Compiles the text of a policy document to statements.
//!
//! AWS IAM User Guide, "Grammar of the IAM JSON policy language".

use std::sync::Arc;

use meridian_model::ServiceError;

use crate::action::ActionSet;
use crate::condition::{Condition, ConditionFault, Quantifier};
use crate::context::{ContextKey, NoContext, PolicyContext};
use crate::document::{
    PolicyKind, key_policy_principal_error, malformed, trust_policy_principal_error,
};
use crate::empty_elements::{EmptyElement, find_empty_element};
use crate::identity_rules::{Elements, check_action, failed_parsing, no_vendor};
use crate::json::Json;
use crate::pattern::Glob;
use crate::principal_element::{PrincipalFault, Principals, parse_names};
use crate::shared_providers::check_tenant;
use crate::statement::{Effect, Statement, Targets};

/// Strictness of the checks of a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Strictness {
    /// All checks, for a document in a request.
    Received,
    /// Only the checks that evaluation needs, for a stored document. It was accepted under the
    /// rules of its time.
    Stored,
}

/// Settings that apply to all statements of a document.
#[derive(Clone, Copy)]
struct Compiler {
    kind: PolicyKind,
    strictness: Strictness,
    /// True if `${...}` is a variable.
    variables: bool,
}

type Members = [(String, Json)];

/// Actions that a trust policy can allow, in lower case.
const TRUST_ACTIONS: [&str; 6] = [
    "assumerole",
    "assumerolewithsaml",
    "assumerolewithwebidentity",
    "setcontext",
    "setsourceidentity",
    "tagsession",
];

/// Compiles the statements of `document`.
pub(crate) fn compile(
    document: &str,
    kind: PolicyKind,
    strictness: Strictness,
) -> Result<Box<[Arc<Statement>]>, ServiceError> {
    let Some(Json::Object(members)) = Json::parse(document) else {
        let is_trust = kind == PolicyKind::Trust;
        return Err(if is_trust {
            malformed("This policy contains invalid Json")
        } else {
            syntax_error()
        });
    };
    check_member_names(&members, &DOCUMENT_MEMBERS)?;
    if member(&members, "Id").is_some_and(|id| !matches!(id, Json::Text(_))) {
        return Err(syntax_error());
    }
    let is_current = parse_version(member(&members, "Version"))?;
    if kind == PolicyKind::Managed && strictness == Strictness::Received && !is_current {
        return Err(malformed("Policy document must be version 2012-10-17 or greater."));
    }
    let compiler = Compiler { kind, strictness, variables: is_current };
    let values = member(&members, "Statement").ok_or_else(syntax_error)?.one_or_many();
    if values.is_empty() {
        return Err(syntax_error());
    }
    let statements: Box<[Arc<Statement>]> = values
        .iter()
        .map(|value| compiler.statement(value).map(Arc::new))
        .collect::<Result<_, _>>()?;
    if compiler.has_rules_of_identities() {
        let elements = Elements::of(values);
        elements.check_abbreviations()?;
        compiler.check_sids(&statements)?;
        elements.check_formats()?;
        check_empty_elements(values, kind)?;
    } else {
        compiler.check_sids(&statements)?;
    }
    Ok(statements)
}

fn check_empty_elements(statements: &[Json], kind: PolicyKind) -> Result<(), ServiceError> {
    let empty = statements.iter().find_map(|statement| match statement {
        Json::Object(members) => find_empty_element(members),
        _ => None,
    });
    empty.map_or(Ok(()), |empty| Err(malformed(empty.message(kind))))
}

/// Statements that replace a document that cannot be evaluated.
pub(crate) fn deny_everything() -> Box<[Arc<Statement>]> {
    let everything = || Targets::Only(Box::new([Glob::parse("*", false)]));
    let statement = Statement {
        sid: None,
        effect: Effect::Deny,
        principals: None,
        kms_actions: actions_of_service(&everything()),
        actions: everything(),
        resources: everything(),
        conditions: Box::new([]),
    };
    Box::new([Arc::new(statement)])
}

/// Returns true if the document has the current version. A document without a version has the older
/// one.
fn parse_version(version: Option<&Json>) -> Result<bool, ServiceError> {
    match version {
        None => Ok(false),
        Some(Json::Text(text)) if text == "2012-10-17" => Ok(true),
        Some(Json::Text(text)) if text == "2008-10-17" => Ok(false),
        Some(_) => Err(syntax_error()),
    }
}

impl Compiler {
    /// True if the actions and resources are checked by [`crate::identity_rules`], after all
    /// statements were compiled.
    fn has_rules_of_identities(self) -> bool {
        self.strictness == Strictness::Received && !self.kind.has_principals()
    }

    fn statement(self, statement: &Json) -> Result<Statement, ServiceError> {
        let Json::Object(members) = statement else { return Err(syntax_error()) };
        check_member_names(members, &STATEMENT_MEMBERS)?;
        let sid = match member(members, "Sid") {
            None => None,
            Some(Json::Text(sid)) => Some(sid.as_str().into()),
            Some(_) => return Err(syntax_error()),
        };
        let effect = match member(members, "Effect") {
            Some(Json::Text(effect)) if effect == "Allow" => Effect::Allow,
            Some(Json::Text(effect)) if effect == "Deny" => Effect::Deny,
            Some(Json::Text(effect))
                if self.has_rules_of_identities()
                    && ["allow", "deny"].contains(&&*effect.to_ascii_lowercase()) =>
            {
                return Err(failed_parsing());
            }
            _ => return Err(syntax_error()),
        };
        let actions = self.actions(members)?;
        let statement = Statement {
            sid,
            effect,
            principals: self.principals(members)?,
            kms_actions: actions_of_service(&actions),
            actions,
            resources: self.resources(members)?,
            conditions: self.conditions(member(members, "Condition"))?,
        };
        if self.has_rules_of_identities() {
            return Ok(statement);
        }
        self.check_meaning(members, statement)
    }

    /// Rejects a statement that would give more access than it seems to. In a stored document, an
    /// `Allow` with an empty element allows nothing.
    fn check_meaning(
        self,
        members: &Members,
        statement: Statement,
    ) -> Result<Statement, ServiceError> {
        let allows = statement.effect == Effect::Allow;
        let is_received = self.strictness == Strictness::Received;
        let excepts = matches!(statement.principals, Some(Principals::Except(_)));
        match find_empty_element(members) {
            Some(empty) if is_received => Err(malformed(empty.message(self.kind))),
            Some(_) if allows => Ok(Statement { resources: Targets::Missing, ..statement }),
            // AWS IAM User Guide, "AWS JSON policy elements: NotPrincipal".
            None if is_received && allows && excepts && self.kind == PolicyKind::Trust => {
                Err(malformed("Has prohibited field NotPrincipal"))
            }
            None if is_received && allows && self.kind == PolicyKind::Trust => {
                check_tenant(&statement, member(members, "Condition")).map(|()| statement)
            }
            _ => Ok(statement),
        }
    }

    fn principals(self, members: &Members) -> Result<Option<Principals>, ServiceError> {
        let named = member_or_opposite(members, "Principal", "NotPrincipal")?;
        match (named, self.kind.has_principals()) {
            (None, false) => Ok(None),
            (Some(_), false) => Err(malformed("Policy document should not specify a principal.")),
            (None, true) if self.kind == PolicyKind::Trust => {
                Err(malformed("Missing required field Principal"))
            }
            (None, true) if self.kind == PolicyKind::Key => {
                Err(malformed(EmptyElement::Principal.message(self.kind)))
            }
            (None, true) => Err(syntax_error()),
            (Some((value, is_negated)), true) => {
                let parsed = parse_names(value).map_err(|fault| self.principal_error(fault))?;
                Ok(Some(if is_negated {
                    Principals::Except(parsed)
                } else {
                    Principals::Only(parsed)
                }))
            }
        }
    }

    fn principal_error(self, fault: PrincipalFault) -> ServiceError {
        match (fault, self.kind) {
            (PrincipalFault::Form, _) => syntax_error(),
            (PrincipalFault::Name(..), PolicyKind::Key) => key_policy_principal_error(),
            (PrincipalFault::Name(kind, name), _) => trust_policy_principal_error(&kind, &name),
        }
    }

    fn actions(self, members: &Members) -> Result<Targets, ServiceError> {
        let Some((value, is_negated)) = member_or_opposite(members, "Action", "NotAction")? else {
            // A key policy may omit it. The statement then has no effect (AWS KMS API Reference,
            // `PutKeyPolicy`).
            let is_optional = self.kind == PolicyKind::Key || self.has_rules_of_identities();
            return is_optional
                .then_some(Targets::Missing)
                .ok_or_else(|| malformed("Policy statement must contain actions."));
        };
        let texts = value.texts().ok_or_else(syntax_error)?;
        texts.iter().try_for_each(|action| self.check_action(action))?;
        let globs = texts.iter().map(|action| Glob::parse(&action.to_ascii_lowercase(), false));
        Ok(targets(globs.collect(), is_negated))
    }

    /// Returns whether an action, in lower case, can be in a trust policy. Stored trust policies can
    /// have any action of STS.
    fn is_trust_action(self, action: &str) -> bool {
        let Some((service, name)) = action.split_once(':') else { return action == "*" };
        let is_known = || name.contains(['*', '?']) || TRUST_ACTIONS.contains(&name);
        service == "*" || service == "sts" && (self.strictness == Strictness::Stored || is_known())
    }

    fn check_action(self, action: &str) -> Result<(), ServiceError> {
        if self.has_rules_of_identities() {
            return Ok(());
        }
        check_action(action)?;
        if self.kind == PolicyKind::Trust && !self.is_trust_action(&action.to_ascii_lowercase()) {
            return Err(malformed("AssumeRole policy may only specify STS AssumeRole actions."));
        }
        Ok(())
    }

    fn resources(self, members: &Members) -> Result<Targets, ServiceError> {
        let named = member_or_opposite(members, "Resource", "NotResource")?;
        match (named, self.kind) {
            // The role is the only resource of its trust policy.
            (None, PolicyKind::Trust) => Ok(Targets::Only(Box::new([Glob::parse("*", false)]))),
            (Some((_, false)), PolicyKind::Trust) => {
                Err(malformed("Has prohibited field Resource"))
            }
            (Some((_, true)), PolicyKind::Trust) => {
                Err(malformed("Has prohibited field NotResource"))
            }
            (None, PolicyKind::Key) => Ok(Targets::Missing),
            (None, _) if self.has_rules_of_identities() => Ok(Targets::Missing),
            (None, _) => Err(malformed("Policy statement must contain resources.")),
            (Some((value, is_negated)), _) => {
                let texts = value.texts().ok_or_else(syntax_error)?;
                texts.iter().try_for_each(|resource| self.check_resource(resource))?;
                let globs = texts.iter().map(|resource| Glob::parse(resource, self.variables));
                Ok(targets(globs.collect(), is_negated))
            }
        }
    }

    fn check_resource(self, resource: &str) -> Result<(), ServiceError> {
        let is_resource = resource == "*"
            || resource.starts_with("arn:")
            || self.kind == PolicyKind::Key
            || self.has_rules_of_identities();
        let message = || malformed(format!("Resource {resource} must be in ARN format or \"*\"."));
        is_resource.then_some(()).ok_or_else(message)
    }

    fn conditions(self, condition: Option<&Json>) -> Result<Box<[Condition]>, ServiceError> {
        let mut conditions = Vec::new();
        let operators = match condition {
            None => return Ok(Box::new([])),
            Some(Json::Object(operators)) => operators,
            Some(_) => return Err(syntax_error()),
        };
        for (operator, keys) in operators {
            let Json::Object(keys) = keys else { return Err(syntax_error()) };
            for (key, values) in keys {
                conditions.push(self.condition(operator, key, values)?);
            }
        }
        Ok(conditions.into())
    }

    fn condition(
        self,
        operator: &str,
        key: &str,
        values: &Json,
    ) -> Result<Condition, ServiceError> {
        let is_of_identity = self.has_rules_of_identities();
        let key = match ContextKey::parse(key) {
            Some(key) => key,
            None if !self.kind.has_principals() && !key.contains(':') && !key.is_empty() => {
                ContextKey::without_service(key)
            }
            None => return Err(no_vendor()),
        };
        let texts: Option<Vec<String>> = values.one_or_many().iter().map(Json::scalar).collect();
        let values = texts.ok_or_else(syntax_error)?;
        let parsed =
            Condition::parse(operator, key, &values, self.variables).map_err(
                |fault| match fault {
                    ConditionFault::UnknownOperator if is_of_identity => syntax_error(),
                    ConditionFault::InvalidValue if is_of_identity && operator.contains("Date") => {
                        failed_parsing()
                    }
                    ConditionFault::UnknownOperator => {
                        malformed(format!("Invalid Condition type : {operator}."))
                    }
                    ConditionFault::InvalidValue => {
                        malformed(format!("Invalid value for the condition operator {operator}."))
                    }
                },
            )?;
        if self.strictness == Strictness::Received {
            check_permissiveness(&parsed)?;
            self.check_visibility(&parsed.key)?;
        }
        Ok(parsed)
    }

    /// Rejects keys that never have a value in a key policy, with the message of AWS KMS.
    fn check_visibility(self, key: &ContextKey) -> Result<(), ServiceError> {
        if self.kind == PolicyKind::Key && key.is_hidden_from_key_policies() {
            return Err(malformed(
                "These condition keys are not permitted in a key policy: aws:ResourceTag, \
                 kms:ResourceTag, kms:ResourceAliases",
            ));
        }
        Ok(())
    }

    /// Checks the statement IDs (AWS IAM User Guide, "IAM JSON policy elements: Sid"). Key policies
    /// may have any IDs.
    fn check_sids(self, statements: &[Arc<Statement>]) -> Result<(), ServiceError> {
        if self.kind == PolicyKind::Key || self.strictness == Strictness::Stored {
            return Ok(());
        }
        let mut sids: Vec<&str> =
            statements.iter().filter_map(|statement| statement.sid.as_deref()).collect();
        if sids.iter().any(|sid| !sid.bytes().all(|byte| byte.is_ascii_alphanumeric())) {
            let message = "Statement IDs (SID) must be alpha-numeric. Check that your input \
                           satisfies the regular expression [0-9A-Za-z]*";
            return Err(malformed(message));
        }
        sids.retain(|sid| !sid.is_empty());
        sids.sort_unstable();
        if sids.windows(2).any(|pair| pair[0] == pair[1]) {
            return Err(malformed("Statement IDs (SID) in a single policy must be unique."));
        }
        Ok(())
    }
}

/// Rejects conditions that requests without the specified pair also satisfy (AWS KMS Developer
/// Guide, "kms:EncryptionContext:context-key").
fn check_permissiveness(condition: &Condition) -> Result<(), ServiceError> {
    if condition.quantifier() != Some(Quantifier::All) || condition.key.attribute().is_none() {
        return Ok(());
    }
    let (kind, what) = match condition.key.name() {
        "kms:encryptioncontext" => {
            ("OverlyPermissiveCondition:EncryptionContext", "encryption context")
        }
        "aws:requesttag" => ("OverlyPermissiveCondition", "tag"),
        _ => return Ok(()),
    };
    Err(malformed(format!(
        "{kind}: Using the ForAllValues set operator with a single-valued condition key matches \
         requests without the specified {what} or with an unspecified {what}. To fix, remove \
         ForAllValues."
    )))
}

fn actions_of_service(actions: &Targets) -> ActionSet {
    // actions have no variables
    let lookup = PolicyContext { context: &NoContext, by_key_policy: false };
    ActionSet::of(|name| actions.include(name, &lookup))
}

fn targets(globs: Box<[Glob]>, is_negated: bool) -> Targets {
    if is_negated { Targets::Except(globs) } else { Targets::Only(globs) }
}

fn member<'a>(members: &'a Members, name: &str) -> Option<&'a Json> {
    members.iter().find(|(found, _)| found == name).map(|(_, value)| value)
}

/// Returns the value of `name` or of `opposite`, and true if it is the value of `opposite`.
fn member_or_opposite<'a>(
    members: &'a Members,
    name: &str,
    opposite: &str,
) -> Result<Option<(&'a Json, bool)>, ServiceError> {
    match (member(members, name), member(members, opposite)) {
        (Some(_), Some(_)) => Err(syntax_error()),
        (Some(value), None) => Ok(Some((value, false))),
        (None, Some(value)) => Ok(Some((value, true))),
        (None, None) => Ok(None),
    }
}

fn check_member_names(members: &Members, known: &[&str]) -> Result<(), ServiceError> {
    if members.iter().all(|(name, _)| known.contains(&&**name)) {
        Ok(())
    } else {
        Err(syntax_error())
    }
}

fn syntax_error() -> ServiceError {
    malformed("Syntax errors in policy.")
}

/// These two lists are in the order of responses.
pub(crate) const DOCUMENT_MEMBERS: [&str; 3] = ["Version", "Id", "Statement"];
pub(crate) const STATEMENT_MEMBERS: [&str; 9] = [
    "Sid",
    "Effect",
    "Principal",
    "NotPrincipal",
    "Action",
    "NotAction",
    "Resource",
    "NotResource",
    "Condition",
];
