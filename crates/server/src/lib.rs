//! The server for clients: sockets, TLS, HTTP, and the protocols of KMS, STS and IAM.
//!
//! A [`Listener`] accepts connections for a [`Gateway`]. The gateway has the signature of a request
//! verified, finds the [`Endpoint`] of the Region that the request is signed for, decodes the
//! request and sends the response. This crate decides nothing about keys or callers. No other crate
//! handles HTTP from clients; replication and Raft have servers of their own.
//!
//! Always true: every queue, request head, body, connection and wait has a limit (see [`Limits`]).
//! All limits except that of the shutdown apply before a request is authenticated.

mod activity;
mod addresses;
mod answer;
mod body;
mod cors;
mod endpoint;
mod gateway;
mod handler;
mod header_names;
mod health;
pub mod limits;
mod listener;
mod query;
mod threads;
pub mod tls;

pub use cors::AllowedPages;
pub use endpoint::{Endpoint, NodeReadiness};
pub use gateway::{Gateway, SharedVerifier};
pub use handler::Protocol;
pub use limits::Limits;
pub use listener::Listener;
pub use threads::ConnectionThreads;
