//! Requests and responses as types, with the names of the AWS API references.
//!
//! The operations return these responses, and the console sends these requests and reads the same
//! responses. The operations read their parameters through `Input` instead of deserializing them,
//! because the order of validation and authorization decides which error a caller gets.

#![allow(missing_docs)] // AWS documents the fields

/// Declares structures whose fields are all optional on the wire.
macro_rules! shapes {
    ($($(#[$meta:meta])* $name:ident { $($(#[$field_meta:meta])* $field:ident: $type:ty),* $(,)? })+) => {$(
        #[derive(Clone, Debug, Default, PartialEq, serde::Serialize, serde::Deserialize)]
        #[serde(default, rename_all = "PascalCase")]
        $(#[$meta])*
        pub struct $name { $($(#[$field_meta])* pub $field: $type),* }
    )+};
}

/// Declares the requests of a service, each named after its operation.
macro_rules! requests {
    ($service:ident: $($name:ident { $($fields:tt)* } -> $response:ty;)+) => {$(
        shapes! { $name { $($fields)* } }

        impl $crate::shapes::Request for $name {
            const SERVICE: MonitoringService = MonitoringService::$service;
            const NAME: &'static str = stringify!($name);
            type Response = $response;
        }
    )+};
}

pub mod cloudwatch;
pub mod events;
pub mod quotas;
pub mod records;
pub mod sns;

use meridian_aws_protocol::documents::Time;
use meridian_aws_protocol::sigv4::MonitoringService;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// A request, with its operation and the type of its response.
pub trait Request: Serialize {
    const SERVICE: MonitoringService;
    const NAME: &'static str;
    type Response: DeserializeOwned;
}

shapes! {
    Empty {}
    Tag { key: String, value: String }
    TagList { tags: Vec<Tag> }
    /// The messages that wait for one subscription.
    Backlog { subscription_arn: String, messages: usize, bytes: usize, oldest_time: Option<Time> }
    Backlogs { deliveries: Vec<Backlog> }
}

requests! {
    Meridian:
    DescribeDeliveries {} -> Backlogs;
    SignOut {} -> Empty;
}
