//! Tests that create a deployment in a temporary folder and change it.

use std::fs;
use std::path::Path;

use meridian_crypto::RootKey;
use meridian_model::time::days;
use meridian_model::{Clock, Region, Timestamp};
use meridian_seals::SealFile;
use meridian_system::SystemClock;

use crate::{
    Backups, Cause, ClusterInit, Deployment, DeploymentError, Members, Renewal, RenewalStep,
    Renewed, RootKeyOpener, SealChoice, Settings,
};

fn east() -> Region {
    "us-east-1".parse().unwrap()
}

fn settings(directory: &Path) -> ClusterInit {
    ClusterInit {
        ends_failover: false,
        directory: directory.to_owned(),
        regions: vec![east(), "eu-west-1".parse().unwrap()],
        settings: Settings { nodes_per_region: 2, ..Settings::default() },
        backup_changes: Backups::default(),
        seal: SealChoice::Plaintext,
        api_names: Vec::new(),
        gateway_names: Vec::new(),
    }
}

fn create(directory: &Path) -> Deployment {
    assert!(settings(directory).run().unwrap().files_to_copy.is_empty());
    Deployment::open(directory).unwrap()
}

struct NoMeans;

impl RootKeyOpener for NoMeans {
    fn is_given(&self) -> bool {
        false
    }

    fn open(&self, _: &SealFile) -> Result<RootKey, Cause> {
        Err("no means".into())
    }
}

fn renew(deployment: &Deployment, now: Timestamp) -> Renewed {
    deployment.renew(&Renewal { replace_ca: false, api_names: &[], opener: &NoMeans }, now).unwrap()
}

#[test]
fn invalid_settings_create_nothing() {
    let temp = tempfile::tempdir().unwrap();
    let refusal = |change: fn(&mut ClusterInit)| {
        let mut settings = settings(temp.path());
        change(&mut settings);
        settings.run().unwrap_err()
    };
    assert!(matches!(refusal(|it| it.regions.clear()), DeploymentError::NoRegion));
    assert!(matches!(refusal(|plan| plan.settings.nodes_per_region = 0), DeploymentError::NoNodes));
    assert!(matches!(refusal(|it| it.regions.push(east())), DeploymentError::RegionTwice(_)));
    let error = refusal(|plan| plan.settings.address = Some("host".into()));
    assert!(matches!(error, DeploymentError::InvalidAddress { .. }));
    let error = refusal(|plan| plan.settings.address = Some("node-{node}:7700".into()));
    assert!(matches!(error, DeploymentError::SharedAddress(_)));
    let error = refusal(|it| it.api_names.push("host:443".into()));
    assert!(matches!(error, DeploymentError::InvalidApiName(_)));
    assert_eq!(fs::read_dir(temp.path()).unwrap().count(), 0);
    assert!(matches!(Deployment::open(temp.path()), Err(DeploymentError::NoDeployment(_))));
}

#[test]
fn another_run_issues_missing_certificates_and_names_missing_keys() {
    let temp = tempfile::tempdir().unwrap();
    let folder = create(temp.path()).nodes()[0].folder.clone();
    fs::remove_file(folder.join("node.pem")).unwrap();
    fs::remove_file(folder.join("root.key")).unwrap();
    assert_eq!(settings(temp.path()).run().unwrap().files_to_copy, [folder.join("root.key")]);
    assert!(folder.join("node.pem").exists());
}

#[test]
fn an_authority_that_expires_soon_is_replaced_in_three_steps() {
    let temp = tempfile::tempdir().unwrap();
    let deployment = create(temp.path());
    let trusted = || fs::read_to_string(deployment.nodes()[0].folder.join("ca.pem")).unwrap();
    let (first, now) = (trusted(), SystemClock.now());
    let renewed = renew(&deployment, now);
    assert_eq!(renewed.step, RenewalStep::Renew);
    assert!(renewed.valid_until.unwrap() > now.plus(days(700)));
    for (step, trusts_first) in [
        (RenewalStep::TrustNewCa, true),
        (RenewalStep::UseNewCa, true),
        (RenewalStep::DropFormerCa, false),
    ] {
        assert_eq!(renew(&deployment, now.plus(days(19 * 365))).step, step);
        assert_eq!(trusted().contains(&first), trusts_first, "{step:?}");
    }
}

#[test]
fn a_new_node_gets_the_keys_of_its_region_and_is_listed_everywhere() {
    let temp = tempfile::tempdir().unwrap();
    let deployment = create(temp.path());
    let members: Members = (1..=3).map(|node| (node, format!("east-{node}:7700"))).collect();
    let refusal = deployment.prepare_node(&east(), 4, &members);
    assert!(matches!(refusal, Err(DeploymentError::NoMember(4))));
    let folder = deployment.prepare_node(&east(), 3, &members).unwrap();
    deployment.set_members(&east(), &members).unwrap();
    let root_key = |folder: &Path| fs::read(folder.join("root.key")).unwrap();
    assert_eq!(root_key(&folder), root_key(&deployment.authority_file("us-east-1")));
    let changed = Deployment::open(temp.path()).unwrap();
    assert_eq!(changed.nodes().len(), 5);
    for node in changed.nodes() {
        let configuration = fs::read_to_string(node.folder.join("meridian.toml")).unwrap();
        assert!(configuration.contains("east-3:7700"), "{}", node.name);
    }
}

#[test]
fn keys_of_existing_nodes_are_not_created_again() {
    for missing in ["ca", "ca/eu-west-1/root.key"] {
        let temp = tempfile::tempdir().unwrap();
        let directory = temp.path().join("deployment");
        create(&directory);
        fs::rename(directory.join(missing), temp.path().join("safe")).unwrap();
        let larger = ClusterInit { settings: Settings::default(), ..settings(&directory) };
        assert!(matches!(larger.run(), Err(DeploymentError::OriginalMissing { .. })), "{missing}");
        assert!(!directory.join(missing).exists() && !directory.join("us-east-1/node-3").exists());
        fs::rename(temp.path().join("safe"), directory.join(missing)).unwrap();
        larger.run().unwrap();
    }
}

#[test]
fn a_new_region_gets_the_existing_home_of_identities() {
    let temp = tempfile::tempdir().unwrap();
    create(temp.path());
    let with = |names: &[&str]| ClusterInit {
        regions: names.iter().map(|name| name.parse().unwrap()).collect(),
        ..settings(temp.path())
    };
    let refused = with(&["us-west-2", "us-east-1", "eu-west-1"]).run();
    assert!(matches!(refused, Err(DeploymentError::HomeNotFirst(home)) if home == east()));
    assert!(!temp.path().join("us-west-2").exists());
    with(&["us-east-1", "eu-west-1", "us-west-2"]).run().unwrap();
}

#[test]
fn the_files_of_a_region_are_printed_without_keys() {
    let temp = tempfile::tempdir().unwrap();
    let authority = crate::certificates::load_or_make_ca(temp.path()).unwrap();
    let files = crate::RegionFiles::load_or_make(&authority, temp.path(), &east(), None).unwrap();
    let printed = format!("{files:?}");
    for key in [&files.root_key, &files.key_for_nodes] {
        assert!(!printed.contains(&format!("{key:?}")));
    }
}
