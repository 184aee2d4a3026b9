//! Handlers for the messages of other nodes and other Regions.

mod forwarded;
mod regions;

pub use forwarded::Forwarding;
