//! Failures of one server, and their meaning for the whole call.

use meridian_client::{CallError, MissingMember, Refusal};

/// The reason why a server gave no result.
pub(super) struct Failure {
    pub(super) kind: FailureKind,
    pub(super) reason: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FailureKind {
    /// The owner of the key has forbidden its use.
    Forbidden,
    /// The server works, but cannot execute this request. A Region that is empty or restored from
    /// an old backup lacks the caller, the key or a version of its material; others may have them.
    Refused,
    /// A repetition may succeed.
    Transient,
}

impl FailureKind {
    fn of(refusal: &Refusal) -> Self {
        // The code of a pending deletion is also that of a replica that waits for its material.
        let is_deleted = ["pending deletion", "pending replica deletion"]
            .iter()
            .any(|state| refusal.message.contains(state));
        match refusal.code.as_deref() {
            Some("DisabledException" | "AccessDeniedException") => Self::Forbidden,
            Some("KMSInvalidStateException") if is_deleted => Self::Forbidden,
            _ if refusal.is_final() => Self::Refused,
            _ => Self::Transient,
        }
    }
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Self {
        Self { kind: FailureKind::Transient, reason: format!("{error:#}") }
    }
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Self {
        let kind = error.refusal().map_or(FailureKind::Transient, FailureKind::of);
        Self { kind, ..anyhow::Error::new(error).into() }
    }
}

impl From<MissingMember> for Failure {
    fn from(error: MissingMember) -> Self {
        anyhow::Error::new(error).into()
    }
}

#[cfg(test)]
mod tests {
    use super::FailureKind::{Forbidden, Refused, Transient};
    use super::*;

    #[test]
    fn only_decisions_of_the_owner_are_final() {
        for (status, code, message, kind) in [
            (400, "DisabledException", "KEY is disabled.", Forbidden),
            (400, "AccessDeniedException", "", Forbidden),
            (400, "KMSInvalidStateException", "KEY is pending deletion.", Forbidden),
            (400, "KMSInvalidStateException", "KEY is pending replica deletion.", Forbidden),
            (400, "KMSInvalidStateException", "KEY is creating.", Refused),
            (400, "KMSInvalidStateException", "KEY is pending import.", Refused),
            (400, "NotFoundException", "", Refused),
            (400, "InvalidCiphertextException", "", Refused),
            (400, "UnrecognizedClientException", "", Refused),
            (400, "InvalidSignatureException", "", Refused),
            (400, "ThrottlingException", "", Transient),
            (500, "KMSInternalException", "", Transient),
            (429, "", "", Transient),
            (403, "", "", Transient),
        ] {
            let refusal = Refusal {
                status: http::StatusCode::from_u16(status).unwrap(),
                code: (!code.is_empty()).then(|| code.to_owned()),
                message: message.to_owned(),
            };
            assert_eq!(FailureKind::of(&refusal), kind, "{refusal}");
        }
    }
}
