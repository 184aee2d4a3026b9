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
//! | [`data_files`], [`plaintext_secrets`] | a search for secrets in all files on disk |
//!
//! Always true: a function that fails panics and names the expected result, because only tests use
//! this crate; nothing waits by sleeping; every wait ends after [`WAIT_MAX`].

pub mod client;
pub mod cluster;
pub mod data_files;
pub mod http_endpoint;
pub mod identities;
pub mod imports;
pub mod network_faults;
pub mod place;
pub mod plaintext_secrets;
pub mod signing;
pub mod trails;
pub mod waiting;

pub use client::{Client, account};
pub use cluster::{Cluster, ClusterBuilder};
pub use data_files::{Occurrence, Pattern};
pub use http_endpoint::HttpEndpoint;
pub use meridian_fuzz_support::Seed;
pub use network_faults::NetworkFaults;
pub use place::{Place, node, region};
pub use plaintext_secrets::PlaintextSecrets;
pub use waiting::WAIT_MAX;
