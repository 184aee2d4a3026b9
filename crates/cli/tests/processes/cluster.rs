//! Clusters for tests: a local cluster in one process, or a Region of three nodes in three
//! processes.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use meridian_aws_protocol::sigv4::ClientCredentials;
use meridian_processes::free_ports;

use crate::client::Client;
use crate::process::{Ended, Process, wait_for};

/// Output of a local cluster when it is ready.
pub const READY: &str = "Meridian is ready";

/// A running `meridian dev` that is ready.
pub struct Dev {
    /// The process.
    pub process: Process,
    /// Address of the gateway.
    pub address: SocketAddr,
    /// Time from the start of the process until it was ready.
    pub ready_after: Duration,
}

/// Options for `meridian dev`.
#[derive(Clone)]
pub struct DevOptions {
    /// Address of the gateway; the Regions use the ports after it.
    pub address: SocketAddr,
    /// Further arguments.
    pub arguments: Vec<String>,
}

impl DevOptions {
    /// Returns options for the Region us-east-1 with `nodes` nodes, on free ports.
    pub fn one_region(nodes: u32) -> Self {
        let arguments = ["--regions", "us-east-1", "--nodes-per-region", &nodes.to_string()];
        Self { address: free_address(2), arguments: arguments.map(str::to_owned).into() }
    }

    /// Returns the default options, on free ports.
    pub fn default_regions() -> Self {
        Self { address: free_address(5), arguments: Vec::new() }
    }

    /// Sets the data folder.
    pub fn data_dir(mut self, folder: &Path) -> Self {
        self.arguments.extend(["--data-dir".to_owned(), text(folder)]);
        self
    }

    /// Adds HTTPS, on the two ports after those of a single Region.
    pub fn tls(mut self) -> Self {
        self.address = free_address(4);
        let port = self.tls_port().to_string();
        self.arguments.extend(["--tls".to_owned(), "--tls-port".to_owned(), port]);
        self
    }

    /// Returns the port of the gateway over HTTPS.
    pub fn tls_port(&self) -> u16 {
        self.address.port() + 2
    }

    /// Uses a temporary data folder.
    pub fn ephemeral(mut self) -> Self {
        self.arguments.push("--ephemeral".to_owned());
        self
    }

    /// Starts the process without waiting.
    pub fn launch(&self, environment: &BTreeMap<&str, String>) -> Process {
        Process::start_with("dev", &self.all_arguments(), environment)
    }

    /// Starts a process whose output is closed.
    pub fn launch_unread(&self) -> Process {
        Process::start_unread("dev", &self.all_arguments())
    }

    fn all_arguments(&self) -> Vec<String> {
        let fixed = ["dev".to_owned(), "--listen".to_owned(), self.address.to_string()];
        fixed.into_iter().chain(self.arguments.iter().cloned()).collect()
    }

    /// Starts the process, and waits until it is ready.
    pub fn start(&self) -> Dev {
        let mut process = self.launch(&BTreeMap::new());
        let ready_after = process.wait_stdout(READY);
        Dev { process, address: self.address, ready_after }
    }
}

impl Dev {
    /// Returns a client for the administrator, connected to the gateway.
    pub fn client(&self, region: &str) -> Client {
        Client::dev(self.address, region)
    }
}

/// Files of a Region with three nodes, made by `deployment init`, and the ports of the nodes.
pub struct Deployment {
    /// Folder of the deployment.
    pub folder: PathBuf,
    /// Data folders of the nodes.
    pub data: [PathBuf; 3],
    api_port: u16,
    peer_port: u16,
}

/// The Region of a [`Deployment`].
pub const REGION: &str = "eu-central-1";

impl Deployment {
    /// Runs `deployment init` for three nodes below `folder`. Each node has its own loopback address.
    pub fn init(folder: &Path) -> Self {
        Self::init_with(folder, &[])
    }

    /// Same as [`Self::init`], with additional arguments.
    pub fn init_with(folder: &Path, more: &[&str]) -> Self {
        let ports = free_ports(2);
        let deployment = Self {
            folder: folder.join("deployment"),
            data: [1, 2, 3].map(|node| folder.join(format!("data-{node}"))),
            api_port: ports,
            peer_port: ports + 1,
        };
        let ended = deployment.init_again(&with_seal(more));
        assert_eq!(ended.code, Some(0), "{}", ended.stderr);
        deployment
    }

    /// Runs `deployment init` with the same arguments again, and additional ones.
    pub fn init_again(&self, more: &[&str]) -> Ended {
        let address = format!("127.0.0.{{node}}:{}", self.peer_port);
        let folder = text(&self.folder);
        let data = text(&self.data[0]);
        let arguments = [
            "deployment",
            "init",
            "--plain-http",
            "--directory",
            &folder,
            "--regions",
            REGION,
            "--nodes-per-region",
            "3",
            "--address",
            &address,
            "--data-dir",
            &data,
        ];
        Process::start("deployment init", &[&arguments, more].concat()).wait_end()
    }

    /// Returns the folder of a node's configuration.
    pub fn node_folder(&self, node: u8) -> PathBuf {
        self.folder.join(REGION).join(format!("node-{node}"))
    }

    /// Returns the configuration file of a node.
    pub fn configuration(&self, node: u8) -> PathBuf {
        self.node_folder(node).join("meridian.toml")
    }

    /// Returns the data folder of a node.
    pub fn data(&self, node: u8) -> PathBuf {
        self.data[usize::from(node) - 1].clone()
    }

    /// Returns the API address of a node.
    pub fn api(&self, node: u8) -> SocketAddr {
        SocketAddr::new(loopback(node), self.api_port)
    }

    /// Returns the environment variables of a node, which set its addresses and its data folder.
    pub fn environment(&self, node: u8) -> BTreeMap<&'static str, String> {
        BTreeMap::from([
            ("MERIDIAN_API__LISTEN", self.api(node).to_string()),
            ("MERIDIAN_PEER__LISTEN", SocketAddr::new(loopback(node), self.peer_port).to_string()),
            ("MERIDIAN_NODE__DATA_DIR", text(&self.data(node))),
        ])
    }

    /// Starts a node without waiting.
    pub fn launch(&self, node: u8) -> Process {
        let configuration = text(&self.configuration(node));
        Process::start_with(
            &format!("node {node}"),
            &["node", "--config", &configuration],
            &self.environment(node),
        )
    }

    /// Starts all nodes, and waits until they are ready.
    pub fn start(&self) -> [Process; 3] {
        let nodes = [1, 2, 3].map(|node| self.launch(node));
        for node in 1..=3 {
            self.wait_ready(node);
        }
        self.wait_for_administrator(1);
        nodes
    }

    /// Waits until a node knows the administrator, which a new leader creates.
    pub fn wait_for_administrator(&self, node: u8) {
        self.client(node).call_until_done("ListKeys", &serde_json::json!({}));
    }

    /// Returns a client for the administrator, connected to one node.
    pub fn client(&self, node: u8) -> Client {
        let credentials = administrator(&self.folder);
        Client { address: self.api(node), region: REGION.parse().expect("a Region"), credentials }
    }

    /// Waits until a node is ready.
    pub fn wait_ready(&self, node: u8) {
        let client = self.client(node);
        wait_for(&format!("node {node} is ready"), || {
            client.get("/readyz").ok().filter(|answer| answer.status == 200)
        });
    }
}

/// Asks `deployment init` for plaintext root keys, unless the arguments have a passphrase.
pub fn with_seal<'a>(arguments: &[&'a str]) -> Vec<&'a str> {
    let is_sealed = arguments.contains(&"--passphrase-file");
    arguments.iter().copied().chain((!is_sealed).then_some("--danger-test-deployment")).collect()
}

/// Returns the access key that `deployment init` has created in `folder`.
pub fn administrator(folder: &Path) -> ClientCredentials {
    let read =
        |file: &str| std::fs::read_to_string(folder.join("ca").join(file)).expect("made by init");
    ClientCredentials::new(read("admin.id").trim(), read("admin.secret").trim())
}

/// Returns an address of this machine with `count` free ports in a row.
pub fn free_address(count: u16) -> SocketAddr {
    SocketAddr::new(loopback(1), free_ports(count))
}

/// Returns the loopback address with this number.
pub fn loopback(node: u8) -> IpAddr {
    IpAddr::V4(Ipv4Addr::new(127, 0, 0, node))
}

/// Returns a path as a string for an argument.
pub fn text(path: &Path) -> String {
    path.to_str().expect("temporary folders have UTF-8 names").to_owned()
}
