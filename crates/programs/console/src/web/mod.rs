//! The console as a web server: it decides who may get in, checks forms, and serves pages.

mod alone;
mod assets;
mod attempts;
mod browser;
mod entrance;
mod host;
mod response;
mod serving;
mod sign_in;
mod submitted;
mod switch;

use std::sync::Arc;

use futures::future::BoxFuture;
pub use host::{WithConsole, is_console, region_of};
use http::request::Parts;
use http::{Method, StatusCode};
use meridian_model::Region;
use meridian_server::answer::{Answer, error_for, method_not_allowed};
use meridian_server::body::{self, Body, BodyError, BodyMemory, BodySource};
use meridian_server::{Connection, Limits};
use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};
use subtle::ConstantTimeEq as _;

use self::attempts::Attempts;
use self::browser::Browser;
use self::entrance::{Entry, OperatorLink};
use self::submitted::SubmittedForms;
use crate::client::{Client, Transport};
use crate::context::{DISMISS, Dismissed, Memory, RequestContext, Values};
use crate::pages::Examples;
use crate::settings::Settings;

/// The longest form with its files.
const FORM_BYTES_MAX: usize = 256 << 10;
/// The longest address of a page with its filters. A table can repeat it in a thousand links.
const LINK_BYTES_MAX: usize = 4 << 10;
/// The cookie with a random value, from which the token of forms is derived.
const FORM_COOKIE: &str = "form";

/// A console. Clones share everything.
#[derive(Clone)]
pub struct Console(Arc<Shared>);

struct Shared {
    settings: Arc<Settings>,
    memory: Arc<Memory>,
    attempts: Attempts,
    submitted: SubmittedForms,
    link: Mutex<OperatorLink>,
    examples: Examples,
    limits: Limits,
    body_memory: BodyMemory,
}

impl Console {
    /// Returns a console. The settings must have a Region.
    #[must_use]
    pub fn new(settings: Settings) -> Self {
        assert!(!settings.regions.is_empty(), "a console needs a Region");
        let defaults = Limits::default();
        let limits = Limits {
            body_bytes_max: FORM_BYTES_MAX,
            short_bodies_bytes_max: defaults.short_bodies_bytes_max.min(32 << 20),
            ..defaults
        };
        Self(Arc::new(Shared {
            settings: Arc::new(settings),
            memory: Arc::default(),
            attempts: Attempts::default(),
            submitted: SubmittedForms::default(),
            link: Mutex::default(),
            examples: Examples::default(),
            body_memory: BodyMemory::new(&limits),
            limits,
        }))
    }

    /// Boxed, so that the pages are compiled here and not in each crate that has a listener.
    fn answer<'a>(
        &'a self,
        api: Arc<dyn Transport>,
        connection: &'a Connection,
        parts: &'a Parts,
        body: BodySource,
    ) -> BoxFuture<'a, Answer> {
        Box::pin(self.answer_in_task(api, connection, parts, body))
    }

    async fn answer_in_task(
        &self,
        api: Arc<dyn Transport>,
        connection: &Connection,
        parts: &Parts,
        body: BodySource,
    ) -> Answer {
        let browser =
            match connection.client(&parts.headers, &self.0.settings.trusted_gateways).await {
                Ok(client) => Arc::new(Browser::new(parts.clone(), client)),
                Err(error) => {
                    body::skip(body, &self.0.limits).await;
                    return error_for(parts, &error);
                }
            };
        // The task continues if the browser disconnects, so that no action stops half way.
        let console = self.0.clone();
        let own = Arc::clone(&browser);
        let task = tokio::spawn(async move {
            match body::read(body, &console.limits, &console.body_memory).await {
                Ok(body) => console.respond(api, &own, body).await,
                Err(error) => unreadable(&own, error),
            }
        });
        task.await.unwrap_or_else(|panic| panicked(&browser, &panic))
    }
}

impl Shared {
    async fn respond(
        self: &Arc<Self>,
        api: Arc<dyn Transport>,
        browser: &Arc<Browser>,
        body: Body<'_>,
    ) -> Answer {
        let is_post = browser.parts.method == Method::POST;
        if !is_post && !matches!(browser.parts.method, Method::GET | Method::HEAD) {
            return method_not_allowed("GET, HEAD, POST");
        }
        if let Some(asset) = assets::find(browser.parts.uri.path()) {
            return response::asset(asset);
        }
        if browser.parts.uri.path() == "/console" {
            return response::redirect(crate::settings::PATH);
        }
        if !browser.has_simple_address() {
            return address_too_long(browser);
        }
        let region = match self.check_way(browser).and_then(|()| self.region(browser)) {
            Ok(region) => region,
            Err((status, message)) => {
                return browser.refusal(status, "Not available here", &message);
            }
        };
        let (seed, new_cookie) = form_seed(browser);
        let session = browser.cookie(&entrance::session_cookie(&self.settings, &region));
        let form_token =
            hex::encode(Sha256::digest(format!("{seed} {}", session.unwrap_or_default())));
        let posted = if is_post { browser.form(body.bytes.clone()).await } else { None };
        if is_post && !posted.as_ref().is_some_and(|form| is_genuine(browser, form, &form_token)) {
            let message = browser.form_refusal();
            return browser.refusal(StatusCode::FORBIDDEN, "The form was refused", &message);
        }
        let context = self.context(api, browser, region, form_token, posted);
        if !fits_into_links(&context) {
            return address_too_long(browser);
        }
        let answer = match self.enter(browser, context).await {
            Entry::Admitted(context, Some(claim)) => {
                drop(body); // the form now counts against its sender, and not against all clients
                Arc::clone(self).serve_within_share(browser, *context, &claim).await
            }
            Entry::Admitted(context, None) => self.serve(browser, *context).await,
            Entry::Stopped(answer) => *answer,
        };
        response::with_cookies(answer, new_cookie)
    }

    fn region(&self, browser: &Browser) -> Result<Region, (StatusCode, String)> {
        let served = &self.settings.regions;
        let region = region_of(&browser.parts).unwrap_or_else(|| served[0].clone());
        if served.contains(&region) {
            return Ok(region);
        }
        Err((StatusCode::NOT_FOUND, format!("This console does not serve {region}.")))
    }

    /// Returns a visit that has no credentials yet.
    fn context(
        &self,
        transport: Arc<dyn Transport>,
        browser: &Browser,
        region: Region,
        form_token: String,
        posted: Option<Values>,
    ) -> RequestContext {
        let client = Client {
            settings: Arc::clone(&self.settings),
            transport,
            credentials: None,
            region,
            headers: browser.passed_headers(),
            origin: browser.origin(),
        };
        RequestContext {
            client,
            segments: browser.segments(),
            parameters: browser.parameters(),
            posted,
            form_token,
            form_id: random_code(),
            viewer: String::new(),
            memory: Arc::clone(&self.memory),
            deadline: tokio::time::Instant::now(),
            caller: None,
            blocker: None,
            dismissed: Dismissed::parse(&browser.cookie(DISMISS).unwrap_or_default()),
        }
    }
}

/// Returns the random value of a browser, and the cookie if it is new.
fn form_seed(browser: &Browser) -> (String, Vec<http::HeaderValue>) {
    if let Some(seed) = browser.cookie(FORM_COOKIE) {
        return (seed, Vec::new());
    }
    let seed = random_code();
    let cookie = browser.set_cookie(FORM_COOKIE, &seed);
    (seed, cookie)
}

/// Returns a value that nobody can guess.
#[must_use]
pub fn random_code() -> String {
    let bytes = meridian_crypto::random::random_bytes::<24>();
    hex::encode(bytes.expect("a server that has no random numbers cannot run"))
}

fn is_same(given: &str, expected: &str) -> bool {
    given.as_bytes().ct_eq(expected.as_bytes()).into()
}

fn is_genuine(browser: &Browser, form: &Values, token: &str) -> bool {
    browser.is_from_own_page() && is_same(form.text("_token"), token)
}

/// The key wizard and the access check keep a form in their address, but don't repeat it in rows.
fn fits_into_links(context: &RequestContext) -> bool {
    context.segments == ["keys", "new"]
        || context.segments == ["access"]
        || context.here().to_string().len() <= LINK_BYTES_MAX
}

fn address_too_long(browser: &Browser) -> Answer {
    let message = "Use a shorter search or fewer filters. Nothing was changed.";
    browser.refusal(StatusCode::URI_TOO_LONG, "The URL is too long", message)
}

fn panicked(browser: &Browser, panic: &dyn std::fmt::Display) -> Answer {
    let id = meridian_audit::ids::unique_id();
    tracing::error!(%panic, request_id = %id, "a console page panicked");
    let message = format!("To find the cause, search the server log for the request ID `{id}`.");
    browser.refusal(StatusCode::INTERNAL_SERVER_ERROR, "Something went wrong", &message)
}

fn unreadable(browser: &Browser, error: BodyError) -> Answer {
    let (status, reason) = match error {
        BodyError::TooLong => {
            (StatusCode::PAYLOAD_TOO_LARGE, "The form and its files exceed 256 KiB.")
        }
        BodyError::NoMemory => (StatusCode::SERVICE_UNAVAILABLE, "The server is busy."),
        BodyError::TooSlow | BodyError::Broken => {
            (StatusCode::BAD_REQUEST, "The form didn't arrive completely.")
        }
    };
    browser.refusal(status, "The form was refused", &format!("{reason} Nothing was changed."))
}
