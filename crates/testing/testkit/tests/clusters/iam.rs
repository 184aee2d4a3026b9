//! IAM and STS on every node of a cluster: all nodes answer requests, and each request leaves its
//! audit records, without secrets.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use meridian_aws_protocol::query::{ActionOutput, Form, Members, QueryCode, QueryError, Value};
use meridian_aws_protocol::sigv4::Service;
use meridian_identity::{CallContext, Caller, CallerSource, ClaimedCredentials, CredentialStore};
use meridian_model::shapes::{CreateKeyRequest, GenerateDataKeyRequest, GenerateRandomRequest};
use meridian_model::{AccountId, DataKeySpec, NodeName, Operation, Partition, Region, Response};
use meridian_testkit::Cluster;
use meridian_testkit::signing::{signed_call, signed_form};
use serde_json::Value as Json;

const TRUST: &str = r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow",
    "Principal":{"AWS":"111122223333"},"Action":"sts:AssumeRole"}}"#;
const MAY_ASSUME: &str = r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow",
    "Action":"sts:AssumeRole","Resource":"*"}}"#;

fn account(text: &str) -> AccountId {
    text.parse().expect("12 digits")
}

fn root(account_id: &str) -> Arc<Caller> {
    let caller = Caller::root(Partition::Aws, account(account_id), "AKIAROOTOFTHEACCOUNT");
    Arc::new(Caller { source: CallerSource::Configuration, ..caller })
}

async fn ask(
    cluster: &Cluster,
    node: &NodeName,
    caller: &Arc<Caller>,
    service: Service,
    parameters: &[(&str, &str)],
) -> Result<ActionOutput, QueryError> {
    let version = if service == Service::Iam { "2010-05-08" } else { "2011-06-15" };
    let mut body = format!("Version={version}");
    for (name, value) in parameters {
        let escaped: String =
            value.bytes().map(|byte| format!("%{byte:02X}")).collect::<Vec<_>>().concat();
        body = format!("{body}&{name}={escaped}");
    }
    let form = Form::parse(&[body.as_bytes()]).expect("a form");
    let signed = signed_form(caller, &node.region, &body);
    let context = CallContext { signed: Some(signed), ..context_of(caller) };
    cluster.node(node).services().iam.query(context, service, form).await
}

fn context_of(caller: &Arc<Caller>) -> CallContext {
    CallContext {
        request_id: "00000000-0000-0000-0000-000000000001".to_owned(),
        caller: Arc::clone(caller),
        source_ip: IpAddr::V4(Ipv4Addr::LOCALHOST),
        user_agent: None,
        referer: None,
        host_header: None,
        is_secure: false,
        tls: None,
        endpoint: None,
        signed: None,
        late_grants: Vec::new(),
    }
}

/// Generates a data key with the temporary credentials in `session`, which belong to a role of
/// `owner`. The policy of the KMS key allows every principal.
async fn use_a_key_as(
    cluster: &Cluster,
    node: &NodeName,
    region: &Region,
    owner: &Arc<Caller>,
    session: &Members,
) {
    let service = cluster.node(node).services();
    let everybody = r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow",
        "Principal":{"AWS":"*"},"Action":"kms:*","Resource":"*"}}"#;
    let request =
        CreateKeyRequest { policy: Some(everybody.to_owned()), ..CreateKeyRequest::default() };
    let create = request.into();
    let context =
        CallContext { signed: Some(signed_call(owner, region, &create)), ..context_of(owner) };
    let created = service.kms.call(context, create).await.expect("made");
    let created = Response::decode(Operation::CreateKey, &created).expect("a response");
    let Response::CreateKey(created) = created else { panic!("a response of another operation") };
    let token = secret(session, "SessionToken");
    let claimed = ClaimedCredentials {
        access_key_id: &text(session, "AccessKeyId"),
        session_token: Some(&token),
        region,
    };
    let holder = service.authenticator.lookup(claimed).expect("active").caller;
    let generate = GenerateDataKeyRequest {
        key_id: created.key_metadata.arn,
        key_spec: Some(DataKeySpec::Aes256),
        ..GenerateDataKeyRequest::default()
    };
    service
        .kms
        .call(context_of(&holder), generate.into())
        .await
        .expect("allowed by the key policy");
}

fn member<'a>(members: &'a Members, name: &str) -> &'a Value {
    let found = members.iter().find(|(found, _)| *found == name);
    found.map_or_else(|| panic!("no {name}"), |(_, value)| value)
}

fn nested<'a>(answer: &'a ActionOutput, name: &str) -> &'a Members {
    let Value::Members(members) = member(answer.as_ref().expect("an output"), name) else {
        panic!("{name}")
    };
    members
}

fn secret(members: &Members, name: &str) -> String {
    let Value::Secret(secret) = member(members, name) else { panic!("{name} is not a secret") };
    secret.expose().to_owned()
}

fn text(members: &Members, name: &str) -> String {
    let Value::Text(text) = member(members, name) else { panic!("{name} is not a text") };
    text.clone()
}

async fn start() -> (Cluster, Region, Region) {
    let cluster = Cluster::builder().regions(&["us-east-1", "eu-west-1"]).nodes(3).start().await;
    let home = cluster.regions()[0].clone();
    let other = cluster.regions()[1].clone();
    for region in [&home, &other] {
        cluster
            .await_state(
                region,
                "the home Region of identities and a key for session tokens exist",
                |state| {
                    state.identities().regions().is_some()
                        && state.identities().session_keys().next().is_some()
                },
            )
            .await;
    }
    (cluster, home, other)
}

/// A local cluster verifies signatures on its newest node, and any node then serves the request.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_lags_serves_the_owner_of_a_new_access_key() {
    let (cluster, home, _) = start().await;
    let leader = cluster.await_common_leader(&cluster.running(&home)).await;
    let follower = cluster.running(&home).into_iter().find(|name| *name != leader).expect("three");
    let lag = Duration::from_millis(50);
    cluster.switchboard().delay(&home, &follower, lag, lag);
    let new_caller = async || {
        let create = [("Action", "CreateAccessKey")];
        let created = ask(&cluster, &leader, &root("111122223333"), Service::Iam, &create).await;
        let id = text(nested(&created.expect("created"), "AccessKey"), "AccessKeyId");
        let claimed = ClaimedCredentials { access_key_id: &id, session_token: None, region: &home };
        cluster.node(&leader).services().authenticator.lookup(claimed).expect("active").caller
    };

    let identify = [("Action", "GetCallerIdentity")];
    ask(&cluster, &follower, &new_caller().await, Service::Sts, &identify).await.expect("known");

    let random = GenerateRandomRequest { number_of_bytes: Some(8), ..Default::default() };
    let kms = &cluster.node(&follower).services().kms;
    kms.call(context_of(&new_caller().await), random.into()).await.expect("known");
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_of_the_home_makes_changes_and_sees_them_at_once() {
    let (mut cluster, home, other) = start().await;
    let caller = root("111122223333");
    let names: Vec<String> = (0..6).map(|at| format!("user-{at}")).collect();
    for (at, name) in names.iter().enumerate() {
        let nodes = cluster.running(&home);
        let node = &nodes[at % nodes.len()];
        ask(&cluster, node, &caller, Service::Iam, &[("Action", "CreateUser"), ("UserName", name)])
            .await
            .expect("made");
        let found = ask(
            &cluster,
            node,
            &caller,
            Service::Iam,
            &[("Action", "GetUser"), ("UserName", name)],
        )
        .await;
        assert_eq!(text(nested(&found.expect("found"), "User"), "UserName"), *name);
        if at == 2 {
            let leader = cluster.await_leader(&home).await;
            cluster.kill(&leader).await; // the other nodes continue
            cluster.await_common_leader(&cluster.running(&home)).await;
        }
    }
    let node = &cluster.running(&other)[0];
    let result =
        ask(&cluster, node, &caller, Service::Iam, &[("Action", "CreateUser"), ("UserName", "x")])
            .await;
    let refused = result.expect_err("not the home Region");
    assert_eq!(refused.code, QueryCode::UnsupportedOperation);
    assert!(refused.message.contains("us-east-1"), "{}", refused.message);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_request_leaves_its_records_and_no_secret() {
    let (cluster, home, _) = start().await;
    let guest = root("111122223333");
    let owner = root("444455556666");
    let node = cluster.running(&home)[0].clone();
    let iam = |parameters: Vec<(&'static str, &'static str)>, caller: Arc<Caller>| {
        let cluster = &cluster;
        let node = &node;
        async move { ask(cluster, node, &caller, Service::Iam, &parameters).await }
    };
    iam(vec![("Action", "CreateUser"), ("UserName", "alice")], Arc::clone(&guest))
        .await
        .expect("made");
    let policy = vec![
        ("Action", "PutUserPolicy"),
        ("UserName", "alice"),
        ("PolicyName", "p"),
        ("PolicyDocument", MAY_ASSUME),
    ];
    iam(policy, Arc::clone(&guest)).await.expect("put");
    let created =
        iam(vec![("Action", "CreateAccessKey"), ("UserName", "alice")], Arc::clone(&guest))
            .await
            .expect("made");
    let key = nested(&created, "AccessKey");
    let role =
        vec![("Action", "CreateRole"), ("RoleName", "r"), ("AssumeRolePolicyDocument", TRUST)];
    iam(role, Arc::clone(&owner)).await.expect("made");
    let refused =
        iam(vec![("Action", "GetUser"), ("UserName", "nobody")], Arc::clone(&guest)).await;
    assert_eq!(refused.expect_err("nobody").code, QueryCode::NoSuchEntity);

    let claimed = ClaimedCredentials {
        access_key_id: &text(key, "AccessKeyId"),
        session_token: None,
        region: &home,
    };
    let alice =
        cluster.node(&node).services().authenticator.lookup(claimed).expect("active").caller;
    let role = "arn:aws:iam::444455556666:role/r";
    let assume = [
        ("Action", "AssumeRole"),
        ("RoleArn", role),
        ("RoleSessionName", "me"),
        ("TokenCode", "123456"),
    ];
    let refused =
        ask(&cluster, &node, &alice, Service::Sts, &assume).await.expect_err("no second factors");
    assert_eq!(refused.code, QueryCode::AccessDenied);
    let assumed = ask(&cluster, &node, &alice, Service::Sts, &assume[..3]).await.expect("assumed");
    let session = nested(&assumed, "Credentials");
    use_a_key_as(&cluster, &node, &home, &owner, session).await;

    let records = cluster.audit_records(&home);
    check_records(&records, key, session, role);
    let everything = Json::from(records).to_string();
    for hidden in [
        secret(key, "SecretAccessKey"),
        secret(session, "SecretAccessKey"),
        secret(session, "SessionToken"),
    ] {
        assert!(!everything.contains(&hidden), "the audit trail contains a secret");
    }
    assert!(
        !everything.contains("tokenCode") && !everything.contains("secretAccessKey"),
        "the audit trail contains the name of a secret member"
    );
    cluster.shutdown().await;
}

/// Checks the records of a new access key, of a missing user, of two attempts to assume `role`, and
/// of the use of a key in that session.
fn check_records(records: &[Json], key: &Members, session: &Members, role: &str) {
    let of = |name: &str| {
        records.iter().filter(|record| record["eventName"] == name).collect::<Vec<&Json>>()
    };
    let [created_key] = of("CreateAccessKey")[..] else { panic!("one record") };
    assert_eq!(created_key["eventSource"], "iam.amazonaws.com");
    assert_eq!(created_key["requestParameters"], serde_json::json!({"userName": "alice"}));
    assert_eq!(
        created_key["responseElements"]["accessKey"]["accessKeyId"],
        text(key, "AccessKeyId")
    );
    assert_eq!(
        (&created_key["readOnly"], &created_key["userIdentity"]["type"]),
        (&false.into(), &"Root".into())
    );
    let [missing] = of("GetUser")[..] else { panic!("one record") };
    assert_eq!(missing["errorCode"], "NoSuchEntityException");
    assert_eq!((&missing["readOnly"], &missing["responseElements"]), (&true.into(), &Json::Null));
    // The refused request has one record, the granted one has a record in each account.
    let assumed: Vec<_> =
        of("AssumeRole").iter().map(|record| record["recipientAccountId"].clone()).collect();
    assert_eq!(assumed, ["111122223333", "111122223333", "444455556666"]);
    let [refused, granted, _] = of("AssumeRole")[..] else { panic!("three records") };
    assert_eq!(
        (&refused["errorCode"], &refused["responseElements"]),
        (&"AccessDenied".into(), &Json::Null)
    );
    assert_eq!(granted["resources"][0]["ARN"], role);
    assert_eq!(
        granted["responseElements"]["credentials"]["accessKeyId"],
        text(session, "AccessKeyId")
    );
    assert_eq!(granted["eventSource"], "sts.amazonaws.com");
    let [used] = of("GenerateDataKey")[..] else { panic!("one record") };
    let issuer = &used["userIdentity"]["sessionContext"]["sessionIssuer"];
    assert_eq!((&issuer["type"], &issuer["arn"]), (&"Role".into(), &role.into()), "{used}");
    assert_eq!(
        (&used["resources"][0]["accountId"], &used["errorCode"]),
        (&"444455556666".into(), &Json::Null)
    );
}
