//! Log lines on standard error. They never contain key material or plaintext: secrets have no
//! printable form.

use std::io::IsTerminal;

use anyhow::{Context, Result};
use tracing_subscriber::EnvFilter;

use crate::config::LogFormat;

/// Default log filter of a node. openraft is off, because it reports every call to an unreachable
/// peer, ten times per second, and its own end as an error. This crate and `meridian_consensus` log
/// its important events.
pub(crate) const NODE_FILTER: &str = "info,openraft=off";

/// Log filter of a local cluster. It omits the warning about root keys in files, which are normal
/// for development, and messages that would appear once for each node and link.
pub const DEV_FILTER: &str = concat!(
    "warn,meridian=info,meridian_storage::vault=error,openraft=off,",
    "meridian_service::admin=warn,meridian_replication::link::log=warn"
);

/// Starts logging for the process; `RUST_LOG` replaces `filter`.
///
/// # Errors
/// Returns an error if the filter is invalid.
pub fn start(format: LogFormat, filter: &str) -> Result<()> {
    let directives = std::env::var("RUST_LOG").unwrap_or_else(|_| filter.to_owned());
    let filter =
        EnvFilter::try_new(&directives).with_context(|| format!("log filter {directives:?}"))?;
    let is_terminal = std::io::stderr().is_terminal(); // no colours in files
    let lines = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_ansi(is_terminal)
        .with_writer(std::io::stderr)
        // By default, lines that cannot be written are reported on standard error, which panics if
        // it is closed.
        .log_internal_errors(false);
    match format {
        LogFormat::Text => lines.init(),
        LogFormat::Json => lines.json().init(),
    }
    Ok(())
}
