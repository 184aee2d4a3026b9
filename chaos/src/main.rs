//! `cargo chaos`: runs scenarios one after the other and reports violations.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::{Parser, ValueEnum};
use meridian_chaos::scenarios::{Options, Scenario};
use meridian_fuzz_support::Seed;
use meridian_reports::report::Report;

/// Kills, freezes and isolates nodes of a real cluster on this machine while clients send requests,
/// and checks the results that the clients got.
#[derive(Parser)]
#[command(name = "chaos", bin_name = "cargo chaos")]
struct Arguments {
    /// The scenarios to run. Default: all.
    scenarios: Vec<Scenario>,
    /// Number of faults in each scenario.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    faults: u32,
    /// Seed of all random choices.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The `meridian` binary. Default: the one in the folder of this program.
    #[arg(long)]
    binary: Option<PathBuf>,
    /// File for the reports as JSON.
    #[arg(long)]
    json: Option<PathBuf>,
    /// Folder for the reports as HTML, JSON and JUnit XML, in one subfolder for each scenario.
    #[arg(long, value_name = "FOLDER")]
    out: Option<PathBuf>,
    /// Prints the additional binaries that the scenarios need, and runs nothing.
    #[arg(long, hide = true)]
    list_binaries: bool,
}

fn main() -> ExitCode {
    match run(Arguments::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("chaos: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Runs the chosen scenarios. Returns whether all runs are free of violations.
#[tokio::main]
async fn run(arguments: Arguments) -> Result<bool> {
    let chosen = if arguments.scenarios.is_empty() {
        Scenario::value_variants()
    } else {
        &arguments.scenarios
    };
    if arguments.list_binaries {
        let further =
            chosen.iter().filter_map(|scenario| scenario.additional_binary()?.to_possible_value());
        further.for_each(|binary| println!("{}", binary.get_name()));
        return Ok(true);
    }
    let binary = arguments.binary.map_or_else(default_binary, Ok)?;
    let options = Options {
        binary,
        faults: arguments.faults,
        seed: Seed::new(arguments.seed),
        settings: Vec::new(),
    };
    let mut reports: Vec<Report> = Vec::new();
    let mut skipped: Vec<String> = Vec::new();
    for scenario in chosen {
        if let Some(blocker) = scenario.skip_reason()? {
            skipped.push(format!("SKIPPED: {} did not run: {blocker}", scenario.name()));
            continue;
        }
        let report = scenario.run(&options).await.with_context(|| scenario.name())?;
        println!("{}", report.summary());
        if let Some(folder) = &arguments.out {
            report.write(&folder.join(scenario.name()))?;
        }
        reports.push(report);
    }
    for line in &skipped {
        println!("{line}");
    }
    if let Some(path) = arguments.json {
        std::fs::write(&path, serde_json::to_vec_pretty(&reports)?)
            .with_context(|| format!("writing {}", path.display()))?;
    }
    Ok(reports.iter().all(|report| report.passed))
}

fn default_binary() -> Result<PathBuf> {
    Ok(std::env::current_exe().context("finding this program")?.with_file_name("meridian"))
}
