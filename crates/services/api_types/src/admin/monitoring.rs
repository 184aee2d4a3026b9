//! Audit trails, and the quotas of accounts.

use std::collections::BTreeMap;

use meridian_audit::search::{Counts, Filter, GapPeriod};
use meridian_audit::witness::Statement;
use meridian_model::{AccountId, NodeName, Timestamp};
use serde::{Deserialize, Serialize};

use crate::admin::{AdminCall, Administration, Request};

/// Searches the audit trails of all nodes of the Region. A key may also be named by an alias.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SearchAudit {
    /// The records to find.
    pub filter: Filter,
    /// The positions of the previous page; `None` for the first one.
    pub positions: Option<BTreeMap<u64, u64>>,
    /// The most records of the page.
    pub limit: usize,
    /// True to count the records instead of returning them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_count: bool,
}

/// A page of audit records, newest first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct AuditPage {
    /// The node of each record, and its JSON.
    pub records: Vec<(u64, String)>,
    /// The counts for this page, if they were requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub counts: Option<Counts>,
    /// The position for each node that has more.
    pub positions: BTreeMap<u64, u64>,
    /// The reason for each node whose records are missing.
    pub missing: BTreeMap<u64, String>,
    /// The period in which a node has lost records, as far as the search has come.
    #[serde(default)]
    pub gaps: BTreeMap<u64, GapPeriod>,
    /// True if the search is for a key that the Region does not have.
    pub is_key_unknown: bool,
    /// Operation and time of the last use of that key. The Region knows it without the trails.
    pub last_use: Option<(String, Timestamp)>,
}

impl AdminCall for SearchAudit {
    type Response = AuditPage;

    fn into_request(self) -> Request {
        Request::Region(Administration::SearchAudit(self))
    }
}

/// Asks all nodes of the cluster which heads of an audit trail they have witnessed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AskWitnesses {
    /// The node that wrote the trail.
    pub trail: NodeName,
}

/// What the witnesses remember about an audit trail.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Testimony {
    /// The node that has asked them.
    pub answered_by: NodeName,
    /// The answer of each witness.
    pub statements: Vec<Statement>,
}

impl AdminCall for AskWitnesses {
    type Response = Testimony;

    fn into_request(self) -> Request {
        Request::Region(Administration::AskWitnesses(self))
    }
}

/// A request about quotas. Its response has the quotas of the account that it concerns.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum ManageQuotas {
    /// Lists the quotas of an account, or those of all accounts that differ from their default.
    List(Option<AccountId>),
    /// Gives a quota a value that is always enforced.
    Set {
        /// The account.
        account: AccountId,
        /// The code of the quota, or the name of its resource.
        quota: String,
        /// A number; `None` for the default.
        value: Option<String>,
    },
    /// Approves or denies the request of an account.
    Decide {
        /// The ID of the request.
        id: String,
        /// True to approve it.
        is_approved: bool,
    },
}

impl AdminCall for ManageQuotas {
    type Response = Quotas;

    fn into_request(self) -> Request {
        Request::Region(Administration::Quotas(self))
    }
}

/// Quotas, and the requests for higher ones that wait.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Quotas {
    /// The quotas.
    pub quotas: Vec<QuotaStatus>,
    /// The requests.
    pub requests: Vec<PendingQuota>,
}

/// A quota of an account.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct QuotaStatus {
    /// The account.
    pub account: AccountId,
    /// The code.
    pub code: String,
    /// The name.
    pub name: String,
    /// The value.
    pub value: f64,
    /// The default.
    pub default: f64,
    /// False for a rate that is only counted.
    pub enforced: bool,
}

/// A request for a higher quota.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PendingQuota {
    /// Its ID.
    pub id: String,
    /// The quota as it is.
    pub quota: QuotaStatus,
    /// The desired value.
    pub desired: f64,
    /// The ARN of the caller.
    pub requester: String,
}
