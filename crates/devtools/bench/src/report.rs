//! Formats of results: an aligned table as text, a JSON document, and an HTML page.

use std::fmt;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use maud::{Markup, html};
use meridian_faults::api::build;
use meridian_model::Clock;
use meridian_reports::render::{Cell, Page, Tone, card, table};
use meridian_system::SystemClock;
use meridian_system::private_files::ownership::{check_report_file, write_report};
use meridian_system::time_text::iso_seconds;
use serde::Serialize;

use super::machine::Machine;

/// Receives the text of the results, part by part.
pub type Show<'a> = &'a dyn Fn(&str);

/// The result of a benchmark.
#[derive(Debug)]
pub struct Report {
    /// All parameters and results.
    pub json: String,
    /// The reason why the run counts as failed.
    pub failure: Option<&'static str>,
}

/// Report of one run.
#[derive(Serialize)]
pub(super) struct Document<'a, P, R> {
    benchmark: &'static str,
    version: &'static str,
    build: String,
    date: String,
    machine: Machine,
    parameters: &'a P,
    results: &'a R,
}

impl<'a, P: Serialize, R: Serialize> Document<'a, P, R> {
    pub(super) fn new(benchmark: &'static str, parameters: &'a P, results: &'a R) -> Self {
        let date = iso_seconds(SystemClock.now());
        Self {
            benchmark,
            version: env!("CARGO_PKG_VERSION"),
            build: build(),
            date,
            machine: Machine::this(),
            parameters,
            results,
        }
    }

    /// Returns the lines above the table.
    pub(super) fn heading(&self) -> String {
        let Machine { cpu, cores, kernel } = &self.machine;
        format!(
            "meridian bench {}, version {}, {}\n{cpu}, {cores} cores, Linux {kernel}",
            self.benchmark, self.build, self.date
        )
    }

    /// Writes an HTML page with this result to `file`, which may contain an earlier page.
    pub(super) fn write_page(
        &self,
        file: &Path,
        description: &str,
        verdict: (Tone, String),
        content: Markup,
    ) -> Result<()> {
        let page = Page {
            title: format!("Benchmark: {}", self.benchmark),
            description: description.to_owned(),
            facts: self.heading().lines().map(str::to_owned).collect(),
            verdict,
            content,
        };
        Ok(write_report(file, &page.render(), REPORT_SIGNS)?)
    }

    /// Returns the document as JSON, and writes it to `file`, which may contain an earlier report.
    pub(super) fn finish(&self, file: Option<&Path>) -> Result<Report> {
        let json = serde_json::to_string_pretty(self).context("writing the report as JSON")?;
        if let Some(file) = file {
            write_report(file, &format!("{json}\n"), REPORT_SIGNS)?;
        }
        Ok(Report { json, failure: None })
    }
}

/// What the JSON document, the page and the chart of a benchmark contain.
pub(super) const REPORT_SIGNS: &[&str] =
    &["{\n  \"benchmark\": \"", " · Meridian</title>", ">Lag between Regions: "];

/// A table with aligned columns: the first one to the left, all others to the right.
pub(super) struct Table {
    rows: Vec<Vec<String>>,
}

impl Table {
    pub(super) fn new<const N: usize>(titles: [&str; N]) -> Self {
        Self { rows: vec![titles.map(str::to_owned).to_vec()] }
    }

    /// Adds a row, which must have one cell per title.
    pub(super) fn row(&mut self, cells: Vec<String>) {
        debug_assert_eq!(cells.len(), self.rows[0].len(), "one cell per title");
        self.rows.push(cells);
    }

    /// Returns the table as HTML, with remarks below it.
    pub(super) fn card(&self, title: &str, note: &str, remarks: &[String]) -> Markup {
        let cell = |(at, text): (usize, &String)| {
            if at == 0 { Cell::text(text) } else { Cell::number(text) }
        };
        let rows: Vec<Vec<Cell>> =
            self.rows[1..].iter().map(|row| row.iter().enumerate().map(cell).collect()).collect();
        let content = html! {
            (table(&self.rows[0], &rows))
            @for remark in remarks { p.muted { (remark) } }
        };
        card(title, note, &content)
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let width = |column: usize| {
            self.rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0)
        };
        let widths: Vec<usize> = (0..self.rows[0].len()).map(width).collect();
        for row in &self.rows {
            for (at, (cell, width)) in row.iter().zip(&widths).enumerate() {
                match at {
                    0 => write!(f, "{cell:<width$}")?,
                    _ => write!(f, "  {cell:>width$}")?,
                }
            }
            writeln!(f)?;
        }
        Ok(())
    }
}

/// Checks before a long run that its reports have a place, and replace only earlier reports.
pub(super) fn check_files<const N: usize>(files: [Option<&Path>; N]) -> Result<()> {
    for file in files.into_iter().flatten() {
        let has_folder = file.parent().is_some_and(|it| it.as_os_str().is_empty() || it.is_dir());
        ensure!(
            has_folder && !file.is_dir(),
            "can't write to {}: expected a file in an existing directory",
            file.display()
        );
        check_report_file(file, REPORT_SIGNS)?;
    }
    Ok(())
}

/// Cell text for a missing value.
pub(super) const NONE: &str = "-";

/// Formats milliseconds with three decimals.
pub(super) fn millis(duration: Duration) -> String {
    format!("{:.3}", duration.as_secs_f64() * 1e3)
}

/// Formats milliseconds with one decimal, which is all that polling can tell.
pub(super) fn rounded_millis(duration: Duration) -> String {
    format!("{:.1}", duration.as_secs_f64() * 1e3)
}

/// Formats a share as a percentage.
pub(super) fn percent(share: f64) -> String {
    format!("{:.1} %", share * 100.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_aligned() {
        let mut table = Table::new(["operation", "µs"]);
        table.row(vec!["Encrypt".to_owned(), "12345".to_owned()]);
        table.row(vec!["GET /healthz".to_owned(), "1".to_owned()]);
        assert_eq!(
            table.to_string(),
            "operation        µs\nEncrypt       12345\nGET /healthz      1\n"
        );
    }

    #[test]
    fn numbers_for_people() {
        assert_eq!(millis(Duration::from_nanos(1_234_567)), "1.235");
        assert_eq!(percent(0.5), "50.0 %");
    }

    #[test]
    fn the_document_says_where_and_how() {
        let document = Document::new("test", &[1], &["result"]);
        let json = serde_json::to_value(&document).expect("JSON");
        assert_eq!((&json["benchmark"], &json["parameters"][0]), (&"test".into(), &1.into()));
        assert_eq!(json["version"], env!("CARGO_PKG_VERSION"));
        assert!(json["machine"]["cores"].as_u64() > Some(0));
        assert!(document.heading().contains("bench test"));
    }
}
