//! The operations that Meridian adds to the APIs of AWS for its console, as requests and responses.
//!
//! They are signed for the service `meridian`, and authorized and recorded like all others.

mod access;
mod keys;
mod region;

use serde::Serialize;
use serde::de::DeserializeOwned;

pub use access::{
    CallerDescription, CheckPermissions, DescribeCaller, ExplainAccess, Permission, Permissions,
};
pub use keys::{
    DescribeKeyStatus, Finding, FoundKey, FoundKeys, KEYS_PER_PAGE, KeyCounts, KeyOrder, KeyStatus,
    LastUse, Regionality, SearchKeys,
};
pub use region::{DescribeCluster, ReadInRegion, SearchAudit};

/// A request, with the name of its operation and the type of its response.
pub trait Request: Serialize + DeserializeOwned {
    /// The name of the operation.
    const NAME: &'static str;
    /// The response.
    type Response: Serialize + DeserializeOwned;
}

macro_rules! requests {
    ($($request:ident -> $response:ty,)+) => {$(
        impl Request for $request {
            const NAME: &'static str = stringify!($request);
            type Response = $response;
        }
    )+};
}

requests! {
    CheckPermissions -> Permissions,
    DescribeCaller -> CallerDescription,
    DescribeCluster -> crate::admin::RegionStatus,
    DescribeKeyStatus -> KeyStatus,
    ExplainAccess -> crate::admin::Simulated,
    ReadInRegion -> serde_json::Value,
    SearchAudit -> crate::admin::AuditPage,
    SearchKeys -> FoundKeys,
}
