//! LocalStack's health page, which scripts poll before they start their tests.

use http::StatusCode;
use meridian_server::answer::{Answer, document};
use serde_json::{Map, Value, json};

/// The path of the page.
pub(crate) const HEALTH_PATH: &str = "/_localstack/health";

/// Meridian's services, under LocalStack's names for them.
const OWN_SERVICES: [&str; 9] = [
    "cloudtrail",
    "cloudwatch",
    "events",
    "iam",
    "kms",
    "logs",
    "resourcegroupstaggingapi",
    "sns",
    "sts",
];

/// Returns the page. It lists Meridian's services, and those on `emulator_page` if that is the same
/// page of an emulator.
pub(crate) fn page(emulator_page: &[u8], serves_stacks: bool) -> Answer {
    let mut page: Map<String, Value> = serde_json::from_slice(emulator_page).unwrap_or_default();
    let listed = page.remove("services").and_then(|it| serde_json::from_value(it).ok());
    let mut services: Map<String, Value> = listed.unwrap_or_default();
    let own = OWN_SERVICES.into_iter().chain(serves_stacks.then_some("cloudformation"));
    services.extend(own.map(|name| (name.to_owned(), json!("running"))));
    page.insert("services".to_owned(), services.into());
    page.entry("edition").or_insert(json!("meridian"));
    page.entry("version").or_insert(json!(env!("CARGO_PKG_VERSION")));
    document(StatusCode::OK, "application/json", Value::from(page).to_string())
}
