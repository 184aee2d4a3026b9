//! Responses, with the headers that protect pages.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::header::{
    CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_SECURITY_POLICY, LOCATION, REFERRER_POLICY,
    SET_COOKIE,
};
use http::{HeaderValue, StatusCode};
use maud::{Markup, html};
use meridian_server::answer::{Answer, PLAIN, document};

use crate::forms::Download;
use crate::page::{Frame, bare};
use crate::ui::{Tone, prose};
use crate::web::assets::{self, Asset};
use crate::web::browser::Browser;

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
                      connect-src 'self'; form-action 'self'; frame-ancestors 'none'; \
                      base-uri 'none'";
const NOTICE: &str = "notice";
pub(super) const SCHEME: &str = "scheme";
const NOTICE_CHARACTERS: usize = 900;
const TONES: [Tone; 4] = [Tone::Good, Tone::Info, Tone::Warn, Tone::Bad];

fn protected(mut answer: Answer) -> Answer {
    let headers = answer.headers_mut();
    headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(REFERRER_POLICY, HeaderValue::from_static("same-origin"));
    answer
}

pub(super) fn with_cookies(mut answer: Answer, cookies: Vec<HeaderValue>) -> Answer {
    for cookie in cookies {
        answer.headers_mut().append(SET_COOKIE, cookie);
    }
    answer
}

pub(super) fn asset(asset: &Asset) -> Answer {
    let mut answer = protected(document(StatusCode::OK, asset.content_type, asset.content));
    let forever = HeaderValue::from_static("public, max-age=31536000, immutable");
    answer.headers_mut().insert(CACHE_CONTROL, forever);
    answer
}

pub(super) fn download(Download { name, content }: Download) -> Answer {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "-_.".contains(it);
    let name: String = name.chars().map(|it| if is_plain(it) { it } else { '_' }).collect();
    let mut answer = protected(document(StatusCode::OK, "application/octet-stream", content));
    let disposition = HeaderValue::try_from(format!("attachment; filename=\"{name}\""));
    answer.headers_mut().extend(disposition.map(|value| (CONTENT_DISPOSITION, value)));
    answer
}

/// Returns a redirection to a page of the console; to its first one for any other address.
pub(super) fn redirect(to: &str) -> Answer {
    let own = HeaderValue::from_str(to).ok().filter(|_| to.starts_with(crate::settings::PATH));
    let mut answer = protected(document(StatusCode::SEE_OTHER, PLAIN, ""));
    answer
        .headers_mut()
        .insert(LOCATION, own.unwrap_or(HeaderValue::from_static(crate::settings::PATH)));
    answer
}

impl Browser {
    pub(super) fn frame(&self) -> Frame {
        let scheme = self.cookie(SCHEME);
        // A gateway must ask the same Region, because others may have another version.
        let region = super::region_of(&self.parts).map(|it| format!("?region={it}"));
        let address = |asset: &Asset| asset.path.clone() + region.as_deref().unwrap_or_default();
        Frame {
            style_sheet: address(&assets::STYLE_SHEET),
            script: address(&assets::SCRIPT),
            logo: address(&assets::LOGO),
            scheme: ["light", "dark"].into_iter().find(|it| scheme.as_deref() == Some(it)),
            notice: self.notice(),
        }
    }

    fn notice(&self) -> Option<(Tone, String)> {
        let text = String::from_utf8(URL_SAFE_NO_PAD.decode(self.cookie(NOTICE)?).ok()?).ok()?;
        let (class, text) = text.split_once(' ')?;
        Some((TONES.into_iter().find(|tone| tone.class() == class)?, text.to_owned()))
    }

    /// Returns a redirection to a page, which shows a notice once. A link could not carry it:
    /// anyone could write its text then.
    pub(super) fn go(&self, to: &str, tone: Tone, notice: &str) -> Answer {
        let notice: String = notice.chars().take(NOTICE_CHARACTERS).collect();
        let value = URL_SAFE_NO_PAD.encode(format!("{} {notice}", tone.class()));
        with_cookies(redirect(to), self.set_cookie(NOTICE, &value))
    }

    pub(super) fn page(&self, status: StatusCode, page: Markup) -> Answer {
        let answer = protected(document(status, "text/html; charset=utf-8", page.into_string()));
        with_cookies(answer, self.set_cookie(NOTICE, ""))
    }

    /// Returns a page with only a message.
    pub(super) fn refusal(&self, status: StatusCode, title: &str, message: &str) -> Answer {
        let content = html! {
            p { (prose(message)) } p { a href=(crate::settings::PATH) { "Open the console" } }
        };
        self.page(status, bare(&self.frame(), title, &content))
    }
}
