//! The tree of commands, and the function that runs one of them.

use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, Subcommand};
use meridian_bench::BenchCommand;
use meridian_conformance::ConformanceArguments;
use meridian_gateway::GatewayArguments;
use meridian_kubernetes::plugin::PluginArguments;
use meridian_kubernetes::secrets;
use meridian_node::version::version;
use meridian_xks_proxy::ProxyArguments;

use crate::output::{Console, Output, print_error};
use crate::process::block_on;
use crate::{
    account, approval, audit, chaos, clock, configuration, deployment, dev, failover, fault,
    health, key_store, kubernetes, measurements, member, node, policy, quota, recovery, region,
    servers, shell, status,
};

/// A self-hosted key management service that is compatible with AWS KMS.
#[derive(Debug, Parser)]
#[command(name = "meridian", version = version())]
pub struct Cli {
    /// Print the result as JSON.
    #[arg(long, global = true, overrides_with = "json", display_order = 100)]
    json: bool,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a complete development cluster in a single process.
    ///
    /// With --json, the command prints a single line with the URLs and the data directory once the
    /// cluster is ready.
    Dev(dev::Arguments),
    /// Run a node, or manage one with a subcommand.
    Node(node::Arguments),
    /// Run a witness node, the tie-breaker for automatic failover between two Regions.
    ///
    /// If the two Regions lose contact, the witness decides which of them carries on. It never
    /// stores keys or identities.
    Witness(servers::WitnessArguments),
    Gateway(Box<GatewayArguments>),
    XksProxy(Box<ProxyArguments>),
    KmsPlugin(Box<PluginArguments>),
    /// Run the PKCS#11 agent, or list the tokens in a PKCS#11 module.
    #[command(disable_help_flag = true)]
    HsmAgent(servers::AgentArguments),
    /// Show Regions, nodes, replication lag, pending operations and risks.
    ///
    /// The status covers the whole cluster, unless you choose a Region with --region. The command
    /// exits with 3 if a Region has no leader, isn't serving requests, or doesn't respond.
    Status(status::Arguments),
    /// Check whether a node is ready.
    ///
    /// Prints nothing if the node is ready, and exits with an error otherwise.
    Health(health::HealthArguments),
    /// Open the web console with operator privileges.
    ///
    /// The command prints a single-use link. You don't need an access key, and it works even if the
    /// node is sealed.
    Console(crate::web_console::Arguments),
    /// Search and verify audit trails.
    #[command(subcommand)]
    Audit(audit::Command),
    /// Check policies and find out why a request is allowed or denied.
    #[command(subcommand)]
    Policy(policy::Command),
    /// Validate and inspect a node's configuration.
    #[command(subcommand)]
    Config(configuration::Command),
    /// List, add, remove or replace a Region's nodes, or change its leader.
    #[command(subcommand)]
    Member(member::Command),
    /// Fail over, fail back, and admit, remove, stop or start Regions.
    #[command(subcommand)]
    Region(region::Command),
    /// Set up automatic failover to a standby Region.
    #[command(subcommand)]
    Failover(failover::Command),
    /// Require approval from several operators for irreversible actions.
    #[command(subcommand)]
    Approval(approval::Command),
    /// Manage accounts, organizations and service control policies.
    #[command(subcommand)]
    Account(account::Command),
    /// View and change account quotas.
    #[command(subcommand)]
    Quota(quota::Command),
    /// Set the HSM PIN for a custom key store.
    #[command(subcommand)]
    KeyStore(key_store::Command),
    /// Create, list, verify and test backups, or export keys from them.
    #[command(subcommand)]
    Backup(recovery::backups::Command),
    /// Create and update a cluster's certificates, root keys and configuration files.
    #[command(subcommand)]
    Deployment(deployment::Command),
    /// Store deployment files in Kubernetes Secrets (used by the provided manifests).
    #[command(subcommand)]
    Kubernetes(secrets::Command),
    /// Print a shell completion script.
    Completions(shell::CompletionArguments),
    /// Generate a man page for each command.
    ManPages(shell::ManPageArguments),
    /// Test how your application copes when nodes, Regions or links fail.
    #[command(subcommand)]
    Chaos(chaos::Command),
    /// Inject faults into `meridian dev` or the docker-compose cluster.
    Fault(fault::Arguments),
    /// Benchmark a running cluster, or a temporary one with simulated network delays.
    #[command(subcommand)]
    Bench(BenchCommand),
    Conformance(Box<ConformanceArguments>),
    /// Control the virtual clock in `meridian dev`.
    #[command(subcommand)]
    Clock(clock::Command),
}

/// Exit code of `conformance` after an error; 1 means that responses differ.
const CONFORMANCE_FAILED: u8 = 2;

/// Runs the command, shows its result, and returns the exit code of the process.
#[must_use]
pub fn run(cli: Cli) -> ExitCode {
    // Only the owner may read files of this process, also those that libraries create. Tests have
    // no secrets, and their reports and applications keep the mask of the user.
    if !matches!(cli.command, Command::Chaos(_) | Command::Bench(_)) {
        rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o077));
    }
    let failed = match &cli.command {
        Command::Conformance(_) => CONFORMANCE_FAILED.into(),
        _ => ExitCode::FAILURE,
    };
    let console = Console { is_json: cli.json };
    let shown = execute(cli.command, console).and_then(|output| console.show(output));
    shown.unwrap_or_else(|error| {
        print_error(&format!("{error:#}"));
        failed
    })
}

fn execute(command: Command, console: Console) -> Result<Output> {
    match command {
        Command::Dev(arguments) => dev::run(&arguments, console),
        Command::Node(arguments) => arguments.run(console),
        Command::Witness(arguments) => servers::witness(&arguments, console),
        Command::Gateway(arguments) => servers::gateway(&arguments, console),
        Command::XksProxy(arguments) => servers::xks_proxy(&arguments, console),
        Command::KmsPlugin(arguments) => servers::kms_plugin(&arguments, console),
        Command::HsmAgent(arguments) => servers::hsm_agent(&arguments, console),
        Command::Status(arguments) => block_on(arguments.run()),
        Command::Health(arguments) => health::check(&arguments),
        Command::Console(arguments) => block_on(arguments.run(console)),
        Command::Audit(command) => command.run(),
        Command::Policy(command) => block_on(command.run()),
        Command::Config(command) => block_on(command.run()),
        Command::Member(command) => block_on(command.run(console)),
        Command::Region(command) => block_on(command.run(console)),
        Command::Failover(command) => block_on(command.run()),
        Command::Approval(command) => block_on(command.run()),
        Command::Account(command) => block_on(command.run()),
        Command::Quota(command) => block_on(command.run()),
        Command::KeyStore(command) => block_on(command.run()),
        Command::Backup(command) => block_on(command.run()),
        Command::Deployment(command) => command.run(),
        Command::Kubernetes(command) => block_on(kubernetes::run(command, console)),
        Command::Completions(arguments) => arguments.run(),
        Command::ManPages(arguments) => arguments.run(),
        Command::Chaos(command) => block_on(command.run(console)),
        Command::Fault(arguments) => block_on(arguments.run()),
        Command::Bench(command) => block_on(measurements::bench(command, console)),
        Command::Conformance(arguments) => block_on(measurements::conformance(*arguments, console)),
        Command::Clock(command) => command.run(),
    }
}
