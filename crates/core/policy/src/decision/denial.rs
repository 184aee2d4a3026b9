//! Reasons of denied requests, in the wording of AWS.
//!
//! AWS IAM User Guide, "Troubleshoot access denied error messages".

use std::fmt;

use meridian_model::{ErrorCode, ServiceError};

use crate::principal::Principal;

/// A kind of policy that is part of a decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Layer {
    /// The resource policy, such as a key policy.
    Resource,
    /// The trust policy of a role.
    Trust,
    /// The policies of the identity and its groups.
    Identity,
    /// The permissions boundary of the identity.
    Boundary,
    /// The policies of the session.
    Session,
    /// The policy of the endpoint.
    Endpoint,
    /// The service control policies of the principal's account.
    ServiceControl,
}

impl Layer {
    /// The article and the name of the policy, for messages.
    const fn words(self) -> (&'static str, &'static str) {
        match self {
            Self::Resource => ("a", "resource-based policy"),
            Self::Trust => ("the", "role trust policy"),
            Self::Identity => ("an", "identity-based policy"),
            Self::Boundary => ("a", "permissions boundary"),
            Self::Session => ("a", "session policy"),
            Self::Endpoint => ("a", "VPC endpoint policy"),
            Self::ServiceControl => ("a", "service control policy"),
        }
    }
}

impl fmt::Display for Layer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.words().1)
    }
}

/// Reason of a denial.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A matching `Deny` in a policy of this kind.
    ExplicitDeny(Layer),
    /// No matching `Allow` in the policies of this kind.
    NoAllow(Layer),
    /// The resource belongs to another account, whose policies do not allow the request, or it does
    /// not exist. The message does not say which.
    Hidden,
    /// Evaluating the policies for this request would take too much work.
    TooComplex,
    /// The policies allow the request, but an identity change that was set aside does not.
    SetAside,
}

/// A denied request, with its reason.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct Denial {
    /// The reason. If several permissions are missing, one of them.
    pub cause: Cause,
    /// The principal that sent the request.
    pub principal: String,
    /// The requested action.
    pub action: String,
    /// The resource; empty if the request does not name it by an ARN.
    pub resource: String,
}

impl Denial {
    pub(super) fn new(
        cause: Cause,
        principal: &Principal<'_>,
        action: &str,
        resource: &str,
    ) -> Self {
        Self {
            cause,
            principal: principal.arn.to_owned(),
            action: action.to_owned(),
            resource: resource.to_owned(),
        }
    }

    /// Returns the same denial for another resource.
    pub(super) fn about(self, resource: &str) -> Self {
        Self { resource: resource.to_owned(), ..self }
    }

    /// True if only the policy of the endpoint prevents the request. That policy is evaluated last.
    #[must_use]
    pub fn is_by_endpoint_alone(&self) -> bool {
        matches!(self.cause, Cause::ExplicitDeny(Layer::Endpoint) | Cause::NoAllow(Layer::Endpoint))
    }
}

impl fmt::Display for Denial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { cause, principal, action, resource } = self;
        write!(f, "User: {principal} is not authorized to perform: {action} on ")?;
        if resource.is_empty() {
            f.write_str("this resource ")?;
        } else {
            write!(f, "resource: {resource} ")?;
        }
        match cause {
            Cause::ExplicitDeny(layer) => {
                let (article, name) = layer.words();
                write!(f, "with an explicit deny in {article} {name}")
            }
            Cause::NoAllow(layer) => write!(f, "because no {layer} allows the {action} action"),
            Cause::TooComplex => f.write_str(
                "because the policies or grants are too complex to evaluate for this request; use \
                 fewer wildcards, variables and overlapping constraints, or shorter values",
            ),
            Cause::SetAside => f.write_str(
                "because of an identity change that was set aside in a failover; ask an operator \
                 to put it back or dismiss it",
            ),
            Cause::Hidden => f.write_str(
                "because the resource does not exist in this Region, no resource-based policies \
                 allow access, or a resource-based policy explicitly denies access",
            ),
        }
    }
}

impl From<Denial> for ServiceError {
    fn from(denial: Denial) -> Self {
        Self::new(ErrorCode::AccessDenied, denial.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Messages like those in the examples of "Troubleshoot access denied error messages".
    #[test]
    fn messages() {
        for (cause, words) in [
            (
                Cause::NoAllow(Layer::Identity),
                "because no identity-based policy allows the kms:Encrypt action",
            ),
            (
                Cause::NoAllow(Layer::Resource),
                "because no resource-based policy allows the kms:Encrypt action",
            ),
            (
                Cause::NoAllow(Layer::Boundary),
                "because no permissions boundary allows the kms:Encrypt action",
            ),
            (
                Cause::NoAllow(Layer::Session),
                "because no session policy allows the kms:Encrypt action",
            ),
            (
                Cause::NoAllow(Layer::Endpoint),
                "because no VPC endpoint policy allows the kms:Encrypt action",
            ),
            (
                Cause::NoAllow(Layer::Trust),
                "because no role trust policy allows the kms:Encrypt action",
            ),
            (
                Cause::ExplicitDeny(Layer::Identity),
                "with an explicit deny in an identity-based policy",
            ),
            (
                Cause::ExplicitDeny(Layer::Resource),
                "with an explicit deny in a resource-based policy",
            ),
            (
                Cause::ExplicitDeny(Layer::Boundary),
                "with an explicit deny in a permissions boundary",
            ),
            (Cause::ExplicitDeny(Layer::Session), "with an explicit deny in a session policy"),
            (
                Cause::ExplicitDeny(Layer::Endpoint),
                "with an explicit deny in a VPC endpoint policy",
            ),
            (Cause::ExplicitDeny(Layer::Trust), "with an explicit deny in the role trust policy"),
        ] {
            let denial = Denial {
                cause,
                principal: "arn:aws:iam::111122223333:user/alice".to_owned(),
                action: "kms:Encrypt".to_owned(),
                resource: "*".to_owned(),
            };
            let error = ServiceError::from(denial);
            assert_eq!(error.code, ErrorCode::AccessDenied);
            let start = "User: arn:aws:iam::111122223333:user/alice is not authorized to perform: \
                         kms:Encrypt on resource: *";
            assert_eq!(error.message, format!("{start} {words}"));
        }
        let of_no_arn = Denial {
            cause: Cause::Hidden,
            principal: "arn:aws:iam::111122223333:user/alice".to_owned(),
            action: "kms:RetireGrant".to_owned(),
            resource: String::new(),
        };
        assert_eq!(
            of_no_arn.to_string(),
            "User: arn:aws:iam::111122223333:user/alice is not authorized to perform: \
             kms:RetireGrant on this resource because the resource does not exist in this Region, \
             no resource-based policies allow access, or a resource-based policy explicitly denies \
             access"
        );
    }
}
