//! External key stores: the XKS proxy API ([`api`]), its [`client`], and the errors that KMS
//! clients get for each [`fault`].

pub mod api;
mod breaker;
pub mod client;
pub mod fault;
pub(crate) mod proxy;
mod responses;
