//! Backups and plans as text. Texts from backups are not trusted, so they are escaped.

use std::fmt::Write as _;

use meridian_backup::chain::{End, Reach};
use meridian_backup::{Header, Summary};
use meridian_model::Timestamp;
use meridian_recovery::{ChainReport, OtherBackups, Preview};
use meridian_system::time_text::{date_and_time, iso_millis};

/// Returns the description of a backup.
pub(super) fn backup(Summary { header, checksum }: &Summary) -> String {
    let Header { region, node, keys, log_index, row_format, .. } = header;
    let texts = [&header.cluster_id, &header.version, &header.root_key, &header.recovery_key];
    let [cluster, version, root_key, recovery_key] = texts.map(|text| text.escape_debug());
    let time = date_and_time(Timestamp::from_millis(header.at_ms));
    let included = if header.has_root_key { "included" } else { "not included" };
    format!(
        "Region:        {region} of cluster {cluster}\n\
         Time:          {time}, log entry {log_index}\n\
         Keys:          {keys}\n\
         Written by:    node {node}, version {version}, format {row_format}\n\
         Root key:      {root_key}, {included}\n\
         Recovery key:  {recovery_key}\n\
         Checksum:      {checksum}\n"
    )
}

/// Returns the data from which a plan starts.
pub(super) fn source(preview: &Preview) -> String {
    let mut text = match &preview.backup {
        Some(summary) => backup(summary),
        None => format!("Region:        {}\nKeys:          {}\n", preview.region, preview.keys),
    };
    text.extend(preview.chain.as_ref().map(chain));
    let OtherBackups { newer, problem } = &preview.other_backups;
    if let Some(newest) = newer.last() {
        let _ = writeln!(text, "Newer backups: {}; the newest is {newest}", newer.len());
    }
    if let Some(problem) = problem {
        let _ = writeln!(text, "Newer backups: unknown; {problem}");
    }
    if preview.approvals_needed > 0 {
        let _ = writeln!(text, "Approvals:     {} needed for a restore", preview.approvals_needed);
    }
    text
}

/// Returns how far each destination reaches, and which files could not be used.
fn chain(report: &ChainReport) -> String {
    let mut text = "Destinations:\n".to_owned();
    for Reach { place, end, problem } in &report.destinations {
        let reach = match (end, problem) {
            (_, Some(problem)) => format!("unknown, because {problem}"),
            (None, None) => "nothing".to_owned(),
            (Some(End { moment, .. }), None) => {
                let time = iso_millis(Timestamp::from_millis(moment.at_ms), "Z");
                format!("until {time}, log entry {}", moment.index)
            }
        };
        let _ = writeln!(text, "- {place}: {reach}");
    }
    if !report.problems.is_empty() {
        text.push_str("Problems:\n");
    }
    for problem in &report.problems {
        let _ = writeln!(text, "- {problem}");
    }
    text
}

/// Returns the whole plan of a restore or recovery.
pub(super) fn plan(preview: &Preview) -> String {
    let mut text = source(preview) + "\nLost changes:\n";
    for change in &preview.lost_changes {
        let _ = writeln!(text, "- {change}");
    }
    text.push_str(
        "Once the Region is running, redo the changes that you need. The status shows a risk until \
         you run `meridian region acknowledge`.\n",
    );
    text += &other_regions(preview);
    if preview.pending_deletions > 0 {
        let count = preview.pending_deletions;
        let _ = writeln!(
            text,
            "Keys scheduled for deletion in this data: {count}. None will be deleted in the next \
             30 days, so you have time to cancel any deletion that you no longer want."
        );
    }
    text
}

fn other_regions(preview: &Preview) -> String {
    let mut text = String::new();
    for region in &preview.left_out_regions {
        let _ = writeln!(
            text,
            "Warning: [[peer_regions]] doesn't list {region}, so it will be removed from the \
             cluster. To keep it, add it to the configuration first."
        );
    }
    for region in &preview.removed_regions {
        let _ = writeln!(
            text,
            "[[peer_regions]] lists {region}, but that Region was removed and won't rejoin."
        );
    }
    if let Some(plan) = &preview.resumed_plan {
        let _ = writeln!(
            text,
            "Automatic failover to {} resumes once the Region is admitted, using the failover plan \
             in this data. If you have since changed or disabled that plan, do so again.",
            plan.standby
        );
    }
    text
}

/// Returns the addresses at which a restore has looked for the other nodes. A backup has none, so
/// only the operator can tell whether they are right.
pub(super) fn asked_addresses(preview: &Preview) -> String {
    if preview.backup.is_none() || preview.expected_nodes.is_empty() {
        return String::new();
    }
    let addresses: Vec<&str> = preview.expected_nodes.values().map(String::as_str).collect();
    format!(
        "No node with data responded at {}. If the Region is still running at other addresses, \
         this restore will stop it and undo its changes since the backup.\n",
        addresses.join(", ").escape_debug()
    )
}
