//! Reads settings from a file and the environment, and describes their errors.

use std::path::{Path, PathBuf};

use figment::Figment;
use figment::providers::{Env, Format, Serialized};
use meridian_deployment::parse_errors::describe;
use meridian_deployment::toml_file::Toml;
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
        mistakes: error.into_iter().map(|error| format!("- {}", describe_error(&error))).collect(),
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

/// Describes an error, and names the environment variable that the value came from.
fn describe_error(error: &figment::Error) -> String {
    let name = variable(&error.path.join("."));
    let from = std::env::var_os(&name).map(|_| format!(", from the environment variable {name}"));
    describe(error) + &from.unwrap_or_default()
}

/// The environment variable of the setting `path`.
pub(super) fn variable(path: &str) -> String {
    format!("MERIDIAN_{}", path.replace('.', "__").to_uppercase())
}
