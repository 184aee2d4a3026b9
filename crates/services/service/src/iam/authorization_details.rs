//! `GetAccountAuthorizationDetails`: users, groups, roles and managed policies with everything that
//! decides about their permissions. Of the AWS managed policies, only those in use are included.

use meridian_aws_protocol::query::iam::{DetailKind, Page};
use meridian_aws_protocol::query::{Members, Value};
use meridian_model::{EntityName, PolicyArn, ServiceError};
use meridian_policy::StoredPolicy;
use meridian_state::records::identities::{
    GroupRecord, ManagedPolicyRecord, Policies, RoleRecord, UserRecord,
};

use crate::iam::authority::Authority;
use crate::iam::managed_policies::AwsManagedPolicy;
use crate::iam::reads::{Position, Reader, paged, with_position};
use crate::iam::response_members::Uses;
use crate::iam::{instance_profiles, managed_policies, response_members};

/// Maximum number of items per page. Each can have many policy documents.
const ITEMS_MAX: usize = 100;
/// Each instance profile repeats its role's trust policy, unless the copies would exceed this size.
const REPEATED_BYTES_MAX: usize = 1 << 20;

/// One item of the lists.
enum Item<'a> {
    User(&'a UserRecord),
    Group(&'a GroupRecord),
    Role(&'a RoleRecord),
    Policy(&'a ManagedPolicyRecord),
    AwsPolicy(AwsManagedPolicy, Uses),
}

impl Item<'_> {
    /// The position in the order in which items are listed.
    fn position(&self) -> Position {
        match self {
            Self::User(row) => Position(0, row.name.to_lower_case()),
            Self::Group(row) => Position(1, row.name.to_lower_case()),
            Self::Role(row) => Position(2, row.name.to_lower_case()),
            Self::Policy(row) => Position(3, row.name.to_lower_case()),
            Self::AwsPolicy(policy, _) => Position(4, policy.arn.name()),
        }
    }
}

impl Reader<'_> {
    pub(super) fn authorization_details(
        &self,
        filter: &[DetailKind],
        page: &Page,
    ) -> Result<Members, ServiceError> {
        self.allow_on_account()?;
        let page = Page { items_max: page.items_max.min(ITEMS_MAX), ..page.clone() };
        let mut found = paged(self.items(filter), &page, Item::position)?.render(
            |item| item.position().to_string(),
            |item| (item.position().0, self.show(item)),
            |(_, details)| details.size(),
        );
        let mut shown = |kinds: std::ops::RangeInclusive<u8>| -> Vec<Members> {
            let items = found.items.extract_if(.., |(kind, _)| kinds.contains(kind));
            items.map(|(_, details)| details).collect()
        };
        let members = Members::new()
            .list("UserDetailList", shown(0..=0))
            .list("GroupDetailList", shown(1..=1))
            .list("RoleDetailList", shown(2..=2))
            .list("Policies", shown(3..=4));
        Ok(with_position(members, found.next_marker))
    }

    /// Returns all items that the filter includes, in the order of their positions.
    fn items<'a>(&'a self, filter: &'a [DetailKind]) -> impl Iterator<Item = Item<'a>> {
        let Authority { state, .. } = self.authority;
        let account = self.authority.account();
        let identities = state.identities();
        let is_wanted = move |kind| filter.is_empty() || filter.contains(&kind);
        let users = identities.users(account, None).filter(move |_| is_wanted(DetailKind::User));
        let groups = identities.groups(account, None).filter(move |_| is_wanted(DetailKind::Group));
        let roles = identities.roles(account, None).filter(move |_| is_wanted(DetailKind::Role));
        let policies = identities
            .policies(account, None)
            .filter(move |_| is_wanted(DetailKind::LocalManagedPolicy));
        let aws_policies = managed_policies::aws_managed_policies(state.partition())
            .filter(move |_| is_wanted(DetailKind::AwsManagedPolicy))
            .map(move |policy| {
                let usage = managed_policies::uses(state, account, &policy.arn);
                Item::AwsPolicy(policy, usage)
            })
            .filter(|item| {
                matches!(item, Item::AwsPolicy(_, usage) if usage.attached + usage.as_boundary > 0)
            });
        users
            .map(|row| Item::User(row))
            .chain(groups.map(|row| Item::Group(row)))
            .chain(roles.map(|row| Item::Role(row)))
            .chain(policies.map(|row| Item::Policy(row)))
            .chain(aws_policies)
    }

    fn show(&self, item: &Item<'_>) -> Members {
        match item {
            Item::User(user) => self.user_details(user),
            Item::Group(group) => {
                let shown = response_members::group(group, self.authority.state.partition());
                let inline = inline(&group.policies);
                with_attached(shown.list("GroupPolicyList", inline), &group.policies)
            }
            Item::Role(role) => self.role_details(role),
            Item::Policy(policy) => self.policy_details(policy),
            Item::AwsPolicy(policy, uses) => {
                let version = response_members::listed_version(
                    managed_policies::PROVIDED_VERSION,
                    true,
                    managed_policies::PROVIDED_AT,
                );
                let version = version.with("Document", Value::Document(policy.document.to_owned()));
                response_members::provided_policy(policy, *uses)
                    .list("PolicyVersionList", [version])
            }
        }
    }

    fn user_details(&self, user: &UserRecord) -> Members {
        let Authority { state, .. } = self.authority;
        let groups = state.identities().groups_of(user).map(|group| group.name.to_string());
        let shown = response_members::listed_user(user, state.partition());
        let shown = if user.policies.inline.is_empty() {
            shown
        } else {
            shown.list("UserPolicyList", inline(&user.policies))
        };
        let shown = with_attached(shown.texts("GroupList", groups), &user.policies);
        response_members::with_boundary(shown, user.boundary.as_ref())
            .list("Tags", user.tags.iter().map(response_members::tag))
    }

    fn role_details(&self, role: &RoleRecord) -> Members {
        let Authority { state, .. } = self.authority;
        let profiles: Vec<_> = state.identities().instance_profiles_of(role, None).collect();
        let repeated = if profiles.len() * role.trust.text().len() <= REPEATED_BYTES_MAX {
            response_members::role_summary(role, state)
        } else {
            response_members::bare_role(role, state)
        };
        let profiles = profiles.into_iter().map(|profile| {
            instance_profiles::without_roles(profile, state).list("Roles", [repeated.clone()])
        });
        let shown = response_members::role_summary(role, state)
            .list("InstanceProfileList", profiles)
            .list("RolePolicyList", inline(&role.policies))
            .nested(
                "RoleLastUsed",
                response_members::role_last_used(role, state, self.authority.now),
            );
        response_members::with_boundary(
            with_attached(shown, &role.policies),
            role.boundary.as_ref(),
        )
        .list("Tags", role.tags.iter().map(response_members::tag))
    }

    fn policy_details(&self, policy: &ManagedPolicyRecord) -> Members {
        let Authority { state, .. } = self.authority;
        let partition = state.partition();
        let uses = managed_policies::uses(state, policy.account, &policy.arn(partition));
        let mut versions: Vec<Members> = state
            .identities()
            .policy_versions(policy)
            .map(|version| {
                let is_default = policy.default_version == version.version;
                let document = Value::Document(version.document.text().to_owned());
                response_members::version(version, is_default).with("Document", document)
            })
            .collect();
        versions.reverse(); // newest first
        response_members::listed_policy(policy, partition, uses).list("PolicyVersionList", versions)
    }
}

fn inline(policies: &Policies) -> impl Iterator<Item = Members> {
    let shown = |(name, document): (&EntityName, &StoredPolicy)| {
        let document = Value::Document(document.text().to_owned());
        Members::new().text("PolicyName", name).with("PolicyDocument", document)
    };
    policies.inline.iter().map(shown)
}

fn with_attached(members: Members, policies: &Policies) -> Members {
    let shown =
        |arn: &PolicyArn| Members::new().text("PolicyName", arn.name()).text("PolicyArn", arn);
    members.list("AttachedManagedPolicies", policies.attached.iter().map(shown))
}
