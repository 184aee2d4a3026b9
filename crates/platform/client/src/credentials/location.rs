//! The URL of STS or of a metadata service.

use std::net::IpAddr;

use http::Uri;

use super::CredentialsError;
use crate::endpoint::bare_host;

/// A URL to which a token may be sent.
pub(super) struct Location {
    /// Scheme, host and port.
    pub(super) origin: String,
    pub(super) path: String,
}

impl Location {
    /// Parses the value of the variable `name`. Plain HTTP is only for this machine and for
    /// `plain_addresses`.
    pub(super) fn parse(
        name: &'static str,
        url: &str,
        plain_addresses: &[IpAddr],
    ) -> Result<Self, CredentialsError> {
        let invalid = |expected| CredentialsError::InvalidVariable { name, expected };
        let no_url = || invalid("a URL that begins with http:// or https://, and has no user");
        let uri: Uri = url.trim().parse().map_err(|_| no_url())?;
        let authority = uri.authority().filter(|authority| !authority.as_str().contains('@'));
        let (scheme, authority) = uri.scheme_str().zip(authority).ok_or_else(no_url)?;
        match scheme {
            "https" => {}
            "http" if allows_plain_http(bare_host(&uri), plain_addresses) => {}
            "http" => return Err(invalid("a URL with https for a service on another machine")),
            _ => return Err(no_url()),
        }
        let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        Ok(Self { origin: format!("{scheme}://{authority}"), path: uri.path().to_owned() + &query })
    }
}

fn allows_plain_http(host: &str, plain_addresses: &[IpAddr]) -> bool {
    let is_allowed = |address: IpAddr| address.is_loopback() || plain_addresses.contains(&address);
    host.eq_ignore_ascii_case("localhost") || host.parse().is_ok_and(is_allowed)
}
