//! `meridian policy`: checks stored policies, and simulates decisions with a running Region or with
//! the data of a stopped node.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use clap::{Args, Subcommand};
use meridian_api_types::admin::{
    KeyInPolicy, Listed, RefusedPolicy, Simulated, SimulatedDecision, Simulation, calls,
};
use meridian_model::{Clock, Partition, Region};
use meridian_service::simulate;
use meridian_storage::NodeStorage;
use meridian_system::{SystemClock, text_file};

use crate::connection::RegionConnection;
use crate::exit_code::answer;
use crate::output::Output;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Show whether a request would be allowed, and why.
    ///
    /// The output lists the statements and grants that apply, and explains why the others don't.
    /// The command exits with 3 if the request is denied.
    Simulate(Box<SimulateArguments>),
    /// Look for problems in stored policies.
    ///
    /// This lists policies that would be rejected if you submitted them today, actions that don't
    /// exist, condition keys that never have a value, and keys whose policy nobody can change. The
    /// command exits with 3 if it finds any.
    Check(RegionConnection),
    /// Restore the default key policy on a key that everyone is locked out of. Requires approval.
    Reset {
        /// Key ID.
        key_id: String,
        #[command(flatten)]
        place: RegionConnection,
    },
}

#[derive(Debug, Args)]
pub(crate) struct SimulateArguments {
    /// Read from a stopped node's data directory, or a copy of it, instead of asking a running
    /// node.
    #[arg(long, conflicts_with_all = ["socket", "connect"], requires = "region")]
    #[arg(value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// AWS partition that the Region belongs to. Used with --data-dir.
    #[arg(long, default_value_t = Partition::Aws, requires = "data_dir")]
    partition: Partition,
    /// ARN of the user, role or account root that makes the request, such as
    /// arn:aws:iam::111122223333:user/alice.
    #[arg(long, value_name = "ARN")]
    principal: String,
    /// Action to test, such as kms:Decrypt.
    #[arg(long)]
    action: String,
    /// Key ID, key ARN, alias name or alias ARN. Omit it for actions that don't apply to a key.
    #[arg(long)]
    key_id: Option<String>,
    /// Alias name, such as alias/payments, for actions that apply to an alias.
    #[arg(long)]
    alias: Option<String>,
    /// ID of the grant to retire, when testing kms:RetireGrant.
    #[arg(long, value_name = "ID")]
    grant: Option<String>,
    /// File containing the policy of the private endpoint that the request goes through.
    #[arg(long, value_name = "FILE")]
    endpoint_policy: Option<PathBuf>,
    /// Condition key and value, such as kms:EncryptionContext:app=web. Can be repeated. To give a
    /// key several values, repeat the key.
    #[arg(long = "context", value_name = "KEY=VALUE", value_parser = parse_pair)]
    context: Vec<(String, String)>,
    /// Exit with code 3 if the request is denied, which is the default.
    #[arg(long = "fail-if-denied")]
    _fail_if_denied: bool,
    #[command(flatten)]
    place: RegionConnection,
}

fn parse_pair(text: &str) -> Result<(String, String), String> {
    let pair = text.split_once('=').filter(|(key, _)| key.contains(':'));
    let (key, value) =
        pair.ok_or_else(|| "must be KEY=VALUE, such as aws:SourceIp=192.0.2.1".to_owned())?;
    Ok((key.to_owned(), value.to_owned()))
}

impl Command {
    pub(crate) async fn run(self) -> Result<Output> {
        match self {
            Self::Simulate(arguments) => run_simulation(*arguments).await,
            Self::Reset { key_id, place } => {
                let value = serde_json::json!({"keyId": key_id});
                place.call(calls::ResetKeyPolicy { key_id }).await?;
                Output::new(
                    &value,
                    "The key now has the default key policy, which leaves access decisions to IAM \
                     policies.\n",
                )
            }
            Self::Check(place) => check(&place).await,
        }
    }
}

async fn check(place: &RegionConnection) -> Result<Output> {
    let check = place.call(calls::CheckPolicies).await?;
    let mut text = format!(
        "Policies checked: {}. Policies that would be rejected today: {}.\n",
        check.checked, check.refused
    );
    text.extend(check.listed.iter().map(problem_line));
    if check.listed.len() < check.refused {
        let _ = writeln!(text, "... and {} more", check.refused - check.listed.len());
    }
    if !check.unknown_actions.is_empty() {
        let _ = writeln!(text, "Actions that don't exist: {}", check.unknown_actions.count);
        text.extend(check.unknown_actions.first.iter().map(problem_line));
    }
    text += &keys_text("Condition keys that never have a value", &check.without_value);
    text += &keys_text("Condition keys that had no value in 0.2.0", &check.newly_evaluated);
    if !check.locked_out.is_empty() {
        let _ = writeln!(
            text,
            "Keys whose policy nobody can change, unless a condition allows it: {}. Repair them \
             with `meridian policy reset`:\n\
             {}",
            check.locked_out.count,
            check.locked_out.first.join("\n")
        );
    }
    Ok(answer(Output::new(&check, text)?, !check.has_problems()))
}

fn problem_line(RefusedPolicy { resource, name, problem }: &RefusedPolicy) -> String {
    let problem = problem.replace(char::is_control, " ");
    format!("{}: {problem}\n", policy_name(resource, name.as_deref()))
}

fn policy_name(resource: &str, name: Option<&str>) -> String {
    name.map_or_else(|| resource.to_owned(), |name| format!("{resource} {name}"))
}

fn keys_text(title: &str, keys: &Listed<KeyInPolicy>) -> String {
    if keys.is_empty() {
        return String::new();
    }
    let mut text = format!("{title}: {}\n", keys.count);
    for KeyInPolicy { resource, name, statement, key, problem } in &keys.first {
        let policy = policy_name(resource, name.as_deref());
        let problem = problem.as_deref().unwrap_or("is evaluated");
        let _ = writeln!(text, "{policy}, statement {statement}: {} {problem}", key.escape_debug());
    }
    text
}

async fn run_simulation(arguments: SimulateArguments) -> Result<Output> {
    let simulated = simulated(arguments).await?;
    let output = Output::new(&simulated, text(&simulated))?;
    Ok(answer(output, simulated.allowed))
}

async fn simulated(arguments: SimulateArguments) -> Result<Simulated> {
    let SimulateArguments {
        place,
        data_dir,
        partition,
        principal,
        action,
        key_id: key,
        alias,
        grant,
        ..
    } = arguments;
    let mut values: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (key, value) in arguments.context {
        values.entry(key).or_default().push(value);
    }
    let endpoint_policy = arguments
        .endpoint_policy
        .map(|file| {
            text_file::read(&file, 1)
                .with_context(|| format!("reading the endpoint policy in {}", file.display()))
        })
        .transpose()?;
    let simulation =
        Simulation { principal, action, key, alias, grant, endpoint_policy, context: values };
    match (data_dir, place.region.clone()) {
        (Some(folder), Some(region)) => from_data(folder, region, partition, &simulation).await,
        _ => place.call(calls::Simulate(simulation)).await,
    }
}

async fn from_data(
    data_dir: PathBuf,
    region: Region,
    partition: Partition,
    simulation: &Simulation,
) -> Result<Simulated> {
    let folder = data_dir.clone();
    let mut storage =
        tokio::task::spawn_blocking(move || NodeStorage::open(&folder, &region, partition))
            .await
            .context("reading the node's data")?
            .with_context(|| format!("reading the node's data in {}", data_dir.display()))?;
    let state = storage.newest_state().await;
    storage.handle.close(true).await;
    let state = Arc::new(state.context("reading the node's Raft log")?);
    Ok(simulate(&state, simulation, SystemClock.now())?)
}

/// Formats the decisions as text, with permissions that are also needed in other Regions.
fn text(simulated: &Simulated) -> String {
    let mut text: String = simulated.decisions.iter().map(decision).collect();
    if let Some(elsewhere) = &simulated.elsewhere {
        let _ = writeln!(text, "also needed: {elsewhere}");
    }
    for warning in &simulated.warnings {
        let _ = writeln!(text, "warning: {warning}");
    }
    text
}

fn decision(decision: &SimulatedDecision) -> String {
    let mut text = match &decision.message {
        None => format!("allowed on {}\n", decision.resource),
        Some(message) => format!("denied: {message}\n"),
    };
    for statement in &decision.statements {
        let mark = if statement.applies { "applies" } else { "-" };
        let sid = statement.sid.as_deref().map(|sid| format!(" {sid:?}")).unwrap_or_default();
        let _ = writeln!(
            text,
            "{mark:<8} {:<5} {}, statement {}{sid}: {}",
            statement.effect, statement.policy, statement.statement, statement.reason
        );
    }
    for grant in &decision.grants {
        let mark = if grant.applies { "applies" } else { "-" };
        let name = grant.name.as_deref().map(|name| format!(" {name:?}")).unwrap_or_default();
        let _ = writeln!(text, "{mark:<8} grant {}{name}: {}", grant.grant_id, grant.reason);
    }
    text
}

#[cfg(test)]
mod tests {
    use meridian_api_types::admin::{SimulatedGrant, SimulatedStatement};

    use super::*;

    #[test]
    fn pairs_of_the_command_line() {
        let pair = |text: &str| parse_pair(text).ok();
        assert_eq!(
            pair("kms:EncryptionContext:a=b=c"),
            Some(("kms:EncryptionContext:a".to_owned(), "b=c".to_owned()))
        );
        assert_eq!(pair("aws:SourceIp"), None);
        assert_eq!(pair("SourceIp=1"), None);
    }

    #[test]
    fn a_report_for_people() {
        let statement = SimulatedStatement {
            policy: "key policy".to_owned(),
            statement: 1,
            sid: Some("s".to_owned()),
            effect: "Allow".to_owned(),
            applies: false,
            reason: "is about other actions".to_owned(),
        };
        let grant = SimulatedGrant {
            grant_id: "00".repeat(32),
            name: None,
            applies: true,
            reason: "allows".to_owned(),
        };
        let on_key = SimulatedDecision {
            resource: "arn".to_owned(),
            allowed: true,
            message: None,
            statements: vec![statement],
            grants: vec![grant],
        };
        let elsewhere = Some("kms:CreateKey elsewhere".to_owned());
        let simulated =
            Simulated { allowed: true, decisions: vec![on_key], elsewhere, warnings: Vec::new() };
        let expected = format!(
            "allowed on arn\n-        Allow key policy, statement 1 \"s\": is about other actions\n\
             applies  grant {}: allows\nalso needed: kms:CreateKey elsewhere\n",
            "00".repeat(32)
        );
        assert_eq!(text(&simulated), expected);
    }
}
