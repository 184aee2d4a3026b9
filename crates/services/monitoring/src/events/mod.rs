//! Events in the form of EventBridge, and the rules that pass them to topics.

mod event;
mod router;
pub(crate) mod rules;
pub(crate) mod targets;

pub(crate) use event::Event;
pub use router::{ApiCallRules, Router};
