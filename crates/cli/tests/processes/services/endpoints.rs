//! Private endpoints, as nodes have them in their configuration.

use super::*;

/// AWS KMS Developer Guide, "Connect to AWS KMS through a VPC endpoint".
#[test]
fn private_endpoints_bound_what_passes_and_are_seen_by_policies_and_records() {
    let temp = tempfile::tempdir().expect("a temporary folder");
    let scene = Scene::init(temp.path());
    let ports = free_ports(2);
    let [open, bounded] = [ports, ports + 1].map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
    let policy = json!({"Version":"2012-10-17","Statement":[{
        "Effect":"Allow","Principal":"*","Action":["kms:Encrypt","kms:DisableKey"],"Resource":"*"
    }]});
    fs::write(scene.deployment.node_folder(1).join("endpoint-policy.json"), policy.to_string())
        .expect("writable");
    scene.configure(
        1,
        &format!(
            "\n[[vpc_endpoints]]\nvpc_endpoint_id = \"vpce-1234abcdf5678c90a\"\n\
             vpc_id = \"vpc-12345678\"\nlisten = \"{open}\"\n\
             \n[[vpc_endpoints]]\nvpc_endpoint_id = \"vpce-0fe1dcba\"\n\
             vpc_id = \"vpc-2b2b2b2b\"\nlisten = \"{bounded}\"\n\
             policy_file = \"endpoint-policy.json\"\n"
        ),
    );
    let nodes = scene.deployment.start();
    let alice = scene.user("alice");
    let through = |client: &Client, address: SocketAddr| Client { address, ..client.clone() };
    let by_endpoint = scene.key(&json!([
        {"Effect":"Deny","Principal":"*","Action":["kms:Encrypt","kms:Decrypt"],"Resource":"*",
            "Condition":{"StringNotEquals":{"aws:sourceVpce":"vpce-1234abcdf5678c90a"}}}]));
    let by_network = scene.key(&json!([
        {"Effect":"Deny","Principal":"*","Action":"kms:Encrypt","Resource":"*",
            "Condition":{"StringNotEquals":{"aws:sourceVpc":"vpc-2b2b2b2b"}}}]));
    let by_address = scene.key(&json!([
        {"Effect":"Deny","Principal":"*","Action":"kms:Encrypt","Resource":"*",
            "Condition":{"Null":{"aws:SourceIp":"true"}}}]));
    let direct = scene.admin.clone();
    let open_admin = through(&scene.admin, open);
    let bounded_admin = through(&scene.admin, bounded);
    let encrypt = |key: &str| json!({"KeyId":key,"Plaintext":"AAAA"});
    let key_id = |key: &str| json!({"KeyId":key});
    let denied = "AccessDeniedException";
    for (what, client, operation, request, expected) in [
        ("the endpoint of the policy", &open_admin, "Encrypt", encrypt(&by_endpoint), "allowed"),
        ("another endpoint", &bounded_admin, "Encrypt", encrypt(&by_endpoint), denied),
        ("no endpoint", &direct, "Encrypt", encrypt(&by_endpoint), denied),
        ("what the policy does not deny", &direct, "DescribeKey", key_id(&by_endpoint), "allowed"),
        ("the network of the policy", &bounded_admin, "Encrypt", encrypt(&by_network), "allowed"),
        ("another network", &open_admin, "Encrypt", encrypt(&by_network), denied),
        ("no network", &direct, "Encrypt", encrypt(&by_network), denied),
        ("an address", &direct, "Encrypt", encrypt(&by_address), "allowed"),
        ("no address behind an endpoint", &open_admin, "Encrypt", encrypt(&by_address), denied),
        (
            "an endpoint without a policy",
            &open_admin,
            "GetKeyPolicy",
            key_id(&by_network),
            "allowed",
        ),
        (
            "what the endpoint allows to no caller",
            &bounded_admin,
            "GetKeyPolicy",
            key_id(&by_network),
            denied,
        ),
        ("a list operation", &bounded_admin, "ListKeys", json!({}), denied),
        (
            "an endpoint grants no permission",
            &through(&alice, bounded),
            "DisableKey",
            key_id(&by_network),
            denied,
        ),
    ] {
        let answer = wait_for(what, || {
            let answer = call_with_headers(client, operation, &request, &[]);
            (answer.code() != "NotFoundException" && answer.status < 500).then_some(answer)
        });
        assert_eq!(outcome(&answer), expected, "{what}: {}", answer.text());
    }
    // Private endpoints also accept `aws kms list-keys --endpoint-url` and the standard host name
    // of AWS.
    assert_eq!(open_admin.call("ListKeys", &json!({}))["Keys"].as_array().map(Vec::len), Some(3));
    let usual_host = format!("kms.{REGION}.amazonaws.com");
    assert_eq!(
        call_with_headers(&open_admin, "ListKeys", &json!({}), &[("host", &usual_host)]).status,
        200
    );

    let admin_socket = socket(&scene.deployment.data(1));
    let shown = json_of(&["config", "vpc-endpoints", "--json", "--socket", &admin_socket]);
    let ids = ["vpce-1234abcdf5678c90a", "vpce-0fe1dcba"];
    assert_eq!([0, 1].map(|at| shown[at]["vpcEndpointId"].as_str().unwrap_or_default()), ids);
    assert_eq!(
        (&shown[0]["policy"], &shown[1]["policy"]),
        (&Value::Null, &policy.to_string().into()),
        "the policy is shown unchanged"
    );

    each_record_names_its_endpoint(&scene.records(1));
    for node in nodes {
        assert_eq!(node.end(Signal::TERM).code, Some(0));
    }
}

fn each_record_names_its_endpoint(records: &[Value]) {
    let at = |operation: &str| -> Vec<Option<&Value>> {
        let of_operation =
            records.iter().filter(|record| member(record, "eventName") == Some(&json!(operation)));
        of_operation.map(|record| member(record, "vpcEndpointId")).collect()
    };
    let encrypted = at("Encrypt");
    assert!(encrypted.contains(&Some(&json!("vpce-1234abcdf5678c90a"))), "{encrypted:?}");
    assert!(encrypted.contains(&Some(&json!("vpce-0fe1dcba"))), "{encrypted:?}");
    assert!(encrypted.contains(&None), "requests without an endpoint: {encrypted:?}");
    assert_eq!(
        at("GetKeyPolicy"),
        [Some(&json!("vpce-1234abcdf5678c90a"))],
        "a request that only the endpoint denied is not recorded"
    );
}
