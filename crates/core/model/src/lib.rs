//! Types of the API: identifiers, enums, errors, and the request and response shapes of the 56
//! operations.
//!
//! All names and limits come from the public AWS KMS API model, version 2014-11-01. This crate has
//! no I/O, no clock and no randomness; code that needs the time gets a [`clock::Clock`].

pub mod blob;
pub mod call;
pub mod clock;
pub mod entities;
pub mod enums;
pub mod error;
pub mod ids;
pub mod key_stores;
pub mod nodes;
pub mod operation;
mod refusals;
mod route;
pub mod shapes;
pub mod time;
mod wire;

pub use blob::{Blob, SecretBlob, SecretString};
pub use call::{KmsRequest, Request, Response};
pub use clock::Clock;
pub use entities::{
    AccessKeyId, EntityKind, EntityName, EntityPath, OrganizationPath, PolicyArn, PolicyTarget,
    UniqueId, Unit,
};
pub use enums::*;
pub use error::{ErrorCode, ServiceError};
pub use ids::{
    AccountId, AliasName, GrantId, KeyArn, KeyId, KeyMaterialId, ParseIdError, Partition, Region,
};
pub use key_stores::KeyStoreId;
pub use nodes::{NodeId, NodeName};
pub use operation::Operation;
pub use route::Route;
pub use shapes::*;
pub use time::Timestamp;
