//! `meridian chaos`

use std::collections::BTreeMap;

use anyhow::Result;
use clap::Subcommand;
use meridian_chaos_run::{RunArguments, automatic_text, built_in_scenarios, scenario_text};
use meridian_node::node::Termination;
use meridian_reports::checks::Verdict;
use meridian_reports::report::PAGE_FILE;
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::output::{Console, Output, Table};

/// Exit code of a run that has failed.
const FAILED: u8 = 1;
/// Exit code of a run whose observations allow two readings.
const INCONCLUSIVE: u8 = 3;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a failure scenario against your application and write a report.
    ///
    /// The command exits with 0 if the test has passed, with 1 if it has failed, and with 3 if it
    /// is inconclusive. The report then says what would settle it, which is usually --probe or
    /// --check.
    Run(Box<RunArguments>),
    /// List the built-in scenarios.
    List,
    /// Print a built-in scenario, which you can use as a template for your own.
    Show {
        /// Scenario name.
        scenario: String,
        /// Random seed used to generate the `random` scenario.
        #[arg(long = "random-seed", value_name = "N", default_value_t = 1)]
        seed: u64,
        /// Print the variant for clusters with automatic failover.
        #[arg(long)]
        failover: bool,
    },
    /// Kill the programs of a run when standard input is closed.
    #[command(hide = true)]
    Guard,
}

impl Command {
    pub(crate) async fn run(self, console: Console) -> Result<Output> {
        match self {
            Self::Run(arguments) => run(&arguments, console).await,
            Self::List => list(),
            Self::Show { scenario, seed, failover } => {
                let automatic = automatic_text(&scenario).filter(|_| failover).map(str::to_owned);
                let text = automatic.map_or_else(|| scenario_text(&scenario, seed), Ok)?;
                Output::new(&json!({"toml": text}), text)
            }
            Self::Guard => meridian_chaos_run::guard().await.map(|()| Output::none()),
        }
    }
}

async fn run(arguments: &RunArguments, console: Console) -> Result<Output> {
    let mut termination = Termination::listen()?;
    let mut hangup = signal(SignalKind::hangup())?; // the terminal was closed
    let interrupt = CancellationToken::new();
    let interrupted = interrupt.clone();
    let _watch = AbortOnDropHandle::new(tokio::spawn(async move {
        tokio::select! {
        () = termination.requested() => {}
        _ = hangup.recv() => {}
        }
        interrupted.cancel();
    }));
    let report = meridian_chaos_run::run(arguments, &|text| console.note(text), &interrupt).await?;
    let text = format!("{report}Report: {}\n", arguments.out.join(PAGE_FILE).display());
    let output = Output::new(&report, text)?;
    Ok(match report.result {
        Verdict::Passed => output,
        Verdict::Inconclusive => output.with_exit_code(INCONCLUSIVE),
        Verdict::Failed => output.with_exit_code(FAILED),
    })
}

fn list() -> Result<Output> {
    let scenarios = built_in_scenarios();
    let mut table = Table::new(["SCENARIO", "DESCRIPTION"]);
    for (name, description) in &scenarios {
        table.add([(*name).to_owned(), description.clone()]);
    }
    Output::new(&BTreeMap::from_iter(scenarios), table.to_string())
}
