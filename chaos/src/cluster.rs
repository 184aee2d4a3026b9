//! A cluster of `meridian node` processes on this machine. It is set up and managed with the
//! commands that operators use.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use aws_sdk_kms::Client;
use aws_sdk_kms::config::retry::RetryConfig;
use aws_sdk_kms::config::timeout::TimeoutConfig;
use aws_sdk_kms::config::{Credentials, Region};
use aws_smithy_async::time::TimeSource;
use meridian_processes::Process;
use rustix::process::Signal;
use serde_json::Value;

use crate::network::{self, Network};
use crate::waiting::{WAIT_MAX, until};

/// The names of the Regions. The first one is the home Region of identities.
pub const REGIONS: [&str; 2] = ["us-east-1", "eu-west-1"];
const NODES_PER_REGION: u8 = 3;
const API_PORT: u16 = 7_600;
/// Time limit of clients for one request.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);

/// A node, by the number of its Region and its own number. Both start at 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// The number of the Region, which is [`REGIONS`]`[region - 1]`.
    pub region: u8,
    /// The ID of the node.
    pub node: u8,
}

impl Place {
    /// The name of the Region.
    #[must_use]
    pub fn region_name(self) -> &'static str {
        REGIONS[usize::from(self.region) - 1]
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.region_name(), self.node)
    }
}

/// The processes, their files and their network. The processes are killed when this value is
/// dropped.
#[derive(Debug)]
pub struct Cluster {
    binary: PathBuf,
    folder: PathBuf,
    /// The relays between the nodes.
    pub network: Network,
    running: BTreeMap<Place, Process>,
    credentials: Credentials,
    /// Environment variables of all nodes.
    settings: Vec<(String, String)>,
    /// Environment variables of single nodes.
    variables: BTreeMap<Place, Vec<(&'static str, String)>>,
    /// The programs of nodes that do not run `binary`.
    programs: BTreeMap<Place, PathBuf>,
}

impl Cluster {
    /// Creates the files and the network of a cluster with this number of Regions in `folder`.
    /// `settings` are environment variables of the nodes.
    ///
    /// # Errors
    /// If a file cannot be written, or a port is taken.
    pub async fn make(
        binary: &Path,
        folder: &Path,
        regions: u8,
        settings: &[(&str, &str)],
    ) -> Result<Self> {
        let places: Vec<Place> = (1..=regions).flat_map(places).collect();
        let names = REGIONS[..usize::from(regions)].join(",");
        let directory = text(&folder.join("deployment"))?;
        let init = [
            "deployment",
            "init",
            "--danger-test-deployment",
            "--plain-http",
            "--failover=false", // scenarios promote a Region themselves
            "--directory",
            &directory,
            "--regions",
            &names,
            "--address",
            "{region}/{node}:1",
        ];
        run(Command::new(binary).args(init))?;
        let read = |file: &str| std::fs::read_to_string(folder.join("deployment/ca").join(file));
        let id = read("admin.id")?;
        let secret = read("admin.secret")?;
        let cluster = Self {
            binary: binary.to_owned(),
            folder: folder.to_owned(),
            network: Network::start(places.clone()).await?,
            running: BTreeMap::new(),
            credentials: Credentials::new(id.trim(), secret.trim(), None, None, "deployment init"),
            settings: settings
                .iter()
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
                .collect(),
            variables: BTreeMap::new(),
            programs: BTreeMap::new(),
        };
        places.iter().try_for_each(|place| cluster.write_addresses(*place, &places))?;
        Ok(cluster)
    }

    /// Starts every node for the first time.
    ///
    /// # Errors
    /// If a node does not become ready.
    pub async fn start(&mut self) -> Result<()> {
        let places = self.network.places().to_vec();
        places.iter().try_for_each(|place| self.start_node(*place))?;
        for place in places {
            self.await_ready(place).await?;
            self.await_administrator(place).await?;
        }
        Ok(())
    }

    /// Sets an environment variable of a node, from its next start on.
    pub fn set_variable(&mut self, place: Place, name: &'static str, value: String) {
        self.variables.entry(place).or_default().push((name, value));
    }

    /// Undoes [`Cluster::set_variable`].
    pub(crate) fn remove_variable(&mut self, place: Place, name: &str) {
        self.variables.entry(place).or_default().retain(|(known, _)| *known != name);
    }

    /// Returns the access key of the administrator.
    pub(crate) const fn credentials(&self) -> &Credentials {
        &self.credentials
    }

    /// Sets the program of a node, from its next start on. `None` is the binary of the cluster.
    pub fn set_program(&mut self, place: Place, program: Option<PathBuf>) {
        match program {
            Some(program) => self.programs.insert(place, program),
            None => self.programs.remove(&place),
        };
    }

    /// Waits until a node accepts requests of the administrator, which the first leader creates.
    async fn await_administrator(&self, place: Place) -> Result<()> {
        let kms = self.client(place);
        until(&format!("{place} knows the administrator"), async || {
            kms.list_keys().send().await.ok()
        })
        .await
        .map(drop)
    }

    /// Writes the addresses of the relays to the other nodes into the configuration of a node.
    fn write_addresses(&self, place: Place, all: &[Place]) -> Result<()> {
        let path = self.configuration(place);
        let made = std::fs::read_to_string(&path)
            .with_context(|| format!("reading {}", path.display()))?
            // Some scenarios form the Region more than once, each time with its administrator.
            .replace("delete_secret_file = true\n", "");
        let reachable = all.iter().fold(made, |text, other| {
            text.replace(
                &format!("\"{other}:1\""),
                &format!("\"{}\"", self.network.address(place, *other)),
            )
        });
        std::fs::write(&path, reachable).with_context(|| format!("writing {}", path.display()))
    }

    /// Appends sections to the configuration of every node.
    pub(crate) fn configure(&self, sections: &str) -> Result<()> {
        for place in self.network.places() {
            let path = self.configuration(*place);
            std::fs::write(&path, std::fs::read_to_string(&path)? + sections)?;
        }
        Ok(())
    }

    /// Returns a `meridian` command that is a client of the first Region, as the administrator.
    pub(crate) fn client_command(&self) -> Command {
        let urls: Vec<_> =
            places(1).map(|place| format!("http://{}", api_address(place))).collect();
        let mut command = Command::new(&self.binary);
        command
            .env_clear()
            .env("AWS_ENDPOINT_URL", urls.join(","))
            .env("AWS_DEFAULT_REGION", REGIONS[0])
            .env("AWS_ACCESS_KEY_ID", self.credentials.access_key_id())
            .env("AWS_SECRET_ACCESS_KEY", self.credentials.secret_access_key());
        command
    }

    fn configuration(&self, place: Place) -> PathBuf {
        self.folder.join(format!(
            "deployment/{}/node-{}/meridian.toml",
            place.region_name(),
            place.node
        ))
    }

    pub(crate) fn root_key(&self, place: Place) -> PathBuf {
        self.configuration(place).with_file_name("root.key")
    }

    /// The data folder of a node.
    #[must_use]
    pub fn data(&self, place: Place) -> PathBuf {
        self.folder.join(format!("data/{place}"))
    }

    /// Returns the path of a file in the folder of the cluster.
    pub(crate) fn path(&self, name: &str) -> Result<String> {
        text(&self.folder.join(name))
    }

    /// Runs `meridian node` with these arguments for a stopped node, and returns its output.
    pub(crate) fn run_node_command(&self, place: Place, arguments: &[&str]) -> Result<String> {
        let mut command = Command::new(&self.binary);
        command.arg("node").args(arguments).arg("--config").arg(self.configuration(place));
        run(command.env("MERIDIAN_NODE__DATA_DIR", self.data(place)))
    }

    /// Runs `meridian` with these arguments, and returns its output.
    pub(crate) fn run_command(&self, arguments: &[&str]) -> Result<String> {
        run(Command::new(&self.binary).args(arguments))
    }

    /// Runs `meridian` with these arguments at the socket of a node, and returns its output.
    pub(crate) fn run_at(&self, place: Place, arguments: &[&str]) -> Result<String> {
        let socket = text(&self.data(place).join("admin.sock"))?;
        self.run_command(&[arguments, &["--socket", &socket]].concat())
    }

    /// Returns a node's status of its own Region, even if that doesn't serve and the command fails.
    pub(crate) fn status(&self, place: Place) -> Option<Value> {
        let mut command = Command::new(&self.binary);
        command.args(["status", "--json", "--region", place.region_name(), "--socket"]);
        let output = command.arg(self.data(place).join("admin.sock")).output().ok()?;
        let mut all: Value = serde_json::from_slice(&output.stdout).ok()?;
        Some(all.get_mut(0)?.take())
    }

    fn log(&self, place: Place) -> PathBuf {
        self.folder.join(format!("{}-{}.log", place.region_name(), place.node))
    }

    /// Starts a node without waiting until it is ready.
    ///
    /// # Errors
    /// If the process cannot be started.
    pub fn start_node(&mut self, place: Place) -> Result<()> {
        let own = [
            ("MERIDIAN_API__LISTEN", api_address(place).to_string()),
            ("MERIDIAN_PEER__LISTEN", self.network.address(place, place).to_string()),
            ("MERIDIAN_NODE__DATA_DIR", text(&self.data(place))?),
        ];
        let program = self.programs.get(&place).unwrap_or(&self.binary);
        let mut command = Command::new(program);
        command.arg("node").arg("--config").arg(self.configuration(place));
        command.envs(own).envs(self.settings.iter().cloned());
        command.envs(self.variables.get(&place).into_iter().flatten().cloned());
        let node = Process::with_log(&mut command, &self.log(place))
            .with_context(|| format!("starting {}", program.display()))?;
        self.running.insert(place, node);
        Ok(())
    }

    /// Kills a node, so that it has no chance to clean up.
    ///
    /// # Errors
    /// If the node is not running.
    pub fn kill(&mut self, place: Place) -> Result<()> {
        self.running.remove(&place).map(drop).with_context(|| format!("{place} is not running"))
    }

    /// Shuts a node down cleanly.
    ///
    /// # Errors
    /// If the node is not running, or exits with an error.
    pub fn stop_node(&mut self, place: Place) -> Result<()> {
        self.signal(place, Signal::TERM)?;
        let mut node =
            self.running.remove(&place).with_context(|| format!("{place} is not running"))?;
        let status =
            node.wait_within(WAIT_MAX).with_context(|| format!("{place} does not stop"))?;
        ensure!(status.success(), "{place} ended with {status}; see {}", self.log(place).display());
        Ok(())
    }

    /// Checks that no process has ended by itself.
    ///
    /// # Errors
    /// If a process has ended. The error names it.
    pub fn check_running(&mut self) -> Result<()> {
        for (place, node) in &mut self.running {
            if let Some(status) = node.status() {
                bail!("{place} ended by itself with {status}");
            }
        }
        Ok(())
    }

    /// Suspends the process of a node until [`Cluster::thaw`].
    ///
    /// # Errors
    /// If the node is not running.
    pub fn freeze(&self, place: Place) -> Result<()> {
        self.signal(place, Signal::STOP)
    }

    /// Resumes the process of a node.
    ///
    /// # Errors
    /// If the node is not running.
    pub fn thaw(&self, place: Place) -> Result<()> {
        self.signal(place, Signal::CONT)
    }

    fn signal(&self, place: Place, signal: Signal) -> Result<()> {
        let node = self.running.get(&place).with_context(|| format!("{place} is not running"))?;
        node.signal(signal).with_context(|| format!("signalling {place}"))
    }

    /// Kills every node of a Region at once.
    ///
    /// # Errors
    /// If one cannot be killed.
    pub fn kill_region(&mut self, region: u8) -> Result<()> {
        self.nodes(region).into_iter().try_for_each(|place| self.kill(place))
    }

    /// Restarts all nodes of a Region, and waits until they are ready.
    ///
    /// # Errors
    /// If a node does not become ready.
    pub async fn start_region(&mut self, region: u8) -> Result<()> {
        places(region).try_for_each(|place| self.start_node(place))?;
        for place in places(region) {
            self.await_ready(place).await?;
        }
        Ok(())
    }

    /// Returns the running nodes of a Region.
    #[must_use]
    pub fn nodes(&self, region: u8) -> Vec<Place> {
        self.running.keys().copied().filter(|place| place.region == region).collect()
    }

    /// Waits until a node is ready.
    ///
    /// # Errors
    /// If the process has ended, or takes too long.
    pub async fn await_ready(&mut self, place: Place) -> Result<()> {
        let log = self.log(place);
        let node =
            self.running.get_mut(&place).with_context(|| format!("{place} is not running"))?;
        until(&format!("{place} is ready"), async || {
            if let Some(status) = node.status() {
                return Some(Err(anyhow!("{place} ended with {status}; see {}", log.display())));
            }
            is_ready(&self.binary, place).then_some(Ok(()))
        })
        .await?
    }

    pub(crate) fn is_ready(&self, place: Place) -> bool {
        is_ready(&self.binary, place)
    }

    /// Checks that the health check of a node succeeds.
    ///
    /// # Errors
    /// If it fails.
    pub fn check_health(&self, place: Place) -> Result<()> {
        let url = format!("http://{}/healthz", api_address(place));
        run(Command::new(&self.binary).args(["health", "--url", &url]))
            .with_context(|| format!("the health check of {place}"))?;
        Ok(())
    }

    /// Waits until a Region has a leader, and returns it. Ignores the node `besides`, both as
    /// leader and as source of information.
    ///
    /// # Errors
    /// If there is no leader in time.
    pub async fn await_leader(&self, region: u8, besides: Option<Place>) -> Result<Place> {
        let what = format!("{} has a leader", REGIONS[usize::from(region) - 1]);
        let is_other = |place: &Place| Some(*place) != besides;
        let look = || {
            self.nodes(region)
                .into_iter()
                .filter(is_other)
                .find_map(|place| self.leader_by(place).filter(is_other))
        };
        until(&what, async || look()).await
    }

    fn leader_by(&self, place: Place) -> Option<Place> {
        let command = ["status", "--json", "--region", place.region_name()];
        let status: Value = serde_json::from_str(&self.run_at(place, &command).ok()?).ok()?;
        let node = u8::try_from(status[0]["leader"].as_u64()?).ok()?;
        Some(Place { node, ..place })
    }

    /// Transfers the leadership of a Region to a node.
    ///
    /// # Errors
    /// If the node does not become the leader in time.
    pub async fn move_leadership(&self, to: Place) -> Result<()> {
        let node = to.node.to_string();
        until(&format!("{to} leads"), async || {
            if self.leader_by(to) == Some(to) {
                return Some(());
            }
            // The command is refused while the node lags behind, or while there is no leader.
            let _ = self.run_at(to, &["member", "transfer-leader", "--to", &node]);
            None
        })
        .await
    }

    /// Returns the lines in the log of a node that contain `text`.
    ///
    /// # Errors
    /// If the log cannot be read.
    pub fn log_lines(&self, place: Place, text: &str) -> Result<Vec<String>> {
        let log = std::fs::read_to_string(self.log(place))
            .with_context(|| format!("the log of {place}"))?;
        Ok(log.lines().filter(|line| line.contains(text)).map(str::to_owned).collect())
    }

    /// Returns a client of one node that acts as the administrator. It does not retry requests, so
    /// that the caller sees each result.
    #[must_use]
    pub fn client(&self, place: Place) -> Client {
        Client::from_conf(client_config(place, self.credentials.clone()).build())
    }

    /// Returns a client of one node with the credentials of a session.
    #[must_use]
    pub fn session_client(&self, place: Place, session: Credentials) -> Client {
        Client::from_conf(client_config(place, session).build())
    }

    /// Returns a client of one node that acts as the administrator, and signs with the time of
    /// `clock`.
    #[must_use]
    pub fn client_with_clock(&self, place: Place, clock: impl TimeSource + 'static) -> Client {
        Client::from_conf(client_config(place, self.credentials.clone()).time_source(clock).build())
    }

    /// Returns an STS client of one node that acts as the administrator.
    #[must_use]
    pub fn sts_client(&self, place: Place) -> aws_sdk_sts::Client {
        let config = aws_sdk_sts::Config::builder()
            .behavior_version_latest()
            .region(Region::new(place.region_name()))
            .endpoint_url(format!("http://{}", api_address(place)))
            .credentials_provider(self.credentials.clone())
            .retry_config(RetryConfig::disabled())
            .timeout_config(TimeoutConfig::builder().operation_timeout(REQUEST_TIMEOUT).build())
            .build();
        aws_sdk_sts::Client::from_conf(config)
    }

    /// Shuts all nodes down cleanly. Returns the problems in their logs and audit trails.
    ///
    /// # Errors
    /// If a node cannot be stopped, or a log cannot be read.
    pub fn stop(mut self) -> Result<Vec<String>> {
        let mut faults = Vec::new();
        for place in self.running.keys().copied().collect::<Vec<_>>() {
            faults.extend(self.stop_node(place).err().map(|error| error.to_string()));
            let log = std::fs::read_to_string(self.log(place))
                .with_context(|| format!("the log of {place}"))?;
            faults.extend(
                log.lines()
                    .filter(|line| line.contains("panicked"))
                    .map(|line| format!("{place}: {line}")),
            );
            let verify = run(Command::new(&self.binary)
                .args(["audit", "verify", "--audit-trail"])
                .arg(self.data(place).join("audit")));
            faults.extend(verify.err().map(|error| format!("the audit trail of {place}: {error}")));
        }
        Ok(faults)
    }
}

fn is_ready(binary: &Path, place: Place) -> bool {
    let url = format!("http://{}/readyz", api_address(place));
    run(Command::new(binary).args(["health", "--url", &url])).is_ok()
}

pub(crate) fn api_address(place: Place) -> SocketAddr {
    SocketAddr::new(network::ip_address(place), API_PORT)
}

pub(crate) fn places(region: u8) -> impl Iterator<Item = Place> {
    (1..=NODES_PER_REGION).map(move |node| Place { region, node })
}

fn client_config(place: Place, credentials: Credentials) -> aws_sdk_kms::config::Builder {
    aws_sdk_kms::Config::builder()
        .behavior_version_latest()
        .region(Region::new(place.region_name()))
        .endpoint_url(format!("http://{}", api_address(place)))
        .credentials_provider(credentials)
        .retry_config(RetryConfig::disabled())
        .timeout_config(TimeoutConfig::builder().operation_timeout(REQUEST_TIMEOUT).build())
}

/// Runs a command to its end and returns its output.
pub(crate) fn run(command: &mut Command) -> Result<String> {
    let output =
        command.stdin(Stdio::null()).output().with_context(|| format!("starting {command:?}"))?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim_end());
    String::from_utf8(output.stdout).context("the output is not UTF-8")
}

fn text(path: &Path) -> Result<String> {
    path.to_str().map(str::to_owned).with_context(|| format!("{} is not UTF-8", path.display()))
}
