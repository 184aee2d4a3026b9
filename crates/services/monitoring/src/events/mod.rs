//! Events in the form of EventBridge, and the rules that pass them to topics.

mod compiled;
mod event;
mod kinds;
mod router;
pub(crate) mod rules;
pub(crate) mod targets;

pub use compiled::RuleCache;
pub(crate) use event::ALARM_STATE_CHANGE;
pub use event::Event;
pub use router::Router;
