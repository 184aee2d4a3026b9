//! The report in a terminal.

use std::fmt;

use meridian_system::plural::counted;

use super::{Findings, Report, seconds, work_name};

/// Lines of the application's output that are shown after its failure.
const OUTPUT_LINES: usize = 5;
/// The longest operation name has 35 characters, but few have more than this.
const NAME_WIDTH: usize = 26;

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write_application(f)?;
        if self.findings.has_quiet_cluster() {
            writeln!(f, "\n{}", self.cluster_line())?;
        } else {
            self.write_cluster(f)?;
        }
        let Findings { checks, application, check, mistakes, remarks, .. } = &self.findings;
        remarks.iter().try_for_each(|remark| writeln!(f, "{remark}"))?;
        writeln!(f)?;
        let of_application = application.iter().filter(|it| it.failed > 0).map(|it| &it.output);
        let of_check = check.iter().filter(|it| it.failure.is_some()).map(|it| &it.output);
        for output in of_application.chain(of_check) {
            let lines: Vec<&str> = output.lines().collect();
            for line in &lines[lines.len().saturating_sub(OUTPUT_LINES)..] {
                writeln!(f, "  | {line:.400}")?;
            }
        }
        writeln!(f, "{}", self.verdict)?;
        let decisive = checks.iter().filter(|check| check.verdict() == self.result);
        let findings = decisive.filter_map(|check| {
            check.violations.first().or(check.doubts.first().map(|doubt| &doubt.finding))
        });
        findings.skip(1).try_for_each(|finding| writeln!(f, "  Also: {finding}."))?;
        for mistake in mistakes {
            writeln!(f, "  Why: {}\n  Fix: {}", mistake.finding, mistake.advice)?;
        }
        self.advice().iter().try_for_each(|advice| writeln!(f, "  To settle it: {advice}"))
    }
}

impl Report {
    fn write_application(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Findings { operations, probe, .. } = &self.findings;
        let of_probe =
            probe.iter().map(|it| ("Probe", it.longest(), [it.successes, 0, it.failures]));
        let of_operations = operations.iter().map(|it| {
            (it.operation.as_str(), it.period(), [it.successes, it.refusals, it.failures])
        });
        let rows: Vec<_> = of_probe.chain(of_operations).collect();
        let Some(longest) = rows.iter().map(|(name, ..)| name.len()).max() else { return Ok(()) };
        let width = longest.max(NAME_WIDTH);
        write!(f, "\n{:<1$}", "Your application", width + 2)?;
        writeln!(
            f,
            "{:>16}{:>12}{:>12}{:>12}",
            "longest outage", "succeeded", "refused", "failed"
        )?;
        for (name, outage, [successes, refusals, failures]) in rows {
            write!(f, "  {name:<width$}{:>16}", outage.length())?;
            writeln!(f, "{successes:>12}{refusals:>12}{failures:>12}")?;
        }
        Ok(())
    }

    fn write_cluster(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let regions = &self.findings.regions;
        let width = regions.iter().map(|region| region.len() + 2).max().unwrap_or(0).max(12);
        write!(f, "\n{:<1$}{2:>16}", "The cluster's outages", NAME_WIDTH + 2, "all Regions")?;
        regions.iter().try_for_each(|region| write!(f, "{region:>width$}"))?;
        for (work, anywhere, in_regions) in self.probe_rows() {
            write!(f, "\n  {:<NAME_WIDTH$}{:>16}", work_name(work), seconds(anywhere.ms))?;
            for rto in in_regions {
                write!(f, "{:>width$}", rto.map_or("-".to_owned(), |rto| seconds(rto.ms)))?;
            }
        }
        writeln!(f)?;
        if let Some((ms, lost)) = self.rpo_ms().zip(self.lost()) {
            let name = "Lost changes (RPO)";
            writeln!(f, "  {name:<NAME_WIDTH$}{:>16}  ({})", seconds(ms), counted(lost, "change"))?;
        }
        self.explained_losses().iter().try_for_each(|loss| writeln!(f, "    {loss}"))
    }
}
