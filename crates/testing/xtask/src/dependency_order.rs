//! Check of the dependencies between the crates of the workspace. A crate may use only crates that
//! are before it in [`ORDER`].
//!
//! Dependencies of tests count as well, because they can also create cycles. The source is `cargo
//! metadata`.
//!
//! Always true: the check fails for a crate of the workspace that is not in the order.

use std::fmt::Write as _;

use anyhow::{Context, Result};
use serde_json::Value;

use crate::command;

/// The order of the crates. Each crate may use the ones before it.
const ORDER: [&str; 46] = [
    "meridian-fuzz-support",
    "meridian-ledger",
    "meridian-protocol-model",
    "meridian-model",
    "meridian-crypto",
    "meridian-policy",
    "meridian-state",
    "meridian-system",
    "meridian-aws-protocol",
    "meridian-pki",
    "meridian-storage",
    "meridian-consensus",
    "meridian-replication",
    "meridian-identity",
    "meridian-audit",
    "meridian-api-types",
    "meridian-failover",
    "meridian-client",
    "meridian-conformance",
    "meridian-kubernetes",
    "meridian-hsm-agent",
    "meridian-key-stores",
    "meridian-seals",
    "meridian-backup",
    "meridian-deployment",
    "meridian-event-patterns",
    "meridian-monitoring",
    "meridian-fuzz",
    "meridian-service",
    "meridian-server",
    "meridian-xks-proxy",
    "meridian-admin",
    "meridian-faults",
    "meridian-reports",
    "meridian-console",
    "meridian-gateway",
    "meridian-node",
    "meridian-recovery",
    "meridian-dev",
    "meridian-fixture",
    "meridian-chaos-run",
    "meridian-bench",
    "meridian",
    "meridian-testkit",
    "meridian-sdk-tests",
    "meridian-chaos",
];

/// Crates without I/O, clock and random number generator.
const PURE: [&str; 5] = [
    "meridian-model",
    "meridian-crypto",
    "meridian-policy",
    "meridian-state",
    "meridian-event-patterns",
];

/// Crates that a pure crate must not use directly: runtimes, network protocols, storage engines and
/// logging.
const IMPURE: [&str; 9] =
    ["tokio", "hyper", "tonic", "rustls", "openraft", "sled", "raft-log", "tracing", "async-trait"];

/// The crate of the project tasks. It is not part of the product and uses none of its crates.
const TASKS: &str = "xtask";

/// Returns the forbidden dependencies in this workspace, one sentence per line; an empty text if
/// there are none.
pub(crate) fn forbidden_dependencies() -> Result<String> {
    let json = command::output_of(command::cargo().args([
        "metadata",
        "--no-deps",
        "--format-version",
        "1",
        "--locked",
    ]))?;
    let metadata: Value =
        serde_json::from_str(&json).context("cargo metadata did not write JSON")?;
    let mut faults = String::new();
    for package in metadata["packages"].as_array().context("cargo metadata names no packages")? {
        let name = package["name"].as_str().unwrap_or_default();
        let dependencies =
            package["dependencies"].as_array().map(Vec::as_slice).unwrap_or_default();
        for fault in dependencies
            .iter()
            .filter_map(|used| fault(name, used["name"].as_str().unwrap_or_default()))
        {
            let _ = writeln!(faults, "  {fault}"); // writing to a String cannot fail
        }
        if position_in_order(name).is_none() && name != TASKS {
            let _ = writeln!(
                faults,
                "  {name} has no place in the order of crates \
                 (crates/testing/xtask/src/dependency_order.rs)"
            );
        }
    }
    Ok(faults)
}

fn fault(from: &str, to: &str) -> Option<String> {
    if PURE.contains(&from) && IMPURE.contains(&to) {
        return Some(format!(
            "{from} uses {to}, but it is a pure crate: no runtime, socket, file or log"
        ));
    }
    let lower = position_in_order(to)?;
    match position_in_order(from) {
        Some(upper) if lower < upper => None,
        Some(_) => Some(format!("{from} uses {to}, which is not before it in the order of crates")),
        None => Some(format!("{from} uses {to}, but tasks use no crate of the product")),
    }
}

fn position_in_order(name: &str) -> Option<usize> {
    ORDER.iter().position(|known| *known == name)
}

#[cfg(test)]
mod tests {
    use super::fault;

    #[test]
    fn arrows() {
        for (user, used, allowed) in [
            ("meridian-state", "meridian-model", true),
            ("meridian-state", "serde", true),
            ("meridian-testkit", "meridian-node", true),
            ("meridian-model", "meridian-state", false),
            ("meridian-storage", "meridian-service", false),
            ("meridian-service", "meridian-service", false),
            ("meridian-state", "tokio", false),
            ("xtask", "meridian-model", false),
        ] {
            assert_eq!(fault(user, used).is_none(), allowed, "{user} -> {used}");
        }
    }

    #[test]
    fn this_workspace() {
        assert_eq!(super::forbidden_dependencies().expect("cargo metadata runs"), "");
    }
}
