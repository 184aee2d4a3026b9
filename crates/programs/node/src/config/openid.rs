//! `[[openid_issuers]]`: other identity providers, whose users can assume roles.

use std::path::PathBuf;

use meridian_model::entities::oidc_provider_url;
use meridian_system::shown_text::without_credentials;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::openid_issuers::parse_keys_url;

/// `[[openid_issuers]]`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct OpenIdIssuerSection {
    /// The provider's URL, exactly as it appears in the `iss` claim of its tokens.
    pub url: String,
    /// File that contains the provider's keys, as a JSON Web Key Set.
    pub keys_file: Option<PathBuf>,
    /// URL of the provider's JSON Web Key Set.
    pub keys_url: Option<String>,
    /// PEM certificates of the CAs to trust for `keys_url`. Default: the system's CAs.
    pub ca: Option<PathBuf>,
    /// How often the keys are refreshed, in minutes.
    #[serde(default = "refresh_minutes")]
    pub refresh_minutes: u64,
    /// How many hours the keys stay in use after they were last read.
    #[serde(default = "keep_hours")]
    pub keep_hours: u64,
}

const fn refresh_minutes() -> u64 {
    60
}

const fn keep_hours() -> u64 {
    24
}

impl OpenIdIssuerSection {
    /// Settings for an issuer whose keys are in a file, or at a URL.
    #[must_use]
    pub fn new(url: &str, keys: &str) -> Self {
        let is_url = keys.starts_with("https://") || keys.starts_with("http://");
        Self {
            url: url.to_owned(),
            keys_file: (!is_url).then(|| keys.into()),
            keys_url: is_url.then(|| keys.to_owned()),
            ca: None,
            refresh_minutes: refresh_minutes(),
            keep_hours: keep_hours(),
        }
    }

    /// Reports every mistake to `check`.
    pub fn check(&self, check: &mut impl FnMut(bool, String)) {
        let Self { url, keys_file, keys_url, ca, refresh_minutes, keep_hours } = self;
        let place = format!("openid_issuers {}", without_credentials(url));
        let is_issuer = url.len() <= URL_LEN_MAX && oidc_provider_url(url).is_some();
        let text = format!(
            "{place}: url must be a URL without a port, such as https://issuer.example/path"
        );
        check(is_issuer, text);
        check(
            keys_file.is_some() != keys_url.is_some(),
            format!("{place}: set exactly one of keys_file and keys_url"),
        );
        if let Some(Err(mistake)) = keys_url.as_deref().map(parse_keys_url) {
            check(false, format!("{place}: keys_url {mistake}"));
        }
        let is_secure = keys_url.as_ref().is_some_and(|url| url.starts_with("https://"));
        check(
            ca.is_none() || is_secure,
            format!("{place}: ca can be used only with an https keys_url"),
        );
        check(
            (1..=REFRESH_MINUTES_MAX).contains(refresh_minutes),
            format!("{place}: refresh_minutes must be from 1 to {REFRESH_MINUTES_MAX}"),
        );
        let lasts = (1..=KEEP_HOURS_MAX).contains(keep_hours)
            && keep_hours.saturating_mul(60) >= *refresh_minutes;
        check(
            lasts,
            format!(
                "{place}: keep_hours must be from 1 to {KEEP_HOURS_MAX}, and not shorter than \
                 refresh_minutes"
            ),
        );
    }
}

/// Reports mistakes in all `issuers`.
pub(super) fn check_all(issuers: &[OpenIdIssuerSection], check: &mut impl FnMut(bool, String)) {
    for issuer in issuers {
        issuer.check(check);
    }
    let mut urls: Vec<&str> = issuers.iter().map(|issuer| issuer.url.as_str()).collect();
    urls.sort_unstable();
    let is_unique = urls.windows(2).all(|pair| pair[0] != pair[1]);
    check(is_unique, "openid_issuers: a url occurs twice".to_owned());
    check(urls.len() <= ISSUERS_MAX, format!("openid_issuers: at most {ISSUERS_MAX} are allowed"));
}

/// Longest URL of a provider in IAM.
const URL_LEN_MAX: usize = 255;
/// One day.
const REFRESH_MINUTES_MAX: u64 = 1_440;
/// 30 days.
const KEEP_HOURS_MAX: u64 = 720;
/// Maximum number of issuers, equal to the quota of providers of an account in IAM.
const ISSUERS_MAX: usize = 100;

#[cfg(test)]
mod tests {
    use super::*;

    fn mistakes(change: impl FnOnce(&mut OpenIdIssuerSection)) -> String {
        let mut section =
            OpenIdIssuerSection::new("https://issuer.example/a", "https://issuer.example/keys");
        change(&mut section);
        let mut mistakes = String::new();
        section.check(&mut |is_right, mistake| {
            if !is_right {
                mistakes.push_str(&mistake);
            }
        });
        mistakes
    }

    #[test]
    fn mistakes_are_named() {
        assert_eq!(mistakes(|_| {}), "");
        assert_eq!(mistakes(|issuer| issuer.keys_url = Some("http://127.0.0.1:1/k".into())), "");
        for url in
            ["issuer.example", "http://issuer.example", "https://", "https://a/?b", "https:///"]
        {
            assert!(mistakes(|issuer| issuer.url = url.into()).contains("url must be"), "{url}");
        }
        for keys_url in [
            "http://issuer.example/keys",
            "http://localhost/keys",
            "http://192.0.2.1/",
            "ftp://a",
            "/",
        ] {
            let found = mistakes(|issuer| issuer.keys_url = Some(keys_url.into()));
            assert!(found.contains("keys_url must"), "{keys_url}: {found}");
        }
        assert!(mistakes(|issuer| issuer.keys_url = None).contains("exactly one"));
        assert!(mistakes(|issuer| issuer.keys_file = Some("k".into())).contains("exactly one"));
        assert!(mistakes(|issuer| issuer.refresh_minutes = 0).contains("refresh_minutes must"));
        assert!(mistakes(|issuer| issuer.keep_hours = u64::MAX).contains("keep_hours must"));
        let plain = mistakes(|issuer| {
            issuer.keys_url = Some("http://127.0.0.1/".into());
            issuer.ca = Some("ca.pem".into());
        });
        assert!(plain.contains("ca can be used only"), "{plain}");
    }
}
