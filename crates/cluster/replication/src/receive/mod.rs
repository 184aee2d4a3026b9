//! The receiving side of links. `receiver` accepts each `session`, and `answer` handles single
//! requests.

pub(crate) mod answer;
mod opening;
pub(crate) mod receiver;
pub(crate) mod session;
pub(crate) mod witness;
