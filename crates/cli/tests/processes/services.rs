//! Services that call on behalf of users, as nodes have them in their configuration.

mod chains;
mod endpoints;

use std::collections::BTreeSet;
use std::fs;
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::Path;

use http::HeaderValue;
use http::header::HeaderName;
use meridian_aws_protocol::sigv4::ClientCredentials;
use meridian_processes::free_ports;
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::administration::{json_of, socket};
use crate::client::{Answer, Client, now};
use crate::cluster::{Deployment, REGION};
use crate::process::wait_for;

const ON_BEHALF_OF: &str = "x-amz-meridian-on-behalf-of";
const SOURCE_ARN: &str = "x-amz-source-arn";
const SOURCE_ACCOUNT: &str = "x-amz-source-account";
const TRAIL: &str = "arn:aws:cloudtrail:eu-central-1:111122223333:trail/finance";

/// A Region with additional configuration, its administrator, and the administrator's account.
struct Scene {
    deployment: Deployment,
    admin: Client,
    account: String,
}

impl Scene {
    fn init(folder: &Path) -> Self {
        let deployment = Deployment::init(folder);
        let admin = deployment.client(1);
        let configuration = fs::read_to_string(deployment.configuration(1)).expect("made by init");
        let account = configuration
            .split("[administrator]")
            .nth(1)
            .and_then(|rest| rest.split("account = \"").nth(1))
            .and_then(|rest| rest.get(..12))
            .expect("init names the account")
            .to_owned();
        Self { deployment, admin, account }
    }

    /// Appends `text` to the configuration of a node.
    fn configure(&self, node: u8, text: &str) {
        let file = fs::OpenOptions::new().append(true).open(self.deployment.configuration(node));
        file.and_then(|mut file| file.write_all(text.as_bytes())).expect("writable");
    }

    /// Creates a key with these policy statements and one for the account; returns its ARN.
    fn key(&self, statements: &Value) -> String {
        let root = format!("arn:aws:iam::{}:root", self.account);
        let mut all = vec![
            json!({"Effect":"Allow","Principal":{"AWS":root},"Action":"kms:*","Resource":"*"}),
        ];
        all.extend(statements.as_array().expect("a list").iter().cloned());
        let policy = json!({"Version":"2012-10-17","Statement":all}).to_string();
        let created = self.admin.call_until_done("CreateKey", &json!({"Policy": policy}));
        created["KeyMetadata"]["Arn"].as_str().expect("a key has an ARN").to_owned()
    }

    /// Creates a user without policies; returns a client with the user's access key.
    fn user(&self, name: &str) -> Client {
        self.admin.iam(&format!("Action=CreateUser&Version=2010-05-08&UserName={name}"));
        let made =
            self.admin.iam(&format!("Action=CreateAccessKey&Version=2010-05-08&UserName={name}"));
        let member = |name: &str| {
            let rest = made
                .split(&format!("<{name}>"))
                .nth(1)
                .unwrap_or_else(|| panic!("no {name}: {made}"));
            rest.split('<').next().expect("a text").to_owned()
        };
        let credentials =
            ClientCredentials::new(&member("AccessKeyId"), &member("SecretAccessKey"));
        Client { credentials, ..self.admin.clone() }
    }

    /// Returns the audit records of a node.
    fn records(&self, node: u8) -> Vec<Value> {
        let folder = self.deployment.data(node).join("audit");
        let texts: Vec<String> = fs::read_dir(folder)
            .expect("a node has a trail")
            .map(|entry| entry.expect("readable").path())
            .filter(|path| path.extension().is_some_and(|suffix| suffix == "jsonl"))
            .map(|path| fs::read_to_string(path).expect("text"))
            .collect();
        texts
            .iter()
            .flat_map(|text| text.lines())
            .filter_map(|line| serde_json::from_str(line).ok())
            .collect()
    }
}

/// Calls `operation` with additional headers, which are signed.
fn call_with_headers(
    client: &Client,
    operation: &str,
    request: &Value,
    headers: &[(&'static str, &str)],
) -> Answer {
    let body = request.to_string();
    let mut parts = client.unsigned(operation);
    for (name, value) in headers {
        let value = HeaderValue::from_str(value).expect("a header");
        parts.headers.insert(HeaderName::from_static(name), value);
    }
    client.sign(&mut parts, body.as_bytes(), now());
    client.send(&parts, body.as_bytes()).expect("an answer")
}

/// Returns `allowed`, or the code of the error.
fn outcome(answer: &Answer) -> String {
    if answer.status == 200 { "allowed".to_owned() } else { answer.code() }
}

/// Returns the member `name` of a record, at any depth, because the trail adds an outer object.
fn member<'a>(record: &'a Value, name: &str) -> Option<&'a Value> {
    match record {
        Value::Object(members) => {
            members.get(name).or_else(|| members.values().find_map(|value| member(value, name)))
        }
        Value::Array(values) => values.iter().find_map(|value| member(value, name)),
        _ => None,
    }
}

/// Returns the secret of an access key; each one is different.
fn secret_of(id: &str) -> String {
    format!("{id}{id}")
}

fn credentials(id: &str, account: &str, more: &str) -> String {
    let secret = secret_of(id);
    format!(
        "\n[[credentials]]\naccess_key_id = \"{id}\"\nsecret_access_key = \"{secret}\"\n\
         account = \"{account}\"\n{more}\n"
    )
}

/// AWS KMS Developer Guide, "kms:ViaService", "kms:CallerAccount", "kms:GrantIsForAWSResource"; AWS
/// IAM User Guide, "aws:SourceArn", "aws:SourceAccount".
#[test]
fn services_call_for_users_and_for_themselves() {
    let temp = tempfile::tempdir().expect("a temporary folder");
    let scene = Scene::init(temp.path());
    for node in 1..=3 {
        scene.configure(
            node,
            &credentials(
                "AKIASERVICEOFATEST01",
                "444455556666",
                &format!(
                    "service = \"ec2.amazonaws.com\"\n\
                     acts_for_accounts = [\"{}\", \"444455556666\"]",
                    scene.account
                ),
            ),
        );
        scene.configure(
            node,
            &credentials(
                "AKIASERVICEOFATEST02",
                "444455556666",
                &format!(
                    "service = \"cloudtrail.amazonaws.com\"\n\
                     acts_for_accounts = [\"{}\", \"111122223333\"]",
                    scene.account
                ),
            ),
        );
    }
    for node in 1..=3 {
        scene.configure(node, &credentials("AKIASTRANGEROFATEST3", "444455556666", ""));
    }
    let nodes = scene.deployment.start();
    let signer = |id: &str| Client {
        credentials: ClientCredentials::new(id, &secret_of(id)),
        ..scene.admin.clone()
    };
    let ec2 = signer("AKIASERVICEOFATEST01");
    let cloudtrail = signer("AKIASERVICEOFATEST02");
    let alice = scene.user("alice");
    let alice_arn = format!("arn:aws:iam::{}:user/alice", scene.account);
    let carol_arn = "arn:aws:iam::444455556666:user/carol";
    let root = signer("AKIASTRANGEROFATEST3");
    root.iam("Action=CreateUser&Version=2010-05-08&UserName=carol");
    let administrator = "arn%3Aaws%3Aiam%3A%3Aaws%3Apolicy%2FAdministratorAccess";
    root.iam(&format!(
        "Action=AttachUserPolicy&Version=2010-05-08&UserName=carol&PolicyArn={administrator}"
    ));

    let managed = scene.key(&json!([{
        "Effect":"Allow","Principal":{"AWS":"*"},
        "Action":["kms:Encrypt","kms:CreateGrant","kms:DescribeKey"],"Resource":"*",
        "Condition":{"StringEquals":{"kms:CallerAccount":scene.account,
            "kms:ViaService":format!("ec2.{REGION}.amazonaws.com")}}
    }]));
    let for_resources = scene.key(&json!([{
        "Effect":"Allow","Principal":{"AWS":[alice_arn,"arn:aws:iam::444455556666:root"]},
        "Action":["kms:CreateGrant","kms:ListGrants"],"Resource":"*",
        "Condition":{"Bool":{"kms:GrantIsForAWSResource":true}}
    }]));
    let of_trail = scene.key(&json!([{
        "Effect":"Allow","Principal":{"Service":"cloudtrail.amazonaws.com"},
        "Action":"kms:GenerateDataKey","Resource":"*",
        "Condition":{"ArnEquals":{"aws:SourceArn":[TRAIL]},
            "StringEquals":{"aws:SourceAccount":"111122223333"},
            "StringLike":{"kms:EncryptionContext:aws:cloudtrail:arn":[
                "arn:aws:cloudtrail:*:111122223333:trail/*"]}}
    }]));

    let encrypt = json!({"KeyId":managed,"Plaintext":"AAAA"});
    let grant =
        |key: &str| json!({"KeyId":key,"GranteePrincipal":alice_arn,"Operations":["Decrypt"]});
    let data_key = |account: &str| {
        let trail = format!("arn:aws:cloudtrail:us-east-1:{account}:trail/x");
        let context = json!({"aws:cloudtrail:arn":trail});
        json!({"KeyId":of_trail,"KeySpec":"AES_256","EncryptionContext":context})
    };
    let for_alice: &[_] = &[(ON_BEHALF_OF, alice_arn.as_str())];
    let source: &[_] = &[(SOURCE_ARN, TRAIL), (SOURCE_ACCOUNT, "111122223333")];
    let other_trail: &[_] =
        &[(SOURCE_ARN, "arn:aws:cloudtrail:eu-central-1:111122223333:trail/other"), source[1]];
    let own = data_key("111122223333");
    let foreign = data_key("444455556666");
    let for_carol: &[_] = &[(ON_BEHALF_OF, carol_arn)];
    let for_root: &[_] = &[(ON_BEHALF_OF, "arn:aws:iam::444455556666:root")];
    let nobody: &[_] = &[(ON_BEHALF_OF, "arn:aws:iam::444455556666:user/nobody")];
    let denied = "AccessDeniedException";
    let unknown = "UnrecognizedClientException";
    for (what, client, operation, request, headers, expected) in [
        ("through the service", &ec2, "Encrypt", &encrypt, for_alice, "allowed"),
        ("directly", &alice, "Encrypt", &encrypt, &[][..], denied),
        ("through another service", &cloudtrail, "Encrypt", &encrypt, for_alice, denied),
        ("the service for itself", &ec2, "Encrypt", &encrypt, &[], denied),
        ("for another account", &ec2, "Encrypt", &encrypt, for_carol, denied),
        ("for a root user", &ec2, "CreateGrant", &grant(&for_resources), for_root, denied),
        (
            "for an account that is not in acts_for_accounts",
            &cloudtrail,
            "CreateGrant",
            &grant(&for_resources),
            for_carol,
            denied,
        ),
        ("a key that the service creates", &ec2, "CreateKey", &json!({}), for_carol, denied),
        ("for an unknown user", &ec2, "Encrypt", &encrypt, nobody, unknown),
        (
            "a grant through the service",
            &ec2,
            "CreateGrant",
            &grant(&managed),
            for_alice,
            "allowed",
        ),
        (
            "an action that is not listed",
            &ec2,
            "DisableKey",
            &json!({"KeyId":managed}),
            for_alice,
            denied,
        ),
        (
            "a grant for a resource",
            &ec2,
            "CreateGrant",
            &grant(&for_resources),
            for_alice,
            "allowed",
        ),
        (
            "a grant for a resource of another account",
            &ec2,
            "CreateGrant",
            &grant(&for_resources),
            for_carol,
            "allowed",
        ),
        ("a grant for oneself", &alice, "CreateGrant", &grant(&for_resources), &[], denied),
        (
            "grants of a resource",
            &cloudtrail,
            "ListGrants",
            &json!({"KeyId":for_resources}),
            for_alice,
            "allowed",
        ),
        ("grants for oneself", &alice, "ListGrants", &json!({"KeyId":for_resources}), &[], denied),
        ("the trail", &cloudtrail, "GenerateDataKey", &own, source, "allowed"),
        ("another trail", &cloudtrail, "GenerateDataKey", &own, other_trail, denied),
        ("no source", &cloudtrail, "GenerateDataKey", &own, &[], denied),
        ("no account of the source", &cloudtrail, "GenerateDataKey", &own, &source[..1], denied),
        (
            "the context of another account",
            &cloudtrail,
            "GenerateDataKey",
            &foreign,
            source,
            denied,
        ),
        ("another service with that source", &ec2, "GenerateDataKey", &own, source, denied),
        ("a user", &alice, "GenerateDataKey", &own, &[], denied),
    ] {
        for node in [1, 2] {
            let client = Client { address: scene.deployment.api(node), ..client.clone() };
            let answer = wait_for(what, || {
                // this node may not have applied the creation of the key or of Alice yet
                let answer = call_with_headers(&client, operation, request, headers);
                let is_behind = answer.code() == "NotFoundException"
                    || (answer.code() == unknown && expected != unknown);
                (!is_behind).then_some(answer)
            });
            assert_eq!(outcome(&answer), expected, "{what}, node {node}: {}", answer.text());
        }
    }
    chains::a_policy_reads_the_services_of_a_request(&scene, &ec2, &alice_arn);
    a_service_gets_no_credentials(&ec2, carol_arn);
    a_service_uses_the_grants_that_it_has(&scene, &cloudtrail, &ec2);
    a_use_by_another_account_is_recorded_in_both(&scene, &signer("AKIASTRANGEROFATEST3"));
    a_dry_run_is_recorded(&scene);
    a_record_has_the_arn_of_its_key(&scene);
    let by_alice = call_with_headers(&alice, "Encrypt", &encrypt, for_alice);
    assert_ne!(
        by_alice.status,
        200,
        "only services may call on behalf of others: {}",
        by_alice.text()
    );

    let records = scene.records(1);
    let of = |operation: &str, service: &str| {
        records.iter().find(|record| {
            member(record, "eventName") == Some(&json!(operation))
                && member(record, "invokedBy") == Some(&json!(service))
        })
    };
    let forwarded = of("Encrypt", "ec2.amazonaws.com").expect("a record of the call for Alice");
    assert_eq!(member(forwarded, "arn"), Some(&json!(alice_arn)), "{forwarded}");
    let own = of("GenerateDataKey", "cloudtrail.amazonaws.com")
        .expect("a record of the service's own call");
    let identity = member(own, "userIdentity").expect("every record has one");
    assert_eq!(identity.get("type"), Some(&json!("AWSService")), "{own}");
    assert!(member(own, "sharedEventID").is_some(), "{own}");
    for node in nodes {
        assert_eq!(node.end(Signal::TERM).code, Some(0));
    }
}

/// AWS KMS Developer Guide, "Grants for AWS services": a service can use a grant, and the grant
/// lists the service.
fn a_service_uses_the_grants_that_it_has(scene: &Scene, service: &Client, other: &Client) {
    let key = scene.key(&json!([]));
    let name = "cloudtrail.amazonaws.com";
    let pairs =
        json!({"aws:dynamodb:tableName":"Services","aws:dynamodb:subscriberId":scene.account});
    let grant = || {
        let constraints = json!({"EncryptionContextSubset":pairs,"SourceArn":TRAIL});
        let operations = ["GenerateDataKey", "Decrypt", "DescribeKey", "RetireGrant"];
        let request = json!({
            "KeyId":key,"GranteeServicePrincipal":name,"RetiringServicePrincipal":name,
            "Constraints":constraints,"Operations":operations
        });
        scene.admin.call("CreateGrant", &request)
    };
    let granted = grant();
    let listed = scene.admin.call("ListGrants", &json!({"KeyId":key}));
    assert_eq!(
        (
            &listed["Grants"][0]["GranteeServicePrincipal"],
            &listed["Grants"][0]["RetiringServicePrincipal"]
        ),
        (&json!(name), &json!(name))
    );
    let tokens = json!([granted["GrantToken"]]);
    let data_key = |context: &Value| {
        json!({
            "KeyId":key,"KeySpec":"AES_256","EncryptionContext":context,"GrantTokens":tokens
        })
    };
    let more = json!({
        "aws:dynamodb:tableName":"Services","aws:dynamodb:subscriberId":scene.account,"more":"x"
    });
    let another =
        json!({"aws:dynamodb:tableName":"Other","aws:dynamodb:subscriberId":scene.account});
    let describe = json!({"KeyId":key,"GrantTokens":tokens});
    let source: &[_] = &[(SOURCE_ARN, TRAIL)];
    let denied = "AccessDeniedException";
    for (what, client, operation, request, headers, expected) in [
        ("within the constraint", service, "GenerateDataKey", data_key(&pairs), source, "allowed"),
        ("with more pairs", service, "GenerateDataKey", data_key(&more), source, "allowed"),
        ("another table", service, "GenerateDataKey", data_key(&another), source, denied),
        ("for another resource", service, "GenerateDataKey", data_key(&pairs), &[], denied),
        ("what has no context", service, "DescribeKey", describe, source, "allowed"),
        ("another service", other, "GenerateDataKey", data_key(&pairs), source, denied),
    ] {
        let answer = call_with_headers(client, operation, &request, headers);
        assert_eq!(outcome(&answer), expected, "{what}: {}", answer.text());
    }
    let retire = json!({"GrantToken":granted["GrantToken"]});
    assert_ne!(call_with_headers(other, "RetireGrant", &retire, source).status, 200);
    assert_eq!(call_with_headers(service, "RetireGrant", &retire, source).status, 200);
    assert_eq!(scene.admin.call("ListGrants", &json!({"KeyId":key}))["Grants"], json!([]));

    let again = grant();
    let use_it =
        || outcome(&call_with_headers(service, "GenerateDataKey", &data_key(&pairs), source));
    assert_eq!(use_it(), "allowed");
    scene.admin.call("RevokeGrant", &json!({"KeyId":key,"GrantId":again["GrantId"]}));
    assert_eq!(use_it(), denied);
}

/// A stolen secret of a service must not be enough to get permanent credentials of the users it
/// acts for.
fn a_service_gets_no_credentials(service: &Client, principal: &str) {
    let on_behalf: &[_] = &[(ON_BEHALF_OF, principal)];
    for (api, form) in [
        ("iam", "Action=CreateAccessKey&Version=2010-05-08&UserName=carol"),
        ("iam", "Action=ListUsers&Version=2010-05-08"),
        ("sts", "Action=GetSessionToken&Version=2011-06-15"),
        (
            "sts",
            "Action=AssumeRole&Version=2011-06-15&RoleArn=arn:aws:iam::444455556666:role/r&\
             RoleSessionName=session",
        ),
    ] {
        let answer = service.query(api, form, on_behalf);
        assert!(
            answer.text().contains("on behalf of another principal"),
            "{form}: {}",
            answer.text()
        );
        assert_eq!(answer.status, 403, "{form}");
    }
    let who = service.query("sts", "Action=GetCallerIdentity&Version=2011-06-15", on_behalf);
    assert!(who.status == 200 && who.text().contains(principal), "{}", who.text());
}

/// AWS KMS Developer Guide, "Examples of AWS KMS log entries": `resources` contains the ARN of the
/// key.
fn a_record_has_the_arn_of_its_key(scene: &Scene) {
    let key = scene.key(&json!([]));
    scene.admin.call("CreateAlias", &json!({"AliasName":"alias/recorded","TargetKeyId":key}));
    let made =
        scene.admin.call("GenerateDataKey", &json!({"KeyId":"alias/recorded","KeySpec":"AES_128"}));
    scene.admin.call("Decrypt", &json!({"CiphertextBlob":made["CiphertextBlob"]}));
    let records = scene.records(1);
    for (operation, named) in
        [("GenerateDataKey", json!("alias/recorded")), ("Decrypt", Value::Null)]
    {
        let of_key = records.iter().find(|record| {
            let resource =
                member(record, "resources").and_then(|resources| resources.get(0)?.get("ARN"));
            member(record, "eventName") == Some(&json!(operation)) && resource == Some(&json!(key))
        });
        let parameters = of_key
            .and_then(|record| member(record, "requestParameters"))
            .unwrap_or_else(|| panic!("no record of {operation} names {key}"));
        assert_eq!(parameters.get("keyId").unwrap_or(&Value::Null), &named, "{operation}");
    }
}

/// AWS KMS Developer Guide, "Testing your permissions": a dry run returns an error, and is recorded
/// as one.
fn a_dry_run_is_recorded(scene: &Scene) {
    let key = scene.key(&json!([]));
    let answer = call_with_headers(
        &scene.admin,
        "Encrypt",
        &json!({"KeyId":key,"Plaintext":"AAAA","DryRun":true}),
        &[],
    );
    assert_eq!(answer.code(), "DryRunOperationException");
    let records = scene.records(1);
    let is_dry_run =
        |record: &&Value| member(record, "errorCode") == Some(&json!("DryRunOperationException"));
    let [record] = records.iter().filter(is_dry_run).collect::<Vec<_>>()[..] else {
        panic!("one record")
    };
    assert_eq!(member(record, "eventName"), Some(&json!("Encrypt")), "{record}");
    assert!(record.to_string().contains(&key), "{record}");
}

/// AWS KMS Developer Guide, "Logging AWS KMS API calls with AWS CloudTrail": each of the two
/// accounts gets a record, and both records have the same shared ID. A denied request is not
/// recorded for the owner of the key.
fn a_use_by_another_account_is_recorded_in_both(scene: &Scene, stranger: &Client) {
    let principal = json!({"AWS":"arn:aws:iam::444455556666:root"});
    let key = scene.key(&json!([
        {"Effect":"Allow","Principal":principal,"Action":"kms:GenerateMac","Resource":"*"},
        {"Effect":"Allow","Principal":principal,
            "Action":"kms:GenerateDataKeyWithoutPlaintext","Resource":"*"}]));
    let request = json!({"KeyId":key,"KeySpec":"AES_256"});
    wait_for("the key", || {
        let answer = call_with_headers(stranger, "GenerateDataKeyWithoutPlaintext", &request, &[]);
        (answer.status == 200).then_some(())
    });
    let mac = json!({"KeyId":key,"Message":"AAAA","MacAlgorithm":"HMAC_SHA_256"});
    assert_eq!(
        call_with_headers(stranger, "GenerateMac", &mac, &[]).code(),
        "InvalidKeyUsageException"
    );
    assert_eq!(
        call_with_headers(stranger, "DescribeKey", &json!({"KeyId":key}), &[]).code(),
        "AccessDeniedException"
    );
    let records = scene.records(1);
    let both = BTreeSet::from([scene.account.as_str(), "444455556666"]);
    for (operation, code, expected) in [
        ("GenerateDataKeyWithoutPlaintext", None, &both),
        ("GenerateMac", Some("InvalidKeyUsageException"), &both),
        ("DescribeKey", Some("AccessDeniedException"), &BTreeSet::from(["444455556666"])),
    ] {
        let of_use: Vec<&Value> = records
            .iter()
            .filter(|record| {
                member(record, "eventName") == Some(&json!(operation))
                    && member(record, "errorCode").and_then(Value::as_str) == code
                    && record.to_string().contains(&key)
            })
            .collect();
        let texts = |name: &str| -> BTreeSet<&str> {
            of_use
                .iter()
                .filter_map(|record| member(record, name).and_then(Value::as_str))
                .collect()
        };
        assert_eq!(
            (of_use.len(), &texts("recipientAccountId")),
            (expected.len(), expected),
            "{operation}: {of_use:?}"
        );
        assert_eq!(
            texts("sharedEventID").len(),
            expected.len() - 1,
            "{operation}: both records have the same ID"
        );
    }
}
