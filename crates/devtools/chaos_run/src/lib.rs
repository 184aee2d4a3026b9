//! `meridian chaos`: runs a scenario of faults against a cluster, and reports what happened to its
//! own probes and to the application of a user.
//!
//! `scenario`, `limits` and `built_in` are about the files of scenarios. `run` has the course of a
//! run, for which it uses `cluster`, `steps`, `takeovers`, `probes`, `application` and `programs`.
//! `verdict` judges the application.
//!
//! Always true: a run whose fault had no effect fails. Faults and programs end with the run, or
//! soon after it was killed. Memory grows with the duration only, not with the application's
//! requests or output.

mod application;
mod built_in;

mod cluster;

mod limits;
mod probes;
mod programs;

mod run;
mod scenario;
mod steps;
mod takeovers;
mod verdict;

pub use built_in::{automatic_text, built_in_scenarios, scenario_text};
pub use programs::guard;
pub use run::{RunArguments, run};

/// Receives the progress of a run, line by line.
pub type Show<'a> = &'a dyn Fn(&str);
