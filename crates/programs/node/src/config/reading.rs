//! Reads settings from a file and the environment, and describes their errors.

use std::path::{Path, PathBuf};

use figment::Figment;
use figment::providers::{Env, Format, Serialized, Toml};
use figment::value::Value;
use serde::de::DeserializeOwned;

use super::RaftSection;

/// Errors in the configuration of a node.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file does not exist.
    #[error("there is no configuration file {}", .file.display())]
    NoFile {
        /// The file.
        file: PathBuf,
    },
    /// The file cannot be read, or a setting is unknown, missing or of a wrong type.
    #[error("configuration file {}:\n{}", .file.display(), .mistakes.join("\n"))]
    Load {
        /// The file.
        file: PathBuf,
        /// Each mistake, with the expected value.
        mistakes: Vec<String>,
    },
    /// Settings are invalid or contradict each other; lists all mistakes.
    #[error("configuration file {}:\n{}", .file.display(), .mistakes.join("\n"))]
    Impossible {
        /// The file.
        file: PathBuf,
        /// Each mistake, with the expected value.
        mistakes: Vec<String>,
    },
}

/// Reads the settings of a node or a witness from `file` and the environment.
pub(super) fn read<T: DeserializeOwned>(file: &Path) -> Result<T, ConfigError> {
    if !file.is_file() {
        return Err(ConfigError::NoFile { file: file.to_owned() });
    }
    let defaults = Serialized::default("raft", RaftSection::default());
    let figment = Figment::from(defaults).merge(Toml::file_exact(file)).merge(environment());
    figment.extract().map_err(|error| ConfigError::Load {
        file: file.to_owned(),
        mistakes: error
            .into_iter()
            .map(|error| format!("- {}", describe_error(&figment, &error)))
            .collect(),
    })
}

pub(super) fn require_none(file: &Path, mistakes: Vec<String>) -> Result<(), ConfigError> {
    if mistakes.is_empty() {
        return Ok(());
    }
    Err(ConfigError::Impossible { file: file.to_owned(), mistakes })
}

/// The settings in environment variables. Other variables are ignored: Kubernetes sets
/// `MERIDIAN_PORT` in each pod if there is a service named `meridian`.
pub(super) fn environment() -> Env {
    Env::prefixed("MERIDIAN_").filter(|key| key.as_str().contains("__")).split("__")
}

/// Describes one error of `error`: the setting, its value, the mistake, and the source of the
/// value.
pub(super) fn describe_error(figment: &Figment, error: &figment::Error) -> String {
    let path = error.path.join(".").to_lowercase();
    let is_secret = path.contains("secret");
    let value = figment.find_value(&path).ok().filter(|_| !path.is_empty() && !is_secret);
    let found = value.and_then(|value| match value {
        Value::String(_, text) => Some(format!(" (found {text:?})")),
        _ => None, // the error text contains it, or it is a table
    });
    let place = if path.is_empty() { String::new() } else { format!("{path}: ") };
    let name = variable(&path);
    let from = std::env::var_os(&name).map(|_| format!(", from the environment variable {name}"));
    let from = from.unwrap_or_default();
    // Syntax errors quote their line, which may contain a secret.
    let mistake = error.kind.to_string();
    let mut lines: Vec<&str> =
        mistake.lines().filter(|line| !line.is_empty() && !is_quoted_line(line)).collect();
    // The parser gives no reason for these.
    let has_return = mistake.lines().any(|line| line.contains('\r'));
    lines.extend(has_return.then_some("lines must end with LF or CRLF"));
    format!("{place}{}{}{from}", lines.join(": "), found.unwrap_or_default())
}

fn is_quoted_line(line: &str) -> bool {
    line.trim_start_matches(|sign: char| sign == ' ' || sign.is_ascii_digit()).starts_with('|')
}

/// The environment variable of the setting `path`.
pub(super) fn variable(path: &str) -> String {
    format!("MERIDIAN_{}", path.replace('.', "__").to_uppercase())
}
