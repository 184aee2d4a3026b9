//! The process in which a command runs: its memory, its runtime and its log.

use anyhow::{Context, Result};
use meridian_node::config::LogFormat;
use meridian_node::logging;
use meridian_system::capacity::raise_open_files_limit;

use crate::output::Console;

/// Switches core dumps off, for a command that handles secrets.
pub(crate) fn protect_memory() {
    if let Err(error) = meridian_crypto::process::harden_process() {
        tracing::warn!(%error, "couldn't disable core dumps for this process");
    }
}

/// Runs asynchronous work to its end, with protected memory and as many open files as allowed.
pub(crate) fn block_on<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    protect_memory();
    raise_open_files_limit();
    // Each of the many threads would get huge pages of its own, which triples the memory. If the
    // kernel refuses, that is the only consequence.
    let _ = rustix::thread::disable_transparent_huge_pages(true);
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    runtime.context("starting the runtime")?.block_on(work)
}

/// Starts the log of a server, in `format` unless the command line asks for JSON.
pub(crate) fn start_log(console: Console, format: LogFormat, filter: &str) -> Result<()> {
    logging::start(if console.is_json { LogFormat::Json } else { format }, filter)
}
