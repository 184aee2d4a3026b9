//! One client program: its folder, and how its test runs.
//!
//! The test gets none of the environment variables of the caller except `PATH`, so that it cannot
//! use credentials or settings of the developer.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context, Result};

use super::Outcome;
use super::cluster::Cluster;
use super::refusing_proxy::RefusingProxy;
use crate::{command, python, workspace};

/// A folder of `tests/clients`.
pub(super) struct Program {
    pub(super) name: String,
    pub(super) folder: PathBuf,
    /// The file `test.*`. Its extension decides how it runs.
    test: PathBuf,
}

/// Returns all programs, in the order of their names.
pub(super) fn all() -> Result<Vec<Program>> {
    let root = workspace::root().join("tests/clients");
    let mut programs = Vec::new();
    for entry in fs::read_dir(&root).with_context(|| root.display().to_string())? {
        let folder = entry?.path();
        if folder.is_dir() {
            programs.push(Program::of_folder(folder)?);
        }
    }
    programs.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(programs)
}

impl Program {
    fn of_folder(folder: PathBuf) -> Result<Self> {
        let test = LAUNCHERS
            .map(|(extension, _)| folder.join("test").with_extension(extension))
            .into_iter()
            .find(|path| path.exists())
            .with_context(|| format!("{} has no test", folder.display()))?;
        let name = folder.file_name().unwrap_or_default().to_string_lossy().into_owned();
        Ok(Self { name, folder, test })
    }

    /// Returns the folder of the installed packages and of all files that the program writes.
    pub(super) fn output(&self) -> PathBuf {
        workspace::target().join("clients").join(&self.name)
    }

    /// Runs the test as the root user of `account`.
    pub(super) fn test(
        &self,
        cluster: &Cluster,
        proxy: &RefusingProxy,
        account: u64,
    ) -> Result<Outcome> {
        let log = self.output().join("log");
        let mut command = self.command()?;
        command.envs(cluster.variables()).envs(proxy.variables());
        command.env("AWS_ACCESS_KEY_ID", account.to_string());
        let file = File::create(&log).with_context(|| log.display().to_string())?;
        command.stdout(file.try_clone()?).stderr(file);
        let code = command.status().context("cannot start `timeout` of GNU coreutils")?.code();
        let hosts = proxy.take_requested();
        let output = fs::read(&log).with_context(|| log.display().to_string())?;
        let output = String::from_utf8_lossy(&output);
        let outcome = match code {
            Some(CODE_SKIPPED) => {
                Outcome::Skipped(output.lines().last().unwrap_or_default().to_owned())
            }
            Some(CODE_LATE) => Outcome::Failed(format!("not finished after {SECONDS_MAX} s")),
            Some(0) if hosts.is_empty() => Outcome::Passed,
            Some(0) => Outcome::Failed("requests to other hosts".to_owned()),
            _ => Outcome::Failed(format!("log: {}", log.display())),
        };
        if matches!(outcome, Outcome::Failed(_)) {
            println!("{}", last_lines(&output));
            for host in hosts {
                println!("The program asked for {host}.");
            }
        }
        Ok(outcome)
    }

    /// Returns the command for the test, in an empty folder.
    fn command(&self) -> Result<Command> {
        let work = self.output().join("work");
        if work.exists() {
            fs::remove_dir_all(&work).with_context(|| work.display().to_string())?;
        }
        let home = self.output().join("home");
        for folder in [&work, &home] {
            fs::create_dir_all(folder).with_context(|| folder.display().to_string())?;
        }
        let tools = ["venv/bin", "conda/bin"].map(|folder| self.output().join(folder));
        let path = std::env::var_os("PATH").unwrap_or_default();
        let path = std::env::join_paths(tools.into_iter().chain(std::env::split_paths(&path)));
        let extension = self.test.extension().unwrap_or_default();
        let launcher = LAUNCHERS.iter().find(|(of, _)| extension == *of);
        let (_, launcher) = launcher.context("a test without a launcher")?;
        // Ends the test and all programs that it has started.
        let mut command = command::command("timeout");
        command.arg("--kill-after=10").arg(SECONDS_MAX.to_string()).args(*launcher).arg(&self.test);
        command.current_dir(&work).stdin(Stdio::null()).env_clear();
        command.env("PATH", path?).env("HOME", home).envs(SETTINGS);
        let modules = ["tests/clients", python::SUPPORT].map(|it| workspace::root().join(it));
        command.env("PYTHONPATH", std::env::join_paths(modules)?);
        python::cache_bytecode(&mut command);
        Ok(command)
    }
}

/// Returns the end of the output of a failed test.
fn last_lines(output: &str) -> String {
    let lines: Vec<&str> = output.lines().collect();
    lines[lines.len().saturating_sub(LINES_MAX)..].join("\n")
}

/// The command that runs a test, by the extension of its file.
const LAUNCHERS: [(&str, &[&str]); 4] = [
    ("py", &["python"]),
    ("yml", &["ansible-playbook"]),
    ("go", &["go", "run"]),
    ("rb", &["ruby"]),
];

/// Settings of the programs. Go finds only the libraries of Debian's packages.
const SETTINGS: [(&str, &str); 9] = [
    ("LANG", "C.UTF-8"),
    ("PYTHONUNBUFFERED", "1"),
    ("AWS_CONFIG_FILE", "/dev/null"),
    ("AWS_SHARED_CREDENTIALS_FILE", "/dev/null"),
    ("AWS_EC2_METADATA_DISABLED", "true"),
    ("AWS_SECRET_ACCESS_KEY", "test"),
    ("GO111MODULE", "off"),
    ("GOPATH", "/usr/share/gocode"),
    ("GOPROXY", "off"),
];

/// Time limit of one test. A first run compiles the Go SDK, which takes minutes on a busy machine.
const SECONDS_MAX: u32 = 1_200;
/// A test ends with this code if it cannot run. The last line of its output is the reason.
const CODE_SKIPPED: i32 = 77;
/// `timeout` ends with this code if the time was over.
const CODE_LATE: i32 = 124;
/// Length of the output that is shown after a failure.
const LINES_MAX: usize = 100;
