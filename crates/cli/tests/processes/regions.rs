//! Recovery from the loss of a Region: operators remove it, and an empty Region with its name
//! joins; or they take over its keys with a signature. Each Region is one real process.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use meridian_processes::free_ports;
use serde_json::json;

use crate::administration::{meridian, output_of, socket};
use crate::client::Client;
use crate::cluster::{administrator, loopback, text};
use crate::process::{Process, wait_for};

/// The home Region of identities, which is never lost.
const HOME: &str = "us-east-1";
/// The Region that is lost.
const LOST: &str = "eu-west-1";

/// Files of two Regions with one node each. Both nodes use the same ports, on different loopback
/// addresses.
struct TwoRegions {
    folder: PathBuf,
    peer_port: u16,
}

impl TwoRegions {
    fn init(folder: &Path, options: &[&str]) -> Self {
        let regions = Self { folder: folder.to_owned(), peer_port: free_ports(2) };
        let names = format!("{HOME},{LOST}");
        let address = format!("{{region}}:{}", regions.peer_port);
        let directory = text(&regions.folder);
        let options = crate::cluster::with_seal(options);
        let init = [
            "deployment",
            "init",
            "--plain-http",
            "--directory",
            &directory,
            "--regions",
            &names,
            "--nodes-per-region",
            "1",
        ];
        output_of(
            &[&init[..], &["--address", &address, "--data-dir", &directory], &options].concat(),
        );
        for region in [HOME, LOST] {
            let made =
                std::fs::read_to_string(regions.configuration(region)).expect("made by init");
            // the host names cannot be resolved, so use the addresses
            let at = |name: &str| format!("{}:", Self::host(name));
            let reachable = made
                .replace(&format!("{HOME}:"), &at(HOME))
                .replace(&format!("{LOST}:"), &at(LOST));
            std::fs::write(regions.configuration(region), reachable).expect("written");
        }
        regions
    }

    fn host(region: &str) -> std::net::IpAddr {
        loopback(if region == HOME { 1 } else { 2 })
    }

    fn configuration(&self, region: &str) -> PathBuf {
        self.folder.join(region).join("node-1/meridian.toml")
    }

    /// Starts the node of a Region with the data folder `data`, and waits until it serves requests.
    fn start(&self, region: &str, data: &Path) -> (Process, Client) {
        let (process, client) = self.launch(region, data);
        client.call_until_done("ListKeys", &json!({}));
        (process, client)
    }

    /// Starts both Regions for the first time, which takes an answer from each other.
    fn start_both(&self, home_data: &Path, lost_data: &Path) -> [(Process, Client); 2] {
        let both = [self.launch(HOME, home_data), self.launch(LOST, lost_data)];
        for (_, client) in &both {
            client.call_until_done("ListKeys", &json!({}));
        }
        both
    }

    fn launch(&self, region: &str, data: &Path) -> (Process, Client) {
        let address = SocketAddr::new(Self::host(region), self.peer_port + 1);
        let environment = BTreeMap::from([
            ("MERIDIAN_API__LISTEN", address.to_string()),
            (
                "MERIDIAN_PEER__LISTEN",
                SocketAddr::new(Self::host(region), self.peer_port).to_string(),
            ),
            ("MERIDIAN_NODE__DATA_DIR", text(data)),
        ]);
        let configuration = text(&self.configuration(region));
        let process =
            Process::start_with(region, &["node", "--config", &configuration], &environment);
        let credentials = administrator(&self.folder);
        (process, Client { address, region: region.parse().expect("a Region"), credentials })
    }
}

/// Creates a multi-Region key in one Region and its replica in the other one; returns the key ID
/// and a ciphertext.
fn replicated_key(primary: &Client, replica: &Client) -> (String, String) {
    let created = primary.call("CreateKey", &json!({"MultiRegion": true}));
    let key = created["KeyMetadata"]["KeyId"].as_str().expect("an id").to_owned();
    let ciphertext = primary.encrypt(&key, "before");
    replicate(primary, replica, &key);
    (key, ciphertext)
}

fn replicate(primary: &Client, replica: &Client, key: &str) {
    primary.call_until_done(
        "ReplicateKey",
        &json!({"KeyId": key, "ReplicaRegion": replica.region.as_str()}),
    );
    wait_for("the replica is usable", || {
        let described = replica.try_call("DescribeKey", &json!({"KeyId": key})).ok()?;
        (described.status == 200 && described.json()["KeyMetadata"]["KeyState"] == "Enabled")
            .then_some(())
    });
}

#[test]
fn a_region_is_removed_and_an_empty_one_of_its_name_joins() {
    let temp = tempfile::tempdir().expect("a temporary folder");
    let regions = TwoRegions::init(&temp.path().join("deployment"), &[]);
    let data = temp.path().join("home");
    let [(_home, here), (lost, there)] = regions.start_both(&data, &temp.path().join("lost"));
    let (own, of_own) = replicated_key(&here, &there);
    let (orphan, of_orphan) = replicated_key(&there, &here);
    lost.kill();

    let socket = socket(&data);
    let reload = || meridian(&["node", "reload", "--socket", &socket]).stderr;
    let configuration = regions.configuration(HOME);
    let with_both = std::fs::read_to_string(&configuration).expect("made by init");
    let (before, rest) = with_both.split_once("[[peer_regions]]").expect("the other Region");
    let (_, after) = rest.split_once("\n]\n").expect("the end of its members");
    std::fs::write(&configuration, format!("{before}{after}")).expect("written");
    assert!(reload().contains(&format!("lacks {LOST}, which stays linked")));
    let removed =
        output_of(&["region", "remove", LOST, "--region", HOME, "--yes", "--socket", &socket]);
    assert!(removed.contains("dropped from 1 key set."), "{removed}");
    assert!(removed.contains(&format!("whose primary is in {LOST}: 1.")), "{removed}");
    output_of(&[
        "region", "promote", "--region", HOME, "--from", LOST, "--yes", "--socket", &socket,
    ]);
    assert_eq!(here.decrypt(&of_orphan), "before");

    std::fs::write(&configuration, &with_both).expect("written");
    assert!(reload().contains(&format!("approval sign add-region:{LOST}")));
    let operator = text(&regions.folder.join("admin"));
    let action = format!("add-region:{LOST}");
    output_of(&["approval", "sign", &action, "--operator", &operator, "--socket", &socket]);
    let (_joined, there) = regions.start(LOST, &temp.path().join("joined"));
    assert_eq!(there.call("ListKeys", &json!({}))["Keys"], json!([]), "the new Region is empty");
    for (key, ciphertext) in [(own, of_own), (orphan, of_orphan)] {
        replicate(&here, &there, &key);
        assert_eq!(there.decrypt(&ciphertext), "before");
    }
}

#[test]
fn only_an_operators_signature_lets_a_region_take_over() {
    let temp = tempfile::tempdir().expect("a temporary folder");
    let regions =
        TwoRegions::init(&temp.path().join("deployment"), &["--require-signed-promotions"]);
    let data = temp.path().join("home");
    let lost_data = temp.path().join("lost");
    let [(mut home, here), (mut lost, there)] = regions.start_both(&data, &lost_data);
    for process in [&mut home, &mut lost] {
        process.wait_stderr("forced failovers need an operator's signature");
    }
    let (key, ciphertext) = replicated_key(&there, &here);
    lost.kill();

    let socket = socket(&data);
    let promote =
        ["region", "promote", "--region", HOME, "--from", LOST, "--yes", "--socket", &socket];
    let refused = meridian(&promote);
    assert_eq!(refused.code, Some(1), "{}", refused.stderr);
    assert!(
        refused.stdout.contains("1 refused: no operator has signed this"),
        "{}",
        refused.stdout
    );
    let operator = text(&regions.folder.join("admin"));
    let signed = output_of(&[&promote[..], &["--operator", &operator]].concat());
    assert!(signed.contains(&format!("{key}: promoted in epoch ")), "{signed}");
    assert!(signed.contains("1 promoted"), "{signed}");

    // The lost Region verifies the signature after its restart, and becomes a replica.
    let (_back, there) = regions.start(LOST, &lost_data);
    wait_for("the lost primary is a replica", || {
        let described = there.try_call("DescribeKey", &json!({"KeyId": key})).ok()?;
        let primary =
            &described.json()["KeyMetadata"]["MultiRegionConfiguration"]["PrimaryKey"]["Region"];
        (primary == HOME).then_some(())
    });
    assert_eq!(there.decrypt(&ciphertext), "before");
}

#[test]
fn the_key_of_a_region_is_sealed_like_its_root_key() {
    let temp = tempfile::tempdir().expect("a temporary folder");
    let passphrase = text(&temp.path().join("passphrase"));
    std::fs::write(&passphrase, "a passphrase that only operators know").expect("writable");
    let given = ["--passphrase-file", &passphrase];
    let regions = TwoRegions::init(&temp.path().join("cluster"), &given);
    let is_sealed = |region: &str| {
        let content = std::fs::read(regions.configuration(region).with_file_name("region.key"))
            .expect("made by init");
        !content.windows(7).any(|bytes| bytes == b"PRIVATE")
    };
    assert!(
        is_sealed(HOME) && is_sealed(LOST),
        "a copy of the disk must not contain the Region's key in clear"
    );
    let [(home, primary), (other, replica)] = [HOME, LOST].map(|region| {
        let data = temp.path().join(region);
        let (process, client) = regions.launch(region, &data);
        wait_for("the admin socket exists", || data.join("admin.sock").exists().then_some(()));
        output_of(&[&["node", "unseal", "--socket", &socket(&data)], &given[..]].concat());
        (process, client)
    });
    for client in [&primary, &replica] {
        client.call_until_done("ListKeys", &json!({}));
    }
    let (key, ciphertext) = replicated_key(&primary, &replica);
    assert_eq!(replica.decrypt(&ciphertext), "before");

    // as in a deployment that was made before Regions' keys were sealed
    let own_key = regions.configuration(HOME).with_file_name("region.key");
    std::fs::copy(regions.folder.join("ca").join(HOME).join("region.key"), &own_key)
        .expect("made by init");
    assert!(!is_sealed(HOME));
    let directory = text(&regions.folder);
    output_of(
        &[&["deployment", "renew-certificates", "--directory", &directory], &given[..]].concat(),
    );
    assert!(is_sealed(HOME) && is_sealed(LOST), "the new keys are sealed as well");
    assert!(!own_key.with_extension("key.old").exists(), "the former key must not stay in clear");
    for region in [HOME, LOST] {
        output_of(&["node", "reload", "--socket", &socket(&temp.path().join(region))]);
    }
    primary.call("RotateKeyOnDemand", &json!({"KeyId": key}));
    let rotated = primary.encrypt(&key, "after");
    wait_for("the new material arrives", || {
        let request = json!({"CiphertextBlob": rotated});
        replica.try_call("Decrypt", &request).ok().filter(|answer| answer.status == 200).map(drop)
    });
    for process in [home, other] {
        assert_eq!(process.end(rustix::process::Signal::TERM).code, Some(0));
    }
}
