//! The flags that select the node and the Region that a command talks to.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use clap::Args;
use meridian_admin::{AdminClient, NodeAddress, OperatorKey, SOCKET_FILE_NAME, tls};
use meridian_api_types::admin::AdminCall;
use meridian_model::Region;
use meridian_pki::tls::CertifiedPem;
use serde_json::json;

use crate::output::Output;

/// Title of the flags in help pages.
const HEADING: &str = "Connection";

/// Data folders of `meridian dev` and of the nodes that `meridian deployment init` configures.
const FOLDERS: [&str; 2] = ["data", "/var/lib/meridian"];

/// The node that a command connects to.
#[derive(Clone, Debug, Args)]
pub(crate) struct Connection {
    /// Path to the node's admin socket. Defaults to the socket in ./data or /var/lib/meridian.
    #[arg(long, env = "MERIDIAN_ADMIN_SOCKET", value_name = "FILE", help_heading = HEADING)]
    #[arg(conflicts_with = "connect")]
    socket: Option<PathBuf>,
    /// Connect over the network to the node's `[admin]` listener. Requires --operator.
    #[arg(long, env = "MERIDIAN_ADMIN_CONNECT", value_name = "HOST:PORT", help_heading = HEADING)]
    #[arg(requires = "operator")]
    connect: Option<String>,
    /// Directory containing your operator credentials (ca.pem, operator.pem and operator.key), such
    /// as the `admin` directory created by `meridian deployment init`. Required for --connect, and
    /// for signing promotions and approvals.
    #[arg(long, env = "MERIDIAN_ADMIN_OPERATOR", value_name = "DIR", help_heading = HEADING)]
    operator: Option<PathBuf>,
}

/// The Region of a request, and the connection to a node.
#[derive(Clone, Debug, Args)]
pub(crate) struct RegionConnection {
    /// Region to send the command to. Optional if the node knows only one Region.
    #[arg(long)]
    pub(crate) region: Option<Region>,
    #[command(flatten)]
    pub(crate) node: Connection,
}

impl RegionConnection {
    /// Sends a request for one Region and returns the response.
    pub(crate) async fn call<C: AdminCall>(&self, call: C) -> Result<C::Response> {
        Ok(self.node.client()?.call(self.region.as_ref(), call).await?)
    }

    /// Sends a request whose response is a message for the operator.
    pub(crate) async fn show(&self, call: impl AdminCall<Response = String>) -> Result<Output> {
        let message = self.call(call).await?;
        Output::new(&json!({"message": message}), format!("{message}\n"))
    }
}

impl Connection {
    /// Returns a client for the node.
    pub(crate) fn client(&self) -> Result<AdminClient> {
        let address = match (&self.connect, &self.operator) {
            (Some(address), Some(folder)) => network(address, folder)?,
            (Some(_), None) => bail!("--connect requires --operator"), // clap checks it earlier
            (None, _) => NodeAddress::Socket(self.socket()?),
        };
        Ok(AdminClient::new(address))
    }

    /// Returns the operator's key for signatures; `None` without --operator.
    pub(crate) fn operator_key(&self) -> Result<Option<OperatorKey>> {
        let Some(folder) = &self.operator else { return Ok(None) };
        let key = OperatorKey::new(&operator_files(folder)?);
        key.map(Some).with_context(|| format!("loading the operator files in {}", folder.display()))
    }

    /// Returns the options that give another command the same connection.
    pub(crate) fn options(&self) -> Vec<String> {
        let text = |path: &PathBuf| path.display().to_string();
        let options = [
            ("--socket", self.socket.as_ref().map(text)),
            ("--connect", self.connect.clone()),
            ("--operator", self.operator.as_ref().map(text)),
        ];
        options
            .into_iter()
            .filter_map(|(name, value)| Some([name.to_owned(), value?]))
            .flatten()
            .collect()
    }

    fn socket(&self) -> Result<PathBuf> {
        if let Some(socket) = &self.socket {
            return Ok(socket.clone());
        }
        let usual = FOLDERS.iter().map(|folder| Path::new(folder).join(SOCKET_FILE_NAME));
        let found = usual.clone().find(|socket| socket.exists());
        found.with_context(|| {
            let usual: Vec<String> = usual.map(|socket| socket.display().to_string()).collect();
            format!(
                "no node is listening at {}; start one, or pass --socket or --connect",
                usual.join(" or ")
            )
        })
    }
}

fn network(address: &str, folder: &Path) -> Result<NodeAddress> {
    let config = tls::client_config(&read(folder, "ca.pem")?, &operator_files(folder)?);
    Ok(NodeAddress::Network(
        address.to_owned(),
        config.with_context(|| format!("loading the operator files in {}", folder.display()))?,
    ))
}

fn operator_files(folder: &Path) -> Result<CertifiedPem> {
    Ok(CertifiedPem {
        cert_pem: read(folder, "operator.pem")?,
        key_pem: read(folder, "operator.key")?,
    })
}

fn read(folder: &Path, name: &str) -> Result<String> {
    let file = folder.join(name);
    meridian_system::text_file::read(&file, 1)
        .with_context(|| format!("reading {}", file.display()))
}
