//! The local cluster of the client tests: a `meridian dev` process on free ports.

use std::fs::{self, File};
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Child, ExitStatus};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};

use crate::{command, workspace};

/// A running cluster. It is killed when it is dropped before [`Cluster::stop`].
pub(super) struct Cluster {
    process: Child,
    binary: PathBuf,
    log: PathBuf,
    port: u16,
    /// Keeps other tests away from the ports.
    _claim: UdpSocket,
    /// The port and the file of the certificate authority, if the binary serves HTTPS.
    tls: Option<(u16, String)>,
}

impl Cluster {
    /// Starts a cluster, and waits until it is ready.
    pub(super) fn start(binary: &Path) -> Result<Self> {
        let help = command::output_of(command::command(binary).args(["dev", "--help"]))?;
        let has_tls = help.contains("--tls-port"); // the first released version does not
        let mut cluster = Self::spawn(binary, has_tls)?;
        cluster.wait_ready()?;
        Ok(cluster)
    }

    fn spawn(binary: &Path, has_tls: bool) -> Result<Self> {
        let log = log_path();
        fs::create_dir_all(log.parent().context("a file in a folder")?)?;
        let output = File::create(&log).with_context(|| log.display().to_string())?;
        let (port, claim) = claim_ports()?;
        let mut dev = command::command(binary);
        dev.args(["dev", "--ephemeral", "--regions", REGIONS]);
        dev.args(["--listen", &format!("127.0.0.1:{port}")]);
        if has_tls {
            dev.args(["--tls", "--tls-port", &(port + PORTS).to_string()]);
        }
        dev.stdout(output.try_clone()?).stderr(output);
        let process = dev.spawn().with_context(|| format!("cannot start {}", binary.display()))?;
        Ok(Self { process, binary: binary.to_owned(), log, port, _claim: claim, tls: None })
    }

    fn wait_ready(&mut self) -> Result<()> {
        let deadline = Instant::now() + START_LIMIT;
        while self.process.try_wait()?.is_none() {
            let output = fs::read_to_string(&self.log)?;
            if output.contains("Ctrl-C stops the cluster.") {
                let authority = output.split("AWS_CA_BUNDLE=\"").nth(1);
                let authority = authority.and_then(|rest| rest.split('"').next());
                self.tls = authority.map(|file| (self.port + PORTS, file.to_owned()));
                return Ok(());
            }
            ensure!(Instant::now() < deadline, "the cluster does not become ready:\n{output}");
            std::thread::sleep(POLL_INTERVAL);
        }
        bail!("the cluster ends at its start:\n{}", fs::read_to_string(&self.log)?)
    }

    /// Returns the environment variables with which programs find the cluster.
    pub(super) fn variables(&self) -> Vec<(&'static str, String)> {
        let mut variables = vec![
            ("MERIDIAN_BIN", self.binary.display().to_string()),
            ("AWS_ENDPOINT_URL", format!("http://127.0.0.1:{}", self.port)),
            ("AWS_DEFAULT_REGION", FIRST_REGION.to_owned()),
            ("AWS_REGION", FIRST_REGION.to_owned()),
        ];
        if let Some((port, authority)) = &self.tls {
            variables.push(("MERIDIAN_HTTPS", format!("127.0.0.1:{port}")));
            variables.push(("MERIDIAN_CA_FILE", authority.clone()));
        }
        variables
    }

    /// Stops the cluster. Returns an error if it has reported errors of its own.
    pub(super) fn stop(mut self) -> Result<()> {
        let early = self.process.try_wait()?;
        ensure!(
            early.is_none(),
            "the cluster ended too early:\n{}",
            fs::read_to_string(&self.log)?
        );
        kill_process(Pid::from_child(&self.process), Signal::TERM)?;
        let status = self.wait_end()?;
        let output = fs::read_to_string(&self.log)?;
        ensure!(status.success(), "the cluster ended with {status}:\n{output}");
        let errors: Vec<&str> = output.lines().filter(|line| is_error(line)).collect();
        ensure!(errors.is_empty(), "the cluster reported errors:\n{}", errors.join("\n"));
        Ok(())
    }

    fn wait_end(&mut self) -> Result<ExitStatus> {
        let deadline = Instant::now() + STOP_LIMIT;
        loop {
            if let Some(status) = self.process.try_wait()? {
                return Ok(status);
            }
            ensure!(Instant::now() < deadline, "the cluster does not stop");
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // Both fail if the process has ended.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn is_error(line: &str) -> bool {
    line.contains("ERROR") || line.contains("panicked at")
}

fn log_path() -> PathBuf {
    workspace::target().join("clients/cluster.log")
}

/// Returns the first port of a block of free TCP ports. Tests claim a block by holding the UDP port
/// with that number.
fn claim_ports() -> Result<(u16, UdpSocket)> {
    let claim = |first: u16| {
        let claim = UdpSocket::bind((Ipv4Addr::LOCALHOST, first)).ok()?;
        let is_free = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
        (first..first + 2 * PORTS).all(is_free).then_some((first, claim))
    };
    TEST_PORTS.step_by(BLOCK).find_map(claim).context("found no free ports")
}

const REGIONS: &str = "us-east-1,eu-west-1";
const FIRST_REGION: &str = "us-east-1";
/// The gateway has one port, and each Region has one.
const PORTS: u16 = 3;
/// Below the ports that Linux gives to outgoing connections.
const TEST_PORTS: std::ops::Range<u16> = 10_240..32_768;
const BLOCK: usize = 16;
const START_LIMIT: Duration = Duration::from_secs(90);
const STOP_LIMIT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
