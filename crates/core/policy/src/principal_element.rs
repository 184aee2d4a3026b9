//! `Principal` and `NotPrincipal` elements of statements: the principals that they name, and how
//! they name them.
//!
//! AWS IAM User Guide, "AWS JSON policy elements: Principal" and "NotPrincipal".

use meridian_model::AccountId;

use crate::json::Json;
use crate::principal::{Principal, PrincipalArn, PrincipalKind};

/// The way in which a policy or a grant names a principal. Later values need fewer additional
/// permissions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NamedBy {
    /// By its account. The identity policies of the account must allow the request, too.
    Account,
    /// By the role of its session, or the user of its federated session. Permissions boundaries and
    /// session policies still apply.
    Role,
    /// By its own name, or by a wildcard for all principals.
    Itself,
}

/// The principals that a statement applies to.
#[derive(Clone, Debug)]
pub(crate) enum Principals {
    Only(Box<[Name]>),
    Except(Box<[Name]>),
}

/// A name in a policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Name {
    Anyone,
    Account(AccountId),
    /// The ARN of a user, a role, a session or a federated user.
    Arn(Box<str>),
    /// `AIDA...` of a user, `AROA...` of a role.
    UniqueId(Box<str>),
    Service(Box<str>),
    /// The ARN of an identity provider: its users.
    Provider(Box<str>),
    /// A canonical user. They never call this service.
    NeverMatches,
}

/// Reason why an element is invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PrincipalFault {
    /// It has a wrong JSON structure.
    Form,
    /// It contains an invalid name: the kind of the name, and the name itself.
    Name(String, String),
}

impl Principals {
    pub(crate) fn names(&self) -> &[Name] {
        let (Self::Only(names) | Self::Except(names)) = self;
        names
    }

    /// Returns whether the element names all principals, or all but some.
    pub(crate) fn has_everyone(&self) -> bool {
        self.names().contains(&Name::Anyone) == matches!(self, Self::Only(_))
    }

    /// Returns how the element names `principal`; `None` if the statement does not apply to it.
    /// `denies` is true for a `Deny` statement.
    pub(crate) fn via(
        &self,
        principal: &Principal<'_>,
        denies: bool,
        has_boundary: bool,
    ) -> Option<NamedBy> {
        match self {
            // A wildcard or an exception does not let the users of an identity provider in.
            _ if principal.provider().is_some() && !denies && !self.names_provider(principal) => {
                None
            }
            Self::Only(names) => names.iter().filter_map(|name| name.via(principal)).max(),
            Self::Except(names) if denies => {
                // AWS IAM User Guide, "Permissions boundaries": such a `Deny` always applies to
                // principals with a boundary.
                let is_excepted = !has_boundary && has_all_names(names, principal);
                (!is_excepted).then_some(NamedBy::Itself)
            }
            Self::Except(names) => {
                let is_excepted = names.iter().any(|name| name.via(principal).is_some());
                (!is_excepted).then_some(NamedBy::Itself)
            }
        }
    }

    /// True if one of the names is the identity provider of `principal`.
    fn names_provider(&self, principal: &Principal<'_>) -> bool {
        let Self::Only(names) = self else { return false };
        names.iter().any(|name| matches!(name, Name::Provider(_)) && name.via(principal).is_some())
    }
}

/// True if `names` contains the account of `principal`, its role, if it has one, and the principal
/// itself. An exception from a `Deny` must name all of them.
fn has_all_names(names: &[Name], principal: &Principal<'_>) -> bool {
    let has = |via: NamedBy| {
        names.iter().any(|name| *name == Name::Anyone || name.via(principal) == Some(via))
    };
    match principal.kind {
        PrincipalKind::Root => has(NamedBy::Account),
        PrincipalKind::Session { .. } => {
            has(NamedBy::Account) && has(NamedBy::Role) && has(NamedBy::Itself)
        }
        PrincipalKind::User | PrincipalKind::FederatedUser { .. } => {
            has(NamedBy::Account) && has(NamedBy::Itself)
        }
        PrincipalKind::Service { .. } | PrincipalKind::WebIdentity { .. } => has(NamedBy::Itself),
    }
}

impl Name {
    fn via(&self, principal: &Principal<'_>) -> Option<NamedBy> {
        match self {
            Self::Anyone => Some(NamedBy::Itself),
            Self::Account(account) => (principal.service().is_none()
                && principal.provider().is_none()
                && principal.account == *account)
                .then_some(NamedBy::Account),
            Self::Arn(arn) if **arn == *principal.arn => Some(NamedBy::Itself),
            Self::Arn(arn) => (principal.session_source() == Some(arn)).then_some(NamedBy::Role),
            Self::UniqueId(id) if principal.unique_id == Some(id) => {
                Some(if matches!(principal.kind, PrincipalKind::User) {
                    NamedBy::Itself
                } else {
                    NamedBy::Role
                })
            }
            Self::Service(name) => (principal.service() == Some(name)).then_some(NamedBy::Itself),
            Self::Provider(arn) => (principal.provider() == Some(arn)).then_some(NamedBy::Itself),
            Self::UniqueId(_) | Self::NeverMatches => None,
        }
    }

    fn parse(kind: &str, text: &str) -> Option<Self> {
        match kind {
            "AWS" => Self::parse_aws(text),
            "Service" => is_service_name(text).then(|| Self::Service(text.into())),
            "Federated" => {
                (!text.is_empty() && text.is_ascii()).then(|| Self::Provider(text.into()))
            }
            "CanonicalUser" => {
                let is_id = text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
                is_id.then_some(Self::NeverMatches)
            }
            _ => None,
        }
    }

    fn parse_aws(text: &str) -> Option<Self> {
        if text == "*" {
            return Some(Self::Anyone);
        }
        if let Ok(account) = text.parse() {
            return Some(Self::Account(account));
        }
        if is_unique_id(text) {
            return Some(Self::UniqueId(text.into()));
        }
        let arn = PrincipalArn::parse(text).filter(|_| !text.contains(['*', '?']))?;
        Some(if arn.is_root() { Self::Account(arn.account()) } else { Self::Arn(text.into()) })
    }
}

/// Parses the value of a `Principal` or `NotPrincipal` element.
pub(crate) fn parse_names(value: &Json) -> Result<Box<[Name]>, PrincipalFault> {
    let kinds = match value {
        Json::Text(text) if text == "*" => return Ok(Box::new([Name::Anyone])),
        Json::Text(text) => return Err(PrincipalFault::Name("AWS".to_owned(), text.clone())),
        Json::Object(kinds) if !kinds.is_empty() => kinds,
        _ => return Err(PrincipalFault::Form),
    };
    let mut names = Vec::new();
    for (kind, values) in kinds {
        for text in values.texts().ok_or(PrincipalFault::Form)? {
            names.push(
                Name::parse(kind, text)
                    .ok_or_else(|| PrincipalFault::Name(kind.clone(), text.to_owned()))?,
            );
        }
    }
    Ok(names.into())
}

/// True for `AIDA` (a user) or `AROA` (a role), followed by capital letters and digits (AWS IAM
/// User Guide, "IAM identifiers").
fn is_unique_id(text: &str) -> bool {
    let is_id =
        |text: &str| text.bytes().all(|byte| byte.is_ascii_uppercase() || byte.is_ascii_digit());
    (text.starts_with("AIDA") || text.starts_with("AROA"))
        && (16..=128).contains(&text.len())
        && is_id(text)
}

/// True for a name in the form of a domain, such as `cloudtrail.amazonaws.com`.
fn is_service_name(text: &str) -> bool {
    let is_label = |label: &str| {
        !label.is_empty()
            && label
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_')
    };
    text.contains('.') && text.len() <= 256 && text.split('.').all(is_label)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SESSION: &str = "arn:aws:sts::111122223333:assumed-role/r/s";
    const ROLE: &str = "arn:aws:iam::111122223333:role/r";

    fn session() -> Principal<'static> {
        let account = "111122223333".parse().expect("12 digits");
        let kind = PrincipalKind::Session { role_arn: ROLE };
        Principal { account, arn: SESSION, kind, unique_id: Some("AROAEXAMPLEEXAMPLE123") }
    }

    fn names(text: &str) -> Result<Box<[Name]>, PrincipalFault> {
        parse_names(&Json::parse(text).expect("JSON"))
    }

    #[test]
    fn names_of_a_principal() {
        for (principal, via) in [
            (r#""*""#, Some(NamedBy::Itself)),
            (r#"{"AWS":"*"}"#, Some(NamedBy::Itself)),
            (r#"{"AWS":"111122223333"}"#, Some(NamedBy::Account)),
            (r#"{"AWS":"arn:aws:iam::111122223333:root"}"#, Some(NamedBy::Account)),
            (r#"{"AWS":["444455556666","arn:aws:iam::111122223333:role/r"]}"#, Some(NamedBy::Role)),
            (r#"{"AWS":"arn:aws:sts::111122223333:assumed-role/r/s"}"#, Some(NamedBy::Itself)),
            (r#"{"AWS":"arn:aws:sts::111122223333:assumed-role/r/t"}"#, None),
            (r#"{"AWS":"AROAEXAMPLEEXAMPLE123"}"#, Some(NamedBy::Role)),
            (r#"{"AWS":"AROAEXAMPLEEXAMPLE124"}"#, None),
            (r#"{"AWS":["111122223333","arn:aws:iam::111122223333:role/r"]}"#, Some(NamedBy::Role)),
            (r#"{"Service":"s3.amazonaws.com","AWS":"444455556666"}"#, None),
            (r#"{"Federated":"cognito-identity.amazonaws.com"}"#, None),
            (r#"{"AWS":[]}"#, None),
        ] {
            let found =
                Principals::Only(names(principal).expect(principal)).via(&session(), false, false);
            assert_eq!(found, via, "{principal}");
        }
    }

    #[test]
    fn services_belong_to_no_account() {
        let name = "s3.amazonaws.com";
        let service = Principal {
            arn: name,
            kind: PrincipalKind::Service { name },
            unique_id: None,
            ..session()
        };
        for (principal, via) in [
            (r#"{"Service":["ec2.amazonaws.com","s3.amazonaws.com"]}"#, Some(NamedBy::Itself)),
            (r#"{"Service":"ec2.amazonaws.com"}"#, None),
            (r#"{"AWS":"111122223333"}"#, None),
            (r#"{"AWS":"*"}"#, Some(NamedBy::Itself)),
        ] {
            let found =
                Principals::Only(names(principal).expect(principal)).via(&service, false, false);
            assert_eq!(found, via, "{principal}");
        }
    }

    #[test]
    fn only_policies_that_name_the_provider_let_its_users_in() {
        let provider = "arn:aws:iam::111122223333:oidc-provider/issuer.example";
        let user = Principal {
            arn: "user",
            kind: PrincipalKind::WebIdentity { provider },
            unique_id: None,
            ..session()
        };
        let other = "arn:aws:iam::111122223333:oidc-provider/other.example";
        for (names_of, allows, denies) in [
            (format!(r#"{{"Federated":"{provider}"}}"#), true, true),
            (format!(r#"{{"Federated":["{other}","{provider}"]}}"#), true, true),
            (format!(r#"{{"Federated":"{other}"}}"#), false, false),
            (r#""*""#.to_owned(), false, true),
            (r#"{"AWS":"*"}"#.to_owned(), false, true),
            (r#"{"AWS":"111122223333"}"#.to_owned(), false, false),
        ] {
            let only = Principals::Only(names(&names_of).expect("valid"));
            assert_eq!(only.via(&user, false, false).is_some(), allows, "{names_of}");
            assert_eq!(only.via(&user, true, false).is_some(), denies, "{names_of}");
            let except = Principals::Except(names(&names_of).expect("valid"));
            assert_eq!(except.via(&user, false, false), None, "{names_of}");
            assert_eq!(except.via(&user, true, false).is_none(), denies, "{names_of}");
        }
    }

    /// The example of "AWS JSON policy elements: NotPrincipal": session, role and account must all
    /// be named.
    #[test]
    fn exceptions_from_a_deny_name_every_level() {
        let all = format!(r#"{{"AWS":["{SESSION}","{ROLE}","111122223333"]}}"#);
        let principals = |text: &str| Principals::Except(names(text).expect(text));
        assert_eq!(principals(&all).via(&session(), true, false), None);
        assert_eq!(
            principals(&all).via(&session(), true, true),
            Some(NamedBy::Itself),
            "with a boundary"
        );
        for missing in [SESSION, ROLE, "111122223333"] {
            let other = all.replace(&format!(r#""{missing}""#), r#""444455556666""#);
            assert_eq!(
                principals(&other).via(&session(), true, false),
                Some(NamedBy::Itself),
                "without {missing}"
            );
            assert_eq!(
                principals(&other).via(&session(), false, false),
                None,
                "an `Allow` excludes every principal that is named"
            );
        }
        assert_eq!(
            principals(r#"{"AWS":"444455556666"}"#).via(&session(), false, false),
            Some(NamedBy::Itself)
        );
        assert_eq!(principals(r#""*""#).via(&session(), true, false), None);
    }

    #[test]
    fn invalid_names_are_rejected() {
        for text in [
            r#""everybody""#,
            r#"{"AWS":""}"#,
            r#"{"AWS":"1234"}"#,
            r#"{"AWS":"arn:aws:iam::111122223333:group/admins"}"#,
            r#"{"AWS":"arn:aws:iam::111122223333:user/*"}"#,
            r#"{"AWS":"AIDAlower1234567890"}"#,
            r#"{"Service":"cloudtrail"}"#,
            r#"{"Service":"*"}"#,
            r#"{"CanonicalUser":"79a5"}"#,
            r#"{"Everyone":"*"}"#,
        ] {
            assert!(matches!(names(text), Err(PrincipalFault::Name(..))), "{text}");
        }
        for text in ["{}", "[]", r#"["*"]"#, r#"{"AWS":{}}"#, r#"{"AWS":[1]}"#, "null"] {
            assert_eq!(names(text), Err(PrincipalFault::Form), "{text}");
        }
    }
}
