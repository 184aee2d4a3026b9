//! Responses that are read member by member.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use meridian_model::ServiceError;
use serde_json::{Map, Value};

/// The members of a response. They can be secret, so they cannot be printed.
pub struct Members(Map<String, Value>);

/// Error for a member that is absent, or has another type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the response has no {0}")]
pub struct MissingMember(&'static str);

impl Members {
    pub(crate) fn decode(body: &[u8]) -> Result<Self, ServiceError> {
        // The error of the parser could quote the body.
        let invalid = |_| ServiceError::validation("The response is not a JSON object.");
        serde_json::from_slice(body).map(Self).map_err(invalid)
    }

    /// Returns a member that is a string.
    ///
    /// # Errors
    /// If there is none.
    pub fn text(&self, name: &'static str) -> Result<&str, MissingMember> {
        self.0.get(name).and_then(Value::as_str).ok_or(MissingMember(name))
    }

    /// Returns a member that has bytes in base64.
    ///
    /// # Errors
    /// If there is none.
    pub fn blob(&self, name: &'static str) -> Result<Vec<u8>, MissingMember> {
        STANDARD.decode(self.text(name)?).map_err(|_| MissingMember(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_of_another_type_are_missing() {
        let members = Members::decode(br#"{"A":"YWJj","B":"?","C":1}"#).unwrap();
        assert_eq!(members.blob("A"), Ok(b"abc".to_vec()));
        assert_eq!(members.text("B"), Ok("?"));
        for name in ["B", "C", "D"] {
            assert_eq!(members.blob(name), Err(MissingMember(name)));
        }
        assert!(Members::decode(b"[]").is_err());
    }
}
