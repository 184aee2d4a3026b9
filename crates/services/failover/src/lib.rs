//! Automatic failover: the calls between the owner of a plan, its standby and its witness.
//!
//! The leader of a Region can be all three, for different plans. The rules that keep changes safe
//! are in `meridian_state::rules::plans`. This crate only decides when to ask and to propose.
//!
//! | module | content |
//! |---|---|
//! | `setup`, `status` | the requests of operators |
//! | `confirmation` | the wait of a shared change for the standby |
//! | `promotion` | an operator's promotion in a Region that its plan holds up |
//! | `owner`, `standby`, `witness` | the three parties |
//! | `node` | the state that they share on one node |
//! | `failure_detector`, `peer_status` | what a leader has heard, and what follows from it |
//! | `health`, `members` | whether a party could do its part, and the state of its nodes |
//! | `leader`, `protocol` | the work of any leader; questions and answers |
//!
//! Always true: no timer and no answer of another party can make two Regions acknowledge changes of
//! one role, except a false decision of the witness.

mod confirmation;
mod failure_detector;
mod health;
mod leader;
mod members;
mod node;
mod owner;
mod peer_status;
mod promotion;
mod protocol;
mod setup;
mod standby;
mod status;
mod witness;

pub use members::members;
pub use node::Failover;
pub use peer_status::enable_command;
pub use status::Gaps;
pub use witness::{DedicatedWitness, Witness};
