//! Tests with clusters inside the test process. The tests control the network between the nodes and
//! the clock.

mod ciphertexts;
mod consistency;
mod freshness;
mod iam;
mod identities;
mod imports;
mod key_policies;
mod key_states;
mod last_copies;
mod last_usage;
mod lifetimes;
mod multi_region;
mod offers;
mod permissions;
mod primary_region;
mod private_endpoints;
mod replaced_leader;
mod revoked_permissions;
mod rotation;
mod secrets;
mod stolen_credentials;
