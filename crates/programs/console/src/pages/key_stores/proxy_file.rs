//! The configuration file that a proxy generates for the console.

use meridian_system::text_file;
use serde_json::Value;

const CREDENTIAL: &str = "XksProxyAuthenticationCredential";

/// The values of a file. It has no `Debug`, because one is a secret.
#[derive(Default)]
pub(super) struct ProxyFile {
    pub(super) path: Option<String>,
    pub(super) access_key_id: Option<String>,
    pub(super) secret: Option<String>,
}

impl ProxyFile {
    /// Reads a file. The reason for a refusal never contains a part of it.
    pub(super) fn parse(content: &[u8]) -> Result<Self, String> {
        let content = text_file::decode(content)
            .map_err(|_| "The file's encoding isn't supported. Save it as UTF-8.")?;
        let json: Value = serde_json::from_str(&content).map_err(|error| {
            format!(
                "The file is not valid JSON: see line {}, column {}.",
                error.line(),
                error.column()
            )
        })?;
        let text = |value: &Value| value.as_str().map(|text| text.trim().to_owned());
        let file = Self {
            path: text(&json["XksProxyUriPath"]),
            access_key_id: text(&json[CREDENTIAL]["AccessKeyId"]),
            secret: text(&json[CREDENTIAL]["RawSecretAccessKey"]),
        };
        if file.access_key_id.is_some() != file.secret.is_some() {
            return Err(format!("{CREDENTIAL} needs both AccessKeyId and RawSecretAccessKey."));
        }
        if file.path.is_none() && file.secret.is_none() {
            return Err(format!("The file has neither XksProxyUriPath nor {CREDENTIAL}."));
        }
        Ok(file)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "{\r\n\"XksProxyUriPath\": \"/kms/xks/v1\"\r\n}\r\n";

    fn refusal(content: &[u8]) -> String {
        ProxyFile::parse(content).err().expect("refused")
    }

    #[test]
    fn files_of_windows_are_read() {
        let marked = format!("\u{feff}{FILE}");
        let utf_16: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for content in [marked.as_bytes(), &utf_16] {
            let file = ProxyFile::parse(content).expect("valid");
            assert_eq!((file.path.as_deref(), file.secret), (Some("/kms/xks/v1"), None));
        }
    }

    #[test]
    fn a_refusal_names_the_cause_without_the_content() {
        assert_eq!(refusal(b"{\n secret"), "The file is not valid JSON: see line 2, column 2.");
        assert!(refusal(b"[\"secret\"]").starts_with("The file has neither"));
        let half = format!(r#"{{"{CREDENTIAL}": {{"AccessKeyId": "A"}}}}"#);
        assert!(refusal(half.as_bytes()).contains("needs both"));
    }
}
