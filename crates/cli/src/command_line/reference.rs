//! The page `docs/reference/commands.md`, which is generated from the tree of commands.

use std::fmt::Write as _;
use std::path::Path;

use clap::{Arg, Command};

use super::help::GROUPS;
use super::{examples, find, paths, tree};

const INTRODUCTION: &str = "\
# Commands

<!-- Generated: UPDATE_DOCS=1 cargo test -p meridian --lib reference -->

This page describes every `meridian` command. To see the same help in your terminal, run \
`meridian COMMAND --help`. A few conventions apply to all commands:

- **JSON output.** With `--json`, a command prints its result as a single JSON value, and sends \
notes and errors to standard error. `node`, `gateway`, `xks-proxy` and `kms-plugin` write their \
logs as JSON instead.
- **Flag order.** You can put `--json`, `--region`, `--socket`, `--connect` and `--operator` \
before, between or after the command and subcommand names.
- **Durations.** Write a number followed by a unit, such as `500ms`, `0.5s`, `15m`, `1.5h` or \
`7d`. A duration must come to a whole number of milliseconds.
- **Confirmations.** In a terminal, destructive commands ask before they go ahead, unless you pass \
`--yes`. In a script, the most dangerous ones refuse to run without `--yes`. These include \
`region promote`, `region remove`, `region admit`, `region resume`, `node restore` and \
`node recover`.
- **Exit codes.** A command exits with 0 only if it did what you asked, or if its answer is yes. \
It exits with 1 if it failed or did only a part, and with 2 if the command line is invalid. A \
command that checks something, such as `status` or `policy check`, prints its result and exits \
with 3 if the answer is no or unknown. `conformance` describes its own exit codes.
";

/// The flags of [`crate::connection::Connection`], which are described once.
const CONNECTION: [&str; 3] = ["socket", "connect", "operator"];

fn page() -> String {
    let mut tree = tree();
    tree.build();
    let mut text = format!("{INTRODUCTION}\n| Group | Commands |\n|---|---|\n");
    for (title, commands) in GROUPS {
        let link = |path: &&str| format!("[{path}](#{})", path.replace(' ', "-"));
        let links: Vec<String> = commands.iter().map(link).collect();
        writeln!(text, "| {title} | {} |", links.join(", ")).unwrap();
    }
    text.push_str("\n## Connection flags\n\nThese flags choose the node to connect to.\n");
    text += &flag_table(command(&tree, "status").get_arguments().filter(|it| is_connection(it)));
    for path in paths(&tree) {
        text += &section(&path, command(&tree, &path));
    }
    text
}

fn command<'a>(tree: &'a Command, path: &str) -> &'a Command {
    find(tree, &path.split(' ').collect::<Vec<_>>()).unwrap()
}

fn is_connection(argument: &Arg) -> bool {
    CONNECTION.contains(&argument.get_id().as_str())
}

fn section(path: &str, command: &Command) -> String {
    let level = if path.contains(' ') { "###" } else { "##" };
    let about = command.get_long_about().or(command.get_about()).unwrap().to_string();
    let mut text = format!("\n{level} {path}\n\n{}.\n", about.trim_end_matches('.'));
    if command.is_subcommand_required_set() {
        return text;
    }
    text.push_str("\n```sh\n");
    for line in examples::of(path) {
        writeln!(text, "meridian {line}").unwrap();
    }
    text.push_str("```\n");
    let shown = |argument: &&Arg| {
        let is_everywhere = ["help", "json"].contains(&argument.get_id().as_str());
        !(argument.is_hide_set() || is_everywhere || is_connection(argument))
    };
    text += &flag_table(command.get_arguments().filter(shown));
    if command.get_arguments().any(is_connection) {
        text.push_str("\nAlso accepts the [connection flags](#connection-flags).\n");
    }
    text
}

fn flag_table<'a>(arguments: impl Iterator<Item = &'a Arg>) -> String {
    let rows: Vec<String> =
        arguments.map(|argument| format!("| `{argument}` | {} |\n", meaning(argument))).collect();
    if rows.is_empty() {
        return String::new();
    }
    format!("\n| Argument | Description |\n|---|---|\n{}", rows.concat())
}

fn meaning(argument: &Arg) -> String {
    let help = argument.get_long_help().or(argument.get_help()).map(ToString::to_string);
    let mut parts = Vec::from_iter(help.map(|it| it.trim_end_matches('.').replace("\n\n", " ")));
    if argument.is_required_set() {
        parts.push("Required".to_owned());
    }
    if argument.get_action().takes_values() {
        let values = argument.get_possible_values();
        let values: Vec<&str> = values.iter().map(clap::builder::PossibleValue::get_name).collect();
        if !values.is_empty() {
            parts.push(format!("Values: {}", values.join(", ")));
        }
        let defaults = argument.get_default_values().iter().map(|it| it.to_string_lossy());
        let defaults = defaults.collect::<Vec<_>>().join(",");
        if !defaults.is_empty() {
            parts.push(format!("Default: `{defaults}`"));
        }
    }
    parts.extend(
        argument.get_env().map(|name| format!("Environment variable: `{}`", name.display())),
    );
    format!("{}.", parts.join(". ").replace('|', "\\|"))
}

#[test]
fn the_reference_is_current() {
    let file = Path::new("../../docs/reference/commands.md");
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(file, page()).unwrap();
    }
    let is_current = std::fs::read_to_string(file).unwrap() == page();
    assert!(is_current, "run `UPDATE_DOCS=1 cargo test -p meridian --lib reference`");
}
