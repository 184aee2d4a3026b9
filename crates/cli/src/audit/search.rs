//! `meridian audit search`

use std::collections::BTreeMap;
use std::fmt::Write as _;

use anyhow::{Context as _, Result, ensure};
use meridian_api_types::admin::{AuditPage, SearchAudit};
use meridian_audit::search::{Counts, Filter, GapPeriod, Tally, Term};
use meridian_model::{AccountId, Clock as _, Timestamp};
use meridian_system::SystemClock;
use meridian_system::time_text::{iso_seconds, parse_moment};
use serde_json::{Value, json};

use crate::connection::RegionConnection;
use crate::output::{Counter, Output, Table};

/// Records that are asked for at once.
const PAGE: usize = 500;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Only calls that used or changed this key (key ID, ARN or alias).
    #[arg(long)]
    key: Option<String>,
    /// Only calls made by this principal. Pass a user, role or session ARN, or a user or session
    /// name.
    #[arg(long)]
    principal: Option<String>,
    /// Only calls signed with this access key.
    #[arg(long, value_name = "ID")]
    access_key: Option<String>,
    /// Only calls to this operation, such as Decrypt.
    #[arg(long, value_name = "NAME")]
    operation: Option<String>,
    /// Only calls that failed. Add an error code to narrow the search to that error.
    #[arg(long, value_name = "CODE", num_args = 0..=1, default_missing_value = "")]
    error: Option<String>,
    /// Only the call with this request ID.
    #[arg(long, value_name = "ID")]
    request_id: Option<String>,
    /// Only records for this account.
    #[arg(long)]
    account: Option<AccountId>,
    /// Start of the time range: an age such as 1h or 30d, a date, or a timestamp such as
    /// 2026-01-31T12:00:00Z.
    #[arg(long, value_name = "TIME", value_parser = moment)]
    since: Option<Timestamp>,
    /// End of the time range. A date without a time means 00:00 UTC on that day.
    #[arg(long, value_name = "TIME", value_parser = moment)]
    until: Option<Timestamp>,
    /// Only calls that change something, such as CreateKey or DeleteAccessKey.
    #[arg(long)]
    changes: bool,
    /// Include actions by operators and nodes.
    #[arg(long)]
    internal: bool,
    /// Count the calls by principal and operation instead of listing every record.
    #[arg(long, conflicts_with = "limit")]
    summary: bool,
    /// Maximum number of records to show.
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    #[arg(value_name = "N")]
    limit: u32,
    #[command(flatten)]
    place: RegionConnection,
}

pub(super) fn moment(text: &str) -> Result<Timestamp, String> {
    parse_moment(text, SystemClock.now())
}

/// The result of all pages.
#[derive(Default)]
struct Findings {
    records: Vec<(u64, Value)>,
    counts: Counts,
    missing: BTreeMap<u64, String>,
    gaps: BTreeMap<u64, GapPeriod>,
    has_more: bool,
    is_key_unknown: bool,
    last_use: Option<(String, Timestamp)>,
}

impl Arguments {
    fn filter(&self) -> Filter {
        let error =
            |code: String| if code.is_empty() { Term::Failed } else { Term::ErrorCode(code) };
        let operation = |name: String| {
            let name = name.trim_start_matches("kms:").to_owned();
            let known = meridian_model::Operation::ALL
                .iter()
                .find(|it| it.name().eq_ignore_ascii_case(&name));
            Term::EventName(known.map_or(name, |known| known.name().to_owned()))
        };
        let terms = [
            self.key.clone().map(Term::Key),
            self.principal.clone().map(Term::Principal),
            self.access_key.clone().map(Term::AccessKeyId),
            self.operation.clone().map(operation),
            self.error.clone().map(error),
            self.request_id.clone().map(Term::RequestId),
            self.changes.then_some(Term::ReadOnly(false)),
        ];
        Filter {
            account: self.account,
            since: self.since,
            until: self.until,
            terms: terms.into_iter().flatten().collect(),
            includes_internal: self.internal,
        }
    }

    pub(super) async fn run(self) -> Result<Output> {
        ensure!(
            self.since.zip(self.until).is_none_or(|(since, until)| since <= until),
            "--since is after --until"
        );
        let found = self.search().await?;
        let (mut value, mut text) = if self.summary { summary(&found) } else { records(&found) };
        let is_empty = found.records.is_empty() && found.counts.tallies().is_empty();
        let is_complete = found.missing.is_empty() && found.gaps.is_empty();
        if is_empty && !is_complete {
            "Nothing was found in the records that could be searched.\n".clone_into(&mut text);
        } else if is_empty {
            "No records match.\n".clone_into(&mut text);
            if [&self.principal, &self.operation, &self.error].iter().any(|it| it.is_some()) {
                text.push_str(
                    "Names must match exactly. To see which names occur, use --summary without \
                     these filters.\n",
                );
            }
        }
        if found.has_more {
            text.push_str("There may be more records. Raise --limit, or use --summary.\n");
        }
        if found.is_key_unknown {
            text.push_str(
                "The key doesn't exist in this Region. It may have been deleted, or be in another \
                 Region.\n",
            );
        }
        value["missingNodes"] = json!(found.missing);
        if let Some((operation, at)) = &found.last_use {
            let time = iso_seconds(*at);
            let _ = writeln!(
                text,
                "The key was last used for {operation} at {time}. This is tracked even if the \
                 audit record is lost."
            );
            value["lastUse"] = json!({"operation": operation, "time": time});
        }
        value["isKeyUnknown"] = found.is_key_unknown.into();
        value["gaps"] = found.gaps.iter().map(|(node, gap)| gap_json(*node, *gap)).collect();
        let output = Output::new(&value, text)?;
        let mut message = String::new();
        for (node, reason) in &found.missing {
            let _ = write!(message, "; node {node} is missing: {reason}");
        }
        for (node, gap) in &found.gaps {
            let _ = write!(message, "; node {node} has lost audit records {gap}");
        }
        if let Some(end) = found.gaps.values().map(|gap| gap.before).max() {
            let _ = write!(
                message,
                ". That happens when a node gets a new disk or leaves the Region, when its \
                 trail is full, or when its files are deleted. Pass --since {} to search only \
                 the time after that",
                iso_seconds(end)
            );
        }
        Ok(if message.is_empty() {
            output
        } else {
            output.with_error(&format!("the result is incomplete{message}"))
        })
    }

    async fn search(&self) -> Result<Findings> {
        let mut found = Findings::default();
        let mut positions = None;
        let mut counter = Counter::new();
        loop {
            let limit = PAGE.min(self.limit as usize - found.records.len());
            let search =
                SearchAudit { filter: self.filter(), positions, limit, is_count: self.summary };
            let page: AuditPage = self.place.call(search).await?;
            if self.summary {
                let too_old = "this node is too old to count calls; ask one that was upgraded";
                found.counts.add(page.counts.context(too_old)?);
            }
            for (node, record) in page.records {
                let parsed = meridian_audit::parse_record(record.as_bytes());
                found.records.push((node, parsed.unwrap_or(Value::String(record))));
            }
            found.missing.extend(page.missing);
            found.gaps.extend(page.gaps);
            found.is_key_unknown = page.is_key_unknown;
            found.last_use = page.last_use;
            found.has_more = !page.positions.is_empty();
            if !found.has_more || found.records.len() >= self.limit as usize {
                return Ok(found);
            }
            positions = Some(page.positions);
            counter.report(|| format!("Found {} records so far", found.count()));
        }
    }
}

impl Findings {
    fn count(&self) -> u64 {
        let counted: u64 = self.counts.tallies().values().map(|tally| tally.count).sum();
        counted + self.records.len() as u64
    }
}

fn gap_json(node: u64, gap: GapPeriod) -> Value {
    json!({"node": node, "after": gap.after.map(iso_seconds), "before": iso_seconds(gap.before)})
}

/// Returns a text of a record without the characters that control a terminal.
fn cell(value: &Value) -> String {
    printable(value.as_str())
}

fn printable(text: Option<&str>) -> String {
    text.map_or_else(|| "-".to_owned(), |text| text.replace(char::is_control, " "))
}

fn principal(record: &Value) -> String {
    let names = ["arn", "invokedBy", "principalId"].map(|name| &record["userIdentity"][name]);
    cell(names.into_iter().find(|name| name.is_string()).unwrap_or(&Value::Null))
}

fn records(found: &Findings) -> (Value, String) {
    let mut table = Table::new(["TIME", "OPERATION", "PRINCIPAL", "SOURCE", "KEY", "ERROR"]);
    for (_, record) in &found.records {
        let resource = cell(&record["resources"][0]["ARN"]);
        table.add([
            cell(&record["eventTime"]),
            cell(&record["eventName"]),
            principal(record),
            cell(&record["sourceIPAddress"]),
            resource.split_once(":key/").map_or("-", |(_, key_id)| key_id).to_owned(),
            cell(&record["errorCode"]),
        ]);
    }
    let records: Vec<_> =
        found.records.iter().map(|(node, it)| json!({"node": node, "record": it})).collect();
    (json!({"records": records, "hasMore": found.has_more}), table.to_string())
}

fn summary(found: &Findings) -> (Value, String) {
    let mut table = Table::new(["PRINCIPAL", "OPERATION", "ERROR", "CALLS", "LAST"]);
    let mut calls = Vec::new();
    for (call, Tally { count, last }) in found.counts.tallies() {
        let principal = printable(call.principal.as_deref());
        let operation = printable(Some(&call.operation));
        let error = printable(call.error.as_deref());
        let last = iso_seconds(*last);
        table.add([
            principal.clone(),
            operation.clone(),
            error.clone(),
            count.to_string(),
            last.clone(),
        ]);
        let error = Some(error).filter(|_| call.error.is_some());
        calls.push(json!({"principal": principal, "operation": operation, "error": error, "count": count, "last": last}));
    }
    (json!({"calls": calls}), table.to_string())
}
