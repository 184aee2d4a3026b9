//! Service control policies, from the AWS Organizations User Guide, "SCP effects on permissions".

use super::*;

/// Every way in which a caller can be permitted to encrypt.
fn permitted() -> [(DecisionInput, &'static str); 5] {
    let nobody = || DecisionInput::default().key("Allow user/nobody kms:*");
    [
        (DecisionInput::delegating(), "root"),
        (DecisionInput::delegating().iam("Allow kms:* *"), "user/alice"),
        (DecisionInput::default().key("Allow user/alice kms:*"), "user/alice"),
        (nobody().grant("user/alice", "Encrypt"), "user/alice"),
        (nobody().key("Allow 444455556666 kms:*").iam("Allow kms:* *"), "444455556666/user/alice"),
    ]
}

#[test]
fn they_limit_every_kind_of_permission() {
    for (scene, caller) in permitted() {
        let with = |statements: &[&str]| {
            answer(&scene.clone().control(statements).decide::<action::Encrypt>(caller))
        };
        assert_eq!(answer(&scene.decide::<action::Encrypt>(caller)), "allowed", "{caller}");
        assert_eq!(with(&["Allow kms:Decrypt *", "Allow kms:Encrypt *"]), "allowed", "{caller}");
        assert_eq!(with(&["Allow kms:Decrypt *"]), "no servicecontrol", "{caller}");
        assert_eq!(with(&["Allow * *", "Deny kms:Encrypt *"]), "deny servicecontrol", "{caller}");
    }
}

#[test]
fn they_grant_nothing() {
    let scene = DecisionInput::delegating().control(&["Allow * *"]);
    assert_eq!(answer(&scene.decide::<action::Encrypt>("user/alice")), "no identity");
}

#[test]
fn every_level_must_allow_and_any_level_can_deny() {
    for (root, unit, expected) in [
        ("Allow kms:* *", "Allow kms:Encrypt *", "allowed"),
        ("Allow kms:* *", "Allow kms:Decrypt *", "no servicecontrol"),
        ("Allow kms:Decrypt *", "Allow kms:* *", "no servicecontrol"),
        ("Allow kms:Decrypt *", "Deny kms:Encrypt *", "deny servicecontrol"),
    ] {
        let scene = DecisionInput::delegating().control(&[root]).control(&[unit]);
        assert_eq!(answer(&scene.decide::<action::Encrypt>("root")), expected, "{root}, {unit}");
    }
}
