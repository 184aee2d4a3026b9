//! The server for clients: sockets, TLS, HTTP, and the protocols of its services.
//!
//! A [`Listener`] accepts connections for a [`Handler`]. The [`Api`] is one: it has the signature
//! of a request verified, finds the [`Endpoint`] of the Region that the request is signed for,
//! decodes the request and sends the response. This crate decides nothing about keys or callers.
//! Replication and Raft have servers of their own.
//!
//! Always true: every queue, request head, body, connection and wait has a limit (see [`Limits`]).
//! All limits except that of the shutdown apply before a request is authenticated.

mod activity;
mod addresses;
mod admission;
pub mod answer;
mod api;
pub mod body;
mod connection;
pub mod cors;
mod delegation;
mod drills;
mod endpoint;
mod handler;
mod header_names;
pub mod health;
mod landing;
pub mod limits;
mod listener;
mod monitoring;
pub mod other_services;
mod query;
pub mod relay;
mod reload;
mod seats;
mod streams;
mod threads;
pub mod tls;
mod trust;
pub mod unread;
mod web_pages;

pub use api::{Api, SharedVerifier, is_about_faults, is_call, is_query};
pub use connection::Connection;
pub use drills::LATE_GRANTS;
pub use endpoint::{Endpoint, FailoverReadiness, NodeReadiness};
pub use handler::{Handler, Protocol};
pub use landing::is_typed_address;
pub use limits::Limits;
pub use listener::Listener;
pub use reload::reload_on_hangup;
pub use threads::ConnectionThreads;
pub use trust::{CLIENT_HEADER, Client, GatewayAddress, TrustedGateways};
pub use web_pages::{AllowedPages, is_local};
