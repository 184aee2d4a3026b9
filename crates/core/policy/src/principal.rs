//! Principals: the callers of the service, and the names by which grants refer to them.
//!
//! Formats: AWS IAM User Guide, "IAM ARNs". Groups, organizations and wildcards are not principals.

use std::fmt;

use meridian_model::{AccountId, Partition, UniqueId};
use serde::{Deserialize, Serialize};

use crate::principal_element::NamedBy;

/// The principal that sends a request.
#[derive(Clone, Copy, Debug)]
pub struct Principal<'a> {
    /// The account of the principal. It has no meaning for a service.
    pub account: AccountId,
    /// The ARN of the principal; for a service, its name.
    pub arn: &'a str,
    /// The kind of the principal.
    pub kind: PrincipalKind<'a>,
    /// The unique ID of the user (`AIDA...`), of the user of a federated session, or of the role
    /// of a session (`AROA...`).
    pub unique_id: Option<&'a str>,
}

/// The kind of a principal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PrincipalKind<'a> {
    /// The root user of an account. It does not need identity policies.
    Root,
    /// An IAM user, also with temporary credentials of its own (`GetSessionToken`).
    User,
    /// A session of a role.
    Session {
        /// The ARN of the role.
        role_arn: &'a str,
    },
    /// A federated session of a user (`GetFederationToken`). Without session policies, identity
    /// policies allow it nothing.
    FederatedUser {
        /// The ARN of the user or root user that created the session.
        user_arn: &'a str,
    },
    /// A service. It has no identity policies and belongs to no account.
    Service {
        /// The name of the service, such as `dynamodb.us-west-2.amazonaws.com`.
        name: &'a str,
    },
    /// A user of an identity provider who assumes a role. It has no identity policies. Only a
    /// policy that names the provider can allow it something.
    WebIdentity {
        /// The ARN of the provider.
        provider: &'a str,
    },
}

impl<'a> Principal<'a> {
    /// The ARN of the role, if the principal is a session of a role.
    #[must_use]
    pub fn role_arn(&self) -> Option<&'a str> {
        if let PrincipalKind::Session { role_arn } = self.kind { Some(role_arn) } else { None }
    }

    /// The name of the service, if the principal is a service.
    #[must_use]
    pub fn service(&self) -> Option<&'a str> {
        if let PrincipalKind::Service { name } = self.kind { Some(name) } else { None }
    }

    /// The ARN of the identity provider, if the principal is a user of one.
    pub(crate) fn provider(&self) -> Option<&'a str> {
        if let PrincipalKind::WebIdentity { provider } = self.kind { Some(provider) } else { None }
    }

    /// The ARN of the role or the user of a session.
    pub(crate) fn session_source(&self) -> Option<&'a str> {
        match self.kind {
            PrincipalKind::Session { role_arn } => Some(role_arn),
            PrincipalKind::FederatedUser { user_arn } => Some(user_arn),
            PrincipalKind::Root
            | PrincipalKind::User
            | PrincipalKind::Service { .. }
            | PrincipalKind::WebIdentity { .. } => None,
        }
    }

    /// The unique ID of the principal if it is a user, or of its role if it is a session of a role.
    fn entity_id(&self) -> Option<&'a str> {
        self.unique_id
            .filter(|_| matches!(self.kind, PrincipalKind::User | PrincipalKind::Session { .. }))
    }

    /// True for the root user and for its federated sessions, which do not need identity policies.
    pub(crate) fn is_root(&self) -> bool {
        match self.kind {
            PrincipalKind::Root => true,
            PrincipalKind::FederatedUser { user_arn } => user_arn.ends_with(":root"),
            PrincipalKind::User
            | PrincipalKind::Session { .. }
            | PrincipalKind::Service { .. }
            | PrincipalKind::WebIdentity { .. } => false,
        }
    }

    /// Returns every name by which a grant can refer to this principal: its own ARN, the ARN of its
    /// role, the unique ID of either, its account, the name of its service.
    pub fn names(&self, partition: Partition) -> impl Iterator<Item = String> {
        let root = PrincipalArn::root(partition, self.account).text;
        let own = [Some(self.arn), self.role_arn(), self.entity_id()].into_iter().flatten();
        let own: Vec<String> = own.filter(|name| *name != root).map(str::to_owned).collect();
        own.into_iter().chain(self.service().is_none().then_some(root))
    }
}

/// The grantee or the retiring principal of a grant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Party {
    /// An account, a user, a role, or a session.
    Principal(PrincipalArn),
    /// A service.
    Service(String),
    /// A user or role by its unique ID. A later one with the same name does not match.
    Entity(UniqueId),
}

impl Party {
    /// The name of the party: an ARN, the name of a service, or a unique ID.
    #[must_use]
    pub fn name(&self) -> &str {
        match self {
            Self::Principal(arn) => arn.as_str(),
            Self::Service(name) => name,
            Self::Entity(id) => id.as_str(),
        }
    }

    /// Returns how the party names `principal`; `None` if it does not.
    ///
    /// An account matches all of its principals, but their identity policies must allow the
    /// request, too.
    #[must_use]
    pub fn match_principal(&self, principal: &Principal<'_>) -> Option<NamedBy> {
        match self {
            Self::Principal(arn) if arn.is_root => (principal.account == arn.account
                && principal.service().is_none())
            .then_some(NamedBy::Account),
            Self::Principal(arn) if principal.arn == arn.text => Some(NamedBy::Itself),
            Self::Principal(arn) => {
                (principal.role_arn() == Some(&arn.text)).then_some(NamedBy::Role)
            }
            Self::Service(name) => (principal.service() == Some(name)).then_some(NamedBy::Itself),
            Self::Entity(id) => {
                let via =
                    if principal.role_arn().is_some() { NamedBy::Role } else { NamedBy::Itself };
                (principal.entity_id() == Some(id.as_str())).then_some(via)
            }
        }
    }
}

/// The ARN of a principal that a grant can name: the root of an account, a user, a role, a session
/// of a role, or a federated user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct PrincipalArn {
    text: String,
    partition: Partition,
    account: AccountId,
    is_root: bool,
}

impl PrincipalArn {
    /// Parses the ARN of a principal; `None` if `text` is not one.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let parts: Vec<&str> = text.splitn(6, ':').collect();
        let ["arn", partition_name, service, "", account_number, resource] = parts[..] else {
            return None;
        };
        let partition = partition_name.parse().ok()?;
        let account = account_number.parse().ok()?;
        let is_root = (service, resource) == ("iam", "root");
        let is_named = |prefix: &str| resource.strip_prefix(prefix).is_some_and(is_path);
        let is_known = match service {
            "iam" => is_root || is_named("user/") || is_named("role/"),
            "sts" => is_session(resource) || is_named("federated-user/"),
            _ => false,
        };
        is_known.then(|| Self { text: text.to_owned(), partition, account, is_root })
    }

    /// The ARN of the root user, which stands for the whole account.
    #[must_use]
    pub fn root(partition: Partition, account: AccountId) -> Self {
        Self {
            text: format!("arn:{partition}:iam::{account}:root"),
            partition,
            account,
            is_root: true,
        }
    }

    /// The ARN as a string.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// True if the ARN stands for a whole account.
    pub(crate) fn is_root(&self) -> bool {
        self.is_root
    }

    /// The partition of the principal.
    #[must_use]
    pub fn partition(&self) -> Partition {
        self.partition
    }

    /// The account of the principal.
    #[must_use]
    pub fn account(&self) -> AccountId {
        self.account
    }
}

impl fmt::Display for PrincipalArn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl From<PrincipalArn> for String {
    fn from(arn: PrincipalArn) -> Self {
        arn.text
    }
}

impl TryFrom<String> for PrincipalArn {
    type Error = NotAPrincipal;

    fn try_from(text: String) -> Result<Self, NotAPrincipal> {
        Self::parse(&text).ok_or(NotAPrincipal)
    }
}

/// Error for a string that is not the ARN of a principal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not the ARN of a principal")]
pub struct NotAPrincipal;

/// True for `name`, and for `path/name` with any number of parts.
fn is_path(text: &str) -> bool {
    text.split('/').all(|part| !part.is_empty())
}

/// True for `assumed-role/<role>/<session>`.
fn is_session(resource: &str) -> bool {
    let Some(rest) = resource.strip_prefix("assumed-role/") else { return false };
    rest.split_once('/').is_some_and(|(role, session)| {
        !role.is_empty() && !session.is_empty() && !session.contains('/')
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn principals_are_accounts_users_roles_and_sessions() {
        for text in [
            "arn:aws:iam::111122223333:root",
            "arn:aws:iam::111122223333:user/alice",
            "arn:aws:iam::111122223333:user/division/team/alice",
            "arn:aws-cn:iam::111122223333:role/service-role/keyUserRole",
            "arn:aws:sts::111122223333:assumed-role/keyUserRole/session",
            "arn:aws:sts::111122223333:assumed-role/aws:ec2-infrastructure/i-5d476fab",
            "arn:aws:sts::111122223333:federated-user/bob",
        ] {
            assert_eq!(PrincipalArn::parse(text).expect(text).as_str(), text);
        }
    }

    #[test]
    fn nothing_else_is_a_principal() {
        for text in [
            "",
            "111122223333",
            "arn:aws:iam::111122223333:group/admins",
            "arn:aws:iam::111122223333:user/",
            "arn:aws:iam::111122223333:user",
            "arn:aws:iam::111122223333:role/a//b",
            "arn:aws:iam:us-east-1:111122223333:user/alice",
            "arn:aws:iam::1111:user/alice",
            "arn:nowhere:iam::111122223333:root",
            "arn:aws:sts::111122223333:root",
            "arn:aws:sts::111122223333:assumed-role/keyUserRole",
            "arn:aws:sts::111122223333:assumed-role/keyUserRole/a/b",
            "arn:aws:organizations::111122223333:organization/o-abc",
            "dynamodb.us-west-2.amazonaws.com",
        ] {
            assert!(PrincipalArn::parse(text).is_none(), "{text}");
        }
    }

    #[test]
    fn parties_match_their_principals() {
        let session = Principal {
            account: "111122223333".parse().expect("12 digits"),
            arn: "arn:aws:sts::111122223333:assumed-role/r/s",
            kind: PrincipalKind::Session { role_arn: "arn:aws:iam::111122223333:role/r" },
            unique_id: Some("AROAEXAMPLEEXAMPLE123"),
        };
        let party = |text: &str| match PrincipalArn::parse(text) {
            Some(arn) => Party::Principal(arn),
            None => Party::Entity(text.parse().expect(text)),
        };
        for (text, included) in [
            ("arn:aws:sts::111122223333:assumed-role/r/s", true),
            ("arn:aws:sts::111122223333:assumed-role/r/t", false),
            ("arn:aws:iam::111122223333:role/r", true),
            ("arn:aws:iam::111122223333:role/q", false),
            ("arn:aws:iam::111122223333:root", true),
            ("arn:aws:iam::444455556666:root", false),
            ("AROAEXAMPLEEXAMPLE123", true),
            ("AROAEXAMPLEEXAMPLE124", false),
        ] {
            assert_eq!(party(text).match_principal(&session).is_some(), included, "{text}");
            let is_named = session.names(Partition::Aws).any(|name| name == text);
            assert_eq!(
                is_named, included,
                "`names` must contain every name that the party matches: {text}"
            );
        }
        let role = party("AROAEXAMPLEEXAMPLE123");
        assert_eq!(
            role.match_principal(&session),
            Some(NamedBy::Role),
            "boundaries and session policies still apply"
        );
        let user_arn = "arn:aws:iam::111122223333:user/u";
        let federated = Principal { kind: PrincipalKind::FederatedUser { user_arn }, ..session };
        assert_eq!(
            role.match_principal(&federated),
            None,
            "a grant to a user does not apply to its federated sessions"
        );
        let service = Party::Service("s3.amazonaws.com".to_owned());
        assert_eq!(service.match_principal(&session), None);
        let name = "s3.amazonaws.com";
        assert!(
            service
                .match_principal(&Principal {
                    arn: name,
                    kind: PrincipalKind::Service { name },
                    ..session
                })
                .is_some()
        );
    }
}
