//! Version of this build.

use std::sync::LazyLock;

/// The version of this build, with its commit if `cargo image` or another build script has set
/// `MERIDIAN_COMMIT`.
#[must_use]
pub fn version() -> &'static str {
    static VERSION: LazyLock<String> = LazyLock::new(|| match option_env!("MERIDIAN_COMMIT") {
        Some(commit) => format!("{} ({commit})", env!("CARGO_PKG_VERSION")),
        None => env!("CARGO_PKG_VERSION").to_owned(),
    });
    &VERSION
}
