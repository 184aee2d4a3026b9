//! Project tasks: `cargo verify` (checks and tests), `cargo image` (the container image), `cargo
//! simulate` (the simulation of Regions, with any number of seeds), `cargo chaos` (faults in
//! clusters of real processes), `cargo clients` (unmodified client programs), `cargo benchmark`,
//! `cargo packages`, `cargo site` and `cargo make-release`.
//!
//! Tasks check and build. None of them changes a file of the repository; all output is below
//! `target/`, or in the [`cache`].

mod alerts;
mod benchmark;
mod cache;
mod chaos;
mod clients;
mod command;
mod counts;
mod dependency_order;
mod hsm_agent;
mod image;
mod layers;
mod metadata;
mod notices;
mod packages;
mod platform;
mod python;
mod release;
mod simulate;
mod site;
mod tools;
mod verify;
mod workspace;

use clap::{Parser, Subcommand};

/// Project tasks of Meridian.
#[derive(Parser)]
#[command(name = "xtask", bin_name = "cargo")]
struct Arguments {
    #[command(subcommand)]
    task: Task,
}

#[derive(Subcommand)]
enum Task {
    /// Runs the checks of the project, and lists the failed ones at the end.
    Verify(verify::Options),
    /// Builds the static binary and a container image with it. Pulls no other image.
    Image(image::Options),
    /// Simulates the protocol between Regions, each run from one seed. Shows the steps of the first
    /// run that fails.
    Simulate(simulate::Options),
    /// Kills, freezes and isolates nodes of real clusters while clients send requests, and checks
    /// the results that the clients got.
    Chaos(chaos::Options),
    /// Tests unmodified client programs against a local cluster.
    Clients(clients::Options),
    /// Measures the optimized binary.
    Benchmark(benchmark::Options),
    /// Builds the agent for PKCS#11 modules, and puts it beside the binary of `cargo dev`.
    HsmAgent,
    /// Builds the archive, Debian package, wheel, image and SBOM in target/packages.
    Packages,
    /// Builds the documentation site in target/site/html, and checks its links.
    Site,
    /// Builds the packages for x86-64 and arm64, the Helm chart and the site, and lists their
    /// checksums.
    MakeRelease,
}

fn run(task: Task) -> anyhow::Result<bool> {
    match task {
        Task::Verify(options) => verify::run(&options),
        Task::Image(options) => image::build(&options).map(|()| true),
        Task::Simulate(options) => simulate::run(&options),
        Task::Chaos(options) => chaos::run(&options),
        Task::Clients(options) => clients::run(&options),
        Task::Benchmark(options) => benchmark::run(&options),
        Task::Packages => packages::run(&platform::Platform::Host).map(|_| true),
        Task::Site => site::build().map(|_| true),
        Task::MakeRelease => release::run().map(|()| true),
        Task::HsmAgent => hsm_agent::run().map(|()| true),
    }
}

fn main() -> std::process::ExitCode {
    let result = match std::env::var_os(chaos::dynamic::OUTPUT) {
        Some(output) => chaos::dynamic::compile(&output),
        None => run(Arguments::parse().task),
    };
    match result {
        Ok(true) => std::process::ExitCode::SUCCESS,
        Ok(false) => std::process::ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error:#}");
            std::process::ExitCode::FAILURE
        }
    }
}
