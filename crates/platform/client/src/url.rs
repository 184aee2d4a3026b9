//! HTTP and HTTPS URLs.

use std::net::{IpAddr, Ipv6Addr};

use http::Uri;
use http::uri::PathAndQuery;

/// The reason why a string is not a [`Url`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.reason())]
pub enum UrlError {
    /// It cannot be parsed at all.
    Malformed,
    /// It has no scheme, or another one.
    Scheme,
    /// It has no host.
    Host,
    /// Its port is not a number below 65536.
    Port,
}

impl UrlError {
    /// Returns a clause about the URL, which does not quote it.
    #[must_use]
    pub const fn reason(self) -> &'static str {
        match self {
            Self::Malformed => "it is not a URL",
            Self::Scheme => "it must begin with http:// or https://",
            Self::Host => "it has no host",
            Self::Port => "its port is not valid",
        }
    }
}

/// An HTTP or HTTPS URL, without its password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Url {
    /// `http` or `https`.
    pub scheme: &'static str,
    /// The user before the host.
    pub user: Option<String>,
    /// The host as it was written, with the port if the URL has one.
    pub authority: String,
    /// The host in lower case. An IPv6 address has its shortest form, in brackets.
    pub host: String,
    /// The port, or the default one of the scheme.
    pub port: u16,
    /// The path and the query.
    pub path: PathAndQuery,
}

impl Url {
    /// Parses a URL.
    ///
    /// # Errors
    /// If it is not one of HTTP or HTTPS.
    pub fn parse(text: &str) -> Result<Self, UrlError> {
        let uri: Uri = text.parse().map_err(|_| UrlError::Malformed)?;
        let (scheme, default_port) = match uri.scheme_str() {
            Some("http") => ("http", 80),
            Some("https") => ("https", 443),
            _ => return Err(UrlError::Scheme),
        };
        let host = uri.host().filter(|host| !host.is_empty()).ok_or(UrlError::Host)?;
        let whole = uri.authority().map_or("", |authority| authority.as_str());
        let (user, authority) =
            whole.rsplit_once('@').map_or((None, whole), |(user, rest)| (Some(user), rest));
        // `Uri` ignores whatever follows the brackets of an IPv6 address.
        let port = match authority.strip_prefix(host).ok_or(UrlError::Malformed)? {
            "" => default_port,
            rest => rest
                .strip_prefix(':')
                .and_then(|digits| digits.parse().ok())
                .ok_or(UrlError::Port)?,
        };
        let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        Ok(Self {
            scheme,
            user: user.map(|user| user.split(':').next().unwrap_or_default().to_owned()),
            authority: authority.to_owned(),
            host: normal_host(host).ok_or(UrlError::Malformed)?,
            port,
            path: format!("{}{query}", uri.path()).parse().map_err(|_| UrlError::Malformed)?,
        })
    }

    /// Returns whether the scheme is `https`.
    #[must_use]
    pub fn is_tls(&self) -> bool {
        self.scheme == "https"
    }

    /// Returns the host without the brackets of an IPv6 address.
    #[must_use]
    pub fn bare_host(&self) -> &str {
        self.host.trim_matches(['[', ']'])
    }

    /// Returns the host, if it is an IP address.
    #[must_use]
    pub fn ip_address(&self) -> Option<IpAddr> {
        self.bare_host().parse().ok()
    }
}

/// Returns one spelling for each host; `None` if it has brackets around anything but IPv6.
fn normal_host(host: &str) -> Option<String> {
    let host = host.to_ascii_lowercase();
    if !host.contains(['[', ']']) {
        return Some(host);
    }
    let inner = host.strip_prefix('[')?.strip_suffix(']')?;
    let (address, zone) = inner.split_at(inner.find('%').unwrap_or(inner.len()));
    Some(format!("[{}{zone}]", address.parse::<Ipv6Addr>().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_and_port_are_separated() {
        for (text, host, port) in [
            ("http://127.0.0.1:7600/readyz", "127.0.0.1", 7600),
            ("http://[::1]:7600", "::1", 7600),
            ("https://user:secret@KMS.example.com", "kms.example.com", 443),
        ] {
            let url = Url::parse(text).unwrap();
            assert_eq!((url.bare_host(), url.port), (host, port), "{text}");
            assert!(!format!("{url:?}").contains("secret"));
        }
        assert_eq!(Url::parse("http://host:99999"), Err(UrlError::Port));
        assert_eq!(Url::parse("host:80"), Err(UrlError::Scheme));
    }
}
