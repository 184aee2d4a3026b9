//! The style sheet, the script and the logo. Their names contain a hash, so browsers keep them.

use std::sync::LazyLock;

use sha2::{Digest as _, Sha256};

/// A file of the console.
pub(super) struct Asset {
    pub(super) path: String,
    pub(super) content_type: &'static str,
    pub(super) content: &'static str,
}

impl Asset {
    fn new(extension: &str, content_type: &'static str, content: &'static str) -> Self {
        let hash = hex::encode(&Sha256::digest(content)[..8]);
        Self {
            path: format!("{}assets/{hash}.{extension}", crate::settings::PATH),
            content_type,
            content,
        }
    }
}

pub(super) static STYLE_SHEET: LazyLock<Asset> = LazyLock::new(|| {
    let content = concat!(
        include_str!("../../assets/console.css"),
        include_str!("../../assets/forms.css"),
        include_str!("../../assets/keys.css"),
        include_str!("../../assets/key.css"),
        include_str!("../../assets/policy.css"),
        include_str!("../../assets/access.css"),
        include_str!("../../assets/monitoring.css"),
        include_str!("../../assets/cluster.css"),
    );
    Asset::new("css", "text/css; charset=utf-8", content)
});

pub(super) static SCRIPT: LazyLock<Asset> = LazyLock::new(|| {
    Asset::new("js", "text/javascript; charset=utf-8", include_str!("../../assets/console.js"))
});

pub(super) static LOGO: LazyLock<Asset> =
    LazyLock::new(|| Asset::new("svg", "image/svg+xml", include_str!("../../assets/logo.svg")));

pub(super) fn find(path: &str) -> Option<&'static Asset> {
    [&*STYLE_SHEET, &*SCRIPT, &*LOGO].into_iter().find(|asset| asset.path == path)
}
