//! Tests of the condition keys of all AWS services.

use meridian_identity::{Caller, ServiceCall, VpcEndpoint};

use super::Decision;

#[test]
fn global_condition_keys() {
    let mut decision = Decision::new();
    let ask = |decision: &Decision, name: &str| {
        decision.value("DescribeKey", "DescribeKey", r#"{"KeyId":"k"}"#, name)
    };
    for (name, expected) in [
        ("aws:PrincipalArn", "arn:aws:iam::111122223333:user/alice"),
        ("aws:PrincipalAccount", "111122223333"),
        ("aws:PrincipalType", "User"),
        ("aws:PrincipalIsAWSService", "false"),
        ("aws:username", "alice"),
        ("aws:userid", "AIDAALICE"),
        ("aws:SourceIp", "192.0.2.7"),
        ("aws:SourceVpce", "absent"),
        ("aws:SecureTransport", "true"),
        ("aws:UserAgent", "aws-cli"),
        ("aws:referer", "https://console.example/"),
        ("aws:RequestedRegion", "us-west-2"),
        ("aws:CurrentTime", "2022-08-10T22:38:27Z"),
        ("aws:EpochTime", "1660171107"),
        ("aws:MultiFactorAuthPresent", "absent"),
        ("aws:TokenIssueTime", "absent"),
        ("aws:ViaAWSService", "false"),
        ("aws:ViaAWSMCPService", "false"),
        ("aws:CalledVia", "absent"),
        ("aws:CalledViaFirst", "absent"),
        ("aws:PrincipalServiceNamesList", "absent"),
        ("aws:SourceArn", "absent"),
        ("aws:PrincipalOrgID", "absent"),
    ] {
        assert_eq!(ask(&decision, name), expected, "{name}");
    }
    // AWS KMS Developer Guide, "Using the IP address condition in policies with AWS KMS
    // permissions": `aws:SourceIp` is the address of the service.
    decision.caller.service_call = Some(ServiceCall::by("s3.amazonaws.com"));
    for (name, expected) in [("aws:SourceIp", "192.0.2.7"), ("aws:ViaAWSService", "true")] {
        assert_eq!(ask(&decision, name), expected, "{name}, through a service");
    }
    let endpoint = VpcEndpoint::new("vpce-1234".to_owned(), Some("vpc-5678".to_owned()), None);
    decision.endpoint = Some(endpoint.expect("without a policy, nothing can be invalid"));
    for (name, expected) in
        [("aws:SourceVpce", "vpce-1234"), ("aws:sourceVpc", "vpc-5678"), ("aws:SourceIp", "absent")]
    {
        assert_eq!(ask(&decision, name), expected, "{name}");
    }
    assert_eq!(ask(&decision, "aws:VpceAccount"), "000000000000");
    decision.endpoint = decision.endpoint.map(|it| it.of_account("444455556666".parse().ok()));
    assert_eq!(ask(&decision, "aws:VpceAccount"), "444455556666");
    let arn = "arn:aws:ec2:us-west-2:444455556666:vpc/vpc-5678";
    assert_eq!(ask(&decision, "aws:SourceVpcArn"), arn);
}

/// AWS IAM User Guide, "aws:CalledVia", "aws:PrincipalServiceNamesList".
#[test]
fn the_services_of_a_call() {
    let ask = |decision: &Decision, name: &str| {
        decision.value("DescribeKey", "DescribeKey", r#"{"KeyId":"k"}"#, name)
    };
    let mut for_alice = Decision::new();
    for_alice.caller.service_call = Some(ServiceCall {
        earlier_services: vec!["cloudformation.amazonaws.com".to_owned()],
        ..ServiceCall::by("dynamodb.amazonaws.com")
    });
    for (name, expected) in [
        ("aws:CalledVia", "[cloudformation.amazonaws.com dynamodb.amazonaws.com]"),
        ("aws:CalledViaFirst", "cloudformation.amazonaws.com"),
        ("aws:CalledViaLast", "dynamodb.amazonaws.com"),
        ("kms:ViaService", "dynamodb.us-west-2.amazonaws.com"),
        ("aws:PrincipalServiceNamesList", "absent"),
    ] {
        assert_eq!(ask(&for_alice, name), expected, "{name}, for a user");
    }
    let mut for_itself = Decision::new();
    let account = for_itself.caller.account;
    for_itself.caller = Caller::service(account, "dynamodb.eu-west-1.amazonaws.com", "AKIA");
    for (name, expected) in [
        ("aws:CalledVia", "absent"),
        ("aws:CalledViaLast", "absent"),
        ("aws:PrincipalServiceName", "dynamodb.eu-west-1.amazonaws.com"),
        (
            "aws:PrincipalServiceNamesList",
            "[dynamodb.eu-west-1.amazonaws.com dynamodb.amazonaws.com]",
        ),
    ] {
        assert_eq!(ask(&for_itself, name), expected, "{name}, for itself");
    }
    for_itself.caller = Caller::service(account, "ec2.application-autoscaling.amazonaws.com", "A");
    assert_eq!(
        ask(&for_itself, "aws:PrincipalServiceNamesList"),
        "[ec2.application-autoscaling.amazonaws.com]"
    );
}
