//! `meridian conformance`: compares any endpoint of the AWS KMS API with a table of cases.
//!
//! A case is a few requests with the responses that AWS gives to them. `cases` reads the table,
//! `template` replaces its placeholders, `compare` compares responses, and `report` writes the
//! results; they have no I/O. `runner` sends the requests through `remote`, `created` removes
//! what they have created, and `command` has the command line.
//!
//! Always true: no request is sent to another machine without a confirmation; everything that a run
//! creates is tagged, and removed at its end or listed; keys, requests and time are limited.

mod arguments;
mod cases;
mod command;
mod compare;
mod created;
mod import;
mod marks;
mod members;
mod plan;
mod reach;
mod remote;
mod report;
mod runner;
mod stop;
mod template;
#[cfg(test)]
mod test_server;

pub use arguments::{ConformanceArguments, Format};
pub use command::{Verdict, run};
