//! The HSM agent: a process that uses one PKCS#11 token for a node.
//!
//! Modules of vendors are C libraries that need the system's libc, and that can crash or hang.
//! The node starts one agent for each token, and replaces it after a failure.
//!
//! [`protocol`] has the messages, `serving` the threads that read them, `token` the module and its
//! sessions, `keys` the operations with keys, `gcm` the ways in which tokens get an IV, and
//! `command` the command line.
//!
//! Always true: the agent gets no plaintext of a client and no key material in clear.

mod command;
mod gcm;
mod keys;
pub mod protocol;
mod serving;
mod token;

pub use command::run;
