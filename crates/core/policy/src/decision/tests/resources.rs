//! Decisions about accounts and aliases, and conditions on them.

use super::*;

/// AWS KMS Developer Guide, "AWS KMS permissions": actions without a specific key.
#[test]
fn in_an_account_only_identity_policies_count() {
    let ask = |scene: &DecisionInput, caller: &str| {
        scene.with_inquiry(caller, |inquiry| {
            inquiry.authorize_in_account::<action::CreateKey>(&scope()).map(|_| ())
        })
    };
    for (what, scene, caller, expected) in [
        ("nothing", DecisionInput::default(), "user/alice", "no identity"),
        (
            "a key policy has no effect",
            DecisionInput::default().key("Allow user/alice kms:*"),
            "user/alice",
            "no identity",
        ),
        (
            "on everything",
            DecisionInput::default().iam("Allow kms:CreateKey *"),
            "user/alice",
            "allowed",
        ),
        (
            "on all of the account",
            DecisionInput::default().iam("Allow kms:Create* arn:aws:kms:us-west-2:111122223333:*"),
            "user/alice",
            "allowed",
        ),
        (
            "on all of another Region",
            DecisionInput::default().iam("Allow kms:* arn:aws:kms:us-east-1:111122223333:*"),
            "user/alice",
            "no identity",
        ),
        (
            "on keys only",
            DecisionInput::default().iam(&format!("Allow kms:* {KEY},arn:aws:kms:*:*:key/*")),
            "user/alice",
            "no identity",
        ),
        ("root", DecisionInput::default(), "root", "allowed"),
        (
            "a denied root",
            DecisionInput::default().endpoint("Deny * kms:*"),
            "root",
            "deny endpoint",
        ),
        (
            "a service",
            DecisionInput::default().iam("Allow kms:* *"),
            "s3.amazonaws.com",
            "no identity",
        ),
    ] {
        assert_eq!(answer(&ask(&scene, caller)), expected, "{what}");
    }
    let denied = ask(&DecisionInput::default(), "user/alice").expect_err("denied");
    assert_eq!(
        denied.to_string(),
        "User: arn:aws:iam::111122223333:user/alice is not authorized to perform: kms:CreateKey \
         on resource: * because no identity-based policy allows the kms:CreateKey action"
    );
    let tag = |scene: &DecisionInput| {
        let tagged = scene.with_inquiry("user/alice", |inquiry| {
            inquiry.authorize_on_new_key::<action::TagResource>(&scope()).map(|_| ())
        });
        answer(&tagged)
    };
    let all_keys = "Allow kms:TagResource arn:aws:kms:*:111122223333:key/*";
    assert_eq!(tag(&DecisionInput::default().iam(all_keys)), "allowed");
    assert_eq!(tag(&DecisionInput::default().iam("Allow kms:TagResource *")), "allowed");
    assert_eq!(
        tag(&DecisionInput::default().iam(&format!("Allow kms:TagResource {KEY}"))),
        "no identity"
    );
    assert_eq!(
        tag(&DecisionInput::default().key("Allow user/alice kms:TagResource")),
        "no identity"
    );
}

/// AWS KMS Developer Guide, "Controlling access to aliases".
#[test]
fn aliases_are_resources_of_their_own() {
    let create = |scene: &DecisionInput, name: &str| {
        let arn = format!("arn:aws:kms:us-west-2:111122223333:alias/{name}");
        let owner = key().account;
        answer(&scene.with_inquiry("user/alice", |inquiry| {
            inquiry.authorize_on_alias::<action::CreateAlias>(&arn, owner)
        }))
    };
    let alias = "arn:aws:kms:us-west-2:111122223333:alias";
    let one = DecisionInput::default().iam(&format!("Allow kms:CreateAlias {alias}/test-key"));
    assert_eq!(create(&one, "test-key"), "allowed");
    assert_eq!(create(&one, "other"), "no identity");
    let but = DecisionInput::default()
        .iam(&format!("Allow kms:*Alias {alias}/*"))
        .iam(&format!("Deny kms:*Alias {alias}/Restricted*"));
    assert_eq!(create(&but, "RestrictedX"), "deny identity");
    assert_eq!(create(&but, "restrictedX"), "allowed");
    assert_eq!(
        create(&DecisionInput::default().key("Allow user/alice kms:*"), "test-key"),
        "no identity",
        "key policies do not apply to aliases"
    );
    let by_alias = DecisionInput::delegating().iam(&format!("Allow kms:Encrypt {alias}/test-key"));
    assert_eq!(
        by_alias.answer::<action::Encrypt>("user/alice"),
        "no identity",
        "permission on an alias is not permission on its key"
    );
    for resource in
        ["*", KEY, "arn:aws:kms:us-west-2:111122223333:key/*", "arn:aws:kms:*:111122223333:key/*"]
    {
        let scene = DecisionInput::delegating().iam(&format!("Allow kms:Encrypt {resource}"));
        assert_eq!(scene.answer::<action::Encrypt>("user/alice"), "allowed", "{resource}");
    }
}

#[test]
fn conditions_that_key_policies_cannot_have() {
    const ALICE: &str = "user/alice";
    let tagged = r#""Condition":{"StringEquals":{"aws:ResourceTag/Purpose":"Test"}}"#;
    let aliased = r#""Condition":{"ForAnyValue:StringLike":{"kms:ResourceAliases":"alias/test*"}}"#;
    for (condition, fact) in [
        (tagged, "aws:ResourceTag/purpose=Test"),
        (aliased, "kms:ResourceAliases=alias/prod,alias/test1"),
    ] {
        let by_iam = DecisionInput::delegating().iam(&format!("Allow kms:Encrypt * | {condition}"));
        assert_eq!(by_iam.clone().fact(fact).answer::<action::Encrypt>(ALICE), "allowed", "{fact}");
        assert_eq!(by_iam.answer::<action::Encrypt>(ALICE), "no identity", "{fact}");
        let mut by_key = DecisionInput::default()
            .key(&format!("Allow user/alice kms:Encrypt | {condition}"))
            .fact(fact);
        by_key.is_stored = true;
        assert_eq!(by_key.answer::<action::Encrypt>(ALICE), "no resource", "{fact}");
    }
}

/// AWS KMS Developer Guide, "kms:ResourceAliases": conditions on all aliases of the key, and on
/// whether it has one at all.
#[test]
fn aliases_of_a_key_in_identity_policies() {
    let all = r#""ForAllValues:StringLike":{"kms:ResourceAliases":"alias/*Test*"}"#;
    let any = r#""ForAnyValue:StringLike":{"kms:ResourceAliases":"alias/*Test*"}"#;
    let both = format!("{all},{any}");
    let denied = "no identity";
    for (condition, aliases, expected) in [
        (both.as_str(), "alias/ProjectTest", "allowed"),
        (&both, "alias/ATest1,alias/BTest", "allowed"),
        (&both, "alias/ProjectTest,alias/other", denied),
        (&both, "alias/other", denied),
        (&both, "", denied),
        (all, "", "allowed"),
        (all, "alias/ProjectTest,alias/other", denied),
        (any, "alias/ProjectTest,alias/other", "allowed"),
        (any, "", denied),
    ] {
        let scene = DecisionInput::delegating()
            .iam(&format!(r#"Allow kms:Encrypt * | "Condition":{{{condition}}}"#));
        let scene = if aliases.is_empty() {
            scene
        } else {
            scene.fact(&format!("kms:ResourceAliases={aliases}"))
        };
        assert_eq!(
            scene.answer::<action::Encrypt>("user/alice"),
            expected,
            "{condition} {aliases}"
        );
    }
    let restricted =
        r#"Deny kms:Encrypt * | "Condition":{"StringEquals":{"aws:ResourceTag/Restricted":"yes"}}"#;
    let scene = DecisionInput::delegating().iam("Allow kms:* *").iam(restricted);
    assert_eq!(scene.answer::<action::Encrypt>("user/alice"), "allowed");
    assert_eq!(
        scene.fact("aws:ResourceTag/Restricted=yes").answer::<action::Encrypt>("user/alice"),
        "deny identity"
    );
}

#[test]
fn a_deny_in_any_policy_covers_the_part_that_it_names() {
    let deny = format!("Deny sns:Unsubscribe {TOPIC}:*");
    let scene = DecisionInput::default;
    for (scene, expected) in [
        (scene(), "allowed"),
        (scene().iam(&format!("Deny sns:Publish {TOPIC}:*")), "allowed"),
        (scene().iam(&deny), "deny identity"),
        (scene().session(&deny), "deny session"),
        (scene().boundary(&deny), "deny boundary"),
    ] {
        assert_eq!(answer(&unsubscribe(&scene)), expected);
    }
}

#[test]
fn a_pattern_names_a_part_unless_it_matches_the_id_by_chance() {
    let is_denied = |pattern: &str| {
        unsubscribe(&DecisionInput::default().iam(&format!("Deny sns:* {pattern}"))).is_err()
    };
    for deliberate in [
        &format!("{TOPIC}:{SUBSCRIPTION_ID}"),
        &format!("{TOPIC}*{SUBSCRIPTION_ID}"),
        &format!("{TOPIC}:????????-*"),
        "arn:aws:sns:*:alerts:*",
        "arn:aws:sns:*:alerts:d*",
        "arn:aws:sns:*:alerts:*db*",
        "arn:aws:sns:*:al*s:db*",
        "arn:aws:sns:*:*:*:?b*",
        "arn:aws:sns:*:*:db12cafe*",
        "arn:aws:sns:*:*:*0123456789ab",
    ] {
        assert!(is_denied(deliberate), "{deliberate}");
    }
    for other in [
        &format!("{TOPIC}:other"),
        &format!("{TOPIC}*-4*"),
        "arn:aws:sns:*:other:db12cafe*",
        "arn:aws:sns:*:*:*db*",
        "arn:aws:sns:*:*:db*",
        "arn:aws:sns:*cafe*",
    ] {
        assert!(!is_denied(other), "{other}");
    }
}

#[test]
fn comparing_patterns_with_a_long_id_counts_as_work() {
    let name = "a".repeat(480);
    let deny = format!("Deny sns:* arn:aws:sns:*{name}*b");
    let scene = (0..10).fold(DecisionInput::default(), |scene, _| scene.iam(&deny));
    let part = format!("{TOPIC}{name}:{}", "aaaaaaab".repeat(60));
    let checked = scene
        .with_inquiry("assumed-role/r/s", |inquiry| inquiry.check_part("sns:Unsubscribe", &part));
    assert_eq!(answer(&checked), "too complex");
}

const TOPIC: &str = "arn:aws:sns:us-west-2:111122223333:alerts";
const SUBSCRIPTION_ID: &str = "db12cafe-5678-4abc-8def-0123456789ab";

fn unsubscribe(scene: &DecisionInput) -> Result<(), Denial> {
    scene.with_inquiry("assumed-role/r/s", |inquiry| {
        inquiry.check_part("sns:Unsubscribe", &format!("{TOPIC}:{SUBSCRIPTION_ID}"))
    })
}
