//! The command: everything before the first request and after the last one.

use std::io::{IsTerminal, Write};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use futures::future::LocalBoxFuture;
use meridian_client::LastingConnection;
use meridian_system::private_files::ownership::{check_report_file, write_report};
use meridian_system::shown_text::printable;
use meridian_system::text_file;
use serde_json::{Value, json};
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use crate::arguments::{ConformanceArguments, Format, Target, targets};
use crate::cases::{self, Case};
use crate::created::{Inventory, leftovers};
use crate::plan;
use crate::reach::{Decision, Permissions, Reach, decide, reach};
use crate::remote::Remote;
use crate::report::{Known, Report};
use crate::runner::{Limits, Runner};
use crate::stop::Stop;

/// Shortest time between two requests to another machine. AWS allows five CreateKey requests per
/// second.
const INTERVAL_OF_OTHERS: Duration = Duration::from_millis(250);
/// Time for which a response may be out of date, on this machine and on others.
const SETTLING: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(10));
/// Time limit for the removal of everything that a run has created.
const CLEANING_MAX: Duration = Duration::from_mins(15);

/// The result of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// All responses are as expected.
    AsExpected,
    /// Some responses differ.
    Differences,
}

/// Runs the command.
///
/// # Errors
/// If an argument is invalid, the endpoint cannot be used, the run ended early, or something that
/// it created is left.
#[must_use]
pub fn run(arguments: ConformanceArguments) -> LocalBoxFuture<'static, Result<Verdict>> {
    Box::pin(execute(arguments))
}

async fn execute(arguments: ConformanceArguments) -> Result<Verdict> {
    if let Some(file) = arguments.out.as_ref().filter(|_| !arguments.list) {
        check_report_file(file, RESULT_SIGNS)?;
    }
    let cases = if arguments.clean { Vec::new() } else { chosen_cases(&arguments)? };
    if arguments.list {
        let names = cases.iter().map(|case| format!("{}: {}\n", case.topic, case.name));
        let value = cases.iter().map(|case| json!({"topic": case.topic, "name": case.name}));
        print_either(&arguments, &names.collect::<String>(), &value.collect())?;
        return Ok(Verdict::AsExpected);
    }
    let known = arguments.known.as_deref().map(read_known).transpose()?.unwrap_or_default();
    let environment = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    let mut targets = targets(&arguments, &environment)?;
    let has_other_region = targets.len() > 1;
    let runs = |case: &&Case| has_other_region || !case.needs_other_region();
    let planned = plan::keys(&cases.iter().filter(runs).cloned().collect::<Vec<_>>());
    let max = arguments.max_keys;
    ensure!(planned <= max, "the cases create {planned} keys, and --max-keys is {max}");
    let place = allow(&arguments, &mut targets, planned).await?;
    let [first, second] = [CancellationToken::new(), CancellationToken::new()];
    listen_for_signals(first.clone(), second.clone())?;
    let cleaning = || Stop::after(CLEANING_MAX, second.clone());
    let endpoint = targets[0].url.clone();
    let remotes = remotes(targets, place);
    if arguments.clean {
        return clean(&arguments, remotes, &cleaning()).await;
    }
    let stop = Stop::after(arguments.max_time, first);
    let limits = limits(&arguments, place);
    let mut report = check(endpoint, remotes, cases, &known, limits, stop, cleaning).await?;
    if arguments.only.is_some() {
        report.gone.clear();
    }
    let text = match arguments.format {
        Format::Text => report.text(),
        Format::Json => format!("{:#}\n", report.json()),
        Format::Markdown => report.markdown(),
    };
    print(&arguments, &text)?;
    if let Some(reason) = &report.ended_early {
        bail!("not all cases were run: {reason}");
    }
    let left = report.left.len();
    ensure!(left == 0, "{left} keys or aliases could not be removed: {}", report.left.join("; "));
    Ok(if report.is_as_expected() { Verdict::AsExpected } else { Verdict::Differences })
}

/// Runs all cases, and removes what they have created.
async fn check(
    endpoint: String,
    remotes: Vec<Remote>,
    cases: Vec<Case>,
    known: &Known,
    limits: Limits,
    stop: Stop,
    cleaning: impl Fn() -> Stop,
) -> Result<Report> {
    let region = remotes[0].region.to_string();
    let count = cases.len();
    let shows_progress = std::io::stderr().is_terminal();
    let progress = |number: usize| {
        if shows_progress {
            // a closed terminal does not end the run
            let _ = write!(std::io::stderr(), "\r{number} of {count} cases\r");
        }
    };
    let mut runner = Runner::new(remotes, limits, stop);
    let begun = runner.begin().await;
    let (outcomes, ended_early) = match &begun {
        Ok(()) => runner.run(&cases, progress).await,
        Err(_) => (Vec::new(), None),
    };
    let left = runner.clean(&cleaning()).await;
    begun?;
    let (results, gone) = Report::results(cases, outcomes, known);
    Ok(Report { endpoint, region, results, gone, ended_early, left })
}

async fn clean(
    arguments: &ConformanceArguments,
    mut remotes: Vec<Remote>,
    stop: &Stop,
) -> Result<Verdict> {
    let mut found = Inventory::default();
    for remote in &mut remotes {
        found.extend(leftovers(remote, stop).await?);
    }
    let count = found.len();
    let left = found.remove_all(&mut remotes, stop).await;
    ensure!(left.is_empty(), "could not be removed: {}", left.join("; "));
    let text = format!("{count} keys and aliases from earlier runs were removed.\n");
    print_either(arguments, &text, &json!({"removed": count}))?;
    Ok(Verdict::AsExpected)
}

fn chosen_cases(arguments: &ConformanceArguments) -> Result<Vec<Case>> {
    let mut cases = cases::built_in()?;
    for file in &arguments.cases {
        let name = file.display().to_string();
        let text =
            text_file::read(file, FILE_MEBIBYTES_MAX).with_context(|| format!("reading {name}"))?;
        cases::merge(&mut cases, cases::parse(&name, &text)?)?;
    }
    if let Some(only) = &arguments.only {
        let only = only.to_lowercase();
        cases
            .retain(|case| format!("{}: {}", case.topic, case.name).to_lowercase().contains(&only));
    }
    ensure!(!cases.is_empty(), "no case matches --only");
    Ok(cases)
}

/// Far more than all built-in cases take.
const FILE_MEBIBYTES_MAX: u64 = 64;

fn read_known(file: &Path) -> Result<Known> {
    let text = text_file::read(file, FILE_MEBIBYTES_MAX)
        .with_context(|| format!("reading {}", file.display()))?;
    serde_json::from_str(&text)
        .with_context(|| format!("{} is not an object with names and reasons", file.display()))
}

/// Looks the addresses up, and asks before anything is sent to another machine.
async fn allow(
    arguments: &ConformanceArguments,
    targets: &mut [Target],
    keys: usize,
) -> Result<Reach> {
    let permissions = Permissions {
        is_confirmed: arguments.consent.yes,
        allows_plain_http: arguments.consent.allow_plain_http,
        has_terminal: std::io::stdin().is_terminal(),
    };
    let mut place = Reach::ThisMachine;
    let mut must_ask = false;
    for target in targets.iter_mut() {
        let found = reach(target.endpoint.resolve().await?);
        if found == Reach::Others {
            place = found;
        }
        match decide(found, target.endpoint.is_tls(), permissions) {
            Decision::Begin => {}
            Decision::Ask => must_ask = true,
            Decision::Refuse(reason) => bail!("{}: {reason}", target.url),
        }
    }
    if place == Reach::Others {
        let plan = if arguments.clean {
            "It reads all keys in the account there, and schedules those from earlier runs for \
             deletion."
                .to_owned()
        } else {
            format!(
                "It creates up to {keys} KMS keys there, with aliases and grants, and schedules \
                 the keys for deletion in 7 days. AWS charges for keys and for requests."
            )
        };
        let url = &targets[0].url;
        writeln!(std::io::stderr(), "The endpoint {url} is on another machine. {plan}")?;
    }
    if must_ask {
        write!(std::io::stderr(), "Continue? Answer yes or no: ")?;
        let mut answer = String::new();
        std::io::stdin().read_line(&mut answer).context("reading the answer")?;
        ensure!(answer.trim().eq_ignore_ascii_case("yes"), "nothing was sent");
    }
    Ok(place)
}

fn limits(arguments: &ConformanceArguments, place: Reach) -> Limits {
    let settling = if place == Reach::ThisMachine { SETTLING.0 } else { SETTLING.1 };
    Limits { settling, keys: arguments.max_keys }
}

fn remotes(targets: Vec<Target>, place: Reach) -> Vec<Remote> {
    let interval = if place == Reach::ThisMachine { Duration::ZERO } else { INTERVAL_OF_OTHERS };
    let remote = |target: Target| {
        let connection = LastingConnection::new(target.endpoint);
        Remote::new(target.region, target.signer, connection, interval)
    };
    targets.into_iter().map(remote).collect()
}

/// The first signal ends the run, the second one the removal of what it has created.
fn listen_for_signals(first: CancellationToken, second: CancellationToken) -> Result<()> {
    let mut interrupt = signal(SignalKind::interrupt()).context("listening for signals")?;
    let mut terminate = signal(SignalKind::terminate()).context("listening for signals")?;
    tokio::spawn(async move {
        for (token, text) in [
            (first, "Removing what was created; interrupt again to stop immediately."),
            (second, "Stopping; run `meridian conformance --clean` to remove the rest."),
        ] {
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
            }
            token.cancel();
            let _ = writeln!(std::io::stderr(), "\n{text}"); // the terminal may be closed
        }
    });
    Ok(())
}

/// What the results contain in each format, to tell them from a file of the user's.
const RESULT_SIGNS: &[&str] = &[
    "as on AWS known differences",
    "| as on AWS | known differences |",
    "\"knownDifferencesThatAreGone\"",
    "keys and aliases from earlier runs were removed",
    "{\n  \"removed\": ",
];

/// Prints a result that has no form in Markdown.
fn print_either(arguments: &ConformanceArguments, text: &str, value: &Value) -> Result<()> {
    match arguments.format {
        Format::Text | Format::Markdown => print(arguments, text),
        Format::Json => print(arguments, &format!("{value:#}\n")),
    }
}

fn print(arguments: &ConformanceArguments, text: &str) -> Result<()> {
    let text = printable(text); // it quotes the server
    match &arguments.out {
        Some(file) => Ok(write_report(file, &text, RESULT_SIGNS)?),
        None => std::io::stdout().write_all(text.as_bytes()).context("writing the results"),
    }
}
