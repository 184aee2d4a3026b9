//! Tests of loading the configuration.

use meridian_model::{NodeId, NodeName};

use super::*;

fn load(text: &str) -> Result<NodeConfig, ConfigError> {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let file = folder.path().join("node.toml");
    std::fs::write(&file, text).expect("writable");
    NodeConfig::load(&file)
}

const SAMPLE: &str = include_str!("../../../../../config/region.toml");

#[test]
fn the_annotated_sample_loads() {
    let config = load(SAMPLE).expect("the sample is valid");
    assert_eq!(config.members.len(), 3);
    assert!(config.tls.ca.is_absolute());
}

#[test]
fn a_file_that_powershell_has_written_loads() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let file = folder.path().join("node.toml");
    let text = format!("\u{feff}{}", SAMPLE.replace('\n', "\r\n"));
    let utf_16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    std::fs::write(&file, utf_16).expect("writable");
    assert!(matches!(AnyConfig::load(&file), Ok(AnyConfig::Node(_))));
}

#[test]
fn every_optional_setting_of_the_sample_has_the_default_that_it_names() {
    let uncommented: String = SAMPLE
        .lines()
        .map(|line| match line.strip_prefix("# ") {
            Some(setting)
                if setting.contains(" = ")
                    && !setting.contains("tls_")
                    && !setting.contains('`') =>
            {
                setting
            }
            _ => line,
        })
        .fold(String::new(), |text, line| text + line + "\n");
    let given = load(&uncommented).expect("the sample is valid with every default in it");
    let silent = load(SAMPLE).expect("the sample is valid");
    let sections = |config: &NodeConfig| {
        // The defaults of these three depend on the node, its disk and another setting.
        let audit = AuditSection {
            directory: None,
            retention_bytes_max: None,
            free_bytes_min: None,
            ..config.audit.clone()
        };
        let limits = LimitsSection { connections_per_address_max: None, ..config.limits.clone() };
        format!("{:?}{:?}{limits:?}{:?}{audit:?}", config.raft, config.consistency, config.log)
    };
    assert_eq!(sections(&given), sections(&silent));
    assert!(uncommented.contains("\nheartbeat_ms = "), "nothing was uncommented");
}

#[test]
fn unknown_settings_and_missing_tables_are_named() {
    let unknown =
        load(&SAMPLE.replace("id = 1\n# AWS", "id = 1\ncolour = 3\n# AWS")).expect_err("unknown");
    assert!(unknown.to_string().contains("colour"), "{unknown}");
    for table in ["node", "api", "peer", "tls", "seal"] {
        let (before, rest) = SAMPLE.split_once(&format!("\n[{table}]")).expect("in the sample");
        let after = &rest[rest.find("\n[").expect("not the last one")..];
        let missing = load(&(before.to_owned() + after)).expect_err("missing").to_string();
        assert!(
            missing.contains("node.toml") && missing.contains(&format!("`{table}`")),
            "{missing}"
        );
    }
}

#[test]
fn the_audit_trail_may_lie_on_another_disk_and_be_limited() {
    let section = "\n[audit]\ndirectory = \"trail\"\nretention_days = 2\n\
                       retention_bytes_max = 1000000000\n";
    let config = load(&SAMPLE.replace("\n[audit]\n", section)).expect("valid");
    let name = NodeName { region: config.node.region.clone(), node: NodeId(config.node.id) };
    let trail = config.audit.trail(&name, &config.node.data_dir);
    assert!(trail.directory.is_absolute() && trail.directory.ends_with("trail"), "{trail:?}");
    assert_eq!(
        (trail.node.as_str(), trail.retention_bytes_max),
        ("us-east-1/1", Some(1_000_000_000))
    );
    assert_eq!(trail.retention_age, Some(Duration::from_hours(48)));

    let silent = load(SAMPLE).expect("valid").audit.trail(&name, Path::new("/data"));
    assert_eq!(silent.directory, Path::new("/data/audit"));
    assert_eq!(
        (silent.retention_age, silent.retention_bytes_max, silent.compress, silent.fits_disk),
        (None, None, true, true)
    );

    let impossible = section.replace("1000000000", "1000");
    let error =
        load(&SAMPLE.replace("\n[audit]\n", &impossible)).expect_err("impossible").to_string();
    assert!(
        error.contains("audit.retention_bytes_max: must be either 0 or more than file_bytes_max"),
        "{error}"
    );
}

#[test]
fn a_cluster_of_several_regions_has_a_home_of_identities() {
    let config = load(SAMPLE).expect("the sample is valid");
    assert_eq!(config.identity_home().as_str(), "us-east-1");
    let silent =
        load(&SAMPLE.replace("identity_home_region = \"us-east-1\"", "")).expect_err("no home");
    assert!(silent.to_string().contains("node.identity_home_region: is required"), "{silent}");
}

#[test]
fn invalid_settings_are_all_reported_at_once() {
    let text = SAMPLE
        .replace("# heartbeat_ms = 100", "heartbeat_ms = 5000")
        .replace("# cluster_id = \"...\"", "cluster_id = \"\"")
        .replace("# tls_certificate", "tls_certificate")
        .replace("region = \"us-west-2\"", "region = \"us-east-1\"")
        .replace("identity_home_region = \"us-east-1\"", "identity_home_region = \"sa-east-1\"")
        .replace("user = \"platform\"", "user = \"platform\"\nservice = \"S3\"")
        + "\n[[credentials]]\naccess_key_id = \"AKIAPERSON\"\nsecret_access_key = \"...\"\n\
               account = \"111122223333\"\n\
               acts_for_accounts = [\"111122223333\"]\n";
    let error = load(&text).expect_err("impossible").to_string();
    for part in [
        "raft:",
        "tls.cluster_id: must have 1 to 64",
        "api.tls_certificate",
        "us-east-1 is the node's own Region",
        "node.identity_home_region: sa-east-1 is not a Region of this cluster",
        "administrator: is allowed only on nodes in node.identity_home_region",
        "set either user or service, not both",
        "service must be a name such as s3.amazonaws.com",
        "credentials AKIAPERSON: acts_for_accounts is for services only",
    ] {
        assert!(error.contains(part), "{part} is missing in: {error}");
    }
}
