//! The sending side of links. `sender` runs one `session` after the other, and `maintenance` beside
//! them. `set_lag` tells what is not acknowledged yet, and `ask` sends single requests.

pub(crate) mod acquaintance;
pub(crate) mod ask;
pub(crate) mod greeting;
mod handshake;
pub(crate) mod maintenance;
pub(crate) mod membership;
pub(crate) mod offline;
mod packing;
mod redial;
pub(crate) mod sender;
pub(crate) mod session;
mod session_end;
pub(crate) mod set_lag;
