//! Check of the dependencies between the modules of a crate. A module may use only modules of its
//! own layer and of the layers below.
//!
//! The source is the text of the code: paths that begin with `crate::`, or that reach the root of
//! the crate with `super::`. A name that the root re-exports counts for the module that defines it.
//! Tests may use everything.
//!
//! Always true: the check fails for a module that is in no layer, and for a path whose module it
//! cannot tell.

mod paths;

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Result;

use crate::workspace;

/// The layers of a crate, the highest one first. Each layer lists top-level modules.
type Layers<'a> = &'a [&'a [&'a str]];

const CRATES: [(&str, Layers<'static>); 7] = [
    (
        "programs/console",
        &[
            &["web"],
            &["pages"],
            &["page"],
            &["forms", "listing", "metrics", "records"],
            &["ui"],
            &["context"],
            &["client"],
            &["settings"],
        ],
    ),
    (
        "core/crypto",
        &[
            &["restore_proof"],
            &["attestation", "backup", "import"],
            &["transport"],
            &["root_key"],
            &["tokens"],
            &["keys"],
            &["primitives"],
        ],
    ),
    (
        "core/state",
        &[
            &["operator"],
            &["apply"],
            &["rules"],
            &["draft"],
            &["tables"],
            &["records"],
            &["quotas"],
        ],
    ),
    (
        "cluster/storage",
        &[
            &["new_group", "node"],
            &["metrics"],
            &["machine"],
            &["image", "log", "snapshot"],
            &["folder"],
            &["codec", "vault"],
            &["error", "raft_types", "read_ahead"],
        ],
    ),
    ("cluster/consensus", &[&["group"], &["clock", "transport"], &["proto", "timing"]]),
    (
        "cluster/replication",
        &[
            &["replicator"],
            &["send"],
            &["backup_calls", "receive"],
            &["link"],
            &["envelope", "local"],
            &["wire"],
        ],
    ),
    (
        "services/service",
        &[
            &["peers"],
            &["services"],
            &["console", "scheduler"],
            &["admin"],
            &["kms"],
            &["monitoring"],
            &["iam"],
            &["authenticator"],
            &["credential_usage"],
            &["changes"],
            &["audit", "freshness", "queries"],
            &["node"],
            &["authorization"],
            &["backlog", "credentials", "pending_usage", "refusal_rates"],
            &["key_workers", "key_ring"],
            &["audit_context", "configuration", "exclusion", "issuer_keys", "pages"],
        ],
    ),
];

/// Returns one sentence for each forbidden dependency, and for each listed module that is missing.
pub(crate) fn forbidden_dependencies() -> Result<Vec<String>> {
    let mut faults = Vec::new();
    for (name, layers) in CRATES {
        let source = workspace::root().join("crates").join(name).join("src");
        let root = workspace::read(source.join("lib.rs"))?;
        let exports = paths::exports(&root);
        for file in workspace::rust_files(&source)? {
            let module = module_path(&source, &file);

            if module[0] == "lib" || file.ends_with("tests.rs") || module[0] == "api_coverage" {
                continue;
            }
            for fault in faults_of(layers, &exports, &module, &workspace::read(&file)?) {
                faults.push(format!("{}: {fault}", file.display()));
            }
        }
        let missing = layers.concat().into_iter().filter(|module| !declares(&root, module));
        faults.extend(missing.map(|module| format!("{name} has no module {module}")));
    }
    Ok(faults)
}

fn declares(root: &str, module: &str) -> bool {
    root.contains(&format!("mod {module};")) || root.contains(&format!("mod {module} {{"))
}

/// Returns the path of the module in a file, from the root of its crate.
fn module_path(source: &Path, file: &Path) -> Vec<String> {
    let path = file.strip_prefix(source).unwrap_or(file).with_extension("");
    let names = path.iter().map(|name| name.to_string_lossy().into_owned());
    names.filter(|name| name != "mod").collect()
}

/// Returns the faults in the code of `module`. `exports` has the module of each re-exported name.
fn faults_of(
    layers: Layers<'_>,
    exports: &BTreeMap<String, String>,
    module: &[String],
    text: &str,
) -> Vec<String> {
    let layer = |name: &str| layers.iter().position(|modules| modules.contains(&name));
    let top = &module[0];
    let Some(own) = layer(top) else {
        return vec![format!("{top} is in no layer (crates/testing/xtask/src/layers.rs)")];
    };
    let fault = |name: String| {
        let used = exports.get(&name).unwrap_or(&name);
        match layer(used) {
            Some(other) if other >= own => None,
            Some(_) => Some(format!("{top} uses {used}, which is in a layer above it")),
            None => Some(format!("{top} uses crate::{name}, which is in no layer")),
        }
    };
    paths::used_in_root(text, module.len()).into_iter().filter_map(fault).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const LAYERS: Layers<'static> = &[&["top"], &["middle", "beside"], &["bottom"]];

    #[test]
    fn a_module_uses_its_own_layer_and_lower_ones() {
        let exports = paths::exports("pub use top::{High, inner};\npub use bottom::Low;");
        for (file, code, is_allowed) in [
            ("top.rs", "use crate::bottom::A;", true),
            ("middle.rs", "use crate::beside::A;", true),
            ("middle.rs", "use crate::Low;", true),
            ("middle/part.rs", "use super::top;", true),
            ("middle.rs", "use crate::top::A;", false),
            ("bottom/part.rs", "use crate::middle::A;", false),
            ("middle.rs", "use crate::High;", false),
            ("middle.rs", "use crate::inner::A;", false),
            ("middle.rs", "use super::top::A;", false),
            ("middle/mod.rs", "use super::High;", false),
            ("middle/part.rs", "use super::super::top::A;", false),
            ("middle.rs", "use crate::*;", false),
            ("middle.rs", "use crate::Unknown;", false),
            ("unknown.rs", "", false),
        ] {
            let module = module_path(Path::new("src"), &Path::new("src").join(file));
            let faults = faults_of(LAYERS, &exports, &module, code);
            assert_eq!(faults.is_empty(), is_allowed, "{file}: {code}");
        }
    }
}
