//! `meridian dev` as a process: its output, and the events that stop it.

use std::io;

use anyhow::Result;
use meridian_dev::{DevArguments, Ready, welcome};
use meridian_node::config::LogFormat;
use meridian_node::logging::{self, DEV_FILTER};
use meridian_node::node::Termination;
use tokio_util::sync::CancellationToken;

use crate::output::{Console, Output, print_stdout};
use crate::process::block_on;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    #[command(flatten)]
    cluster: DevArguments,
    /// Stop when standard input is closed, so that the cluster exits along with the program that
    /// started it.
    #[arg(long)]
    stop_with_stdin: bool,
}

/// With `--json`, prints one line with the URLs and the data folder when the cluster is ready.
pub(crate) fn run(arguments: &Arguments, console: Console) -> Result<Output> {
    logging::start(LogFormat::Text, DEV_FILTER)?;
    block_on(serve(arguments, console))?;
    Ok(Output::none())
}

async fn serve(arguments: &Arguments, console: Console) -> Result<()> {
    // First of all, so that a signal during the start stops the cluster cleanly.
    let mut termination = Termination::listen()?;
    let closed = CancellationToken::new();
    if arguments.stop_with_stdin {
        let closed = closed.clone();
        std::thread::spawn(move || {
            let _ = io::copy(&mut io::stdin(), &mut io::sink()); // an error also ends the input
            closed.cancel();
        });
    }
    // The cluster keeps running if its output is closed.
    let print = |text: &str| drop(print_stdout(text));
    let on_ready = |ready: Ready| match serde_json::to_string(&ready) {
        Ok(line) if console.is_json => print(&format!("{line}\n")),
        _ => print(&welcome(&arguments.cluster, &ready)),
    };
    let stop = async {
        closed.run_until_cancelled(termination.requested()).await;
        if !console.is_json {
            print("Stopping ...\n");
        }
    };
    meridian_dev::run(&arguments.cluster, Box::new(on_ready), Box::pin(stop)).await
}
