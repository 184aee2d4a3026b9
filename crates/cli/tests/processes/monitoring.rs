//! Monitoring of a Region: metrics, log lines, and certificates that expire.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use rcgen::{CertificateParams, Issuer, KeyPair};
use rustix::process::Signal;

use crate::administration::{json_of, meridian, output_of, socket, start_regions};
use crate::client::Client;
use crate::cluster::{Deployment, REGION, free_address, text};
use crate::process::{Process, wait_for};

/// Returns the metrics of a node.
fn metrics(deployment: &Deployment, node: u8) -> String {
    text_of(&deployment.client(node))
}

fn text_of(client: &Client) -> String {
    let answer = client.get("/metrics").expect("a running node");
    String::from_utf8(answer.body).expect("text")
}

/// Returns the value of `line`, a metric with its labels in their exported form.
fn value(metrics: &str, line: &str) -> Option<f64> {
    metrics.lines().find_map(|found| found.strip_prefix(line)?.trim().parse().ok())
}

fn folder_of_rules() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy/prometheus")
}

/// Returns the metrics that the alert rules and the dashboard use.
fn named_metrics() -> BTreeSet<String> {
    let read = |file: &str| {
        std::fs::read_to_string(folder_of_rules().join(file)).expect("part of the tree")
    };
    let texts = [read("alerts.yml"), read("dashboard.json")].join("\n");
    let words =
        texts.split(|character: char| !(character.is_ascii_alphanumeric() || character == '_'));
    words.filter(|word| word.starts_with("meridian_")).map(str::to_owned).collect()
}

/// Returns the names of the metrics in `text`.
fn exported_metrics(text: &str) -> BTreeSet<String> {
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    lines.filter_map(|line| line.split(['{', ' ']).next()).map(str::to_owned).collect()
}

#[test]
fn every_metric_of_rules_and_dashboard_is_exported() {
    let temp = tempfile::tempdir().expect("a temporary folder");
    let deployment = Deployment::init(temp.path());
    let _nodes = deployment.start();
    let dev = start_regions(&temp.path().join("data"), &["us-east-1", "eu-west-1"]);
    let mut named = named_metrics();
    assert!(named.len() > 20, "{named:?}");
    // exported only while a key has imported material that expires
    assert!(named.remove("meridian_seconds_until_key_material_expiration"));
    // exported only with key stores, whose client tests read them
    named.retain(|name| !["_xks_", "_hsm_", "_key_store_"].iter().any(|part| name.contains(part)));
    // exported only by gateways, whose client tests read them
    named.retain(|name| !name.starts_with("meridian_gateway_"));
    wait_for("everything is exported", || {
        let of_nodes = [1, 2, 3].map(|node| metrics(&deployment, node)).concat();
        let of_links = text_of(&dev.client("us-east-1"));
        let exported = exported_metrics(&(of_nodes + &of_links));
        let missing: Vec<&String> = named.difference(&exported).collect();
        println!("missing: {missing:?}"); // shown if the test fails
        missing.is_empty().then_some(())
    });
}

#[test]
fn the_port_for_monitoring_serves_nothing_else() {
    let temp = tempfile::tempdir().expect("a temporary folder");
    let deployment = Deployment::init(temp.path());
    let address = free_address(1);
    let mut environment = deployment.environment(1);
    environment.insert("MERIDIAN_MONITORING__LISTEN", address.to_string());
    let configuration = text(&deployment.configuration(1));
    let _monitored =
        Process::start_with("node 1", &["node", "--config", &configuration], &environment);
    let _others = [deployment.launch(2), deployment.launch(3)];
    deployment.wait_ready(1);
    let client = Client { address, ..deployment.client(1) };
    for path in ["/healthz", "/readyz"] {
        assert_eq!(client.get(path).expect("an answer").status, 200, "{path}");
    }
    assert!(exported_metrics(&text_of(&client)).contains("meridian_raft_quorum"));
    let refused = client.try_call("ListKeys", &serde_json::json!({})).expect("an answer");
    assert_eq!(refused.status, 404);
    assert!(refused.text().contains("The API is on a different port"), "{}", refused.text());
}

#[test]
fn a_lost_majority_is_reported_by_log_status_and_metrics() {
    let temp = tempfile::tempdir().expect("a temporary folder");
    let deployment = Deployment::init(temp.path());
    let mut nodes = deployment.start().map(Some);
    let paths = [1, 2, 3].map(|node| socket(&deployment.data(node)));
    let leader = json_of(&["status", "--socket", &paths[0], "--json"])[0]["leader"].as_u64();
    let leader = usize::try_from(leader.expect("a leader")).expect("a node");
    let others: Vec<usize> = (1..=3).filter(|node| *node != leader).collect();
    let number = |node: usize| u8::try_from(node).expect("a node");
    let stop = |process: Option<Process>| drop(process.expect("running").kill());

    stop(nodes[others[0] - 1].take());
    let process = nodes[leader - 1].as_mut().expect("running");
    process.wait_stderr("node lost");
    let shown = output_of(&["status", "--socket", &paths[leader - 1]]);
    let stopped = format!("{REGION}  {} ", others[0]);
    let line = shown.lines().find(|line| line.starts_with(&stopped)).expect("a line for each node");
    assert!(line.contains("  no contact for "), "{shown}");
    assert!(shown.contains(&format!("{REGION}  node {leader} ")), "{shown}");

    stop(nodes[others[1] - 1].take());
    let process = nodes[leader - 1].as_mut().expect("running");
    process.wait_stderr("no leader: this node cannot reach a majority");
    let ended = meridian(&["status", "--socket", &paths[leader - 1]]);
    assert_eq!(ended.code, Some(3), "{}", ended.stderr);
    let shown = ended.stdout;
    assert!(
        shown.contains("can vote to form a majority: there is no response from nodes"),
        "{shown}"
    );
    let labels = format!("{{region=\"{REGION}\",node=\"{leader}\"}}");
    let quorum =
        || value(&metrics(&deployment, number(leader)), &format!("meridian_raft_quorum{labels}"));
    assert_eq!(quorum(), Some(0.0));

    for node in &others {
        nodes[node - 1] = Some(deployment.launch(number(*node)));
    }
    wait_for("a majority is back", || (quorum() == Some(1.0)).then_some(()));
    let process = nodes[leader - 1].as_mut().expect("running");
    process.wait_stderr("there is a leader again");
}

/// Writes a self-signed certificate for clients at 127.0.0.1.
fn write_api_certificate(folder: &Path) {
    let key = KeyPair::generate().expect("a key");
    let params = CertificateParams::new(["127.0.0.1".to_owned()]).expect("a name");
    let certificate = params.self_signed(&key).expect("a certificate");
    std::fs::write(folder.join("api.key"), key.serialize_pem()).expect("writable");
    std::fs::write(folder.join("api.pem"), certificate.pem()).expect("writable");
}

#[test]
fn certificates_are_renewed_while_the_nodes_run() {
    let temp = tempfile::tempdir().expect("a temporary folder");
    let deployment = Deployment::init(temp.path());
    write_api_certificate(temp.path());
    let first = temp.path().join("first.pem");
    let shown = temp.path().join("api.pem");
    std::fs::copy(&shown, &first).expect("writable");
    let mut environment = deployment.environment(1);
    environment.insert("MERIDIAN_API__TLS_CERTIFICATE", text(&shown));
    environment.insert("MERIDIAN_API__TLS_KEY", text(&temp.path().join("api.key")));
    let configuration = text(&deployment.configuration(1));
    let with_tls =
        Process::start_with("node 1", &["node", "--config", &configuration], &environment);
    let others = [deployment.launch(2), deployment.launch(3)];
    deployment.wait_ready(2);

    let url = format!("https://{}/readyz", deployment.api(1));
    let health = |more: &[&str]| {
        Process::start("health", &[&["health", "--url", &url], more].concat()).wait_end()
    };
    wait_for("the node is ready", || {
        (health(&["--accept-any-certificate"]).code == Some(0)).then_some(())
    });
    assert_eq!(health(&["--ca", &text(&first)]).code, Some(0));
    health(&[]).assert_refused(&["--ca FILE"]);

    let node_certificate = deployment.node_folder(1).join("node.pem");
    let read = || std::fs::read_to_string(&node_certificate).expect("a certificate");
    let renew = |more: &[&str]| {
        let before = read();
        let folder = text(&temp.path().join("deployment"));
        let output = output_of(
            &[&["deployment", "renew-certificates", "--directory", &folder], more].concat(),
        );
        for node in 1..=3 {
            let done = output_of(&["node", "reload", "--socket", &socket(&deployment.data(node))]);
            assert_eq!(done, "Certificates were loaded.");
        }
        (output, before != read())
    };
    write_api_certificate(temp.path());
    assert!(renew(&[]).1, "a new certificate for the node");
    assert_eq!(health(&["--ca", &text(&shown)]).code, Some(0), "clients get the new certificate");
    assert_ne!(health(&["--ca", &text(&first)]).code, Some(0));
    for (step, more, is_new) in
        [("1", &["--replace-ca"][..], false), ("2", &[], true), ("3", &[], false)]
    {
        let (output, was_issued) = renew(more);
        assert!(output.contains(&format!("Step {step} of 3")), "{output}");
        assert_eq!(was_issued, is_new, "step {step}");
    }
    // the restarted nodes connect with certificates of the new CA only
    drop(others);
    let _others = [deployment.launch(2), deployment.launch(3)];
    deployment.wait_ready(2);
    drop(with_tls.end(Signal::TERM));
}

#[test]
fn a_node_names_its_expired_certificate_and_the_remedy() {
    let temp = tempfile::tempdir().expect("a temporary folder");
    let deployment = Deployment::init(temp.path());
    let file = |name: &str| deployment.folder.join("ca").join(name);
    let read = |path: PathBuf| std::fs::read_to_string(path).expect("made by init");
    let authority = KeyPair::from_pem(&read(file("ca.key"))).expect("a key");
    let issuer = Issuer::from_ca_cert_pem(&read(file("ca.pem")), authority).expect("a CA");
    let mut params = CertificateParams::new([REGION.to_owned()]).expect("a name");
    params.not_before = (SystemTime::now() - Duration::from_hours(48)).into();
    params.not_after = (SystemTime::now() - Duration::from_hours(24)).into();
    let certificate =
        params.signed_by(&KeyPair::generate().expect("a key"), &issuer).expect("a certificate");
    std::fs::write(deployment.node_folder(1).join("region.pem"), certificate.pem())
        .expect("writable");
    let ended = deployment.launch(1).wait_end();
    ended.assert_refused(&["region.pem", "expired on", "meridian deployment renew-certificates"]);
}
