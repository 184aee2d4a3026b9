//! Tokens that clients present: grant tokens, session tokens, and signed tokens of other parties.

pub mod grant_token;
pub mod session_token;
pub mod token_signature;
