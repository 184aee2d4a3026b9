//! From the words of a command line to a [`Cli`].
//!
//! Before clap sees the words, flags in front of the command are moved behind it
//! ([`shared_flags`]). So each command is declared with only the flags that it uses.

mod examples;
mod help;
#[cfg(test)]
mod reference;
mod shared_flags;

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue};
use clap::{CommandFactory, FromArgMatches};
use meridian_system::shown_text::word_without_credentials;

use crate::commands::Cli;

/// Returns the tree of all commands, with their help pages.
pub(crate) fn tree() -> clap::Command {
    help::complete(hide_environment(Cli::command()))
}

/// Help pages would show the value of each environment variable, and URLs can contain passwords.
fn hide_environment(command: clap::Command) -> clap::Command {
    let hide = |flag: clap::Arg| {
        let takes_value = flag.get_action().takes_values();
        flag.hide_env_values(takes_value)
    };
    command.mut_args(hide).mut_subcommands(hide_environment)
}

/// Removes passwords from the words that an error quotes.
fn hide_passwords(mut error: clap::Error) -> clap::Error {
    for kind in [ContextKind::InvalidArg, ContextKind::InvalidValue, ContextKind::InvalidSubcommand]
    {
        let Some(ContextValue::String(word)) = error.get(kind) else { continue };
        let shown = word_without_credentials(word);
        if shown != *word {
            error.insert(kind, ContextValue::String(shown));
            error.remove(ContextKind::Suggested); // a tip can repeat the word
        }
    }
    error
}

/// Parses the words after the name of the program.
///
/// # Errors
/// Returns the mistake in the words, or the help page or version that they ask for.
pub fn parse(words: impl IntoIterator<Item = OsString>) -> Result<Cli, clap::Error> {
    let mut tree = tree();
    let words = shared_flags::move_behind_command(words.into_iter().collect(), |path| {
        find(&tree, path).is_some()
    });
    let program = OsString::from(tree.get_name());
    let matches = tree.try_get_matches_from_mut(std::iter::once(program).chain(words));
    let mut matches = matches.map_err(hide_passwords)?;
    Cli::from_arg_matches_mut(&mut matches).map_err(|error| error.format(&mut tree))
}

/// Returns the command with this path, such as `["member", "add"]`.
fn find<'a>(tree: &'a clap::Command, path: &[&str]) -> Option<&'a clap::Command> {
    path.iter().try_fold(tree, |command, name| command.find_subcommand(name))
}

/// Returns the paths of all commands below `command`, parents before their subcommands.
fn paths(command: &clap::Command) -> Vec<String> {
    let mut all = Vec::new();
    for subcommand in
        command.get_subcommands().filter(|it| it.get_name() != "help" && !it.is_hide_set())
    {
        let name = subcommand.get_name();
        all.push(name.to_owned());
        all.extend(paths(subcommand).iter().map(|path| format!("{name} {path}")));
    }
    all
}

#[cfg(test)]
fn words(line: &str) -> Vec<OsString> {
    line.split_whitespace().map(OsString::from).collect()
}

#[cfg(test)]
mod tests {
    use clap::error::ErrorKind;

    use super::*;

    fn parsed(line: &str) -> String {
        format!("{:?}", parse(words(line)).unwrap_or_else(|error| panic!("{line}: {error}")))
    }

    #[test]
    fn the_tree_is_consistent() {
        tree().debug_assert();
    }

    #[test]
    fn shared_flags_work_in_every_position() {
        let flags = "--json --region eu-west-1 --connect a:1 --operator admin";
        for (group, rest) in [
            ("member", "remove 3"),
            ("node", "seal"),
            ("policy", "check"),
            ("backup", "create file"),
        ] {
            let last = parsed(&format!("{group} {rest} {flags}"));
            assert_eq!(parsed(&format!("{flags} {group} {rest}")), last);
            assert_eq!(parsed(&format!("{group} {flags} {rest}")), last);
        }
    }

    #[test]
    fn durations_may_have_a_fraction() {
        for (command, fraction, whole) in [
            ("clock advance", "1.5d", "36h"),
            ("fault add hang --for", "0.5s", "500ms"),
            ("bench throughput --duration", "0.25m", "15s"),
            ("dev --failover --failover-after", "0.5m", "30s"),
        ] {
            assert_eq!(
                parsed(&format!("{command} {fraction}")),
                parsed(&format!("{command} {whole}"))
            );
        }
    }

    #[test]
    fn a_flag_that_a_command_does_not_use_is_refused() {
        for line in
            ["--socket s dev", "--region us-east-1 health", "backup --connect a:1 inspect f"]
        {
            let error = parse(words(line)).expect_err(line);
            assert_eq!(error.kind(), ErrorKind::UnknownArgument, "{line}");
        }
    }
}
