//! The alert rules of `deploy/prometheus`, and their test cases.

use anyhow::{Context, Result};

use crate::workspace;

/// The test cases, which trigger each rule.
pub(crate) const TESTS: &str = "deploy/prometheus/alerts.test.yml";
const RULES: &str = "deploy/prometheus/alerts.yml";

/// Returns the rules without a test case.
pub(crate) fn untested() -> Result<Vec<String>> {
    let read = |file: &str| {
        std::fs::read_to_string(workspace::root().join(file)).with_context(|| file.to_owned())
    };
    Ok(rules_without_case(&read(RULES)?, &read(TESTS)?))
}

fn rules_without_case(rules: &str, tests: &str) -> Vec<String> {
    let names = rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: "));
    let has_case =
        |name: &&str| tests.lines().any(|line| line.trim().strip_prefix("- name: ") == Some(name));
    names.filter(|name| !has_case(name)).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::rules_without_case;

    #[test]
    fn a_rule_without_a_case_is_found() {
        let rules = "groups:\n  - alert: One\n    expr: a\n  - alert: Two\n";
        assert_eq!(rules_without_case(rules, "tests:\n  - name: One\n"), ["Two"]);
        assert!(rules_without_case(rules, "  - name: One\n  - name: Two\n").is_empty());
    }
}
