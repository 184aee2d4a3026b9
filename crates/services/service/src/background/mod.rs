//! Background work of a node: due deletions and rotations, last uses of keys, key stores, events.

mod alarms;
mod deliveries;
mod divergence;
mod greetings;
mod immediate;
mod key_stores;
pub(crate) mod plans;
pub(crate) mod scheduler;
pub(crate) mod service_events;
pub(crate) mod usage;
