//! `meridian completions` and `man-pages`: the tree of commands for other programs.

use std::path::PathBuf;

use anyhow::{Context, Result};
use meridian_system::private_files::ownership::check_report_file;
use serde_json::json;

use crate::command_line::tree;
use crate::output::Output;

/// The second line of every generated man page, and the start of its title.
const GENERATED_PAGE: &str = ".el .ds Aq '\n.TH meridian";

#[derive(Debug, clap::Args)]
pub(crate) struct CompletionArguments {
    /// Shell to generate completions for.
    shell: clap_complete::Shell,
}

#[derive(Debug, clap::Args)]
pub(crate) struct ManPageArguments {
    /// Directory to write the man pages to.
    #[arg(value_name = "DIR")]
    directory: PathBuf,
}

impl CompletionArguments {
    pub(crate) fn run(self) -> Result<Output> {
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut tree(), "meridian", &mut script);
        let script = String::from_utf8(script)?;
        Output::new(&json!({"shell": self.shell.to_string(), "script": script}), script)
    }
}

impl ManPageArguments {
    pub(crate) fn run(self) -> Result<Output> {
        let shown = self.directory.display().to_string();
        self.check_pages(&tree(), "meridian")?;
        std::fs::create_dir_all(&self.directory)
            .and_then(|()| clap_mangen::generate_to(tree(), &self.directory))
            .with_context(|| format!("writing to {shown}"))?;
        Output::new(&json!({"directory": shown}), "")
    }

    /// Checks that the pages of `command` and its subcommands would replace only generated ones.
    fn check_pages(&self, command: &clap::Command, name: &str) -> Result<()> {
        check_report_file(&self.directory.join(format!("{name}.1")), &[GENERATED_PAGE])?;
        for subcommand in command.get_subcommands() {
            self.check_pages(subcommand, &format!("{name}-{}", subcommand.get_name()))?;
        }
        Ok(())
    }
}
