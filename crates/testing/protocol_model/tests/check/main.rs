//! Checks the properties of the model in all orders of events within given bounds.

mod failover;
mod ownership;
