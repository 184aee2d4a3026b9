//! `meridian audit verify`

use std::fmt::Write as _;
use std::path::PathBuf;

use anyhow::{Result, bail, ensure};
use meridian_audit::verify::node_of;
use meridian_audit::witness::Comparison;
use meridian_audit::{ANCHOR_FILE, Gap, GapReport, Head, Verified};
use meridian_system::plural::counted;
use serde_json::{Value, json};

use super::witnesses::{self, NOT_CONSULTED, Outcome};
use crate::output::{Output, progress};

const CUT_OFF: &str = "Warning: the last line is incomplete. That's normal while a node is writing \
    or after it has crashed. If this is a copy of a closed file, the copy was cut off.\n";
const HAS_GAPS: &str = "the trail is broken: the node has recorded a gap";

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Directory containing the audit trail. This is `<data_dir>/audit` unless the node's
    /// configuration says otherwise.
    #[arg(long, value_name = "DIR")]
    audit_trail: PathBuf,
    /// A head (the trail's latest position and hash) printed by an earlier verification. The trail
    /// must still contain it.
    #[arg(long)]
    head: Option<Head>,
    /// If you have archived older files elsewhere, the head of those files. The trail must continue
    /// from there.
    #[arg(long, value_name = "HEAD")]
    start: Option<Head>,
    #[command(flatten)]
    witnesses: witnesses::Arguments,
}

impl Arguments {
    pub(super) fn run(self) -> Result<Output> {
        let (verified, outcome) = if self.witnesses.is_wanted() {
            self.verify_with_witnesses().map(|(verified, outcome)| (verified, Some(outcome)))?
        } else {
            (self.verify(|_| ())?, None)
        };
        let outcome = outcome.as_ref();
        let mut text = self.text(&verified, outcome.is_some_and(Outcome::has_conflicts));
        text += &outcome.map_or_else(|| NOT_CONSULTED.to_owned(), |found| found.text(&verified));
        let output = Output::new(&value(&verified, outcome), text)?;
        let gap = (!verified.gaps.is_empty()).then_some(HAS_GAPS);
        Ok(match gap.or_else(|| outcome?.error()) {
            Some(error) => output.with_error(error),
            None => output,
        })
    }

    fn verify(&self, mut visit: impl FnMut(Head)) -> Result<Verified> {
        progress("Verifying the records");
        let Self { audit_trail, start, head, .. } = self;
        // Read first, because a running node moves it forward.
        let noted = meridian_audit::noted_end(audit_trail);
        let mut differs = false;
        let verified = meridian_audit::verify_from(audit_trail, *start, *head, |line| {
            differs |=
                noted.is_some_and(|end| end.sequence == line.head.sequence && end != line.head);
            visit(line.head);
        })?;
        if let Some(end) = noted.filter(|end| differs || end.sequence > verified.head.sequence) {
            bail!(
                "the trail is broken: it ends at {} and does not contain {end}, which the node \
                 recorded in {ANCHOR_FILE}",
                verified.head
            );
        }
        Ok(verified)
    }

    fn verify_with_witnesses(&self) -> Result<(Verified, Outcome)> {
        let node = node_of(&self.audit_trail)?;
        let testimony = self.witnesses.ask(&node)?;
        let first = self.start.map_or(0, |start| start.sequence);
        let mut comparison = Comparison::new(&testimony.statements, &self.witnesses.times(), first);
        let verified = self.verify(|head| comparison.visit(head))?;
        ensure!(verified.node == node, "the trail was replaced during the verification");
        let outcome = Outcome::new(comparison.finish(&verified), &testimony);
        Ok((verified, outcome))
    }

    fn text(&self, verified: &Verified, has_conflicts: bool) -> String {
        let Verified { node, files, records, start, head, gaps, .. } = verified;
        let amount = format!("{} in {}", counted(records, "record"), counted(files, "file"));
        if let Some(last) = gaps.last() {
            let beginning = match start.sequence {
                0 => String::new(),
                before => format!("It begins after record {before}.\n"),
            };
            return format!(
                "The trail of {node} has gaps: {amount} are intact.\n{beginning}{}\
                 To verify only the later records, archive the files before {} and pass \
                 --start {}\n",
                gaps.iter().map(gap_line).collect::<String>(),
                last.file.display(),
                last.report.resumes_after
            );
        }
        if has_conflicts {
            return format!("The trail of {node} differs from what its witnesses saw.\n");
        }
        let mut text = format!(
            "The trail of {node} is unbroken: {amount}.\n\
             Head: {head} (save this, and pass it as --head later to detect truncation)\n"
        );
        if verified.unfinished_bytes > 0 {
            text += CUT_OFF;
        }
        let before = start.sequence;
        if self.start.is_some() {
            let _ =
                writeln!(text, "It continues after record {before}, where the earlier files end.");
        } else if before > 0 {
            let _ = writeln!(
                text,
                "It begins after record {before}: retention deleted the earlier files."
            );
        }
        text
    }
}

fn gap_line(gap: &Gap) -> String {
    let GapReport { resumes_after, time, cause } = &gap.report;
    let last = resumes_after.sequence;
    let loss = if gap.after < last {
        format!("Records {} to {last} are missing or damaged", gap.after + 1)
    } else {
        format!("The trail is damaged after record {last}")
    };
    format!("{loss}. At {time} the node recorded that {cause}.\n")
}

fn value(verified: &Verified, outcome: Option<&Outcome>) -> Value {
    let gaps = verified.gaps.iter().map(|Gap { after, report, .. }| {
        json!({
            "after": after,
            "resumesAfter": report.resumes_after,
            "time": report.time,
            "cause": report.cause,
        })
    });
    json!({
        "node": verified.node,
        "files": verified.files,
        "records": verified.records,
        "start": verified.start,
        "head": verified.head,
        "unfinishedBytes": verified.unfinished_bytes,
        "gaps": gaps.collect::<Value>(),
        "witnesses": outcome,
    })
}
