//! `meridian fault`

use std::path::PathBuf;

use anyhow::{Context, Result};
use clap::{Args, Subcommand};
use meridian_client::Endpoint;
use meridian_faults::api::ListedFault;
use meridian_faults::{Fault, FaultClient};
use meridian_system::shown_text::server_url;

use crate::output::{Output, Table};

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    command: Command,
    /// Gateway URL.
    #[arg(long, global = true, env = "MERIDIAN_ENDPOINT", value_name = "URL")]
    #[arg(default_value = "http://127.0.0.1:7600")]
    #[arg(value_parser = server_url)]
    endpoint: String,
    /// PEM file with the CA certificates to trust for HTTPS. Defaults to the system's CAs.
    #[arg(long, global = true, value_name = "FILE")]
    ca: Option<PathBuf>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Inject a fault. It expires automatically.
    Add(Box<Fault>),
    /// List active faults, and how many requests or messages each has affected.
    List {
        /// Include faults that are no longer active.
        #[arg(long)]
        all: bool,
    },
    /// Clear one fault, or all of them.
    Clear {
        /// ID of the fault to clear. Omit it to clear all faults.
        id: Option<String>,
    },
}

impl Arguments {
    pub(crate) async fn run(self) -> Result<Output> {
        if let Command::Add(fault) = &self.command {
            fault.check()?;
        }
        let gateway = FaultClient(Endpoint::parse(&self.endpoint, self.ca.as_deref())?);
        self.command.run(&gateway).await.context(self.endpoint)
    }
}

impl Command {
    async fn run(self, gateway: &FaultClient) -> Result<Output> {
        match self {
            Self::Add(fault) => {
                let added = gateway.add(&fault).await?;
                Output::new(&added, table([&added]))
            }
            Self::List { all } => {
                let list = gateway.list().await?;
                Output::new(
                    &list,
                    table(list.faults.iter().chain(list.ended.iter().filter(|_| all))),
                )
            }
            Self::Clear { id } => {
                let list = gateway.clear(id.as_deref()).await?;
                Output::new(&list, table(&list.faults))
            }
        }
    }
}

fn table<'a>(faults: impl IntoIterator<Item = &'a ListedFault>) -> String {
    let mut table = Table::new(["ID", "FAULT", "EXPIRES IN", "HITS"]);
    for ListedFault { id, fault, remaining_ms, hits } in faults {
        let ends = match remaining_ms {
            0 => "ended".to_owned(),
            _ => format!("{} s", remaining_ms.div_ceil(1_000)),
        };
        table.add([id.clone(), fault.to_string(), ends, hits.to_string()]);
    }
    Some(table.to_string())
        .filter(|text| !text.is_empty())
        .unwrap_or("No faults are active.\n".to_owned())
}
