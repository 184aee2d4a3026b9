//! Keeps websites away from a port that accepts public access keys or faults.
//!
//! A website can reach such a port through its visitor's browser in two ways. It can name the port
//! in a cross-origin request, or it can make its own host name resolve to the port's address (DNS
//! rebinding). The `Host` header gives the second kind away, but programs use arbitrary host names
//! too. So `Host` is checked only in requests from browsers.
//!
//! Always true: the decision rests on headers that a page can't remove or forge.

use std::net::{IpAddr, Ipv4Addr};

use http::header::{ACCEPT_LANGUAGE, AUTHORIZATION, HOST, ORIGIN, USER_AGENT};
use http::request::Parts;
use http::uri::Authority;
use http::{HeaderName, HeaderValue, Method, StatusCode, Uri};

use crate::answer::{Answer, PLAIN, document};
use crate::api::{is_call, names_action};

/// Top-level domains in which nobody can register a name on the internet.
const PRIVATE_DOMAINS: [&str; 6] = ["localhost", "internal", "local", "test", "svc", "home.arpa"];
const FETCH_MODE: &str = "sec-fetch-mode";
const FETCH_SITE: &str = "sec-fetch-site";

/// The web pages that may use a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AllowedPages {
    /// All pages, because they need a secret like any other client.
    All,
    /// Pages from this machine or from a private network.
    Private,
    /// Pages from this machine.
    Local,
}

/// The reasons to refuse a browser's request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Refusal {
    /// A website may have made this name point here.
    PublicHost,
    ForeignPage,
}

impl AllowedPages {
    /// Returns the response to a request that may come from a page that isn't allowed.
    pub(crate) fn refusal(self, parts: &Parts, is_tls: bool) -> Option<Answer> {
        let text = match (self.check(parts, is_tls).err()?, self) {
            (Refusal::PublicHost, _) => {
                "This is a test cluster, so a browser can't use it through a public host name. Use \
                 localhost, an IP address, or a name that has no dots or ends in .internal.\n"
            }
            (Refusal::ForeignPage, Self::Local) => {
                "This is a test cluster, so only web pages from this machine (such as \
                 http://localhost:3000) may use it.\n"
            }
            (Refusal::ForeignPage, Self::Private | Self::All) => {
                "This is a test cluster, so only web pages from this machine or a private network \
                 may use it.\n"
            }
        };
        Some(document(StatusCode::FORBIDDEN, PLAIN, text))
    }

    fn check(self, parts: &Parts, is_tls: bool) -> Result<(), Refusal> {
        if self == Self::All || !may_be_from_browser(parts) {
            return Ok(());
        }
        let host = requested_host(parts);
        // With TLS, the browser has checked that the name belongs to this server.
        if !is_tls && !host.as_ref().is_some_and(|host| cannot_be_rebound(host.host())) {
            return Err(Refusal::PublicHost);
        }
        let is_allowed = match parts.headers.get(ORIGIN) {
            Some(origin) => self.contains(origin, host.as_ref()),
            // An image or a link names no origin, and its URL can be a presigned call.
            None => {
                !(is_call(parts) || names_action(&parts.uri)) || is_from_user_or_own_page(parts)
            }
        };
        if is_allowed { Ok(()) } else { Err(Refusal::ForeignPage) }
    }

    fn contains(self, origin: &HeaderValue, own: Option<&Authority>) -> bool {
        let Some(page) = authority_of(origin) else { return false };
        Some(&page) == own || is_local(origin) || self == Self::Private && is_private(page.host())
    }
}

/// Browsers send `Origin` with every method except GET and HEAD, and they always send
/// `Accept-Language`. A page can change that header and `User-Agent`, but it can't remove them.
fn may_be_from_browser(parts: &Parts) -> bool {
    let Parts { method, headers, .. } = parts;
    if headers.contains_key(ORIGIN) {
        return true;
    }
    // Node.js sends `Accept-Language` and the first of these. Browsers send both or neither, and a
    // page can't set them.
    let is_node = headers.contains_key(FETCH_MODE) && !headers.contains_key(FETCH_SITE);
    if !matches!(*method, Method::GET | Method::HEAD) || is_health_check(parts) || is_node {
        return false;
    }
    headers.contains_key(ACCEPT_LANGUAGE)
        || headers.get(USER_AGENT).is_some_and(|agent| agent.as_bytes().starts_with(b"Mozilla/"))
}

/// Health checkers often pose as browsers. The path isn't enough to tell, because a gateway routes
/// a call by its signature, its query and its headers, whatever its path is.
fn is_health_check(Parts { uri, headers, .. }: &Parts) -> bool {
    let makes_a_call = |name: &HeaderName| {
        name == AUTHORIZATION
            || ["x-amz", "x-meridian"].iter().any(|prefix| name.as_str().starts_with(prefix))
    };
    matches!(uri.path(), "/healthz" | "/readyz")
        && uri.query().is_none()
        && !headers.keys().any(makes_a_call)
}

fn is_from_user_or_own_page(parts: &Parts) -> bool {
    parts.headers.get(FETCH_SITE).is_some_and(|site| site == "none" || site == "same-origin")
}

fn requested_host(parts: &Parts) -> Option<Authority> {
    match parts.headers.get(HOST) {
        Some(host) => Authority::try_from(host.as_bytes()).ok(),
        None => parts.uri.authority().cloned(), // HTTP/2
    }
}

/// Files and sandboxed pages have the origin `null`, which would pass for a host name.
fn authority_of(origin: &HeaderValue) -> Option<Authority> {
    let origin = Uri::try_from(origin.as_bytes()).ok()?.into_parts();
    origin.scheme.and(origin.authority)
}

fn ip_address(host: &str) -> Option<IpAddr> {
    host.trim_start_matches('[').trim_end_matches(']').parse().ok()
}

fn cannot_be_rebound(host: &str) -> bool {
    ip_address(host).is_some() || is_private_name(host)
}

fn is_private(host: &str) -> bool {
    match ip_address(host) {
        Some(IpAddr::V4(address)) => address.is_private() || address == Ipv4Addr::UNSPECIFIED,
        Some(IpAddr::V6(address)) => address.is_unique_local(),
        None => is_private_name(host),
    }
}

fn is_private_name(host: &str) -> bool {
    let is_within = |domain| host.strip_suffix(domain).is_some_and(|rest| rest.ends_with('.'));
    !host.contains('.') || PRIVATE_DOMAINS.into_iter().any(is_within)
}

/// Returns whether an origin such as `http://localhost:3000` is on this machine.
#[must_use]
pub fn is_local(origin: &HeaderValue) -> bool {
    let Some(page) = authority_of(origin) else { return false };
    let host = page.host();
    host == "localhost"
        || host.ends_with(".localhost")
        || ip_address(host).is_some_and(|address| address.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn local_pages_come_from_this_machine() {
        for (origin, local, private) in [
            ("http://localhost", true, true),
            ("https://localhost:3000", true, true),
            ("http://app.localhost:8080", true, true),
            ("http://127.0.0.1:5173", true, true),
            ("http://[::1]:80", true, true),
            ("http://frontend:3000", false, true),
            ("http://app.team.svc.cluster.local", false, true),
            ("http://192.168.1.7", false, true),
            ("http://[fd00::1]", false, true),
            ("http://203.0.113.7", false, false),
            ("http://[2001:db8::1]", false, false),
            ("http://localhost.example.com", false, false),
            ("http://127.0.0.1.example.com", false, false),
            ("http://example.notlocalhost", false, false),
            ("https://example.com", false, false),
            ("null", false, false),
            ("", false, false),
            ("http://", false, false),
            ("\u{fc}", false, false),
        ] {
            let origin = HeaderValue::from_bytes(origin.as_bytes()).expect("no control character");
            assert_eq!(AllowedPages::Local.contains(&origin, None), local, "{origin:?}");
            assert_eq!(AllowedPages::Private.contains(&origin, None), private, "{origin:?}");
        }
    }
}
