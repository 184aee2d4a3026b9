//! Checks that the tests exist which SECURITY.md names.

use std::fs::read_to_string;
use std::path::Path;

/// Returns the text of all Rust and Python files below `folder`.
fn sources(folder: &Path) -> String {
    let entries = std::fs::read_dir(folder)
        .expect("part of the repository")
        .flatten()
        .map(|entry| entry.path());
    let text = |path: std::path::PathBuf| match path.extension().and_then(|ending| ending.to_str())
    {
        _ if path.is_dir() => sources(&path),
        Some("rs" | "py") => read_to_string(&path).expect("sources are text"),
        _ => String::new(),
    };
    entries.map(text).collect()
}

#[test]
fn every_test_that_the_page_names_exists() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
    let page = read_to_string(root.join("SECURITY.md")).expect("part of the repository");
    let settings = read_to_string(root.join("config/region.toml")).expect("part of the repository");
    let sources: String =
        ["crates", "chaos", "tests"].iter().map(|folder| sources(&root.join(folder))).collect();
    let is_name = |text: &&str| {
        text.matches('_').count() >= 2
            && text.bytes().all(|byte| byte.is_ascii_lowercase() || b"_0123456789".contains(&byte))
    };
    let named: Vec<&str> = page.split('`').skip(1).step_by(2).filter(is_name).collect();
    assert!(named.len() > 30, "{named:?}");
    let exists = |name: &&&str| {
        settings.contains(**name)
            || ["fn", "def"].iter().any(|word| sources.contains(&format!("{word} {name}(")))
    };
    let missing: Vec<&&str> = named.iter().filter(|name| !exists(name)).collect();
    assert_eq!(missing, Vec::<&&str>::new());
}
