//! Tests of signed requests and of web identity tokens.

mod sigv4;
mod web_identity;
