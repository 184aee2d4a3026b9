//! Tables of decisions, from the rules and examples of the AWS KMS Developer Guide and the AWS IAM
//! User Guide.

mod control;
mod grants;
mod resources;
mod scene;

use grants::account_grant;
use meridian_model::ErrorCode;

use self::scene::{
    DecisionInput, KEY, OTHER, OWNER, answer, arn, document, grant, key, principal, scope,
};
use super::*;
use crate::action;
use crate::grant::GrantMismatch;
use crate::principal::{Party, PrincipalArn};
use crate::statement::{Effect, Mismatch};

#[test]
fn within_the_account() {
    let named = || DecisionInput::default().key("Allow user/alice kms:Encrypt");
    for (what, scene, caller, expected) in [
        (
            "unnamed",
            DecisionInput::default().key("Allow user/nobody kms:*"),
            "user/alice",
            "no resource",
        ),
        ("the root user without its own statement", named(), "root", "no resource"),
        ("named", named(), "user/alice", "allowed"),
        ("another user is named", named(), "user/bob", "no resource"),
        (
            "another action",
            DecisionInput::default().key("Allow user/alice kms:Decrypt"),
            "user/alice",
            "no resource",
        ),
        ("IAM without the key policy", named().iam("Allow kms:* *"), "user/bob", "no resource"),
        ("the account, without IAM", DecisionInput::delegating(), "user/alice", "no identity"),
        ("the account, as root user", DecisionInput::delegating(), "root", "allowed"),
        (
            "account, IAM",
            DecisionInput::delegating().iam("Allow kms:Encrypt *"),
            "user/alice",
            "allowed",
        ),
        (
            "IAM for another key",
            DecisionInput::delegating().iam("Allow kms:* arn:aws:kms:*:*:key/0987*"),
            "user/alice",
            "no identity",
        ),
        (
            "all principals",
            DecisionInput::default().key("Allow * kms:Encrypt"),
            "user/alice",
            "allowed",
        ),
        (
            "a role by its session",
            DecisionInput::default().key("Allow role/r kms:*"),
            "assumed-role/r/s",
            "allowed",
        ),
        (
            "another role",
            DecisionInput::default().key("Allow role/q kms:*"),
            "assumed-role/r/s",
            "no resource",
        ),
        ("denied by IAM", named().iam("Deny kms:Encrypt *"), "user/alice", "deny identity"),
        ("denied by the key policy", named().key("Deny * kms:*"), "user/alice", "deny resource"),
        (
            "a deny of the account",
            named().key("Deny 111122223333 kms:*"),
            "user/alice",
            "deny resource",
        ),
        (
            "a denied root",
            DecisionInput::delegating().key("Deny * kms:Enc*"),
            "root",
            "deny resource",
        ),
        (
            "a service",
            DecisionInput::default().key("Allow service=s3.amazonaws.com kms:*"),
            "s3.amazonaws.com",
            "allowed",
        ),
        (
            "another service",
            DecisionInput::default().key("Allow service=ec2.amazonaws.com kms:*"),
            "s3.amazonaws.com",
            "no resource",
        ),
        (
            "a service belongs to no account",
            DecisionInput::delegating().iam("Allow kms:* *"),
            "s3.amazonaws.com",
            "no resource",
        ),
    ] {
        assert_eq!(scene.answer::<action::Encrypt>(caller), expected, "{what}");
    }
}

/// AWS IAM User Guide, "Policy evaluation for requests within a single account".
#[test]
fn boundaries_and_session_policies() {
    let named = DecisionInput::default().key("Allow user/alice,assumed-role/r/s kms:*");
    let role = DecisionInput::default().key("Allow role/r kms:*");
    let iam = || DecisionInput::delegating().iam("Allow kms:* *");
    let tight = "Allow s3:* *";
    let wide = "Allow kms:Encrypt *";
    for (what, scene, caller, expected) in [
        ("identity and boundary", iam().boundary(wide), "user/alice", "allowed"),
        ("identity beyond the boundary", iam().boundary(tight), "user/alice", "no boundary"),
        (
            "a boundary alone",
            DecisionInput::delegating().boundary(wide),
            "user/alice",
            "no identity",
        ),
        ("a user by name", named.clone().boundary(tight), "user/alice", "allowed"),
        (
            "a session by name",
            named.clone().boundary(tight).session(tight),
            "assumed-role/r/s",
            "allowed",
        ),
        (
            "a role by name, bounded",
            role.clone().boundary(tight),
            "assumed-role/r/s",
            "no boundary",
        ),
        (
            "a role by name, session bounded",
            role.clone().session(tight),
            "assumed-role/r/s",
            "no session",
        ),
        (
            "a role by name, within",
            role.clone().boundary(wide).session(wide),
            "assumed-role/r/s",
            "allowed",
        ),
        (
            "all principals",
            DecisionInput::default().key("Allow * kms:*").boundary(tight).session(tight),
            "assumed-role/r/s",
            "allowed",
        ),
        ("identity beyond the session", iam().session(tight), "assumed-role/r/s", "no session"),
        (
            "one of two session policies",
            iam().session(tight).session(wide),
            "assumed-role/r/s",
            "allowed",
        ),
        (
            "a deny in a boundary",
            named.clone().boundary("Deny kms:* *"),
            "user/alice",
            "deny boundary",
        ),
        (
            "a deny in a session",
            named.clone().session("Deny kms:* *"),
            "assumed-role/r/s",
            "deny session",
        ),
        ("a federated user without policies", iam(), "federated-user/bob", "no session"),
        ("a federated user with some", iam().session(wide), "federated-user/bob", "allowed"),
        (
            "a federated user by name",
            DecisionInput::default().key("Allow federated-user/bob kms:*"),
            "federated-user/bob",
            "allowed",
        ),
        ("a federated user by its user", named.clone(), "federated-user/bob", "no session"),
        (
            "a federated user by its user, within",
            named.clone().session(wide),
            "federated-user/bob",
            "allowed",
        ),
        (
            "a grant is not bounded",
            DecisionInput::delegating().boundary(tight).grant("role/r", "Encrypt"),
            "assumed-role/r/s",
            "allowed",
        ),
    ] {
        assert_eq!(scene.answer::<action::Encrypt>(caller), expected, "{what}");
    }
}

/// AWS KMS Developer Guide, "Allowing users in other accounts to use a KMS key".
#[test]
fn other_accounts_need_both_sides() {
    const BOB: &str = "444455556666/user/bob";
    let shared = || {
        DecisionInput::delegating()
            .key("Allow 444455556666 kms:Encrypt,kms:ScheduleKeyDeletion,kms:TagResource")
    };
    for (what, scene, expected) in [
        ("the key policy alone", shared(), "no identity"),
        ("IAM alone", DecisionInput::delegating().iam("Allow kms:* *"), "no resource"),
        ("both", shared().iam(&format!("Allow kms:Encrypt {KEY}")), "allowed"),
        (
            "IAM for another key",
            shared().iam("Allow kms:* arn:aws:kms:*:444455556666:key/*"),
            "no identity",
        ),
        (
            "named, without IAM",
            DecisionInput::default().key("Allow 444455556666/user/bob kms:*"),
            "no identity",
        ),
        (
            "all principals, without IAM",
            DecisionInput::default().key("Allow * kms:*"),
            "no identity",
        ),
        (
            "all principals, with IAM",
            DecisionInput::default().key("Allow * kms:*").iam("Allow kms:* *"),
            "allowed",
        ),
        (
            "all principals except that account",
            DecisionInput::default()
                .key("Allow * kms:*")
                .key("Deny 444455556666 kms:*")
                .iam("Allow kms:* *"),
            "deny resource",
        ),
        (
            "beyond its boundary",
            shared().iam("Allow kms:* *").boundary("Allow s3:* *"),
            "no boundary",
        ),
        ("a grant", DecisionInput::delegating().grant(BOB, "Encrypt"), "allowed"),
        ("a grant to its account", account_grant(), "no identity"),
    ] {
        assert_eq!(scene.answer::<action::Encrypt>(BOB), expected, "{what}");
    }
    assert_eq!(
        account_grant().iam("Allow kms:Encrypt *").answer::<action::Encrypt>(BOB),
        "allowed"
    );
    assert_eq!(
        shared().answer::<action::Encrypt>("arn:aws:iam::444455556666:root"),
        "allowed",
        "its root user needs no identity policy"
    );
    let everything = shared().iam("Allow kms:* *");
    assert_eq!(
        everything.answer::<action::ScheduleKeyDeletion>(BOB),
        "no resource",
        "does not cross accounts"
    );
    assert_eq!(
        everything.answer::<action::TagResource>(BOB),
        "no resource",
        "does not cross accounts"
    );
    let role = DecisionInput::default()
        .key("Allow 444455556666/role/ExampleRole kms:Encrypt")
        .iam("Allow kms:* *");
    assert_eq!(
        role.answer::<action::Encrypt>("444455556666/assumed-role/ExampleRole/s"),
        "allowed"
    );
    assert_eq!(role.answer::<action::Encrypt>("444455556666/assumed-role/Other/s"), "no resource");
}

#[test]
fn endpoints_restrict_and_never_give() {
    const ALICE: &str = "user/alice";
    let iam = || DecisionInput::delegating().iam("Allow kms:* *");
    for (what, scene, expected) in [
        ("the default policy", iam().endpoint("Allow * *"), "allowed"),
        ("allowed", iam().endpoint("Allow user/alice kms:Encrypt,kms:ListKeys"), "allowed"),
        ("another action", iam().endpoint("Allow user/alice kms:Decrypt"), "no endpoint"),
        ("another user", iam().endpoint("Allow user/bob kms:*"), "no endpoint"),
        ("a deny alone", iam().endpoint("Deny user/bob kms:*"), "no endpoint"),
        ("a deny", iam().endpoint("Deny * kms:*"), "deny endpoint"),
        ("no other permission", DecisionInput::delegating().endpoint("Allow * *"), "no identity"),
        (
            "a grant does not replace it",
            DecisionInput::delegating().grant("user/alice", "Encrypt").endpoint("Allow user/bob *"),
            "no endpoint",
        ),
    ] {
        let decision = scene.decide::<action::Encrypt>(ALICE);
        assert_eq!(answer(&decision), expected, "{what}");
        let is_by_endpoint = decision.is_err_and(|denial| denial.is_by_endpoint_alone());
        assert_eq!(is_by_endpoint, expected.ends_with("endpoint"), "{what}");
    }
    let of_account =
        r#"Allow * * | "Condition":{"StringEquals":{"aws:PrincipalAccount":"111122223333"}}"#;
    assert_eq!(
        iam()
            .endpoint(of_account)
            .fact("aws:PrincipalAccount=111122223333")
            .answer::<action::Encrypt>(ALICE),
        "allowed"
    );
    assert_eq!(
        iam()
            .endpoint(of_account)
            .fact("aws:PrincipalAccount=444455556666")
            .answer::<action::Encrypt>(ALICE),
        "no endpoint"
    );
}

/// Complete statements of the AWS KMS Developer Guide.
#[test]
fn examples_of_the_guide() {
    let ebs = r#"Allow * kms:Encrypt,kms:CreateGrant | "Condition":{"StringEquals":
        {"kms:CallerAccount":"111122223333","kms:ViaService":"ec2.us-west-2.amazonaws.com"}}"#;
    let trail = r#"Allow service=cloudtrail.amazonaws.com kms:Encrypt | "Condition":{
        "ArnEquals":{"aws:SourceArn":["arn:aws:cloudtrail:us-west-2:111122223333:trail/finance"]},
        "StringLike":{"kms:EncryptionContext:aws:cloudtrail:arn":
        ["arn:aws:cloudtrail:*:111122223333:trail/*"]}}"#;
    let via_endpoint = r#"Deny * kms:Encrypt | "Condition":{"StringNotEquals":
        {"aws:sourceVpce":"vpce-1234abcdf5678c90a"}}"#;
    let of_user = r#"Allow role/TestTeam kms:Encrypt | "Condition":{"StringEquals":
        {"kms:EncryptionContext:user":"${aws:username}"}}"#;
    let for_services =
        r#"Allow user/alice kms:Encrypt | "Condition":{"Bool":{"kms:GrantIsForAWSResource":true}}"#;
    let ec2 = "kms:ViaService=ec2.us-west-2.amazonaws.com";
    let here = "kms:CallerAccount=111122223333";
    let source = "aws:SourceArn=arn:aws:cloudtrail:us-west-2:111122223333:trail/finance";
    let context = |account: &str| {
        format!(
            "kms:encryptioncontext:aws:cloudtrail:arn=\
             arn:aws:cloudtrail:us-east-1:{account}:trail/x"
        )
    };
    let key = |statement: &str| DecisionInput::default().key(statement);
    for (what, scene, caller, allowed) in [
        ("through the service", key(ebs).fact(ec2).fact(here), "user/alice", true),
        ("directly", key(ebs).fact(here), "user/alice", false),
        (
            "another account",
            key(ebs).fact(ec2).fact("kms:CallerAccount=444455556666"),
            "user/alice",
            false,
        ),
        (
            "the trail",
            key(trail).fact(source).fact(&context(OWNER)),
            "cloudtrail.amazonaws.com",
            true,
        ),
        (
            "a trail of another account",
            key(trail).fact(source).fact(&context(OTHER)),
            "cloudtrail.amazonaws.com",
            false,
        ),
        ("no source", key(trail).fact(&context(OWNER)), "cloudtrail.amazonaws.com", false),
        ("a user", key(trail).fact(source).fact(&context(OWNER)), "user/alice", false),
        (
            "the endpoint",
            key("Allow * kms:*").key(via_endpoint).fact("aws:SourceVpce=vpce-1234abcdf5678c90a"),
            "user/alice",
            true,
        ),
        ("no endpoint", key("Allow * kms:*").key(via_endpoint), "user/alice", false),
        (
            "its own context",
            key(of_user).fact("aws:username=bob").fact("kms:EncryptionContext:USER=bob"),
            "assumed-role/TestTeam/s",
            true,
        ),
        (
            "another's context",
            key(of_user).fact("aws:username=bob").fact("kms:EncryptionContext:user=alice"),
            "assumed-role/TestTeam/s",
            false,
        ),
        (
            "the variable as text",
            key(of_user).fact("kms:EncryptionContext:user=${aws:username}"),
            "assumed-role/TestTeam/s",
            false,
        ),
        (
            "for a service",
            key(for_services).fact("kms:GrantIsForAWSResource=true"),
            "user/alice",
            true,
        ),
        (
            "not for a service",
            key(for_services).fact("kms:GrantIsForAWSResource=false"),
            "user/alice",
            false,
        ),
    ] {
        assert_eq!(scene.answer::<action::Encrypt>(caller) == "allowed", allowed, "{what}");
    }
}

/// AWS KMS API Reference, `PutKeyPolicy`.
#[test]
fn lockout_check() {
    let check = |scene: &DecisionInput, caller: &str| {
        scene.with_inquiry(caller, |inquiry| inquiry.check_lockout(&key()))
    };
    for (what, scene, caller, passes) in [
        ("named", DecisionInput::default().key("Allow user/alice kms:Put*"), "user/alice", true),
        (
            "only users",
            DecisionInput::default().key("Allow role/user kms:Encrypt"),
            "user/alice",
            false,
        ),
        (
            "the account, with IAM",
            DecisionInput::delegating().iam("Allow kms:PutKeyPolicy *"),
            "user/alice",
            true,
        ),
        (
            "the account, without IAM",
            DecisionInput::delegating().iam("Allow kms:CreateKey *"),
            "user/alice",
            false,
        ),
        ("root", DecisionInput::delegating(), "root", true),
        ("denied", DecisionInput::delegating().key("Deny * kms:PutKeyPolicy"), "root", false),
        (
            "another account",
            DecisionInput::default().key("Allow * kms:*").iam("Allow kms:* *"),
            "444455556666/user/bob",
            false,
        ),
        (
            "the policy of the endpoint is ignored",
            DecisionInput::delegating().endpoint("Deny * kms:PutKeyPolicy"),
            "root",
            true,
        ),
    ] {
        let checked = check(&scene, caller);
        assert_eq!(checked.is_ok(), passes, "{what}");
        if let Err(error) = checked {
            assert_eq!(error.code, ErrorCode::MalformedPolicyDocument);
            assert_eq!(
                error.message,
                "The new key policy will not allow you to update the key policy in the future."
            );
        }
    }
}

/// Decisions are not limited to keys: roles and identities have their own policies and actions.
#[test]
fn roles_and_identities() {
    let trust = |principal: &str| {
        let statement = format!(
            r#"{{"Effect":"Allow","Principal":{{"AWS":"{}"}},"Action":"sts:AssumeRole"}}"#,
            arn(principal)
        );
        Policy::parse(&document(&[statement]), PolicyKind::Trust).expect("a policy")
    };
    let assume = |scene: &DecisionInput, caller: &str, trust: &Policy| {
        let decided = scene.with_inquiry(caller, |inquiry| {
            let policies = PolicySet { resource: Some(trust), ..inquiry.policies };
            let owner = OWNER.parse().expect("12 digits");
            Inquiry { policies, ..inquiry }.decide(
                "sts:AssumeRole",
                "arn:aws:iam::111122223333:role/Engineering",
                owner,
            )
        });
        answer(&decided)
    };
    let iam = DecisionInput::default().iam("Allow sts:AssumeRole *");
    assert_eq!(
        assume(&DecisionInput::default(), "user/bob", &trust("user/bob")),
        "allowed",
        "by name"
    );
    assert_eq!(assume(&DecisionInput::default(), "user/eve", &trust("user/bob")), "no trust");
    assert_eq!(assume(&DecisionInput::default(), "user/bob", &trust(OWNER)), "no identity");
    assert_eq!(assume(&iam, "user/bob", &trust(OWNER)), "allowed");
    assert_eq!(
        assume(&DecisionInput::default(), "444455556666/user/bob", &trust("444455556666/user/bob")),
        "no identity"
    );
    assert_eq!(assume(&iam, "444455556666/user/bob", &trust("444455556666/user/bob")), "allowed");

    let manage = |scene: &DecisionInput, caller: &str| {
        let owner = OWNER.parse().expect("12 digits");
        answer(&scene.with_inquiry(caller, |inquiry| {
            inquiry.decide("iam:GetUser", "arn:aws:iam::111122223333:user/alice", owner)
        }))
    };
    let own = "Allow iam:Get* arn:aws:iam::111122223333:user/${aws:username}";
    assert_eq!(manage(&DecisionInput::default(), "user/alice"), "no identity");
    assert_eq!(manage(&DecisionInput::default(), "root"), "allowed");
    assert_eq!(
        manage(&DecisionInput::default().iam(own).fact("aws:username=alice"), "user/alice"),
        "allowed"
    );
    assert_eq!(
        manage(&DecisionInput::default().iam(own).fact("aws:username=bob"), "user/bob"),
        "no identity"
    );
    assert_eq!(
        manage(&DecisionInput::default().iam("Allow iam:* *"), "444455556666/user/bob"),
        "no resource",
        "another account"
    );
}

#[test]
fn what_cannot_be_read_denies() {
    let broken = Policy::parse_stored("{", PolicyKind::Key);
    let inquiry = |policies| Inquiry {
        principal: principal("arn:aws:iam::111122223333:root", ""),
        policies,
        context: &crate::NoContext,
    };
    let policies = PolicySet { resource: Some(&broken), ..PolicySet::default() };
    let denied = inquiry(policies)
        .authorize::<action::Encrypt>(key(), &RequestContext::default(), [])
        .expect_err("denied");
    assert_eq!(denied.cause, Cause::ExplicitDeny(Layer::Resource));
    let missing = inquiry(PolicySet::default());
    let denied = missing
        .authorize::<action::Encrypt>(key(), &RequestContext::default(), [])
        .expect_err("no key policy");
    assert_eq!(denied.cause, Cause::NoAllow(Layer::Resource));
}

#[test]
fn explanations_name_everything_that_took_part() {
    let condition = r#"Allow * kms:Encrypt | "Condition":{"StringEquals":
        {"kms:ViaService":"ec2.us-west-2.amazonaws.com"}}"#;
    let scene = DecisionInput::default()
        .key(condition)
        .key("Allow user/bob kms:*")
        .key("Allow 111122223333 kms:*")
        .iam("Allow kms:Decrypt *")
        .iam(&format!("Deny kms:Encrypt {KEY}x"))
        .grant("user/alice", "Decrypt")
        .constrained("user/alice", "Encrypt", "a=b")
        .grant("user/bob", "Encrypt");
    let request = RequestContext { encryption_context: Some(&scene.pairs), source_arn: None };
    let key = key();
    let grants: Vec<&GrantTerms> = scene.grants.iter().collect();
    let target = Target::Key { key: &key, request };
    let explained =
        scene.with_inquiry("user/alice", |inquiry| inquiry.explain("kms:Encrypt", target, &grants));
    assert_eq!(explained.decision, scene.decide::<action::Encrypt>("user/alice"));
    assert_eq!(answer(&explained.decision), "no identity");
    let failed = Mismatch::Condition {
        operator: "StringEquals".to_owned(),
        key: "kms:ViaService".to_owned(),
    };
    let expected = [
        (Layer::Resource, 0, 0, Effect::Allow, Err(failed)),
        (Layer::Resource, 0, 1, Effect::Allow, Err(Mismatch::Principal)),
        (Layer::Resource, 0, 2, Effect::Allow, Ok(NamedBy::Account)),
        (Layer::Identity, 0, 0, Effect::Allow, Err(Mismatch::Action)),
        (Layer::Identity, 1, 0, Effect::Deny, Err(Mismatch::Resource)),
    ];
    let found = explained.statements.iter().map(|report| {
        (
            report.place.layer,
            report.place.index,
            report.index,
            report.effect,
            report.outcome.clone(),
        )
    });
    assert_eq!(found.collect::<Vec<_>>(), expected);
    let outcomes: Vec<GrantOutcome> =
        explained.grants.iter().map(|report| report.outcome).collect();
    let expected = [GrantMismatch::Operation, GrantMismatch::Constraints, GrantMismatch::Grantee]
        .map(GrantOutcome::DoesNotApply);
    assert_eq!(outcomes, expected);
}
