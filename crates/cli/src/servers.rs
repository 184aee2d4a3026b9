//! The servers beside the nodes: `witness`, `gateway`, `xks-proxy`, `kms-plugin` and `hsm-agent`.

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use meridian_gateway::GatewayArguments;
use meridian_kubernetes::plugin::{self, PluginArguments};
use meridian_node::config::{LogFormat, WitnessConfig};
use meridian_node::node::Termination;
use meridian_system::SystemClock;
use meridian_xks_proxy::ProxyArguments;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::output::{Console, Output};
use crate::process::{block_on, start_log};

#[derive(Debug, clap::Args)]
pub(crate) struct AgentArguments {
    /// Arguments to pass to meridian-hsm-agent.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<OsString>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct WitnessArguments {
    /// The witness.toml file created by `meridian deployment init --failover`.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
}

pub(crate) fn witness(arguments: &WitnessArguments, console: Console) -> Result<Output> {
    let config = WitnessConfig::load(&arguments.config)?;
    start_log(console, config.log.format, &config.log.filter)?;
    block_on(meridian_node::witness::run(config)).map(|()| Output::none())
}

pub(crate) fn gateway(arguments: &GatewayArguments, console: Console) -> Result<Output> {
    start_log(console, LogFormat::Text, "info")?;
    block_on(async {
        let mut termination = Termination::listen()?;
        meridian_gateway::run(arguments, hangups()?, Box::pin(termination.requested())).await?;
        Ok(Output::none())
    })
}

pub(crate) fn xks_proxy(arguments: &ProxyArguments, console: Console) -> Result<Output> {
    start_log(console, LogFormat::Text, "info")?;
    block_on(async {
        let mut termination = Termination::listen()?;
        let clock = Arc::new(SystemClock);
        meridian_xks_proxy::run(arguments, clock, hangups()?, Box::pin(termination.requested()))
            .await?;
        Ok(Output::none())
    })
}

pub(crate) fn kms_plugin(arguments: &PluginArguments, console: Console) -> Result<Output> {
    start_log(console, LogFormat::Text, "info")?;
    block_on(async {
        let mut termination = Termination::listen()?;
        tokio::spawn(decline_reloads(hangups()?));
        plugin::run(arguments, Box::pin(termination.requested())).await?;
        Ok(Output::none())
    })
}

/// Starts to receive SIGHUP, which would otherwise end the process without a word.
fn hangups() -> Result<Signal> {
    signal(SignalKind::hangup()).context("listening for SIGHUP")
}

async fn decline_reloads(mut hangups: Signal) {
    while hangups.recv().await.is_some() {
        tracing::warn!("the plugin ignores SIGHUP; restart it to load a new --ca file");
    }
}

/// Replaces this process by the agent, because a static binary cannot load modules.
pub(crate) fn hsm_agent(agent: &AgentArguments, console: Console) -> Result<Output> {
    ensure!(!console.is_json, "hsm-agent doesn't support --json");
    let program = meridian_key_stores::hsm::find_program()?;
    let error = std::process::Command::new(&program).args(&agent.arguments).exec();
    Err(error).with_context(|| format!("starting {}", program.display()))
}
