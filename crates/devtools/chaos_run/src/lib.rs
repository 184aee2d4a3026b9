//! `meridian chaos`: runs a scenario of faults against a cluster, and reports what happened to its
//! own probes and to the application of a user.
//!
//! `scenario`, `limits` and `built_in` are about the files of scenarios, and `arguments` adapts
//! them to the command line. `run` prepares a run, and `course` carries it out with `cluster`,
//! `steps`, `takeovers`, `probes`, `application`, `jobs` and `programs`. `verdict` judges the
//! application.
//!
//! Always true: a run whose fault had no effect doesn't pass. Faults and programs end with the run,
//! or soon after it was killed. Memory grows with the duration only, not with the application's
//! requests or output.

mod application;
mod arguments;
mod built_in;
mod cluster;
mod course;
mod jobs;
mod limits;
mod probes;
mod programs;
mod run;
mod scenario;
mod steps;
mod takeovers;
mod verdict;

pub use arguments::RunArguments;
pub use built_in::{automatic_text, built_in_scenarios, scenario_text};
pub use programs::guard;
pub use run::run;

/// Receives the progress of a run, line by line.
pub type Show<'a> = &'a dyn Fn(&str);
