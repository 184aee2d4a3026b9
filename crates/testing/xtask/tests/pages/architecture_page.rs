//! Checks that the functions exist which ARCHITECTURE.md names.

use std::fs::read_to_string;
use std::path::Path;

fn is_source_file(code: &str) -> bool {
    code.starts_with("crates/") && Path::new(code).extension().is_some()
}

#[test]
fn every_function_that_the_page_names_exists() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
    let page = read_to_string(root.join("ARCHITECTURE.md")).expect("part of the repository");
    let code: Vec<&str> = page.split('`').skip(1).step_by(2).collect();
    let named: Vec<&[&str]> = code.windows(2).filter(|pair| is_source_file(pair[0])).collect();
    assert!(named.len() > 20, "{named:?}");
    for pair in named {
        let text = read_to_string(root.join(pair[0])).expect(pair[0]);
        let has = |end: &str| text.contains(&format!("fn {}{end}", pair[1]));
        assert!(has("(") || has("<"), "{} has no function {}", pair[0], pair[1]);
    }
}
