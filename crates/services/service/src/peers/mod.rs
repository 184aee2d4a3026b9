//! Handlers for the messages of other nodes and other Regions.

mod regions;
