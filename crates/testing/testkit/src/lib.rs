//! Clusters that run inside a test process, with real nodes, real Raft and real files. The test
//! controls time, the network and crashes.
//!
//! | module | contents |
//! |---|---|
//! | [`cluster`] | a cluster that starts from one seed; its nodes can be stopped, killed, wiped and restarted |
//! | [`waiting`] | functions that wait for a leader or for a state |
//! | [`network_faults`], [`place`] | faults of the network between nodes: lost, delayed and held messages; parts of a cluster |
//! | [`client`] | typed requests to a node or a Region, without HTTP |
//! | [`signing`] | requests signed by any caller that a test defines |
//! | [`identities`] | users and roles, and their policies |
//! | [`imports`] | import of key material, from the side of the client |
//! | [`http_endpoint`] | an HTTP listener for a Region, for real clients |
//! | [`trails`] | the records of the audit trails |
//! | [`simulation`] | a simulation of the protocol between Regions, without a cluster |
//! | [`data_files`], [`plaintext_secrets`] | a search for secrets in all files on disk |
//!
//! Always true: a function that fails panics and names the expected result, because only tests use
//! this crate; nothing waits by sleeping; every wait ends after [`WAIT_MAX`].

#[cfg(feature = "clusters")]
pub mod client;
#[cfg(feature = "clusters")]
pub mod cluster;
#[cfg(feature = "clusters")]
pub mod data_files;
#[cfg(feature = "clusters")]
pub mod http_endpoint;
#[cfg(feature = "clusters")]
pub mod identities;
#[cfg(feature = "clusters")]
pub mod imports;
#[cfg(feature = "clusters")]
pub mod network_faults;
#[cfg(feature = "clusters")]
pub mod place;
#[cfg(feature = "clusters")]
pub mod plaintext_secrets;
#[cfg(feature = "clusters")]
pub mod signing;
pub mod simulation;
#[cfg(feature = "clusters")]
pub mod trails;
#[cfg(feature = "clusters")]
pub mod waiting;

#[cfg(feature = "clusters")]
pub use client::{Client, account};
#[cfg(feature = "clusters")]
pub use cluster::{Cluster, ClusterBuilder};
#[cfg(feature = "clusters")]
pub use data_files::{Occurrence, Pattern};
#[cfg(feature = "clusters")]
pub use http_endpoint::HttpEndpoint;
pub use meridian_fuzz_support::Seed;
#[cfg(feature = "clusters")]
pub use network_faults::NetworkFaults;
#[cfg(feature = "clusters")]
pub use place::{Place, node, region};
#[cfg(feature = "clusters")]
pub use plaintext_secrets::PlaintextSecrets;
#[cfg(feature = "clusters")]
pub use waiting::WAIT_MAX;
