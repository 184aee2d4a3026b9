//! `cargo benchmark`: runs a script `tests/benchmarks/benchmark_NAME.py` with the optimized binary and
//! the programs that it needs.

use std::ffi::OsString;
use std::path::PathBuf;

use anyhow::{Context, Result};
use clap::ValueEnum;

use crate::platform::Platform;
use crate::tools::{self, Tool};
use crate::{command, image, python, workspace};

/// The benchmark and its arguments.
#[derive(clap::Args)]
pub(crate) struct Options {
    benchmark: Benchmark,
    /// Measures this binary instead of a new optimized build.
    #[arg(long, value_name = "PATH")]
    binary: Option<PathBuf>,
    /// Arguments of the benchmark; `-- --help` lists them.
    #[arg(last = true)]
    arguments: Vec<OsString>,
}

#[derive(Clone, Copy, ValueEnum)]
enum Benchmark {
    /// Meridian beside the transit engine of Vault, on three nodes each.
    Vault,
    /// Rates and latencies of `meridian dev`, and its use of an idle machine.
    Requests,
    /// Elections under full load, with a slow network and disks that stall.
    Elections,
    /// The gateway beside HAProxy.
    Gateway,
    /// The evaluation of alarms, and Encrypt beside that of another binary.
    Monitoring,
    /// The first page of the console, its search, and Encrypt while it is open.
    Console,
    /// Encrypt and alarms beside an account that does its worst, and the cost of monitoring.
    Neighbours,
    /// Every operation, console page and operator command as a multiple of its yardstick, worst first.
    Wide,
}

impl Benchmark {
    const fn script(self) -> &'static str {
        match self {
            Self::Vault => "tests/benchmarks/benchmark_vault.py",
            Self::Requests => "tests/benchmarks/benchmark_requests.py",
            Self::Elections => "tests/benchmarks/benchmark_elections.py",
            Self::Gateway => "tests/benchmarks/benchmark_gateway.py",
            Self::Monitoring => "tests/benchmarks/benchmark_monitoring.py",
            Self::Console => "tests/benchmarks/benchmark_console.py",
            Self::Neighbours => "tests/benchmarks/benchmark_neighbours.py",
            Self::Wide => "tests/benchmarks/benchmark_wide.py",
        }
    }

    const fn tools(self) -> &'static [Tool] {
        match self {
            Self::Vault | Self::Wide => &[tools::WRK, tools::VAULT],
            Self::Requests | Self::Monitoring | Self::Console | Self::Neighbours => &[tools::WRK],
            Self::Elections => &[tools::WRK, tools::STRACE],
            Self::Gateway => &[tools::WRK, tools::HAPROXY],
        }
    }
}

/// Runs the benchmark. Returns whether it has succeeded.
pub(crate) fn run(options: &Options) -> Result<bool> {
    let binary = if let Some(path) = &options.binary {
        let path = std::path::absolute(path)?;
        let version = command::output_of(command::command(&path).arg("--version"));
        print!("{}", version.context("--binary must be the program `meridian`")?);
        path
    } else {
        println!("building the optimized binary");
        image::optimized_binary(&Platform::Host)?
    };
    for tool in options.benchmark.tools() {
        tool.path()?;
    }
    let mut script = python::tool("python")?;
    script.arg("-u").arg(options.benchmark.script()).args(&options.arguments);
    script.env("PYTHONPATH", workspace::root().join(python::SUPPORT));
    python::cache_bytecode(&mut script);
    command::succeeds(script.env("MERIDIAN_BIN", binary).envs(tools::variables()?))
}
