//! One endpoint for all Regions: `meridian gateway`, and the ports of `meridian dev`.
//!
//! `call` finds out where a request belongs, and `delivery` sends it to a [`Node`] there. Nodes are
//! other processes (`remote`), or those of a local cluster. In clusters for tests, [`Control`]
//! serves the API of faults, and `injection` applies them to requests.
//! `recorder` keeps an `observation` of each request during a failover test. `ledger` keeps samples
//! of the data that was handed out, which `recovery` tries to open in each Region. [`Upstream`]
//! passes requests for other AWS services on to an emulator.
//!
//! Always true: a request that can change something reaches at most one node. A request to KMS
//! reaches only the Region in its signature. The gateway verifies no signature, and has no keys.

mod call;
mod control;
mod delivery;
mod handler;
mod injection;
mod ledger;
mod node;
mod observation;
mod process;
mod recorder;
mod recovery;
mod remote;
mod response_memory;
mod unserved;
mod upstream;

pub use control::Control;
pub use handler::{Gateway, Settings};
pub use node::{Condition, Node, Regions, Request, Undelivered};
pub use process::{GatewayArguments, run};
pub use upstream::{SharedService, Upstream};
