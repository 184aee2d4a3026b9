//! Check of the dependencies between the modules of a crate. A module may use only modules of its
//! own layer and of the layers below.
//!
//! The source is the text of the code: paths that begin with `crate::`. Tests may use everything.
//!
//! Always true: the check fails for a module that is in no layer.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::workspace;

/// The layers of each crate, the highest one first. Each layer lists top-level modules.
const CRATES: [(&str, &[&[&str]]); 2] = [
    ("state", &[&["apply"], &["rules"], &["draft"], &["tables"], &["records"], &["quotas"]]),
    (
        "service",
        &[
            &["replication_adapter", "expiry_metrics", "key_store_metrics", "background", "admin"],
            &["dispatch"],
            &["iam"],
            &["operations"],
            &["changes", "credential_store"],
            &["audit"],
            &["node"],
            &["authorization"],
            &["credentials", "pending_usage", "refusal_rates"],
            &["key_workers", "key_ring"],
            &["request_context", "audit_context", "route", "issuer_keys"],
            &["vpc_endpoint"],
        ],
    ),
];

/// Returns the forbidden dependencies, one sentence per line; an empty text if there are none.
pub(crate) fn forbidden_dependencies() -> Result<String> {
    let mut faults = String::new();
    for (name, layers) in CRATES {
        let source = workspace::root().join("crates").join(name).join("src");
        for file in files_in(&source)? {
            let module = top_module(&source, &file);
            if module == "lib" || file.ends_with("tests.rs") || module == "api_coverage" {
                continue;
            }
            let text = fs::read_to_string(&file).with_context(|| file.display().to_string())?;
            for used in used_modules(&text) {
                if let Some(fault) = fault(layers, &module, &used) {
                    let _ = writeln!(faults, "  {}: {fault}", file.display()); // cannot fail
                }
            }
        }
    }
    Ok(faults)
}

fn files_in(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).with_context(|| folder.display().to_string())? {
        let path = entry?.path();
        if path.is_dir() {
            files.extend(files_in(&path)?);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}

/// Returns the name of the top-level module that a file belongs to.
fn top_module(source: &Path, file: &Path) -> String {
    let first = file.strip_prefix(source).ok().and_then(|path| path.iter().next());
    let name = first.map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
    name.strip_suffix(".rs").unwrap_or(&name).to_owned()
}

/// Returns the top-level modules that the code before its tests uses.
fn used_modules(text: &str) -> BTreeSet<String> {
    let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let lines = code.lines().filter(|line| !line.trim_start().starts_with("//"));
    lines.flat_map(|line| line.split("crate::").skip(1)).flat_map(first_names).collect()
}

/// Returns the first name of a path, or the first names of a group of paths in braces.
fn first_names(path: &str) -> Vec<String> {
    let name = |text: &str| -> String {
        let is_of_name = |character: &char| character.is_alphanumeric() || *character == '_';
        text.trim_start().chars().take_while(is_of_name).collect()
    };
    path.strip_prefix('{')
        .map_or_else(|| vec![name(path)], |group| group.split(',').map(name).collect())
}

fn fault(layers: &[&[&str]], module: &str, used: &str) -> Option<String> {
    let layer = |name: &str| layers.iter().position(|modules| modules.contains(&name));
    match (layer(module), layer(used)) {
        (None, _) => Some(format!("{module} is in no layer (crates/xtask/src/layers.rs)")),
        (Some(upper), Some(lower)) if lower < upper => {
            Some(format!("{module} uses {used}, which is in a layer above it"))
        }
        _ => None, // items of the crate's root, which re-exports lower layers
    }
}

#[cfg(test)]
mod tests {
    use super::{fault, used_modules};

    const LAYERS: &[&[&str]] = &[&["top"], &["middle", "beside"], &["bottom"]];

    #[test]
    fn a_module_uses_its_own_layer_and_lower_ones() {
        for (module, used, is_allowed) in [
            ("top", "bottom", true),
            ("middle", "beside", true),
            ("middle", "Type", true),
            ("middle", "top", false),
            ("bottom", "middle", false),
            ("unknown", "bottom", false),
        ] {
            assert_eq!(fault(LAYERS, module, used).is_none(), is_allowed, "{module} -> {used}");
        }
    }

    #[test]
    fn paths_are_found_outside_of_comments_and_tests() {
        let text = "// crate::comment::A\nuse crate::one::A;\nuse crate::{two, three::B};\n\
                    fn f() { crate::four::f(); }\n#[cfg(test)]\nmod tests {\n use crate::five;\n}";
        let used: Vec<String> = used_modules(text).into_iter().collect();
        assert_eq!(used, ["four", "one", "three", "two"]);
    }

    #[test]
    fn this_workspace() {
        assert_eq!(super::forbidden_dependencies().expect("readable"), "");
    }
}
