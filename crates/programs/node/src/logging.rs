//! Log lines on standard error. They never contain key material or plaintext: secrets have no
//! printable form.

use std::fmt;
use std::io::IsTerminal;

use anyhow::{Context, Result};
use meridian_system::shown_text::printable_line;
use tracing::field::Field;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::field::MakeExt as _;
use tracing_subscriber::fmt::format::{Writer, debug_fn};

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
        LogFormat::Text => lines.fmt_fields(debug_fn(write_field).delimited(" ")).init(),
        LogFormat::Json => lines.json().init(),
    }
    Ok(())
}

/// A value can quote a client or another server, which must not be able to forge a line.
fn write_field(line: &mut Writer<'_>, field: &Field, value: &dyn fmt::Debug) -> fmt::Result {
    if field.name() != "message" {
        write!(line, "{field}=")?;
    }
    line.write_str(&printable_line(&format!("{value:?}")))
}
