//! The policies of the guide for services, networks and endpoints.

use super::*;

/// "Key policies for services": permissions for services, and for the principals that use them.
#[test]
fn policies_for_services() {
    let location = r#"{"Effect":"Allow",
        "Principal":{"AWS":"arn:aws:iam::111122223333:role/LocationTeam"},
        "Action":"kms:CreateGrant","Resource":"*","Condition":{"StringEquals":{
        "kms:ViaService":"geo.us-west-2.amazonaws.com","kms:CallerAccount":"111122223333",
        "kms:EncryptionContext:aws:geo:arn":
        "arn:aws:geo:us-west-2:111122223333:tracker/SAMPLE-Tracker"}}}"#;
    let tracker = "kms:CallerAccount=111122223333;kms:EncryptionContext:aws:geo:arn=\
                   arn:aws:geo:us-west-2:111122223333:tracker/SAMPLE-Tracker";
    let via = format!("kms:ViaService=geo.us-west-2.amazonaws.com;{tracker}");
    Policies::key(location).check(&[
        ("role/LocationTeam", "CreateGrant", &via, YES),
        ("role/LocationTeam", "CreateGrant", tracker, NO),
        ("role/LocationTeam", "CreateGrant", &via.replace("SAMPLE-", "OTHER-"), NO),
        ("role/LocationTeam", "CreateGrant", &via.replace("Account=1", "Account=2"), NO),
        ("role/LocationTeam", "ListGrants", &via, NO),
        ("role/Another", "CreateGrant", &via, NO),
    ]);
    let mail = r#"{"Effect":"Allow","Principal":{"Service":"ses.amazonaws.com"},
        "Action":["kms:Encrypt","kms:GenerateDataKey*"],"Resource":"*","Condition":{
        "Null":{"kms:EncryptionContext:aws:ses:rule-name":false,
        "kms:EncryptionContext:aws:ses:message-id":false},
        "StringEquals":{"kms:EncryptionContext:aws:ses:source-account":"111122223333"}}}"#;
    let all = "kms:EncryptionContext:aws:ses:rule-name=r;\
               kms:EncryptionContext:aws:ses:message-id=m;\
               kms:EncryptionContext:aws:ses:source-account=111122223333";
    let owner = r#"{"Effect":"Allow","Action":"kms:Decrypt","Resource":"*"}"#;
    Policies::key(&format!("{ACCOUNT},{mail}")).with(owner).check(&[
        ("ses.amazonaws.com", "GenerateDataKey GenerateDataKeyWithoutPlaintext Encrypt", all, YES),
        ("ses.amazonaws.com", "GenerateDataKey", &all.replace("rule-name", "x"), NO),
        ("ses.amazonaws.com", "GenerateDataKey", &all.replace("message-id", "x"), NO),
        ("ses.amazonaws.com", "GenerateDataKey", &all.replace("111122223333", "444455556666"), NO),
        ("ses.amazonaws.com", "Decrypt DescribeKey", all, NO),
        ("s3.amazonaws.com", "GenerateDataKey", all, NO),
        ("user/owner-of-the-mailbox", "Decrypt", all, YES),
        ("user/owner-of-the-mailbox", "GenerateDataKey", all, NO),
    ]);
}

/// The policy of a key that a service manages in an account: other principals can only use the key
/// through this service.
#[test]
fn a_key_that_is_used_through_one_service() {
    let statements = r#"{"Effect":"Allow","Principal":{"AWS":"*"},"Action":["kms:Decrypt",
        "kms:CreateGrant","kms:ReEncrypt*","kms:DescribeKey","kms:Encrypt"],"Resource":"*",
        "Condition":{"StringEquals":{"kms:ViaService":"workmail.us-east-1.amazonaws.com",
        "kms:CallerAccount":"111122223333"}}},
        {"Effect":"Allow","Principal":{"AWS":"arn:aws:iam::111122223333:root"},
        "Action":["kms:Describe*","kms:List*","kms:Get*","kms:RevokeGrant"],"Resource":"*"}"#;
    let via = "kms:ViaService=workmail.us-east-1.amazonaws.com;kms:CallerAccount=";
    let here = "111122223333";
    let through = format!("{via}{here}");
    let policies = || Policies::key(statements);
    policies().check(&[
        // without any identity policy
        ("user/alice", "Encrypt Decrypt CreateGrant ReEncryptTo", &through, YES),
        ("user/alice", "Encrypt Decrypt CreateGrant", &format!("kms:CallerAccount={here}"), NO),
        ("444455556666/user/bob", "Encrypt Decrypt", &format!("{via}444455556666"), NO),
        ("user/alice", "DescribeKey ListGrants GetKeyPolicy RevokeGrant", "", NO),
        ("root", "DescribeKey ListGrants GetKeyPolicy RevokeGrant", "", YES),
        ("root", "PutKeyPolicy ScheduleKeyDeletion DisableKey", "", NO),
    ]);
    let iam = r#"{"Effect":"Allow","Action":"kms:*","Resource":"*"}"#;
    policies().with(iam).check(&[
        ("user/alice", "DescribeKey ListGrants GetKeyPolicy RevokeGrant", "", YES),
        ("user/alice", "PutKeyPolicy ScheduleKeyDeletion Encrypt", "", NO),
    ]);
}

/// Identity policies for callers of services that encrypt for them, such as Parameter Store and
/// WorkSpaces.
#[test]
fn identity_policies_for_services() {
    for (action, others) in [
        ("Encrypt", "GenerateDataKey Decrypt"),
        ("GenerateDataKey", "Encrypt"),
        ("Decrypt", "Encrypt"),
    ] {
        let statement = format!(
            r#"{{"Effect":"Allow","Action":["ssm:PutParameter","ssm:GetParameter*"],"Resource":
            "arn:aws:ssm:us-west-2:111122223333:parameter/FinancialParameters/*"}},
            {{"Effect":"Allow","Action":["kms:{action}"],"Resource":["{KEY}"]}}"#
        );
        Policies::key(ACCOUNT)
            .with(&statement)
            .check(&[("user/alice", action, "", YES), ("user/alice", others, "", NO)]);
        Policies::of(SECOND, ACCOUNT).with(&statement).check(&[("user/alice", action, "", NO)]);
    }
    let by_parameter = format!(
        r#"{{"Effect":"Allow","Action":"kms:Decrypt","Resource":"{KEY}",
        "Condition":{{"StringEquals":{{"kms:EncryptionContext:PARAMETER_ARN":
        "arn:aws:ssm:us-west-2:111122223333:parameter/MyParameter"}}}}}}"#
    );
    let context = "kms:EncryptionContext:PARAMETER_ARN=\
                   arn:aws:ssm:us-west-2:111122223333:parameter/MyParameter";
    Policies::key(ACCOUNT).with(&by_parameter).check(&[
        ("user/alice", "Decrypt", context, YES),
        ("user/alice", "Decrypt", &format!("{context}2"), NO),
        ("user/alice", "Decrypt", "", NO),
    ]);
    let create = format!(r#"{{"Effect":"Allow","Action":"kms:CreateGrant","Resource":"{KEY}"}}"#);
    let list = r#"{"Effect":"Allow","Action":["kms:ListAliases","kms:ListKeys"],"Resource":"*"}"#;
    let both = format!("{create},{list}");
    Policies::key(ACCOUNT).with(&both).check(&[(
        "user/admin",
        "CreateGrant ListAliases ListKeys",
        "",
        YES,
    )]);
    Policies::of(SECOND, ACCOUNT).with(&both).check(&[("user/admin", "CreateGrant", "", NO)]);
    Policies::key(ACCOUNT).with(&create).check(&[("user/admin", "ListAliases ListKeys", "", NO)]);
}

/// "Using VPC endpoints in policy statements", with VPCs instead of endpoints.
#[test]
fn management_from_one_network_and_use_from_another() {
    let account = r#"{"AWS":"111122223333"}"#;
    let from = |network: &str, actions: &str| {
        let statement = allow(account, actions);
        let condition =
            format!(r#","Condition":{{"StringEquals":{{"aws:sourceVpc":"{network}"}}}}}}"#);
        format!("{}{condition}", statement.strip_suffix('}').expect("an object"))
    };
    let statements = [
        from(
            "vpc-12345678",
            "Create* Enable* Put* Update* Revoke* Disable* Delete* TagResource UntagResource",
        ),
        from("vpc-2b2b2b2b", "Encrypt Decrypt GenerateDataKey*"),
        allow(account, "Describe* List* Get*"),
    ];
    let manage = "EnableKey PutKeyPolicy TagResource";
    let operate = "Encrypt Decrypt GenerateDataKey";
    let read = "DescribeKey";
    let first = "aws:SourceVpc=vpc-12345678";
    let second = "aws:SourceVpc=vpc-2b2b2b2b";
    Policies::key(&statements.join(",")).check(&[
        ("root", manage, first, YES),
        ("root", manage, second, NO),
        ("root", manage, "", NO),
        ("root", operate, first, NO),
        ("root", operate, second, YES),
        ("root", operate, "", NO),
        ("root", read, first, YES),
        ("root", read, "", YES),
    ]);
}

/// A condition has no effect on other statements.
#[test]
fn a_condition_limits_its_own_statement_alone() {
    let attested = r#"{"Effect":"Allow",
        "Principal":{"AWS":"arn:aws:iam::111122223333:role/data-processing"},
        "Action":["kms:Decrypt","kms:GenerateDataKey","kms:GenerateDataKeyPair",
        "kms:GenerateRandom"],"Resource":"*","Condition":{"StringEqualsIgnoreCase":{
        "kms:RecipientAttestation:ImageSha384":"9fedcba8abcdef7abcdef6abcdef5abc"}}}"#;
    let image = "kms:RecipientAttestation:ImageSha384=9FEDCBA8ABCDEF7ABCDEF6ABCDEF5ABC";
    let role = "role/data-processing";
    Policies::key(&format!("{ACCOUNT},{attested}")).check(&[
        (role, "Decrypt GenerateDataKey GenerateDataKeyPair", image, YES),
        (role, "Decrypt GenerateDataKey", "kms:RecipientAttestation:ImageSha384=00", NO),
        (role, "Decrypt GenerateDataKey", "", NO),
        (role, "GenerateRandom", image, NO), // this action does not use a key
        (role, "Encrypt", image, NO),
    ]);
    let iam = r#"{"Effect":"Allow","Action":"kms:Decrypt","Resource":"*"}"#;
    Policies::key(&format!("{ACCOUNT},{attested}")).with(iam).check(&[(role, "Decrypt", "", YES)]);
    let department = r#"{"Effect":"Allow","Principal":{"AWS":"111122223333"},
        "Action":["kms:GenerateDataKey","kms:DescribeKey"],"Resource":"*",
        "Condition":{"StringEquals":{"kms:EncryptionContext:Department":"IT"}}}"#;
    Policies::key(department).check(&[
        ("root", "GenerateDataKey", "kms:EncryptionContext:Department=IT", YES),
        ("root", "GenerateDataKey", "kms:EncryptionContext:Department=HR", NO),
        ("root", "DescribeKey", "", NO),
    ]);
    let by_spec = r#"{"Sid":"A name with spaces","Effect":"Allow",
        "Principal":{"AWS":"arn:aws:iam::111122223333:user/Alice"},
        "Action":"kms:DescribeKey","Resource":"*",
        "Condition":{"StringEquals":{"kms:KeySpec":"SYMMETRIC_DEFAULT"}}}"#;
    Policies::key(by_spec).check(&[
        ("user/Alice", "DescribeKey", "kms:KeySpec=SYMMETRIC_DEFAULT", YES),
        ("user/Alice", "DescribeKey", "kms:KeySpec=RSA_2048", NO),
        ("user/Alice", "ListKeys", "kms:KeySpec=SYMMETRIC_DEFAULT", NO),
    ]);
    let from_addresses = r#"{"Effect":"Allow",
        "Principal":{"AWS":"arn:aws:iam::111122223333:role/KMSTestRole"},
        "Action":["kms:Encrypt","kms:Decrypt"],"Resource":"*",
        "Condition":{"NotIpAddress":{"aws:SourceIp":["192.0.2.0/24","203.0.113.0/24"]}}}"#;
    Policies::key(from_addresses).check(&[
        ("role/KMSTestRole", "Encrypt", "aws:SourceIp=198.51.100.7", YES),
        ("role/KMSTestRole", "Encrypt", "aws:SourceIp=192.0.2.10", NO),
        ("role/KMSTestRole", "Encrypt", "aws:SourceIp=203.0.113.9", NO),
        ("role/KMSTestRole", "Encrypt", "", YES), /* requests through a VPC endpoint have no
                                                   * address */
    ]);
}

/// "Controlling access to your VPC endpoint".
#[test]
fn policies_of_endpoints() {
    let everything = r#"{"Effect":"Allow","Action":"kms:*","Resource":"*"}"#;
    let behind = |key: &str, endpoint: &str| {
        let endpoint = Policy::parse(&document(endpoint), PolicyKind::Endpoint).expect("a policy");
        Policies { endpoint: Some(endpoint), ..Policies::of(key, ACCOUNT).with(everything) }
    };
    let one_user = format!(
        r#"{{"Sid":"AllowDecryptAndView",
        "Principal":{{"AWS":"arn:aws:iam::111122223333:user/ExampleUser"}},"Effect":"Allow",
        "Action":["kms:Decrypt","kms:DescribeKey","kms:ListAliases","kms:ListKeys"],
        "Resource":"{KEY}"}}"#
    );
    behind(KEY, &one_user).check(&[
        ("user/ExampleUser", "Decrypt DescribeKey", "", YES),
        ("user/ExampleUser", "Encrypt DisableKey", "", NO),
        // These actions have no specific key, so a statement for one key does not match them.
        ("user/ExampleUser", "ListKeys ListAliases", "", NO),
        ("user/another", "Decrypt", "", NO),
        ("root", "Decrypt", "", NO),
    ]);
    behind(SECOND, &one_user).check(&[("user/ExampleUser", "Decrypt", "", NO)]);
    let own_account = r#"{"Effect":"Allow","Principal":"*","Action":"kms:*","Resource":"*"},
        {"Effect":"Deny","Principal":"*","Action":"kms:*",
        "Resource":"arn:aws:kms:*:111122223333:key/*",
        "Condition":{"StringNotEquals":{"aws:PrincipalAccount":"111122223333"}}}"#;
    let shared = format!("{ACCOUNT},{}", allow(r#"{"AWS":"444455556666"}"#, "Encrypt"));
    let endpoint = Policy::parse(&document(own_account), PolicyKind::Endpoint).expect("a policy");
    Policies { endpoint: Some(endpoint), ..Policies::key(&shared).with(everything) }.check(&[
        ("user/alice", "Encrypt Decrypt", "aws:PrincipalAccount=111122223333", YES),
        ("444455556666/user/bob", "Encrypt", "aws:PrincipalAccount=444455556666", NO),
    ]);
    Policies::key(&shared).with(everything).check(&[(
        "444455556666/user/bob",
        "Encrypt",
        "aws:PrincipalAccount=444455556666",
        YES,
    )]);
    let allows_all_principals =
        r#"{"Effect":"Allow","Principal":"*","Action":"kms:DisableKey","Resource":"*"}"#;
    let endpoint =
        Policy::parse(&document(allows_all_principals), PolicyKind::Endpoint).expect("a policy");
    Policies { endpoint: Some(endpoint), ..Policies::key(ACCOUNT) }.check(&[(
        "user/alice",
        "DisableKey",
        "",
        NO,
    )]);
}
