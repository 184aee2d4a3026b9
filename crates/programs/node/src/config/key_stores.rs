//! A file that contains only `[key_stores]`, for local clusters.

use std::path::Path;

use anyhow::{Context, Result, anyhow};
use figment::Figment;
use figment::providers::Format;
use meridian_deployment::parse_errors::describe;
use meridian_deployment::toml_file::Toml;
use meridian_key_stores::Backends;
use meridian_key_stores::config::KeyStoresSection;
use serde::Deserialize;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct KeyStoresFile {
    key_stores: KeyStoresSection,
}

/// Reads the backends in `file`; relative paths are relative to its folder.
///
/// # Errors
/// Names the file and the setting.
pub fn load_key_stores(file: &Path) -> Result<Backends> {
    let load = || {
        let figment = Figment::from(Toml::string(&meridian_system::text_file::read(file, 1)?));
        let KeyStoresFile { mut key_stores } =
            figment.extract().map_err(|error| anyhow!(describe(&error)))?;
        for path in key_stores.paths() {
            *path = file.parent().unwrap_or(Path::new(".")).join(&*path);
        }
        Backends::load(&key_stores)
    };
    load().with_context(|| format!("configuration file {}", file.display()))
}
