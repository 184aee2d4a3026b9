//! Operators' requests to running nodes, over the admin socket and the network listener, and to a
//! local cluster.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::path::Path;

use meridian_processes::free_ports;
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::cluster::{Deployment, Dev, DevOptions, REGION, text};
use crate::process::{Ended, Process, wait_for};

/// Runs `meridian` with `arguments`, and waits until it ends.
pub fn meridian(arguments: &[&str]) -> Ended {
    Process::start("operator", arguments).wait_end()
}

/// Returns the output of a command, which must succeed.
pub fn output_of(arguments: &[&str]) -> String {
    let ended = meridian(arguments);
    assert_eq!(ended.code, Some(0), "{arguments:?}: {}", ended.stderr);
    ended.stdout
}

/// Returns the output of a command that asks a question, whether the answer is yes or no.
pub fn answer_of(arguments: &[&str]) -> String {
    let ended = meridian(arguments);
    assert!(matches!(ended.code, Some(0 | 3)), "{arguments:?}: {}", ended.stderr);
    ended.stdout
}

/// The same, as JSON.
fn json_answer_of(arguments: &[&str]) -> Value {
    serde_json::from_str(&answer_of(arguments)).expect("JSON")
}

/// Returns the output of a command as JSON.
pub fn json_of(arguments: &[&str]) -> Value {
    serde_json::from_str(&output_of(arguments)).expect("JSON")
}

/// Starts a local cluster of `regions` with one node each.
pub fn start_regions(folder: &Path, regions: &[&str]) -> Dev {
    let ports = u16::try_from(regions.len() + 1).expect("few Regions");
    let address = std::net::SocketAddr::from(([127, 0, 0, 1], free_ports(ports)));
    let arguments = ["--regions", &regions.join(","), "--nodes-per-region", "1"].map(str::to_owned);
    DevOptions { address, arguments: arguments.into() }.data_dir(folder).start()
}

/// Returns the admin socket of the node whose data folder is `folder`.
pub fn socket(folder: &Path) -> String {
    text(&folder.join("admin.sock"))
}

#[test]
fn every_node_reports_the_status_of_its_region() {
    let temp = tempfile::tempdir().expect("a temporary folder");
    let deployment = Deployment::init(temp.path());
    let nodes = deployment.start();
    deployment.client(1).create_key();
    let sockets = [1, 2, 3].map(|node| socket(&deployment.data(node)));
    for path in &sockets {
        let mode = std::fs::metadata(path).expect("a socket").permissions().mode() & 0o777;
        assert_eq!(mode, 0o600, "only the owner may open the socket, which gives full access");
    }
    let leader_by =
        |path: &str| json_answer_of(&["status", "--socket", path, "--json"])[0]["leader"].clone();
    let leader = leader_by(&sockets[0]);
    for path in &sockets {
        let status = json_of(&["status", "--socket", path, "--json"]);
        assert_eq!(status[0]["region"], REGION);
        assert_eq!(
            status[0]["answeredBy"], leader,
            "every node forwards the request to the leader"
        );
        assert_eq!(status[0]["keys"], 1);
        assert_eq!(status[0]["nodes"].as_array().map(Vec::len), Some(3));
    }
    let shown = output_of(&["status", "--socket", &sockets[1]]);
    assert!(shown.contains(&format!("{REGION}  node {leader} ")), "{shown}");

    let next = leader.as_u64().expect("a number") % 3 + 1;
    let answer = output_of(&[
        "member",
        "transfer-leader",
        "--socket",
        &sockets[0],
        "--to",
        &next.to_string(),
    ]);
    assert_eq!(answer, format!("Node {next} is now the leader."));
    wait_for("all nodes report the new leader", || {
        sockets.iter().all(|path| leader_by(path) == next).then_some(())
    });
    let refused = meridian(&["member", "transfer-leader", "--socket", &sockets[0], "--to", "9"]);
    assert_eq!(refused.code, Some(1));
    assert!(refused.stderr.contains("there is no node 9"), "{}", refused.stderr);
    let elsewhere = meridian(&["status", "--socket", &sockets[0], "--region", "us-east-1"]);
    assert!(elsewhere.stderr.contains("belongs to eu-central-1"), "{}", elsewhere.stderr);

    for node in nodes {
        assert_eq!(node.end(Signal::TERM).code, Some(0));
    }
    let trail = |node: u8| read_trail(&deployment.data(node).join("audit"));
    let records = trail(1);
    for name in ["GetClusterStatus", "TransferLeader"] {
        assert!(
            records.contains(&format!("\"eventName\":\"{name}\"")),
            "the node that received {name} records it"
        );
    }
    assert!(records.contains("uid/"), "with the user ID of the operator");
}

/// Returns the content of all files of a trail.
fn read_trail(folder: &Path) -> String {
    let files =
        std::fs::read_dir(folder).expect("a trail").map(|entry| entry.expect("an entry").path());
    files
        .filter(|file| file.is_file())
        .map(|file| std::fs::read_to_string(file).unwrap_or_default())
        .collect()
}

#[test]
fn a_running_region_explains_its_decisions() {
    let temp = tempfile::tempdir().expect("a temporary folder");
    let options = DevOptions::one_region(1).data_dir(&temp.path().join("data"));
    let dev = options.start();
    let key = dev.client("us-east-1").create_key();
    let socket = socket(&temp.path().join("data"));
    let principal = "arn:aws:iam::000000000000:root";
    let simulate = ["policy", "simulate", "--region", "us-east-1", "--principal", principal];
    let policy = text(&temp.path().join("endpoint-policy.json"));
    let encrypt = json!({"Effect":"Allow","Principal":"*","Action":"kms:Encrypt","Resource":"*"});
    std::fs::write(&policy, json!({"Version":"2012-10-17","Statement":[encrypt]}).to_string())
        .expect("writable");
    let decide = |place: [&str; 2], more: &[&str]| {
        json_answer_of(
            &[
                &simulate[..],
                &place,
                &["--action", "kms:Decrypt", "--key-id", &key, "--json"],
                more,
            ]
            .concat(),
        )
    };
    let running = ["--socket", socket.as_str()];
    let decision = decide(running, &[]);
    assert_eq!(decision["allowed"], true);
    let through_endpoint = decide(running, &["--endpoint-policy", &policy]);
    assert_eq!(through_endpoint["allowed"], false, "{through_endpoint}");
    let refused = meridian(&[&simulate[..], &running, &["--action", "kms:Dance"]].concat());
    assert!(refused.stderr.contains("kms:Dance is not a KMS permission"), "{}", refused.stderr);
    let checked =
        json_of(&["policy", "check", "--region", "us-east-1", "--socket", &socket, "--json"]);
    assert_eq!(checked["refused"], 0, "{checked}");
    dev.process.end(Signal::TERM).assert_clean();

    let data = text(&temp.path().join("data/us-east-1/node-1"));
    assert_eq!(
        decide(["--data-dir", &data], &[]),
        decision,
        "the same from the data of a stopped node"
    );
}

#[test]
fn a_region_of_a_local_cluster_is_lost_and_comes_back() {
    let temp = tempfile::tempdir().expect("a temporary folder");
    let folder = temp.path().join("data");
    let dev = start_regions(&folder, &["us-east-1", "eu-west-1"]);
    let socket = socket(&folder);
    let at = |command: &str, region: &str| {
        output_of(&["region", command, "--socket", &socket, "--region", region])
    };
    let status = || json_answer_of(&["status", "--socket", &socket, "--json"]);
    wait_for("the links are connected", || {
        let connected = |region: &Value| region["links"][0]["outgoing"]["connected"] == true;
        status().as_array().expect("a list").iter().all(connected).then_some(())
    });

    let key = dev.client("us-east-1").create_key();
    assert_eq!(at("stop", "us-east-1"), "us-east-1 is stopped (nodes stopped: 1).");
    let stopped = status();
    assert_eq!(stopped[1], json!({"region": "us-east-1", "problem": "us-east-1 is stopped."}));
    assert_eq!(stopped[0]["region"], "eu-west-1");
    wait_for("the other Region notices", || {
        (status()[0]["links"][0]["outgoing"]["connected"] == false).then_some(())
    });
    let refused =
        dev.client("us-east-1").try_call("DescribeKey", &json!({"KeyId": key})).expect("an answer");
    assert_eq!(refused.status, 503);
    dev.client("eu-west-1").create_key();

    assert_eq!(at("start", "us-east-1"), "us-east-1 is running again (nodes started: 1).");
    dev.client("us-east-1").call_until_done("DescribeKey", &json!({"KeyId": key}));
    assert_eq!(at("start", "us-east-1"), "us-east-1 is running again (nodes started: 0).");
    let without_region = meridian(&["region", "stop", "--socket", &socket]);
    assert!(
        without_region.stderr.contains("Choose a Region with --region"),
        "{}",
        without_region.stderr
    );
    assert_eq!(dev.process.end(Signal::TERM).code, Some(0));
    assert!(!Path::new(&socket).exists(), "a stopped cluster removes its socket");
}

#[test]
fn a_replica_is_promoted_and_the_lost_primary_is_fenced_when_it_comes_back() {
    let temp = tempfile::tempdir().expect("a temporary folder");
    let folder = temp.path().join("data");
    let dev = start_regions(&folder, &["us-east-1", "us-west-2", "eu-west-1"]);
    let socket = socket(&folder);
    let operate = |arguments: &[&str]| output_of(&[arguments, &["--socket", &socket]].concat());
    let set = |region: &str, key: &str| {
        let place = ["status", "--json", "--socket", &socket, "--region", region, "--key-id", key];
        json_answer_of(&place)[0].clone()
    };
    let lost = dev.client("us-east-1");
    let survivor = dev.client("eu-west-1");
    let created = lost.call_until_done("CreateKey", &json!({"MultiRegion": true}));
    let key = created["KeyMetadata"]["KeyId"].as_str().expect("an id").to_owned();
    lost.call_until_done("ReplicateKey", &json!({"KeyId": key, "ReplicaRegion": "eu-west-1"}));
    wait_for("the replica is usable", || {
        let described = survivor.try_call("DescribeKey", &json!({"KeyId": key})).ok()?;
        (described.status == 200 && described.json()["KeyMetadata"]["KeyState"] == "Enabled")
            .then_some(())
    });
    let ciphertext = lost.encrypt(&key, "before");

    // a change of the primary that no other Region receives ...
    operate(&["region", "stop", "--region", "us-west-2"]);
    operate(&["region", "stop", "--region", "eu-west-1"]);
    lost.call("EnableKeyRotation", &json!({"KeyId": key, "RotationPeriodInDays": 100}));
    operate(&["region", "stop", "--region", "us-east-1"]); // ... before its Region is lost
    operate(&["region", "start", "--region", "eu-west-1"]);
    operate(&["region", "start", "--region", "us-west-2"]);
    wait_for("the Region of the replica serves requests", || {
        (survivor.try_call("ListKeys", &json!({})).ok()?.status == 200).then_some(())
    });
    assert_eq!(survivor.decrypt(&ciphertext), "before");
    let refused =
        survivor.try_call("EnableKeyRotation", &json!({"KeyId": key})).expect("an answer");
    assert_eq!(
        refused.code(),
        "UnsupportedOperationException",
        "a replica cannot change shared properties"
    );

    let place = ["region", "promote", "--region", "eu-west-1", "--from", "us-east-1"];
    let unsure = meridian(&[&place[..], &["--socket", &socket]].concat());
    assert!(unsure.stderr.contains("1 key from us-east-1"), "{}", unsure.stderr);
    assert!(unsure.stderr.contains("Add --yes"), "{}", unsure.stderr);
    let tried = operate(&[&place[..], &["--dry-run"]].concat());
    assert!(
        tried.contains(&format!("{key}: would be promoted (previous primary: us-east-1)")),
        "{tried}"
    );
    assert_eq!(set("eu-west-1", &key)["role"], "REPLICA", "nothing was changed");
    let promoted = operate(&[&place[..], &["--yes"]].concat());
    assert!(promoted.contains(&format!("{key}: promoted in epoch ")), "{promoted}");
    assert!(promoted.contains("1 promoted in eu-west-1"), "{promoted}");
    let again = operate(&[&place[..], &["--yes"]].concat());
    assert!(again.contains("0 promoted in eu-west-1"), "{again}");
    let named = operate(&["region", "promote", "--region", "eu-west-1", "--key-id", &key, "--yes"]);
    assert!(named.contains("refused, the key is the primary already"), "{named}");
    let generation = set("eu-west-1", &key)["generation"].as_u64().unwrap();
    assert!(generation > 0 && promoted.contains(&format!("epoch {generation}.0")), "{promoted}");
    survivor.call("EnableKeyRotation", &json!({"KeyId": key, "RotationPeriodInDays": 200}));

    operate(&["region", "start", "--region", "us-east-1"]);
    wait_for("the former primary is fenced", || {
        let known = set("us-east-1", &key);
        (known["role"] == "REPLICA" && known["primary"] == "eu-west-1").then_some(())
    });
    let lost_changes =
        || answer_of(&["region", "lost-changes", "--region", "us-east-1", "--socket", &socket]);
    let report = wait_for("the lost change is reported", || {
        Some(lost_changes()).filter(|report| report.contains(&key))
    });
    assert!(
        report.contains("automatic rotation every 100 days"),
        "only the lost Region had this change: {report}"
    );
    let refused = lost.try_call("EnableKeyRotation", &json!({"KeyId": key})).expect("an answer");
    assert_eq!(refused.code(), "UnsupportedOperationException", "it is a replica now");
    wait_for("both have the same rotation", || {
        let status = lost.try_call("GetKeyRotationStatus", &json!({"KeyId": key})).ok()?;
        (status.json()["RotationPeriodInDays"] == 200).then_some(())
    });
    assert_eq!(lost.decrypt(&survivor.encrypt(&key, "after")), "after");
    let everything = operate(&["status"]);
    assert!(everything.contains("lost changes: 1"), "{everything}");
    for (region, event) in
        [("eu-west-1", "PromoteMultiRegionKey"), ("us-east-1", "LoseMultiRegionKeyChange")]
    {
        let trail = folder.join(region).join("node-1/audit");
        let record = format!("\"eventName\":\"{event}\"");
        // written by the leader after the commit
        wait_for(event, || read_trail(&trail).contains(&record).then_some(()));
    }
    assert_eq!(dev.process.end(Signal::TERM).code, Some(0));
}

#[test]
fn the_home_of_identities_moves_and_a_region_is_forgotten() {
    let temp = tempfile::tempdir().expect("a temporary folder");
    let folder = temp.path().join("data");
    let dev = start_regions(&folder, &["us-east-1", "eu-west-1"]);
    let socket = socket(&folder);
    let operate = |arguments: &[&str]| output_of(&[arguments, &["--socket", &socket]].concat());
    let home = |region: &str| {
        let place = ["status", "--json", "--socket", &socket, "--region", region];
        json_answer_of(&place)[0]["identityHome"].clone()
    };
    assert_eq!(
        [home("us-east-1"), home("eu-west-1")],
        ["us-east-1", "us-east-1"],
        "set as soon as the cluster is ready"
    );
    // a change that the other Region does not receive before the home Region is lost
    operate(&["region", "stop", "--region", "eu-west-1"]);
    dev.client("us-east-1").iam("Action=CreateUser&Version=2010-05-08&UserName=unheard");
    operate(&["region", "stop", "--region", "us-east-1"]);
    operate(&["region", "start", "--region", "eu-west-1"]);
    dev.client("eu-west-1").call_until_done("ListKeys", &json!({}));
    let moved = operate(&["region", "promote", "--region", "eu-west-1", "--identities", "--yes"]);
    assert!(moved.contains("The identity home is now eu-west-1."), "{moved}");
    assert_eq!(home("eu-west-1"), "eu-west-1");
    operate(&["region", "start", "--region", "us-east-1"]);
    wait_for("the former home follows", || (home("us-east-1") == "eu-west-1").then_some(()));
    let lost_changes =
        || answer_of(&["region", "lost-changes", "--region", "us-east-1", "--socket", &socket]);
    wait_for("the lost change is reported", || {
        lost_changes().contains("user/unheard: made or changed").then_some(())
    });
    let trail = folder.join("us-east-1/node-1/audit");
    let event = "\"eventName\":\"LoseIdentityChange\"";
    wait_for("the lost change is recorded", || read_trail(&trail).contains(event).then_some(()));
    let refused = meridian(&[
        "region",
        "remove",
        "us-east-1",
        "--region",
        "eu-west-1",
        "--yes",
        "--socket",
        &socket,
    ]);
    assert!(refused.stderr.contains("is still configured"), "{}", refused.stderr);
    assert_eq!(dev.process.end(Signal::TERM).code, Some(0));
}

#[test]
fn certificates_and_regions_are_read_again() {
    let temp = tempfile::tempdir().expect("a temporary folder");
    let deployment = Deployment::init(temp.path());
    let nodes = deployment.start();
    let leader = {
        let place = socket(&deployment.data(1));
        let status = json_of(&["status", "--socket", &place, "--json"]);
        u8::try_from(status[0]["leader"].as_u64().expect("a number")).expect("a node")
    };
    let socket = socket(&deployment.data(leader));
    let reload = ["node", "reload", "--socket", &socket];
    assert_eq!(output_of(&reload), "Certificates were loaded.");
    let configuration = deployment.configuration(leader);
    let before = std::fs::read_to_string(&configuration).expect("made by init");
    let more = "\n[[peer_regions]]\nregion = \"eu-west-1\"\n\
                members = [{ id = 1, address = \"127.0.0.9:7700\" }]\n";
    std::fs::write(&configuration, format!("{before}{more}")).expect("written");
    assert_eq!(output_of(&reload), "Certificates were loaded. Linked with eu-west-1.");
    let status = json_answer_of(&["status", "--socket", &socket, "--json"]);
    assert_eq!(
        (&status[0]["answeredBy"], &status[0]["links"][0]["peer"]),
        (&json!(leader), &json!("eu-west-1"))
    );
    std::fs::write(&configuration, &before).expect("written");
    assert_eq!(meridian(&reload).code, Some(1), "the Region stays linked");
    output_of(&["region", "remove", "eu-west-1", "--yes", "--socket", &socket]);
    assert_eq!(json_of(&["status", "--socket", &socket, "--json"])[0]["links"], json!([]));

    let key = deployment.node_folder(1).join("node.key");
    let own = std::fs::read(&key).expect("made by init");
    std::fs::copy(deployment.node_folder(2).join("node.key"), &key).expect("a copy");
    let refused = meridian(&reload);
    assert_eq!(refused.code, Some(1));
    assert!(refused.stderr.contains("nothing was changed"), "{}", refused.stderr);
    std::fs::write(&key, own).expect("written");
    let [mut first, others @ ..] = nodes;
    first.signal(Signal::HUP);
    first.wait_stderr("the configuration was reloaded: Certificates were loaded.");
    assert!(first.is_running());
    drop(others);
    assert!(read_trail(&deployment.data(1).join("audit")).contains("ReloadConfiguration"));
}

#[test]
fn operators_with_a_certificate_are_answered_over_the_network_and_nobody_else() {
    let temp = tempfile::tempdir().expect("a temporary folder");
    let deployment = Deployment::init(temp.path());
    let port = free_ports(1);
    let mut environment = deployment.environment(1);
    environment.insert("MERIDIAN_ADMIN__LISTEN", format!("127.0.0.1:{port}"));
    let configuration = text(&deployment.configuration(1));
    let first = Process::start_with("node 1", &["node", "--config", &configuration], &environment);
    let others = [2, 3].map(|node| deployment.launch(node));
    deployment.wait_ready(1);

    let address = format!("127.0.0.1:{port}");
    let operator = text(&deployment.folder.join("admin"));
    let status = ["status", "--json", "--connect", &address, "--operator"];
    let answer = json_of(&[&status[..], &[&operator]].concat());
    assert_eq!(answer[0]["region"], REGION);

    // A node has a certificate of the same CA, but not one of an operator.
    let impostor = temp.path().join("impostor");
    std::fs::create_dir(&impostor).expect("a folder");
    for (from, to) in
        [("ca.pem", "ca.pem"), ("node.pem", "operator.pem"), ("node.key", "operator.key")]
    {
        std::fs::copy(deployment.node_folder(2).join(from), impostor.join(to)).expect("a copy");
    }
    let refused = meridian(&[&status[..], &[&text(&impostor)]].concat());
    assert_eq!(refused.code, Some(1));
    assert!(refused.stderr.contains("didn't respond"), "{}", refused.stderr);

    // The certificate of an operator from another CA is accepted only while the node trusts that
    // CA.
    let other = tempfile::tempdir().expect("a temporary folder");
    let theirs = Deployment::init(other.path()).folder.join("admin");
    let authority = deployment.node_folder(1).join("ca.pem");
    let own = std::fs::read_to_string(&authority).expect("made by init");
    let added = std::fs::read_to_string(theirs.join("ca.pem")).expect("made by init");
    std::fs::write(theirs.join("ca.pem"), &own).expect("written");
    let socket = socket(&deployment.data(1));
    let theirs = text(&theirs);
    let arguments = [&status[..], &[&theirs]].concat();
    for (trusted, is_answered) in
        [(own.clone(), false), (format!("{own}{added}"), true), (own, false)]
    {
        std::fs::write(&authority, trusted).expect("written");
        assert_eq!(
            output_of(&["node", "reload", "--socket", &socket]),
            "Certificates were loaded."
        );
        assert_eq!(meridian(&arguments).code == Some(0), is_answered);
    }

    let ended = first.end(Signal::TERM);
    assert!(ended.stderr.contains("the client has no operator certificate"), "{}", ended.stderr);
    assert!(read_trail(&deployment.data(1).join("audit")).contains("operator/admin"));
    drop(others);
}

#[test]
fn whatever_is_written_to_the_socket_the_node_goes_on() {
    let temp = tempfile::tempdir().expect("a temporary folder");
    let folder = temp.path().join("data");
    let dev = DevOptions::one_region(1).data_dir(&folder).start();
    let socket = socket(&folder);
    let post = |body: &str| {
        format!(
            "POST /v1/admin HTTP/1.1\r\nHost: x\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        )
    };
    let long = post(&format!("{{\"request\":\"{}\"}}", "x".repeat(70_000)));
    let deep = post(&"[".repeat(60_000));
    let head = format!("POST /v1/admin HTTP/1.1\r\n{}\r\n", "a: b\r\n".repeat(1_000));
    let cases: BTreeMap<&str, (&str, &str)> = BTreeMap::from([
        ("no HTTP", ("\0\u{1}\u{2}\r\n\r\n", "400")),
        (
            "another path",
            (
                "POST /v1/other HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\n\r\n",
                "POST to /v1/admin",
            ),
        ),
        ("another method", ("GET /v1/admin HTTP/1.1\r\nHost: x\r\n\r\n", "POST to /v1/admin")),
        ("too long", (&long, "larger than 65536 bytes")),
        ("too deep", (&deep, "cannot decode the request")),
        ("too many headers", (&head, "431")),
    ]);
    for (what, (sent, expected)) in cases {
        let mut stream = UnixStream::connect(&socket).expect("a socket");
        let _ = stream.write_all(sent.as_bytes()); // the node may have refused already
        let _ = stream.shutdown(std::net::Shutdown::Write);
        let mut answer = Vec::new();
        let _ = stream.read_to_end(&mut answer);
        let answer = String::from_utf8_lossy(&answer);
        assert!(answer.contains(expected), "{what}: {answer}");
    }
    for body in [
        r#"{"request":{"region":{"status":{"secret":1}}}}"#,
        r#"{"request":"launch"}"#,
        "{}",
        "null",
    ] {
        let mut stream = UnixStream::connect(&socket).expect("a socket");
        stream.write_all(post(body).as_bytes()).expect("sent");
        let mut answer = String::new();
        stream.read_to_string(&mut answer).expect("an answer");
        assert!(answer.starts_with("HTTP/1.1 400"), "{body}: {answer}");
    }
    output_of(&["status", "--socket", &socket]);
    dev.process.end(Signal::TERM).assert_clean();
}
