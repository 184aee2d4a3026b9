//! A Region of three processes: killed leaders, nodes without their root key, and the results of
//! `meridian health`.

use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, Instant};

use meridian_aws_protocol::sigv4::ClientCredentials;
use rustix::process::Signal;
use serde_json::json;

use crate::administration::socket;
use crate::client::Client;
use crate::cluster::{Deployment, text};
use crate::process::{Ended, Process, warnings_and_errors};

#[test]
fn writes_go_on_when_nodes_are_killed_and_the_killed_catch_up() {
    let temp = tempfile::tempdir().expect("a temporary folder");
    let deployment = Deployment::init(temp.path());
    let started = Instant::now();
    let mut nodes = deployment.start().map(Some);
    println!("three nodes are ready {:?} after their start", started.elapsed());

    // one after the other, so that at least one of them leads when it is killed
    for victim in 1..=3_u8 {
        let survivor = deployment.client(victim % 3 + 1);
        let before = survivor.create_key();
        nodes[usize::from(victim) - 1].take().expect("it runs").kill();
        let killed = Instant::now();
        let created = survivor.call_until_done("CreateKey", &json!({}));
        println!("node {victim} was killed: a write is acknowledged after {:?}", killed.elapsed());
        assert!(killed.elapsed() < WRITES_AGAIN, "{:?}", killed.elapsed());
        let during = created["KeyMetadata"]["KeyId"].as_str().expect("an id").to_owned();
        let ciphertext = survivor.encrypt(&during, "written without you");
        survivor.call("DescribeKey", &json!({"KeyId": before}));

        let restarted = Instant::now();
        nodes[usize::from(victim) - 1] = Some(deployment.launch(victim));
        deployment.wait_ready(victim);
        println!("node {victim} is ready again {:?} after its start", restarted.elapsed());
        let client = deployment.client(victim);
        // this read needs a read barrier, so the node has caught up
        client.call("DescribeKey", &json!({"KeyId": before}));
        assert_eq!(client.decrypt(&ciphertext), "written without you");
    }
    for node in nodes.iter_mut().flatten() {
        assert!(node.is_running());
    }
    for node in nodes.into_iter().flatten() {
        let ended = node.end(Signal::TERM);
        // The leader was killed.
        assert_clean_node(&ended, &["the leader did not respond to a forwarded change"]);
        assert!(ended.took < Duration::from_secs(10), "{:?}", ended.took);
    }
}

/// Tests with all nodes in one process check the promised two seconds; three processes on a busy
/// machine need more.
const WRITES_AGAIN: Duration = Duration::from_secs(5);

/// Warnings that every node of these tests logs, because its configuration is not for production.
const EXPECTED: &[&str] = &["uses plain HTTP", "protected only by file permissions"];

#[test]
fn a_rolling_restart_loses_nothing_and_complains_of_nothing() {
    let temp = tempfile::tempdir().expect("a temporary folder");
    let deployment = Deployment::init(temp.path());
    let mut nodes = deployment.start().map(Some);
    let key = deployment.client(1).create_key();
    for node in 1..=3_u8 {
        let ended = nodes[usize::from(node) - 1].take().expect("it runs").end(Signal::TERM);
        println!("node {node} ended {:?} after SIGTERM", ended.took);
        assert_clean_node(&ended, &[]);
        let stopped = Instant::now();
        let other = deployment.client(node % 3 + 1);
        other.call_until_done(
            "UpdateKeyDescription",
            &json!({"KeyId": key, "Description": node.to_string()}),
        );
        println!("a write is acknowledged {:?} after node {node} has ended", stopped.elapsed());
        nodes[usize::from(node) - 1] = Some(deployment.launch(node));
        deployment.wait_ready(node);
    }
    let described = deployment.client(2).call("DescribeKey", &json!({"KeyId": key}));
    assert_eq!(described["KeyMetadata"]["Description"], "3");
    // Dropping a node would kill it, which gives the others a reason to complain.
    for node in nodes.iter().flatten() {
        assert_eq!(node.complaints(EXPECTED), Vec::<String>::new());
    }
}

#[test]
fn a_node_without_its_root_key_is_sealed_and_says_so() {
    let temp = tempfile::tempdir().expect("a temporary folder");
    let deployment = Deployment::init(temp.path());
    let root_key = deployment.node_folder(3).join("root.key");
    let aside = temp.path().join("root.key");
    std::fs::rename(&root_key, &aside).expect("made by init");
    let nodes = [1, 2, 3].map(|node| deployment.launch(node));
    deployment.wait_ready(1);
    deployment.wait_ready(2);
    deployment.wait_for_administrator(1);
    let key = deployment.client(1).create_key();

    let sealed = deployment.client(3);
    let answer = crate::process::wait_for("node 3 answers", || sealed.get("/readyz").ok());
    assert_eq!(answer.status, 503);
    assert!(answer.text().contains("\"sealed\":true"), "{}", answer.text());
    assert_eq!(sealed.get("/healthz").expect("an answer").status, 200, "the process responds");
    for (operation, request) in [
        ("CreateKey", json!({})),
        ("DescribeKey", json!({"KeyId": key})),
        ("Encrypt", json!({"KeyId": key, "Plaintext": "YQ=="})),
    ] {
        let answer = sealed.try_call(operation, &request).expect("an answer");
        assert!(answer.status >= 500, "{operation}: {}", answer.text());
        assert!(answer.text().contains("sealed"), "{operation}: {}", answer.text());
    }
    let health = health(&sealed, "/readyz");
    health.assert_refused(&["503", "sealed"]);

    let [first, second, third] = nodes;
    let ended = third.end(Signal::TERM);
    assert_eq!(ended.code, Some(0), "{}", ended.stderr);
    assert!(ended.stderr.contains("root.key"), "the log names the file: {}", ended.stderr);
    std::fs::rename(&aside, &root_key).expect("writable");
    let third = deployment.launch(3);
    deployment.wait_ready(3);
    deployment.client(3).encrypt(&key, "open again");
    for node in [first, second, third] {
        assert_eq!(node.end(Signal::TERM).code, Some(0));
    }
}

#[test]
fn a_passphrase_opens_nodes_that_were_sealed_by_it() {
    const PASSPHRASE: &str = "a passphrase that only operators know";
    let temp = tempfile::tempdir().expect("a temporary folder");
    let write = |name: &str, passphrase: &str| {
        let file = temp.path().join(name);
        std::fs::write(&file, format!("{passphrase}\n")).expect("writable");
        text(&file)
    };
    let right = write("right", PASSPHRASE);
    let wrong = write("wrong", "something else");
    let short = write("short", "secret");
    let backups = text(temp.path());
    let init = ["--passphrase-file", &right, "--backup-to", &backups];
    let deployment = Deployment::init_with(temp.path(), &init);
    assert_eq!(deployment.init_again(&[]).code, Some(0), "existing files need no passphrase");
    deployment.init_again(&["--passphrase-file", &wrong]).assert_refused(&["doesn't open"]);
    let unseal = |node: u8, file: &str| {
        let socket = socket(&deployment.data(node));
        Process::start(
            "unseal",
            &["node", "unseal", "--socket", &socket, "--passphrase-file", file],
        )
        .wait_end()
    };
    let nodes = [1, 2, 3].map(|node| deployment.launch(node));
    for node in 1..=3 {
        let answered = || deployment.client(node).get("/readyz").ok();
        let answer = crate::process::wait_for("the node answers", answered);
        assert!(
            answer.status == 503 && answer.text().contains("\"sealed\":true"),
            "{}",
            answer.text()
        );
        crate::process::wait_for("the admin socket exists", || socket_is_there(&deployment, node));
        unseal(node, &wrong).assert_refused(&["the passphrase is wrong"]);
        unseal(node, &short).assert_refused(&["at least 12 characters"]);
        assert_eq!(unseal(node, &right).code, Some(0));
    }
    deployment.wait_ready(1);
    deployment.wait_for_administrator(1);
    let key = deployment.client(1).create_key();
    let ciphertext = deployment.client(3).encrypt(&key, "sealed twice");
    unseal(1, &right).assert_refused(&["is not sealed"]);

    // The root key of another Region is refused, even if the passphrase is right.
    let [first, second, third] = nodes;
    assert_eq!(third.end(Signal::TERM).code, Some(0));
    let root_key = deployment.node_folder(3).join("root.key");
    let own = std::fs::read(&root_key).expect("made by init");
    let other = Deployment::init_with(&temp.path().join("other"), &init);
    std::fs::copy(other.node_folder(3).join("root.key"), &root_key).expect("writable");
    let third = deployment.launch(3);
    crate::process::wait_for("node 3 has caught up", || {
        let refused = unseal(3, &right);
        refused.stderr.contains("not the root key of this Region").then_some(())
    });
    assert_eq!(third.end(Signal::TERM).code, Some(0));

    // With `passphrase_file`, a node unseals itself.
    std::fs::write(&root_key, own).expect("writable");
    let mut environment = deployment.environment(3);
    environment.insert("MERIDIAN_SEAL__PASSPHRASE_FILE", right.clone());
    let configuration = text(&deployment.configuration(3));
    let third = Process::start_with("node 3", &["node", "--config", &configuration], &environment);
    deployment.wait_ready(3);
    assert_eq!(deployment.client(3).decrypt(&ciphertext), "sealed twice");
    for node in [first, second, third] {
        let ended = node.end(Signal::TERM);
        assert_eq!(ended.code, Some(0), "{}", ended.stderr);
        assert!(!ended.stderr.contains(PASSPHRASE) && !ended.stdout.contains(PASSPHRASE));
    }
}

fn socket_is_there(deployment: &Deployment, node: u8) -> Option<()> {
    deployment.data(node).join("admin.sock").exists().then_some(())
}

#[test]
fn health_succeeds_only_for_a_node_that_is_ready() {
    let temp = tempfile::tempdir().expect("a temporary folder");
    let deployment = Deployment::init(temp.path());
    let client = deployment.client(1);
    health(&client, "/readyz").assert_refused(&[&client.address.to_string()]);
    let first = deployment.launch(1); // alone, so there is no leader
    crate::process::wait_for("node 1 answers", || client.get("/healthz").ok());
    health(&client, "/readyz").assert_refused(&["503"]);
    assert_eq!(health(&client, "/healthz").code, Some(0));
    let others = [2, 3].map(|node| deployment.launch(node));
    deployment.wait_ready(1);
    assert_eq!(health(&client, "/readyz").code, Some(0));
    health(&client, "/nowhere").assert_refused(&["404"]);
    for (url, part) in [
        ("https://127.0.0.1:1/readyz", "--ca FILE"),
        ("127.0.0.1:1", "http://"),
        ("http://127.0.0.1/readyz", "127.0.0.1"),
        ("http://", ""),
        ("http://127.0.0.1:99999/readyz", "127.0.0.1:99999"),
    ] {
        Process::start("health", &["health", "--url", url]).wait_end().assert_refused(&[part]);
    }
    drop((first, others));
}

fn health(client: &crate::client::Client, path: &str) -> Ended {
    Process::start("health", &["health", "--url", &format!("http://{}{path}", client.address)])
        .wait_end()
}

fn assert_clean_node(ended: &Ended, expected: &[&str]) {
    assert_eq!(ended.code, Some(0), "{}", ended.stderr);
    assert_eq!(
        warnings_and_errors(&ended.stderr, &[EXPECTED, expected].concat()),
        Vec::<String>::new()
    );
}

#[test]
fn a_node_alone_waits_and_ends_when_asked() {
    let temp = tempfile::tempdir().expect("a temporary folder");
    let deployment = Deployment::init(temp.path());
    // Without a leader, the administrator does not exist yet. Access keys in the configuration
    // always work.
    let id = "AKIAPLATFORMOFATEST1";
    let secret = "0123456789abcdef0123456789abcdef";
    let file = deployment.configuration(2);
    let configuration = std::fs::read_to_string(&file).expect("made by init");
    let secret_file = file.with_file_name("platform.secret");
    std::fs::write(&secret_file, secret).expect("writable");
    let readable = std::fs::Permissions::from_mode(0o644);
    std::fs::set_permissions(&secret_file, readable).expect("an own file");
    let platform = format!(
        "access_key_id = \"{id}\"\nsecret_access_key_file = \"platform.secret\"\n\
         account = \"111122223333\"\n"
    );
    std::fs::write(&file, format!("{configuration}\n[[credentials]]\n{platform}"))
        .expect("writable");
    let mut node = deployment.launch(2);
    let warning = "mode 0644 gives other users access";
    node.wait_stderr(warning);
    let client = Client { credentials: ClientCredentials::new(id, secret), ..deployment.client(2) };
    crate::process::wait_for("node 2 answers", || client.get("/healthz").ok());
    let answer = client.try_call("CreateKey", &json!({})).expect("an answer");
    assert!(answer.status >= 500, "{}", answer.text());
    let second = deployment.launch(2).wait_end();
    second.assert_refused(&[&deployment.api(2).to_string(), "[api] listen"]);
    assert_clean_node(&node.end(Signal::INT), &[warning]);
}
