//! `meridian config`: checks and explains the configuration of a node.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use meridian_node::config::{LogFormat, NodeConfig, Setting, USUAL_FILE, effective_settings};
use meridian_node::{logging, node};

use crate::administration::commands::print_stdout;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Check the settings and the files that they name. The node may be running.
    Check {
        /// Configuration of the node.
        #[arg(default_value = USUAL_FILE)]
        file: PathBuf,
        /// Do not read certificates, keys and other files, because they are on another machine.
        #[arg(long)]
        settings_only: bool,
    },
    /// Show the effective value and the source of each setting. Secrets are hidden.
    Show {
        /// Configuration of the node.
        #[arg(default_value = USUAL_FILE)]
        file: PathBuf,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Print the JSON schema of the configuration, for editors.
    Schema,
}

impl Command {
    pub(crate) async fn run(self) -> Result<()> {
        let text = match self {
            Self::Check { file, settings_only } => check(&file, settings_only).await?,
            Self::Show { file, json: true } => {
                serde_json::to_string_pretty(&effective_settings(&file)?)?
            }
            Self::Show { file, json: false } => {
                effective_settings(&file)?.iter().map(line).collect::<Vec<_>>().join("\n")
            }
            Self::Schema => serde_json::to_string_pretty(&NodeConfig::schema())?,
        };
        print_stdout(&format!("{text}\n"))
    }
}

async fn check(file: &Path, settings_only: bool) -> Result<String> {
    let config = NodeConfig::load(file)?;
    if !settings_only {
        logging::start(LogFormat::Text, "warn")?;
        let mistakes = node::file_mistakes(&config).await;
        ensure!(
            mistakes.is_empty(),
            "configuration file {}:\n- {}",
            file.display(),
            mistakes.join("\n- ")
        );
    }
    Ok(format!("{} is valid: node {} of {}.", file.display(), config.node.id, config.node.region))
}

fn line(Setting { name, value, source }: &Setting) -> String {
    if value.is_null() {
        return format!("# {name} is not set");
    }
    format!("{:<64}  # {source}", format!("{name} = {value}"))
}
