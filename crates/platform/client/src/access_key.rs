//! An access key, and files in the format of `~/.aws/credentials`.

use std::path::Path;

use anyhow::Result;
use meridian_aws_protocol::sigv4::ClientCredentials;
use meridian_model::Region;

use crate::{CredentialsError, Endpoint, Signer};

pub(crate) const DEFAULT_PROFILE: &str = "default";

/// The credentials for signatures. They cannot be printed.
#[derive(Clone)]
pub struct AccessKey {
    /// `aws_access_key_id`
    pub access_key_id: String,
    /// `aws_secret_access_key`
    pub secret: String,
    /// `aws_session_token`
    pub session_token: Option<String>,
}

impl AccessKey {
    /// Reads the profile `default` of a file.
    ///
    /// # Errors
    /// Names the file and the missing setting.
    pub fn read(file: &Path) -> Result<Self, CredentialsError> {
        Self::read_profile(file, DEFAULT_PROFILE)
    }

    pub(crate) fn read_profile(file: &Path, profile: &str) -> Result<Self, CredentialsError> {
        let text = read_text(file)?;
        let required = |name| {
            setting(&text, profile, name).ok_or_else(|| CredentialsError::MissingSetting {
                file: file.to_owned(),
                profile: profile.to_owned(),
                name,
            })
        };
        let session_token = setting(&text, profile, "aws_session_token");
        Ok(Self {
            access_key_id: required("aws_access_key_id")?,
            secret: required("aws_secret_access_key")?,
            session_token: session_token.filter(|token| !token.is_empty()),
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

/// Reads a file with an access key or a token.
pub(crate) fn read_text(file: &Path) -> Result<String, CredentialsError> {
    meridian_system::text_file::read(file, 1)
        .map_err(|source| CredentialsError::File { file: file.to_owned(), source })
}

fn setting(text: &str, profile: &str, name: &str) -> Option<String> {
    let heading = format!("[{profile}]");
    let lines = text.lines().map(str::trim).skip_while(|line| *line != heading).skip(1);
    let mut pairs =
        lines.take_while(|line| !line.starts_with('[')).filter_map(|line| line.split_once('='));
    pairs
        .find(|(key, _)| key.trim().eq_ignore_ascii_case(name))
        .map(|(_, value)| value.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::setting;

    #[test]
    fn only_the_named_profile_counts() {
        let text = "[a]\r\nx = 1\r\n[default]\r\n# x = 2\r\nX = 3==\r\n[b]\r\ny = 4\r\n";
        for (profile, name, expected) in [
            ("default", "x", Some("3==")),
            ("default", "y", None),
            ("a", "x", Some("1")),
            ("b", "y", Some("4")),
            ("c", "x", None),
        ] {
            assert_eq!(setting(text, profile, name).as_deref(), expected, "{profile} {name}");
        }
    }
}
