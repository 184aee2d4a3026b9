//! Damaged files, and disks that are full or read-only: acknowledged writes are kept, or the node
//! reports the loss.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use rustix::process::Signal;
use serde_json::json;

use crate::client::Client;
use crate::cluster::{Deployment, DevOptions, READY, text};
use crate::disk::{SmallDisk, length, overwrite_middle, truncate};
use crate::process::{END_LIMIT, Process, wait_for, warnings_and_errors};

#[test]
fn a_full_disk_loses_nothing_that_was_acknowledged() {
    let Some(disk) = SmallDisk::mount(256) else { return };
    let options = DevOptions::one_region(3).data_dir(&disk.path().join("data"));
    let dev = options.start();
    let client = dev.client("us-east-1");
    let mut kept: Vec<String> = (0..5).map(|_| client.create_key()).collect();
    let ciphertext = client.encrypt(&kept[0], "before the disk was full");
    // the audit trail leaves a tenth of the disk to the Raft log
    let ballast = disk.fill_but(40 << 20);

    let mut refusals = 0;
    for number in 0..2_000 {
        let request = json!({"Description": format!("{number}{}", "x".repeat(4_000))});
        match client.try_call("CreateKey", &request) {
            Ok(answer) if answer.status == 200 => {
                kept.push(
                    answer.json()["KeyMetadata"]["KeyId"].as_str().expect("an id").to_owned(),
                );
            }
            Ok(answer) => {
                assert!(
                    answer.status >= 500,
                    "a full disk is not an error of the client: {}",
                    answer.text()
                );
                refusals += 1;
            }
            Err(error) => panic!("the process does not respond: {error}"),
        }
        if refusals == 3 {
            break;
        }
    }
    assert_eq!(refusals, 3, "the disk is not full after {} writes", kept.len());
    println!("{} keys are acknowledged", kept.len());
    assert!(kept.len() > 5, "the disk was full before anything was written to it");
    std::fs::remove_file(ballast).expect("writable");
    client.call_until_done("CreateKey", &json!({}));
    assert_eq!(dev.process.end(Signal::TERM).code, Some(0));

    let dev = options.start();
    let client = dev.client("us-east-1");
    assert_eq!(client.decrypt(&ciphertext), "before the disk was full");
    for key in &kept {
        client.call("DescribeKey", &json!({"KeyId": key}));
    }
    client.create_key();
    let ended = dev.process.end(Signal::TERM);
    assert_eq!(ended.code, Some(0), "{}", ended.stderr);
    let complaints = warnings_and_errors(
        &ended.stderr,
        &["a partly written record at the end of the audit trail", "the state image is unusable"],
    );
    assert!(complaints.is_empty(), "{complaints:?}");
    for node in 1..=3 {
        let trail = text(&disk.path().join(format!("data/us-east-1/node-{node}/audit")));
        let verified =
            Process::start("audit verify", &["audit", "verify", "--audit-trail", &trail])
                .wait_end();
        assert_eq!(verified.code, Some(0), "the trail of node {node}: {}", verified.stderr);
    }
}

#[test]
fn a_node_whose_disk_is_full_waits_and_its_region_goes_on() {
    let Some(disk) = SmallDisk::mount(16) else { return };
    let temp = tempfile::tempdir().expect("a temporary folder");
    let mut deployment = Deployment::init(temp.path());
    deployment.data[2] = disk.path().join("data");
    let [first, second, mut third] = deployment.start();
    let ballast = disk.fill_but(64 << 10);
    let client = deployment.client(1);
    let description = "x".repeat(4_000);
    let keys: Vec<_> = (0..40)
        .map(|_| client.call_until_done("CreateKey", &json!({"Description": description})))
        .collect();
    client.call("DescribeKey", &json!({"KeyId": keys[0]["KeyMetadata"]["KeyId"]}));
    assert!(third.is_running(), "a full disk does not stop the node");

    std::fs::remove_file(ballast).expect("writable");
    for key in &keys {
        let key_id = &key["KeyMetadata"]["KeyId"];
        deployment.client(3).call_until_done("DescribeKey", &json!({"KeyId": key_id}));
    }
    for node in [first, second, third] {
        assert_eq!(node.end(Signal::TERM).code, Some(0));
    }
}

#[test]
fn a_data_folder_that_cannot_be_written_is_named() {
    let Some(disk) = SmallDisk::mount(32) else { return };
    let temp = tempfile::tempdir().expect("a temporary folder");
    let fresh = DevOptions::one_region(1).data_dir(&disk.path().join("fresh"));
    let used = DevOptions::one_region(1).data_dir(&disk.path().join("used"));
    used.start().process.end(Signal::INT).assert_clean();
    let mut deployment = Deployment::init(temp.path());
    deployment.data = [1, 2, 3].map(|node| disk.path().join(format!("node-{node}")));
    let node = deployment.launch(1);
    wait_for("node 1 answers", || deployment.client(1).get("/healthz").ok());
    assert_eq!(node.end(Signal::TERM).code, Some(0));
    disk.make_read_only();
    let folder = text(disk.path());
    for options in [fresh, used] {
        options
            .launch(&BTreeMap::new())
            .wait_end()
            .assert_refused(&[&folder, "Read-only file system"]);
    }
    for node in [1, 2] {
        deployment.launch(node).wait_end().assert_refused(&[&folder, "Read-only file system"]);
    }
}

#[test]
fn a_damaged_state_image_is_rebuilt() {
    let temp = tempfile::tempdir().expect("a temporary folder");
    let data = temp.path().join("data");
    let options = DevOptions::one_region(3).data_dir(&data);
    let dev = options.start();
    let client = dev.client("us-east-1");
    let keys: Vec<_> = (0..12).map(|_| client.create_key()).collect();
    let ciphertexts: Vec<_> = keys.iter().map(|key| client.encrypt(key, key)).collect();
    client.call("CreateAlias", &json!({"AliasName": "alias/kept", "TargetKeyId": keys[7]}));
    dev.process.end(Signal::TERM).assert_clean();

    let image = |node: u8| image_file(&data.join("us-east-1").join(format!("node-{node}")));
    overwrite_middle(&image(1), 2);
    truncate(&image(2), length(&image(2)) / 2);
    std::fs::write(image(3), vec![0_u8; 100]).expect("writable");

    for round in 0..2 {
        let dev = options.start();
        let client = dev.client("us-east-1");
        // requests go to the nodes in turn, so every node serves all of them
        for (key, ciphertext) in keys.iter().zip(&ciphertexts) {
            for _ in 0..3 {
                assert_eq!(&client.decrypt(ciphertext), key);
            }
        }
        let described = client.call("DescribeKey", &json!({"KeyId": "alias/kept"}));
        assert_eq!(described["KeyMetadata"]["KeyId"], keys[7].as_str());
        let ended = dev.process.end(Signal::TERM);
        assert_eq!(ended.code, Some(0), "{}", ended.stderr);
        let unexpected = warnings_and_errors(&ended.stderr, &["state image"]);
        assert!(unexpected.is_empty(), "round {round}: {unexpected:?}");
        let rebuilt = warnings_and_errors(&ended.stderr, &[]).len();
        assert!(
            if round == 0 { rebuilt >= 1 } else { rebuilt == 0 },
            "round {round}: {}",
            ended.stderr
        );
    }
}

fn image_file(node: &Path) -> PathBuf {
    let entries = std::fs::read_dir(node.join("state")).expect("a node's data");
    let mut images: Vec<_> =
        entries.map(|entry| entry.expect("readable").path().join("db")).collect();
    images.retain(|path| path.is_file());
    assert_eq!(images.len(), 1, "{images:?}");
    images.remove(0)
}

#[test]
fn a_damaged_log_stops_its_node_and_no_other() {
    let temp = tempfile::tempdir().expect("a temporary folder");
    let deployment = Deployment::init(temp.path());
    let [first, second, third] = deployment.start();
    let keys: Vec<_> = (0..10).map(|_| deployment.client(1).create_key()).collect();
    let ciphertext = deployment.client(3).encrypt(&keys[9], "kept by the others");
    assert_eq!(third.end(Signal::TERM).code, Some(0));

    let log = deployment.data(3).join("raft");
    let file = log_file(&log);
    let whole = std::fs::read(&file).expect("readable");
    let folder = text(&log);
    let refused = |what: &str| {
        let ended = deployment.launch(3).wait_end();
        println!("{what}: {}", ended.stderr.lines().last().unwrap_or_default());
        ended.assert_refused(&[&folder, "damaged", "meridian node reset", "other nodes"]);
        assert!(!ended.stdout.contains(READY) && ended.took < END_LIMIT);
        std::fs::write(&file, &whole).expect("writable");
    };
    overwrite_middle(&file, 2);
    refused("the middle is overwritten");
    overwrite_middle(&file, 100);
    refused("the beginning is overwritten");
    truncate(&file, length(&file) / 2);
    refused("the second half is missing");
    truncate(&file, length(&file) * 3 / 4);
    refused("the last quarter is missing");
    std::fs::remove_file(&file).expect("writable");
    refused("the file is missing");

    // the other nodes continue
    deployment.client(1).create_key();
    deployment.client(2).call("DescribeKey", &json!({"KeyId": keys[0]}));

    // An incomplete write after the last acknowledged byte, as after a power failure, is not
    // damage.
    let torn: &[&[u8]] = &[&[0; 300], &whole[..7]];
    for tail in torn {
        let file = log_file(&log);
        let content = std::fs::read(&file).expect("readable");
        std::fs::write(&file, [content.as_slice(), tail].concat()).expect("writable");
        let third = deployment.launch(3);
        deployment.wait_ready(3);
        assert_eq!(deployment.client(3).decrypt(&ciphertext), "kept by the others");
        assert_eq!(third.end(Signal::TERM).code, Some(0));
    }

    // `node reset`, which the message recommends, works, but not while the node runs.
    let reset = |node| {
        let configuration = text(&deployment.configuration(node));
        let arguments = ["node", "reset", "--config", &configuration];
        Process::start_with("reset", &arguments, &deployment.environment(node)).wait_end()
    };
    reset(1).assert_refused(&["in use by another Meridian node"]);
    overwrite_middle(&log_file(&log), 100);
    let trail = std::fs::read_dir(deployment.data(3).join("audit")).expect("a trail").count();
    let done = reset(3);
    assert_eq!(done.code, Some(0), "{}", done.stderr);
    assert!(!log.exists() && done.stdout.contains("reset-"), "{}", done.stdout);
    assert_eq!(
        std::fs::read_dir(deployment.data(3).join("audit")).expect("a trail").count(),
        trail
    );
    let third = deployment.launch(3);
    deployment.wait_ready(3);
    let client: Client = deployment.client(3);
    for key in &keys {
        client.call("DescribeKey", &json!({"KeyId": key}));
    }
    assert_eq!(client.decrypt(&ciphertext), "kept by the others");
    for node in [first, second, third] {
        let ended = node.end(Signal::TERM);
        assert_eq!(ended.code, Some(0), "{}", ended.stderr);
    }
}

/// Returns the newest file of a log, which the node writes to.
fn log_file(log: &Path) -> PathBuf {
    let entries = std::fs::read_dir(log).expect("a node's log");
    entries
        .map(|entry| entry.expect("readable").path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "wal"))
        .max()
        .expect("a log has a file")
}
