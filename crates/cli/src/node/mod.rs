//! `meridian node`: runs a node, and has the commands for one running or stopped node.

mod unsealing;

use std::os::unix::process::CommandExt;
use std::path::PathBuf;

use anyhow::{Context, Result};
use meridian_api_types::admin::calls;
use meridian_node::config::NodeConfig;
use meridian_node::{node, seal};

use crate::connection::RegionConnection;
use crate::output::{Confirmation, Console, Output};
use crate::process::{block_on, start_log};
use crate::recovery::restore::{self, RecoverArguments, ResetArguments, RestoreArguments};

#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    command: Option<Command>,
    /// Node configuration file. See config/region.toml for the available settings.
    #[arg(long, value_name = "FILE", required = true)]
    config: Option<PathBuf>,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Wipe the root key and all other secrets from a node's memory.
    ///
    /// The node rejects all requests until you run `meridian node unseal`.
    Seal {
        #[command(flatten)]
        confirmation: Confirmation,
        #[command(flatten)]
        place: RegionConnection,
    },
    /// Unseal a node by entering the root key's passphrase or a share.
    Unseal(unsealing::Arguments),
    /// Reload a node's certificates and settings without restarting it.
    ///
    /// Not every setting can be reloaded. If a change can't be applied, the command applies the
    /// others, names the setting, and exits with 1.
    Reload(RegionConnection),
    /// Restore a lost Region from a backup, on a stopped node.
    ///
    /// Changes made after the backup are lost unless another Region has them. Restore only one
    /// node in the Region.
    Restore(Box<RestoreArguments>),
    /// Rebuild a Region from a surviving node after most of its nodes are lost.
    ///
    /// Any changes that hadn't reached this node are lost. The other nodes join automatically when
    /// you start them without data.
    Recover(RecoverArguments),
    /// Set aside a stopped node's damaged or outdated Raft data.
    ///
    /// The next time the node starts, it copies everything from the other nodes in its Region.
    /// Reset only one node at a time.
    Reset(ResetArguments),
}

impl Arguments {
    pub(crate) fn run(self, console: Console) -> Result<Output> {
        match self.command {
            None => serve(self.config.context("--config is required")?, console),
            Some(Command::Seal { confirmation, place }) => {
                confirmation.ask("The node will refuse requests until it is unsealed. Seal it?")?;
                block_on(place.show(calls::Seal))
            }
            Some(Command::Unseal(arguments)) => block_on(arguments.run()),
            Some(Command::Reload(place)) => block_on(place.show(calls::Reload)),
            Some(Command::Restore(arguments)) => block_on(restore::restore(&arguments, console)),
            Some(Command::Recover(arguments)) => block_on(restore::recover(&arguments, console)),
            Some(Command::Reset(arguments)) => block_on(restore::reset(&arguments)),
        }
    }
}

fn serve(file: PathBuf, console: Console) -> Result<Output> {
    let config = NodeConfig::load(&file)?;
    start_log(console, config.log.format, &config.log.filter)?;
    // read now, because an upgrade may replace the file while the node runs
    let program = std::env::current_exe();
    let seal = match block_on(node::run(config, file))? {
        node::Ending::Stopped => return Ok(Output::none()),
        node::Ending::Sealed => Some((seal::START_SEALED, "1")),
        node::Ending::Restarting => None,
    };
    let mut again =
        std::process::Command::new(program.context("locating the meridian executable")?);
    again.args(std::env::args_os().skip(1)).env_remove(seal::START_SEALED).envs(seal);
    Err(again.exec()).context("restarting the node")
}
