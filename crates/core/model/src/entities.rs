//! Identifiers of IAM: names, paths and unique IDs of entities, access key IDs, ARNs of managed
//! policies.
//!
//! Source: AWS IAM User Guide, "IAM and AWS STS quotas" (name requirements) and "IAM identifiers".

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use crate::ids::{AccountId, ParseIdError, Partition, parse_error, serde_as_text};

/// Declares an identifier type that contains a validated string.
macro_rules! text_id {
    ($(#[$doc:meta])* $type:ident, $kind:literal, $is_valid:expr) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $type(Arc<str>);

        impl $type {
            /// The identifier as a string.
            #[must_use]
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl FromStr for $type {
            type Err = ParseIdError;

            fn from_str(text: &str) -> Result<Self, Self::Err> {
                let is_valid: fn(&str) -> bool = $is_valid;
                if is_valid(text) { Ok(Self(text.into())) } else { Err(parse_error($kind, text)) }
            }
        }

        impl std::borrow::Borrow<str> for $type {
            fn borrow(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl fmt::Debug for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        serde_as_text!($type);
    };
}

text_id!(
    /// The name of a user, group, role, managed policy or inline policy: 1 to 128 characters of
    /// `A-Z a-z 0-9 _ + = , . @ -`. The lower maximum for names of users and roles is checked where
    /// they are created.
    EntityName,
    "name",
    is_entity_name
);

text_id!(
    /// An account's place in an organization, as `aws:PrincipalOrgPaths` has it: the IDs of the
    /// organization, its root and up to five nested organizational units, each followed by a slash.
    OrganizationPath,
    "organization path",
    is_organization_path
);

impl OrganizationPath {
    /// Parses a path whose last slash is optional, or the ID of an organization alone.
    ///
    /// # Errors
    /// If an ID doesn't have the form that AWS Organizations gives it.
    pub fn complete(text: &str) -> Result<Self, ParseIdError> {
        let ids = text.strip_suffix('/').unwrap_or(text);
        let root = if ids.contains('/') { "" } else { "/r-root" };
        format!("{ids}{root}/").parse().map_err(|_| parse_error("organization", text))
    }

    /// The ID of the organization.
    #[must_use]
    pub fn organization(&self) -> &str {
        self.0.split('/').next().unwrap_or_default()
    }

    /// The ID of the organization's root.
    #[must_use]
    pub fn root(&self) -> &str {
        self.0.split('/').nth(1).unwrap_or_default()
    }

    /// Returns the organization, and then each unit on the way down to the account.
    pub fn units(&self) -> impl Iterator<Item = Unit> {
        let organization = self.organization();
        let ids = self.0.split_terminator('/').skip(2);
        let nested = ids.map(move |id| Unit(format!("{organization}/{id}").into()));
        std::iter::once(Unit(organization.into())).chain(nested)
    }

    /// Returns a unit that is in both paths, but has different parents in them.
    #[must_use]
    pub fn misplaced_unit(&self, other: &Self) -> Option<Unit> {
        let shared = self.units().zip(other.units()).take_while(|(own, its)| own == its).count();
        let mut below_shared = self.units().skip(shared);
        below_shared.find(|unit| other.units().any(|its| its == *unit))
    }
}

fn is_organization_path(text: &str) -> bool {
    let ids: Vec<&str> = text.split('/').collect();
    let [organization, root, units @ .., ""] = &ids[..] else { return false };
    is_organization_id(organization)
        && root.strip_prefix("r-").is_some_and(|id| is_id_part(id, 4))
        && units.len() <= 5
        && units.iter().all(|unit| is_unit_id(unit))
}

fn is_organization_id(text: &str) -> bool {
    text.strip_prefix("o-").is_some_and(|id| is_id_part(id, 10))
}

fn is_unit_id(text: &str) -> bool {
    let parts = text.strip_prefix("ou-").and_then(|rest| rest.split_once('-'));
    parts.is_some_and(|(root, own)| is_id_part(root, 4) && is_id_part(own, 8))
}

fn is_id_part(text: &str, length_min: usize) -> bool {
    (length_min..=32).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit())
}

text_id!(
    /// A whole organization (`o-…`), or one of its organizational units (`o-…/ou-…`). It leaves out
    /// the IDs in between, so that two spellings of a path can't name two different units.
    Unit,
    "organization or unit",
    |text| match text.split_once('/') {
        Some((organization, unit)) => is_organization_id(organization) && is_unit_id(unit),
        None => is_organization_id(text),
    }
);

impl Unit {
    /// Returns whether this is the unit itself, or its organization.
    #[must_use]
    pub fn includes(&self, unit: &Self) -> bool {
        self == unit || unit.0.split('/').next() == Some(self.as_str())
    }
}

/// What a service control policy is attached to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PolicyTarget {
    /// One account.
    Account(AccountId),
    /// All accounts in an organization, or in a unit and the units below it.
    Unit(Unit),
}

impl PolicyTarget {
    /// Returns the target for a sentence, such as "account 111122223333".
    #[must_use]
    pub fn described(&self) -> String {
        match self {
            Self::Account(account) => format!("account {account}"),
            Self::Unit(unit) if unit.0.contains('/') => format!("unit {unit}"),
            Self::Unit(organization) => format!("organization {organization}"),
        }
    }
}

/// Also accepts the whole path of a root or a unit.
impl FromStr for PolicyTarget {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if !text.starts_with("o-") {
            return text.parse().map(Self::Account);
        }
        match OrganizationPath::complete(text).ok().and_then(|path| path.units().last()) {
            Some(unit) => Ok(Self::Unit(unit)),
            None => text.parse().map(Self::Unit),
        }
    }
}

impl fmt::Display for PolicyTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Account(account) => account.fmt(f),
            Self::Unit(unit) => unit.fmt(f),
        }
    }
}

text_id!(
    /// The path of a user, group, role or managed policy: `/`, or up to 512 visible ASCII
    /// characters that start and end with a slash.
    EntityPath,
    "path",
    |text| text == "/"
        || (2..=512).contains(&text.len())
            && text.starts_with('/')
            && text.ends_with('/')
            && text.bytes().all(|byte| (b'!'..=b'~').contains(&byte))
);

text_id!(
    /// The unique ID of an entity, which is never reused: a prefix for its kind, such as `AIDA`,
    /// then capital letters and digits. 16 to 128 characters in total.
    UniqueId,
    "unique id",
    is_unique_id
);

text_id!(
    /// The ID of an access key: 16 to 128 letters and digits. Long-term IDs start with `AKIA`,
    /// temporary ones with `ASIA`.
    AccessKeyId,
    "access key id",
    |text| (16..=128).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_alphanumeric())
);

impl EntityName {
    /// The lowest name in sort order. Range queries over an account start here.
    #[must_use]
    pub fn lowest() -> Self {
        // `+` is the lowest character that a name can contain.
        Self("+".into())
    }

    /// The name in lower case. It is unique among the entities of one kind in an account.
    #[must_use]
    pub fn to_lower_case(&self) -> Self {
        if self.0.bytes().any(|byte| byte.is_ascii_uppercase()) {
            Self(self.0.to_ascii_lowercase().into())
        } else {
            self.clone()
        }
    }
}

impl AccessKeyId {
    /// The lowest ID in sort order.
    #[must_use]
    pub fn lowest() -> Self {
        Self("0000000000000000".into())
    }
}

impl Default for EntityPath {
    /// `/`
    fn default() -> Self {
        Self("/".into())
    }
}

/// Prefixes of unique IDs and access key IDs (AWS IAM User Guide, "IAM identifiers").
pub mod id_prefix {
    /// A user.
    pub const USER: &str = "AIDA";
    /// A group.
    pub const GROUP: &str = "AGPA";
    /// A role.
    pub const ROLE: &str = "AROA";
    /// A managed policy.
    pub const POLICY: &str = "ANPA";
    /// An instance profile.
    pub const INSTANCE_PROFILE: &str = "AIPA";
    /// A long-term access key.
    pub const ACCESS_KEY: &str = "AKIA";
    /// A temporary access key.
    pub const TEMPORARY_ACCESS_KEY: &str = "ASIA";
}

/// Returns the URL of an OpenID Connect provider as IAM stores it: without `https://`, and with the
/// host in lower case. `None` if it is not such a URL. It must have no port, query or fragment (AWS
/// IAM API Reference, `CreateOpenIDConnectProvider`).
#[must_use]
pub fn oidc_provider_url(url: &str) -> Option<String> {
    let rest = url.strip_prefix("https://")?;
    let host_len = rest.find('/').unwrap_or(rest.len());
    let (host, path) = rest.split_at(host_len);
    let is_label = |label: &str| {
        !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    let is_valid = host.split('.').all(is_label)
        && path.bytes().all(|byte| byte.is_ascii_graphic() && !matches!(byte, b'?' | b'#'));
    is_valid.then(|| host.to_ascii_lowercase() + path)
}

/// Kinds of entities that policies can be attached to.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize,
)]
pub enum EntityKind {
    /// A user.
    User,
    /// A group of users.
    Group,
    /// A role.
    Role,
}

impl EntityKind {
    /// The name of the kind in ARNs and messages.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::User => "user",
            Self::Group => "group",
            Self::Role => "role",
        }
    }

    /// The ARN of an entity of this kind.
    #[must_use]
    pub fn arn(
        self,
        partition: Partition,
        account: AccountId,
        path: &EntityPath,
        name: &EntityName,
    ) -> String {
        format!("arn:{partition}:iam::{account}:{}{path}{name}", self.as_str())
    }
}

/// The ARN of a managed policy: `arn:<partition>:iam::<account or "aws">:policy<path><name>`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PolicyArn {
    text: Arc<str>,
    owner: Option<AccountId>,
    path_at: usize,
    name_at: usize,
}

impl PolicyArn {
    /// The ARN of a customer managed policy.
    #[must_use]
    pub fn customer(
        partition: Partition,
        account: AccountId,
        path: &EntityPath,
        name: &EntityName,
    ) -> Self {
        let text = format!("arn:{partition}:iam::{account}:policy{path}{name}");
        let name_at = text.len() - name.as_str().len();
        Self {
            path_at: name_at - path.as_str().len(),
            name_at,
            text: text.into(),
            owner: Some(account),
        }
    }

    /// The ARN as a string.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// The account that owns the policy; `None` for an AWS managed policy.
    #[must_use]
    pub const fn owner(&self) -> Option<AccountId> {
        self.owner
    }

    /// The path, including its slashes.
    #[must_use]
    pub fn path(&self) -> &str {
        &self.text[self.path_at..self.name_at]
    }

    /// The name, without the path.
    #[must_use]
    pub fn name(&self) -> EntityName {
        EntityName(self.text[self.name_at..].into())
    }
}

impl FromStr for PolicyArn {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = || {
            let rest = text.strip_prefix("arn:")?;
            let (partition, rest) = rest.split_once(":iam::")?;
            partition.parse::<Partition>().ok()?;
            let (owner, resource) = rest.split_once(':')?;
            let owner = if owner == "aws" { None } else { Some(owner.parse().ok()?) };
            let path_and_name = resource.strip_prefix("policy")?;
            let (path, name) = path_and_name.split_at(path_and_name.rfind('/')? + 1);
            path.parse::<EntityPath>().ok()?;
            let path_at = text.len() - path_and_name.len();
            let name_at = text.len() - name.len();
            is_entity_name(name).then(|| Self { text: text.into(), owner, path_at, name_at })
        };
        parse().ok_or_else(|| parse_error("ARN of a managed policy", text))
    }
}

impl fmt::Display for PolicyArn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl fmt::Debug for PolicyArn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

serde_as_text!(PolicyArn);

fn is_entity_name(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_+=,.@-".contains(&byte);
    (1..=128).contains(&text.len()) && text.bytes().all(is_allowed)
}

fn is_unique_id(text: &str) -> bool {
    (16..=128).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_uppercase() || byte.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn organization_paths_are_completed() {
        let unit = "o-a1b2c3d4e5/r-ab12/ou-ab12-11111111/";
        for (text, path) in [
            ("o-a1b2c3d4e5", "o-a1b2c3d4e5/r-root/"),
            ("o-a1b2c3d4e5/r-ab12", "o-a1b2c3d4e5/r-ab12/"),
            (unit, unit),
        ] {
            let parsed = OrganizationPath::complete(text).expect(text);
            assert_eq!((parsed.as_str(), parsed.organization()), (path, "o-a1b2c3d4e5"));
        }
        let too_deep = format!("{unit}{}", "ou-ab12-22222222/".repeat(5));
        for text in ["", "o-short", "O-A1B2C3D4E5", "o-a1b2c3d4e5/ou-ab12-11111111", &too_deep] {
            assert!(OrganizationPath::complete(text).is_err(), "{text}");
        }
    }

    #[test]
    fn every_spelling_of_a_unit_names_the_same_target() {
        let (organization, unit) = ("o-a1b2c3d4e5", "o-a1b2c3d4e5/ou-ab12-22222222");
        for (text, target) in [
            ("111122223333", "111122223333"),
            (organization, organization),
            ("o-a1b2c3d4e5/r-ab12/", organization),
            (unit, unit),
            ("o-a1b2c3d4e5/r-ab12/ou-ab12-11111111/ou-ab12-22222222", unit),
        ] {
            assert_eq!(text.parse::<PolicyTarget>().expect(text).to_string(), target);
        }
        for text in ["", "o-short", "ou-ab12-22222222", "o-a1b2c3d4e5/ou-1"] {
            assert!(text.parse::<PolicyTarget>().is_err(), "{text}");
        }
    }

    #[test]
    fn urls_of_providers_have_a_host_and_a_path_only() {
        for (url, stored) in [
            ("https://Token.Example.com", Some("token.example.com")),
            ("https://example.com/id/A1", Some("example.com/id/A1")),
            ("https://example.com/", Some("example.com/")),
            ("example.com", None),
            ("http://example.com", None),
            ("https://", None),
            ("https://example..com", None),
            ("https://example.com:443", None),
            ("https://me@example.com", None),
            ("https://example.com/a?b", None),
            ("https://example.com/a#b", None),
            ("https://example.com/a b", None),
            ("https://exämple.com", None),
        ] {
            assert_eq!(oidc_provider_url(url).as_deref(), stored, "{url}");
        }
    }

    #[test]
    fn names_paths_and_ids_are_what_the_quotas_page_says() {
        for (text, is_name) in [
            ("alice", true),
            ("a+=,.@_-", true),
            ("", false),
            ("a b", false),
            ("a/b", false),
            ("ä", false),
        ] {
            assert_eq!(text.parse::<EntityName>().is_ok(), is_name, "{text}");
        }
        assert!(
            "x".repeat(128).parse::<EntityName>().is_ok()
                && "x".repeat(129).parse::<EntityName>().is_err()
        );
        for (text, is_path) in [
            ("/", true),
            ("/a/", true),
            ("/a/b/", true),
            ("", false),
            ("/a", false),
            ("a/", false),
            ("/a b/", false),
        ] {
            assert_eq!(text.parse::<EntityPath>().is_ok(), is_path, "{text}");
        }
        for (text, is_id) in
            [("AIDACKCEVSQ6C2EXAMPLE", true), ("AIDA", false), ("aidackcevsq6c2example", false)]
        {
            assert_eq!(text.parse::<UniqueId>().is_ok(), is_id, "{text}");
        }
        for (text, is_id) in
            [("AKIAIOSFODNN7EXAMPLE", true), ("test", false), ("AKIA/OSFODNN7EXAMPLE", false)]
        {
            assert_eq!(text.parse::<AccessKeyId>().is_ok(), is_id, "{text}");
        }
    }

    #[test]
    fn names_are_folded_without_regard_to_case() {
        let name = |text: &str| text.parse::<EntityName>().expect(text);
        assert_eq!(name("ADMINS").to_lower_case(), name("admins"));
        assert_eq!(name("admins").to_lower_case(), name("admins"));
    }

    #[test]
    fn policy_arns_name_owner_path_and_name() {
        let arn: PolicyArn = "arn:aws:iam::111122223333:policy/team/one".parse().expect("valid");
        assert_eq!(
            (arn.owner(), arn.path(), arn.name().as_str()),
            ("111122223333".parse().ok(), "/team/", "one")
        );
        let built = PolicyArn::customer(
            Partition::Aws,
            arn.owner().expect("owned"),
            &"/team/".parse().expect("valid"),
            &arn.name(),
        );
        assert_eq!(built, arn);
        let provider: PolicyArn =
            "arn:aws:iam::aws:policy/AdministratorAccess".parse().expect("valid");
        assert_eq!((provider.owner(), provider.name().as_str()), (None, "AdministratorAccess"));
        for text in [
            "",
            "arn:aws:iam::1:policy/a",
            "arn:aws:iam::aws:policy",
            "arn:aws:iam::aws:user/a",
            "arn:x:iam::aws:policy/a",
            "arn:aws:iam::aws:policy/",
        ] {
            assert!(text.parse::<PolicyArn>().is_err(), "{text}");
        }
    }
}
