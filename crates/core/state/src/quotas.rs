//! Resource quotas of a Region (AWS KMS Developer Guide, "Resource quotas"), enforced when a
//! resource is created.

/// Customer managed keys per account and Region, in any state.
pub const KEYS_PER_ACCOUNT: usize = 100_000;

/// Custom key stores per account and Region, in any connection state.
pub const KEY_STORES_PER_ACCOUNT: usize = 10;

/// Aliases per key.
pub const ALIASES_PER_KEY: usize = 50;

/// Grants per key, from all grantors.
pub const GRANTS_PER_KEY: usize = 50_000;

/// A quota that can differ between accounts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ResourceQuota {
    /// Its code in AWS Service Quotas.
    pub code: &'static str,
    /// Its value unless the account has another one.
    pub default: usize,
}

impl ResourceQuota {
    /// See [`KEYS_PER_ACCOUNT`].
    pub const KEYS: Self = Self { code: "L-C2F1777E", default: KEYS_PER_ACCOUNT };
    /// See [`KEY_STORES_PER_ACCOUNT`].
    pub const KEY_STORES: Self = Self { code: "L-F33DCFEB", default: KEY_STORES_PER_ACCOUNT };
    /// See [`ALIASES_PER_KEY`].
    pub const ALIASES: Self = Self { code: "L-340F62FB", default: ALIASES_PER_KEY };
    /// See [`GRANTS_PER_KEY`].
    pub const GRANTS: Self = Self { code: "L-D594A657", default: GRANTS_PER_KEY };
    /// The size of all of an account's resources, in MiB. AWS has no such quota.
    pub const STORED_MEBIBYTES: Self = Self { code: "L-MERIDIAN1", default: 256 };
}

/// Tags per key.
pub const TAGS_PER_KEY: usize = 50;

/// On-demand rotations of one key; automatic rotations do not count.
pub const ON_DEMAND_ROTATIONS: u32 = 25;

/// Time before an automatic rotation in which an on-demand rotation is refused (AWS KMS API
/// Reference, RotateKeyOnDemand).
pub const ROTATION_CONFLICT: std::time::Duration = std::time::Duration::from_mins(20);

/// Keys that one command can promote.
pub const PROMOTIONS_PER_COMMAND: usize = 500;

/// Limit for the versions of the material of one key while a primary accepts versions from a former
/// primary: more than a rotation every 90 days creates in a century.
pub const VERSIONS_FOUND: usize = 512;

/// Maximum number of forced failovers of one set that a Region can have missed.
pub const FAILOVERS_MISSED: u32 = 10_000;

/// Maximum number of membership changes of one set that a Region can have missed.
pub const CHANGES_MISSED: u64 = 1_000_000_000;

/// Recorded lost changes; the oldest are dropped.
pub const LOST_CHANGES: usize = 10_000;

/// Set-aside identity rows above which a Region accepts no more from others.
pub const SET_ASIDE_ROWS: usize = 100_000;

/// The same for their size.
pub const SET_ASIDE_BYTES: usize = 256 << 20;

/// The same for the discarded histories of one account. Each adds a decision to every request.
pub const SET_ASIDE_ORIGINS: usize = 8;

/// Remembered decisions about set-aside rows; the oldest are dropped.
pub const SET_ASIDE_DECISIONS: usize = 100_000;

/// Released roles that a standby remembers. Beyond that, it leaves the pairing when it hears of a
/// key that it doesn't have, so that an owner can't fill its state with invented ones.
pub const UNSETTLED_ROLES: usize = 100_000;

/// Markers of destroyed multi-Region keys; the oldest are dropped.
pub const DELETION_MARKERS: usize = 100_000;

/// Scheduled actions that one [`Op::Tick`](crate::records::command::Op::Tick) executes; the next
/// tick executes the rest.
pub const DUE_PER_TICK: usize = 100;

/// Changed rows after which a tick executes no further action. A key can have 50,000 grants.
pub const ROWS_PER_TICK: usize = 10_000;

// Identities (AWS IAM User Guide, "IAM and AWS STS quotas"): the default quotas of an account.
// Sizes of policies are in characters, not counting white space.

/// Users per account.
pub const USERS_PER_ACCOUNT: usize = 5_000;

/// Groups per account.
pub const GROUPS_PER_ACCOUNT: usize = 300;

/// Roles per account.
pub const ROLES_PER_ACCOUNT: usize = 1_000;

/// Managed policies per account.
pub const POLICIES_PER_ACCOUNT: usize = 1_500;

/// Instance profiles per account.
pub const INSTANCE_PROFILES_PER_ACCOUNT: usize = 1_000;

/// OpenID Connect providers per account.
pub const OIDC_PROVIDERS_PER_ACCOUNT: usize = 100;

/// Client IDs of an OpenID Connect provider.
pub const CLIENT_IDS_PER_PROVIDER: usize = 100;

/// Thumbprints of an OpenID Connect provider.
pub const THUMBPRINTS_PER_PROVIDER: usize = 5;

/// Versions of a managed policy.
pub const VERSIONS_PER_POLICY: usize = 5;

/// Managed policies attached to one user, group or role.
pub const ATTACHED_POLICIES: usize = 10;

/// Groups per user.
pub const GROUPS_PER_USER: usize = 10;

/// Access keys per user, and per root user.
pub const ACCESS_KEYS_PER_USER: usize = 2;

/// Tags per resource.
pub const TAGS_PER_IDENTITY: usize = 50;

/// Total size of the inline policies of a user.
pub const INLINE_SIZE_PER_USER: usize = 2_048;

/// Total size of the inline policies of a group.
pub const INLINE_SIZE_PER_GROUP: usize = 5_120;

/// Total size of the inline policies of a role.
pub const INLINE_SIZE_PER_ROLE: usize = 10_240;

/// Size of a version of a managed policy.
pub const MANAGED_POLICY_SIZE: usize = 6_144;

/// Size of the trust policy of a role.
pub const TRUST_POLICY_SIZE: usize = 2_048;

/// Revocations that a Region keeps for each owner, and without a known owner.
pub const REVOCATIONS: usize = 100_000;

/// Changes that a restore lists as missing. One further line counts the others.
pub const MISSING_CHANGES: usize = 10_000;

/// Size of an alarm, a topic, a subscription or a rule, with its tags.
pub const DEFINITION_BYTES: usize = 60_000;

/// Size of the reasons for the state of an alarm, in addition.
pub const ALARM_STATE_BYTES: usize = 5_100;

/// Size of a notification.
pub const NOTIFICATION_BYTES: usize = 60_000;

/// Notifications that wait for one subscription. Those about deletions do not have to fit.
pub const DELIVERIES_PER_SUBSCRIPTION: usize = 10_000;

/// Size of the notifications that wait for all subscriptions of an account.
pub const DELIVERY_BYTES_PER_ACCOUNT: usize = 64 << 20;

/// Size that can wait for each subscription, even if others have used up that of the account.
pub const DELIVERY_BYTES_RESERVED: usize = 128 << 10;

/// Notifications that wait for all subscriptions of an account.
pub const DELIVERIES_PER_ACCOUNT: usize = 50_000;
/// Notifications that can wait for each subscription, even if others have used up that number.
pub const DELIVERIES_RESERVED: usize = 25;
/// Size of the history of all alarms of an account; the oldest items are dropped.
pub const HISTORY_BYTES_PER_ACCOUNT: usize = 32 << 20;
/// Items in the history of all alarms of an account; the oldest are dropped.
pub const HISTORY_PER_ACCOUNT: usize = 50_000;

/// Time for which the history of alarms is kept.
pub const HISTORY_AGE: std::time::Duration = std::time::Duration::from_hours(30 * 24);
