//! An access key in a file in the format of `~/.aws/credentials`.

use std::path::Path;

use anyhow::{Context, Result};
use meridian_identity::ClientCredentials;
use meridian_model::Region;

use crate::{Endpoint, Signer};

/// The profile `default` of a file.
pub struct CredentialsFile {
    /// `aws_access_key_id`
    pub access_key_id: String,
    /// `aws_secret_access_key`
    pub secret: String,
    /// `aws_session_token`
    pub session_token: Option<String>,
}

impl CredentialsFile {
    /// Reads the file.
    ///
    /// # Errors
    /// Names the file and the missing setting.
    pub fn read(file: &Path) -> Result<Self> {
        let text =
            std::fs::read_to_string(file).with_context(|| format!("reading {}", file.display()))?;
        let required = |name: &str| {
            setting(&text, name)
                .with_context(|| format!("{} has no {name} below [default]", file.display()))
        };
        Ok(Self {
            access_key_id: required("aws_access_key_id")?,
            secret: required("aws_secret_access_key")?,
            session_token: setting(&text, "aws_session_token"),
        })
    }

    /// Returns a signer with this access key.
    ///
    /// # Errors
    /// If the session token is not valid in a header.
    pub fn signer(&self, region: Region, endpoint: &Endpoint) -> Result<Signer> {
        let credentials = ClientCredentials::new(&self.access_key_id, &self.secret);
        let signer = Signer::new(credentials, region, endpoint);
        match &self.session_token {
            Some(token) => signer.with_session_token(token),
            None => Ok(signer),
        }
    }
}

fn setting(text: &str, name: &str) -> Option<String> {
    let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
    let profile = lines.skip_while(|line| *line != "[default]").skip(1);
    let mut pairs =
        profile.take_while(|line| !line.starts_with('[')).filter_map(|line| line.split_once('='));
    pairs
        .find(|(key, _)| key.trim().eq_ignore_ascii_case(name))
        .map(|(_, value)| value.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::setting;

    #[test]
    fn only_the_default_profile_counts() {
        let text = "\u{feff}[a]\r\nx = 1\r\n[default]\r\n# x = 2\r\nX = 3==\r\n[b]\r\ny = 4\r\n";
        assert_eq!((setting(text, "x").as_deref(), setting(text, "y")), (Some("3=="), None));
    }
}
