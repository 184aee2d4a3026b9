//! TOML files as editors and shells save them.

use std::path::Path;

use figment::providers::{self, Format};
use meridian_system::text_file;
use serde::de::{DeserializeOwned, Error as _};

/// Far more than the settings of any cluster need.
const MEBIBYTES_MAX: u64 = 16;

/// Figment's TOML format, with the encodings of [`text_file`].
#[derive(Debug)]
pub struct Toml;

impl Format for Toml {
    type Error = <providers::Toml as Format>::Error;

    const NAME: &'static str = providers::Toml::NAME;

    fn from_str<T: DeserializeOwned>(text: &str) -> Result<T, Self::Error> {
        providers::Toml::from_str(text)
    }

    fn from_path<T: DeserializeOwned>(file: &Path) -> Result<T, Self::Error> {
        Self::from_str(&text_file::read(file, MEBIBYTES_MAX).map_err(Self::Error::custom)?)
    }
}
