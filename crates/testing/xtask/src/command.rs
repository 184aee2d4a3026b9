//! Runs other programs, always in the root of the repository and without standard input. Errors
//! contain the command.
//!
//! Output goes directly to the terminal, or line by line through [`tee`] if a step has to read it
//! as well.

use std::ffi::OsStr;
use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Command, Stdio};
use std::sync::mpsc::{SyncSender, sync_channel};

use anyhow::{Context, Result, bail};

use crate::workspace;

/// Returns a command that starts in the root of the repository, without standard input.
pub(crate) fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.current_dir(workspace::root()).stdin(Stdio::null());
    command
}

/// Returns a command for the same Cargo that runs this task.
pub(crate) fn cargo() -> Command {
    command(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
}

/// Returns the same command in a network of its own, which has only a loopback interface. Returns
/// `None` if this machine or user cannot make one.
pub(crate) fn in_own_network(original: &Command) -> Option<Command> {
    let unshare = || {
        let mut unshare = command("unshare");
        let script = r#"PATH=$PATH:/usr/sbin ip link set lo up && exec "$@""#;
        unshare.args(["--net", "--map-root-user", "sh", "-c", script, "sh"]);
        unshare
    };
    if !succeeds_silently(unshare().arg("true")) {
        return None;
    }
    let mut isolated = unshare();
    isolated.arg(original.get_program()).args(original.get_args());
    for (name, value) in original.get_envs() {
        match value {
            Some(value) => isolated.env(name, value),
            None => isolated.env_remove(name),
        };
    }
    Some(isolated)
}

/// Runs a command with its output on the terminal. Returns whether it succeeded.
pub(crate) fn succeeds(command: &mut Command) -> Result<bool> {
    let status =
        command.status().with_context(|| format!("cannot start {}", format_command(command)))?;
    Ok(status.success())
}

/// Runs a command and shows its output only if it fails, which is an error.
pub(crate) fn succeeds_quietly(command: &mut Command) -> Result<()> {
    let output =
        command.output().with_context(|| format!("cannot start {}", format_command(command)))?;
    if !output.status.success() {
        print!(
            "{}{}",
            String::from_utf8_lossy(&output.stdout),
            String::from_utf8_lossy(&output.stderr)
        );
        bail!("{} failed", format_command(command));
    }
    Ok(())
}

/// Returns whether a command can be started and succeeds. Discards its output.
pub(crate) fn succeeds_silently(command: &mut Command) -> bool {
    command
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status()
        .is_ok_and(|status| status.success())
}

/// Runs a command and returns its standard output. Its standard error goes to the terminal.
pub(crate) fn output_of(command: &mut Command) -> Result<String> {
    let output = command
        .stderr(Stdio::inherit())
        .output()
        .with_context(|| format!("cannot start {}", format_command(command)))?;
    anyhow::ensure!(output.status.success(), "{} failed", format_command(command));
    String::from_utf8(output.stdout)
        .with_context(|| format!("{} did not write UTF-8", format_command(command)))
}

/// Runs a command with its output on the terminal, and also calls `each` for each line. Returns
/// whether it succeeded.
pub(crate) fn tee(command: &mut Command, mut each: impl FnMut(&str)) -> Result<bool> {
    let mut child = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .with_context(|| format!("cannot start {}", format_command(command)))?;
    // Bounded, so that the program waits for a slow terminal, as it would without the pipe.
    let (lines, received) = sync_channel::<String>(LINES_IN_FLIGHT);
    forward(child.stdout.take().expect("standard output is piped"), lines.clone());
    forward(child.stderr.take().expect("standard error is piped"), lines);
    for line in received {
        // A closed terminal must not stop the check, because the exit code is still needed.
        let _ = writeln!(std::io::stdout(), "{line}");
        each(&line);
    }
    Ok(child
        .wait()
        .with_context(|| format!("cannot wait for {}", format_command(command)))?
        .success())
}

fn forward(stream: impl Read + Send + 'static, lines: SyncSender<String>) {
    std::thread::spawn(move || {
        let mut reader = BufReader::new(stream);
        let mut line = Vec::new();
        while reader.read_until(b'\n', &mut line).is_ok_and(|read| read > 0) {
            let text = String::from_utf8_lossy(&line).trim_end_matches(['\n', '\r']).to_owned();
            line.clear();
            if lines.send(text).is_err() {
                return;
            }
        }
    });
}

fn format_command(command: &Command) -> String {
    let program = command.get_program().to_string_lossy();
    let arguments = command.get_args().map(|argument| argument.to_string_lossy());
    std::iter::once(program).chain(arguments).collect::<Vec<_>>().join(" ")
}

const LINES_IN_FLIGHT: usize = 256;
