//! `meridian bench`: measures a cluster as a client that signs its requests.
//!
//! [`throughput`] compares operations with plain HTTP responses of the same server. [`replication`]
//! measures how long a change takes to reach other Regions. Both use a running cluster, such as
//! `meridian dev`; only benchmarks with [`simulated`] links start their own.
//!
//! Always true: requests, keys and time are limited, so every run ends; and the keys of a run are
//! scheduled for deletion at its end.

mod arguments;
mod bare;
mod cases;
mod client;
mod cpu;
mod keys;
mod load;
mod machine;
mod replication;
mod report;
mod samples;
mod simulated;
#[cfg(test)]
mod test_server;
mod throughput;
mod workload;

pub use arguments::Credentials;
use clap::Subcommand;
use futures::future::LocalBoxFuture;
pub use replication::arguments::ReplicationArguments;
pub use report::{Report, Show};
pub use simulated::{SimulatedCase, SimulationArguments};
pub use throughput::ThroughputArguments;
pub use workload::Subject;

/// Commands of `meridian bench`.
#[derive(Debug, Subcommand)]
pub enum BenchCommand {
    /// Measure requests per second and latency.
    ///
    /// The results are compared with a baseline, called the floor: plain HTTP responses from the
    /// same server.
    Throughput(Box<ThroughputArguments>),
    /// Measure how long multi-Region keys and their changes take to reach other Regions.
    Replication(Box<ReplicationArguments>),
}

/// Runs a benchmark, shows the results and, with --out, writes them to a file.
///
/// # Errors
/// Returns an error if the server cannot be reached or refuses a request before the measurement.
/// Errors during the measurement are counted.
pub fn run(command: BenchCommand, show: Show<'_>) -> LocalBoxFuture<'_, anyhow::Result<Report>> {
    match command {
        BenchCommand::Throughput(arguments) => Box::pin(throughput::run(*arguments, show)),
        BenchCommand::Replication(arguments) => Box::pin(replication::run(*arguments, show)),
    }
}
