//! Decisions that depend on grants.

use super::*;

/// An example of "Examining grants": the grantee is another account.
pub(super) fn account_grant() -> DecisionInput {
    let mut scene = DecisionInput::delegating();
    scene.grants.push(grant("arn:aws:iam::444455556666:root", "Encrypt"));
    scene
}

#[test]
fn grants_allow_what_they_say_unless_a_policy_denies() {
    const CALLER: &str = "assumed-role/keyUserRole/s";
    let granted =
        || DecisionInput::delegating().constrained("role/keyUserRole", "Decrypt", "Department=IT");
    assert_eq!(granted().pairs("Department=IT").answer::<action::Decrypt>(CALLER), "allowed");
    assert_eq!(granted().pairs("Department=HR").answer::<action::Decrypt>(CALLER), "no identity");
    assert_eq!(granted().pairs("Department=IT").answer::<action::Encrypt>(CALLER), "no identity");
    assert_eq!(
        granted()
            .pairs("Department=IT")
            .key("Deny * kms:Decrypt")
            .answer::<action::Decrypt>(CALLER),
        "deny resource"
    );
    assert_eq!(
        granted().pairs("Department=IT").iam("Deny kms:* *").answer::<action::Decrypt>(CALLER),
        "deny identity"
    );
    // A grant with the constraints that a service uses.
    let name = "dynamodb.us-west-2.amazonaws.com";
    let of_service = |pairs: &str| {
        let subset = "aws:dynamodb:tableName=Services,aws:dynamodb:subscriberId=111122223333";
        DecisionInput::delegating()
            .constrained(name, "GenerateDataKey,DescribeKey,RetireGrant", subset)
            .pairs(pairs)
    };
    let both = "aws:dynamodb:tableName=Services,aws:dynamodb:subscriberId=111122223333,more=x";
    assert_eq!(of_service(both).answer::<action::GenerateDataKey>(name), "allowed");
    assert_eq!(
        of_service("aws:dynamodb:tableName=Other").answer::<action::GenerateDataKey>(name),
        "no resource"
    );
    assert_eq!(of_service("").answer::<action::DescribeKey>(name), "allowed");
}

#[test]
fn grants_let_create_grants_within_their_limits() {
    let child = |operations: &str| grant("user/anotherUser", operations);
    let create = |scene: &DecisionInput, child: &GrantTerms| {
        let request = RequestContext::default();
        let decided = scene.with_inquiry("user/exampleUser", |inquiry| {
            inquiry.authorize_grant_creation(key(), &request, &scene.grants, child).map(|_| ())
        });
        answer(&decided)
    };
    let by_grant = DecisionInput::delegating()
        .grant("user/exampleUser", "GenerateDataKey,Decrypt,CreateGrant");
    assert_eq!(create(&by_grant, &child("Decrypt")), "allowed");
    assert_eq!(create(&by_grant, &child("ReEncryptFrom")), "no identity");
    assert_eq!(
        create(&by_grant.clone().key("Deny * kms:CreateGrant"), &child("Decrypt")),
        "deny resource"
    );
    let by_policy = DecisionInput::default().key("Allow user/exampleUser kms:CreateGrant");
    assert_eq!(
        create(&by_policy, &child("ReEncryptFrom")),
        "allowed",
        "a policy has no such limits"
    );
}

/// AWS KMS Developer Guide, "Retiring and revoking grants".
#[test]
fn who_may_retire() {
    let retire = |scene: &DecisionInput, caller: &str, terms: &GrantTerms, issuer: &str| {
        let grant = GrantToRetire { terms, issuing_account: issuer.parse().expect("12 digits") };
        answer(&scene.with_inquiry(caller, |inquiry| {
            inquiry.authorize_grant_retirement(key(), grant).map(|_| ())
        }))
    };
    let plain = || DecisionInput::delegating();
    let with_iam = || DecisionInput::delegating().iam("Allow kms:RetireGrant *");
    let terms = |operations: &str, retiring: Option<&str>| GrantTerms {
        retiring: retiring
            .map(|name| Party::Principal(PrincipalArn::parse(&arn(name)).expect(name))),
        ..grant("444455556666/user/grantee", operations)
    };
    let root_of_other = "arn:aws:iam::444455556666:root";
    for (what, scene, caller, terms, expected) in [
        (
            "the retiring principal",
            plain(),
            "user/admin",
            terms("Decrypt", Some("user/admin")),
            "allowed",
        ),
        (
            "the grantee without RetireGrant",
            plain(),
            "444455556666/user/grantee",
            terms("Decrypt", None),
            "no resource",
        ),
        (
            "the grantee with it",
            plain(),
            "444455556666/user/grantee",
            terms("Decrypt,RetireGrant", None),
            "allowed",
        ),
        (
            "the owner's user without IAM",
            plain(),
            "user/bob",
            terms("Decrypt", None),
            "no identity",
        ),
        ("the owner's user with IAM", with_iam(), "user/bob", terms("Decrypt", None), "allowed"),
        ("the owner's root", plain(), "root", terms("Decrypt", None), "allowed"),
        (
            "IAM of an unrelated account",
            with_iam(),
            "444455556666/user/x",
            terms("Decrypt", None),
            "no resource",
        ),
        (
            "the retiring account, with IAM",
            with_iam(),
            "444455556666/user/x",
            terms("Decrypt", Some(root_of_other)),
            "allowed",
        ),
        (
            "the retiring account, without",
            plain(),
            "444455556666/user/x",
            terms("Decrypt", Some(root_of_other)),
            "no identity",
        ),
        (
            "an allow in the key policy",
            plain().key("Allow user/x kms:RetireGrant"),
            "user/x",
            terms("Decrypt", None),
            "no identity",
        ),
        (
            "a deny",
            plain().key("Deny * kms:RetireGrant"),
            "user/admin",
            terms("Decrypt", Some("user/admin")),
            "deny resource",
        ),
    ] {
        assert_eq!(retire(&scene, caller, &terms, OWNER), expected, "{what}");
    }
    let by_issuer = retire(&with_iam(), "444455556666/user/x", &terms("Decrypt", None), OTHER);
    assert_eq!(by_issuer, "allowed", "the account that created it");
}

#[test]
fn retirable_grants_are_listed_within_the_account() {
    let retiring = |name: &str| PrincipalArn::parse(&arn(name)).expect(name);
    let list = |scene: &DecisionInput, name: &str| {
        scene.with_inquiry("user/alice", |inquiry| {
            inquiry.authorize_list_retirable_grants(&scope(), &retiring(name)).map(|_| ())
        })
    };
    let scene = DecisionInput::default().iam("Allow kms:ListRetirableGrants *");
    assert_eq!(answer(&list(&scene, "user/alice")), "allowed");
    assert_eq!(answer(&list(&scene, "444455556666/user/bob")), "no resource");
    assert_eq!(answer(&list(&DecisionInput::delegating(), "user/alice")), "no identity");
}
