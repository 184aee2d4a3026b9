//! Comparisons of functions of this crate with those of the underlying libraries.

use std::hint::black_box;
use std::path::{Path, PathBuf};
use std::time::Duration;

use criterion::Criterion;

/// The comparisons of one run.
pub(crate) struct Pairs {
    criterion: Criterion,
    folder: PathBuf,
    names: Vec<String>,
}

impl Pairs {
    pub(crate) fn new() -> Self {
        let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("criterion");
        let criterion = Criterion::default()
            .warm_up_time(Duration::from_millis(300))
            .measurement_time(Duration::from_secs(1))
            .output_directory(&folder)
            .configure_from_args();
        Self { criterion, folder, names: Vec::new() }
    }

    /// Measures `bare`, a function of the fastest maintained library, and `ours`, which performs
    /// the same operation for the service.
    pub(crate) fn compare<A, B>(
        &mut self,
        name: &str,
        mut bare: impl FnMut() -> A,
        mut ours: impl FnMut() -> B,
    ) {
        let mut group = self.criterion.benchmark_group(name);
        group.bench_function("bare", |bench| bench.iter(|| black_box(bare())));
        group.bench_function("ours", |bench| bench.iter(|| black_box(ours())));
        group.finish();
        self.names.push(name.to_owned());
    }

    /// Prints the table of all comparisons. It is empty if the benchmarks run in test mode, which
    /// measures nothing.
    pub(crate) fn print(&self) {
        println!("\n| operation | bare | ours | bare / ours |\n|---|---|---|---|");
        for name in &self.names {
            if let (Some(bare), Some(ours)) = (self.mean(name, "bare"), self.mean(name, "ours")) {
                println!(
                    "| {name} | {:.1} us | {:.1} us | {:.0} % |",
                    bare / 1e3,
                    ours / 1e3,
                    100.0 * bare / ours
                );
            }
        }
    }

    /// Returns the mean time in nanoseconds from the results that Criterion has stored.
    fn mean(&self, name: &str, function: &str) -> Option<f64> {
        let file = self.folder.join(name).join(function).join("new/estimates.json");
        let estimates: serde_json::Value =
            serde_json::from_slice(&std::fs::read(file).ok()?).ok()?;
        estimates["mean"]["point_estimate"].as_f64()
    }
}
