//! The query protocol of STS and IAM: requests are forms, responses are XML, or JSON on request.
//!
//! [`form`] reads parameters and checks the constraints of the API models. [`iam`] and [`sts`]
//! define the parameters of each action, [`answer`] the responses, and [`error`] the errors. Other
//! crates authorize and execute the actions.
//!
//! Source: the public API references of both services ("Actions", "Common parameters", "Common
//! errors").

pub mod answer;
pub mod constraints;
pub mod error;
mod form;
pub mod iam;
pub mod sts;

use std::collections::BTreeMap;

pub use answer::{ActionOutput, Format, Members, QueryResponse, Value};
pub use error::{QueryCode, QueryError};
pub use form::{Form, Tag};
pub use iam::{IamCall, IamRequest};
pub use sts::{StsCall, StsRequest};

use crate::sigv4::Service;

/// What an action does to the identities.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// It stores nothing, so every Region serves it, and it is safe to retry.
    Read,
    /// Only the home Region of identities makes the change.
    Change,
    /// A change that takes access away, and that every Region makes.
    Revocation,
}

/// A valid request to IAM or STS.
#[derive(Debug, PartialEq)]
pub enum QueryCall {
    /// An action of IAM.
    Iam(IamCall),
    /// An action of STS.
    Sts(StsCall),
}

impl QueryCall {
    /// Parses the request in `form` to `service`.
    ///
    /// # Errors
    /// `InvalidAction` for an action that does not exist, `UnsupportedOperation` for one that only
    /// AWS supports, `ValidationError` with every violated constraint.
    pub fn read(service: Service, form: &Form) -> Result<Self, QueryError> {
        match service {
            Service::Iam => IamCall::read(form).map(Self::Iam),
            Service::Sts | Service::Kms | Service::Monitoring(_) => {
                StsCall::read(form).map(Self::Sts)
            }
        }
    }

    /// The name of the action.
    #[must_use]
    pub const fn action(&self) -> &'static str {
        match self {
            Self::Iam(call) => call.action,
            Self::Sts(call) => call.action,
        }
    }
}

/// The name of the action that `form` requests; `None` if `service` does not support it.
#[must_use]
pub fn known_action(service: Service, form: &Form) -> Option<&'static str> {
    match service {
        Service::Iam => find_action(iam::ACTIONS, form.action()),
        Service::Sts | Service::Kms | Service::Monitoring(_) => {
            find_action(sts::ACTIONS, form.action())
        }
    }
}

/// Returns the parameters that the requested action reads, whether or not their values are valid.
/// The values of all others have no effect.
#[must_use]
pub fn used_parameters(service: Service, form: &Form) -> Vec<(&str, &str)> {
    fn used<'a, T>(rows: &[ActionRow<T>], form: &'a Form) -> Vec<(&'a str, &'a str)> {
        let mut reader = form::Reader::new(form, false);
        if let Some((.., parse)) = rows.iter().find(|(name, ..)| *name == form.action()) {
            parse(&mut reader);
        }
        reader.into_used()
    }
    match service {
        Service::Iam => used(iam::ACTIONS, form),
        Service::Sts | Service::Kms | Service::Monitoring(_) => used(sts::ACTIONS, form),
    }
}

/// Returns the effect of an action of IAM; `None` if it is not supported.
#[must_use]
pub fn iam_effect(action: &str) -> Option<Effect> {
    let found = iam::ACTIONS.binary_search_by_key(&action, |(name, ..)| name);
    found.ok().map(|at| iam::ACTIONS[at].1)
}

/// Returns the `readOnly` of an IAM or STS action's audit records. As in CloudTrail, it follows the
/// name, even if the action can't change anything in Meridian.
#[must_use]
pub fn is_read_only(action: &str) -> bool {
    ["Get", "List", "Generate", "Simulate", "Assume"]
        .iter()
        .any(|prefix| action.starts_with(prefix))
}

/// Returns all actions of `service`, and whether each is supported.
#[must_use]
pub fn actions(service: Service) -> BTreeMap<&'static str, bool> {
    fn all<T>(rows: &[ActionRow<T>], absent: &[&'static str]) -> BTreeMap<&'static str, bool> {
        let supported = rows.iter().map(|(name, ..)| (*name, true));
        supported.chain(absent.iter().map(|name| (*name, false))).collect()
    }
    match service {
        Service::Iam => all(iam::ACTIONS, iam::UNSUPPORTED_ACTIONS),
        Service::Sts | Service::Kms | Service::Monitoring(_) => {
            all(sts::ACTIONS, sts::UNSUPPORTED_ACTIONS)
        }
    }
}

fn find_action<T>(rows: &[ActionRow<T>], action: &str) -> Option<&'static str> {
    rows.binary_search_by_key(&action, |(name, ..)| name).ok().map(|at| rows[at].0)
}

/// The XML namespace of the responses of `service`.
pub(crate) const fn namespace(service: Service) -> &'static str {
    match service {
        Service::Iam => "https://iam.amazonaws.com/doc/2010-05-08/",
        Service::Sts | Service::Kms | Service::Monitoring(_) => {
            "https://sts.amazonaws.com/doc/2011-06-15/"
        }
    }
}

/// One action of a table: its name, its effect, and the function that reads its parameters.
type ActionRow<T> = (&'static str, Effect, fn(&mut form::Reader<'_>) -> T);

/// Reads the parameters of the action that `form` requests. `rows` are the supported actions,
/// sorted by name; `absent` are those that only AWS supports.
fn read<T>(
    form: &Form,
    version: &str,
    rows: &[ActionRow<T>],
    absent: &[&str],
    is_plain: bool,
) -> Result<(&'static str, T), QueryError> {
    let found = rows
        .binary_search_by_key(&form.action(), |(name, ..)| name)
        .ok()
        .filter(|_| form.version() == version);
    let Some((action, _, parse)) = found.map(|at| rows[at]) else {
        return Err(unknown_action(form, version, absent));
    };
    let mut reader = form::Reader::new(form, is_plain);
    let request = parse(&mut reader);
    reader.finish().map(|()| (action, request))
}

fn unknown_action(form: &Form, version: &str, absent: &[&str]) -> QueryError {
    let action = form.action();
    let requested = form.version();
    if requested == version && absent.contains(&action) {
        let message = format!("{action} is not available in this version of the service.");
        return QueryError::new(QueryCode::UnsupportedOperation, message);
    }
    QueryError::new(
        QueryCode::InvalidAction,
        format!("Could not find operation {action} for version {requested}"),
    )
}
