//! The description of a running cluster, for programs and for people.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use meridian_deployment::api_authority::trust_commands;
use meridian_model::Region;
use meridian_system::plural::counted;
use serde::Serialize;

use crate::DevArguments;
use crate::listeners::tls_address;

/// A cluster that serves requests.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Ready {
    /// The URL that serves every Region.
    pub endpoint_url: String,
    /// The URL of each Region.
    pub regions: BTreeMap<Region, String>,
    /// The folder with the data and the sockets for operators.
    pub data_dir: PathBuf,
    /// The authority that HTTPS clients must trust.
    pub ca_file: Option<PathBuf>,
}

/// Returns the text that `meridian dev` prints.
#[must_use]
pub fn welcome(arguments: &DevArguments, ready: &Ready) -> String {
    let Ready { endpoint_url: gateway, data_dir, .. } = ready;
    let regions = arguments.regions.len();
    let nodes = arguments.nodes_per_region;
    let mut text = format!(
        "Meridian is ready. It is running {}, with {} per Region.\n\n",
        counted(regions, "Region"),
        counted(nodes, "node")
    );
    let explanation = "   (routes each request to the Region it is signed for)";
    let _ = writeln!(text, "  all Regions     {gateway}{explanation}");
    for region in &arguments.regions {
        let _ = writeln!(text, "  {:<15} {}", region.as_str(), ready.regions[region]);
    }
    let _ = writeln!(text, "\nOpen the web console:\n\n  {gateway}{}", meridian_console::PATH);
    if let Some(file) = &ready.ca_file {
        text.push_str(&describe_tls(arguments, file));
    }
    if let Some(url) = &arguments.upstream {
        let _ = writeln!(text, "\nRequests for other AWS services go to {url}.");
    }
    if arguments.failover {
        let seconds = arguments.failover_after;
        let _ = writeln!(
            text,
            "\nIf a Region is unreachable for {seconds} s, the next Region takes over."
        );
    }
    let region = &arguments.regions[0];
    let account = arguments.account;
    let _ = writeln!(
        text,
        "\nUse the access key `test` with the secret `test` (account {account}). These \
         credentials\n\
         are for development only. To act as another account's root user, use its 12-digit ID as \
         the\n\
         access key, with the same secret.\n\n\
         Try it:\n\n  \
         export AWS_ACCESS_KEY_ID=test AWS_SECRET_ACCESS_KEY=test AWS_DEFAULT_REGION={region} \
         AWS_ENDPOINT_URL={gateway}\n  \
         aws kms create-key --multi-region --description hello\n  \
         aws kms list-keys\n  \
         aws kms generate-random --number-of-bytes 16\n\n\
         Check on the cluster from another terminal:\n\n  \
         meridian status --socket {}\n\n\
         Press Ctrl-C to stop the cluster.",
        meridian_deployment::quoting::shell_word(&data_dir.join(meridian_admin::SOCKET_FILE_NAME))
    );
    text
}

fn describe_tls(arguments: &DevArguments, ca_file: &Path) -> String {
    let port = arguments.tls_port;
    let last = usize::from(port) + arguments.regions.len();
    let gateway = match tls_address(arguments) {
        address if address.ip().is_unspecified() => format!("localhost:{port}"),
        address => address.to_string(),
    };
    let kept = if arguments.ephemeral || arguments.in_memory {
        ""
    } else {
        ", which stays the same across restarts"
    };
    let variables = trust_commands(ca_file);
    format!(
        "\nHTTPS is available at https://{gateway} for all Regions, and on ports {} to {last} for\n\
         individual Regions. Clients must trust this CA{kept}:\n\n\
         {variables}",
        port + 1,
    )
}
