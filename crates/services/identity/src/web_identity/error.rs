//! The reasons why a token is refused, with the codes and, where they are known, the texts of AWS.

use meridian_aws_protocol::query::{QueryCode, QueryError};

/// The reason why a token is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// The text is not a signed JSON Web Token, or it is signed with an algorithm that is not
    /// supported.
    #[error(
        "The ID Token provided is not a valid JWT. (You may see this error if you sent an Access \
         Token)"
    )]
    Malformed,
    /// The account has no such provider.
    #[error("No OpenIDConnect provider found in your account for {issuer}")]
    NoProvider {
        /// The beginning of the claim `iss`.
        issuer: String,
    },
    /// There is no key with the ID in the token that supports its algorithm.
    #[error(
        "Couldn't retrieve verification key from your identity provider,  please reference \
         AssumeRoleWithWebIdentity documentation for requirements"
    )]
    NoKey,
    /// The keys of the provider cannot be read at the moment.
    #[error(
        "The identity provider that issued the token could not be reached. Try the request again."
    )]
    ProviderUnreachable,
    /// The signature does not verify.
    #[error("The signature of the identity token is not valid.")]
    InvalidSignature,
    /// The token was issued for none of the client IDs of the provider.
    #[error("Incorrect token audience")]
    WrongAudience,
    /// A claim is missing.
    #[error("Missing a required claim: {0}")]
    MissingClaim(&'static str),
    /// A claim has an impossible value.
    #[error("The claim {0} of the identity token is not valid.")]
    InvalidClaim(&'static str),
    /// The token is valid only later.
    #[error("The identity token is not valid yet: its claim {0} is in the future.")]
    NotYetValid(&'static str),
    /// The token has expired.
    #[error(
        "Token expired: current date/time {now} must be before the expiration date/time \
         {expired_at}"
    )]
    Expired {
        /// The current time in seconds.
        now: u64,
        /// The claim `exp`.
        expired_at: u64,
    },
    /// The token was issued too long ago, whatever its expiry time.
    #[error("Token too old: {age}")]
    TooOld {
        /// The time since it was issued, in seconds.
        age: u64,
    },
    /// The provider limits the token to other roles.
    #[error("The target role ARN is not present in the roles claim of the identity token")]
    OtherRole,
}

impl TokenError {
    /// The error for an account without the provider `issuer`.
    #[must_use]
    pub fn no_provider(issuer: &str) -> Self {
        Self::NoProvider { issuer: issuer.chars().take(ISSUER_LEN_MAX).collect() }
    }
}

/// Maximum length of an issuer in a message. The URL of a provider is not longer.
const ISSUER_LEN_MAX: usize = 255;

impl From<TokenError> for QueryError {
    fn from(error: TokenError) -> Self {
        let code = match error {
            TokenError::Expired { .. } | TokenError::TooOld { .. } => {
                QueryCode::ExpiredTokenException
            }
            TokenError::ProviderUnreachable => QueryCode::IdpCommunicationError,
            TokenError::InvalidClaim(_) | TokenError::NotYetValid(_) => QueryCode::IdpRejectedClaim,
            TokenError::Malformed
            | TokenError::NoProvider { .. }
            | TokenError::NoKey
            | TokenError::InvalidSignature
            | TokenError::WrongAudience
            | TokenError::MissingClaim(_)
            | TokenError::OtherRole => QueryCode::InvalidIdentityToken,
        };
        Self::new(code, error.to_string())
    }
}
