//! The JSON of every request and response, as released versions send it. Nodes and programs of
//! different versions exchange it, so an existing text must not change.

use meridian_api_types::admin::calls::{
    AddNode, AdmitRegion, ApproveAction, CheckPolicies, GetKeySetStatus, GetNodeStatus, GetStatus,
    ListRegions, ListVpcEndpoints, MoveIdentityHome, Promote, ProtectKey, RecordBackup, Reload,
    RemoveNode, RemoveRegion, RenewSessionKeys, Seal, SetQuorum, Simulate, StartRegion, StopRegion,
    StoreSignedPromotion, TransferLeader, UnprotectKey, Unseal, UnsealAutomatically, UnsealShare,
};
use meridian_api_types::admin::{
    AdminCall, AdminRequest, Administration, Operator, Passphrase, PromotedKeys, Refusal, Request,
    Response, SignedRole, SignedRoles, Simulation,
};
use meridian_model::Region;
use serde::Serialize;
use serde::de::DeserializeOwned;

fn region() -> Region {
    "us-east-1".parse().unwrap()
}

/// Removes the line breaks and the indentation of a literal.
fn one_line(json: &str) -> String {
    json.lines().map(str::trim_start).collect()
}

/// Checks that `value` is written as `json`, and that `json` is read without loss.
#[track_caller]
fn assert_json<T: Serialize + DeserializeOwned>(value: &T, json: &str) {
    assert_eq!(serde_json::to_string(value).unwrap(), one_line(json));
    let read: T = serde_json::from_str(json).unwrap();
    assert_eq!(serde_json::to_string(&read).unwrap(), one_line(json));
}

/// Checks the JSON of a call, and that a node's `variant` writes what the call reads.
#[track_caller]
fn check<C: AdminCall>(
    call: C,
    request: &str,
    variant: fn(C::Response) -> Response,
    response: &str,
) {
    assert_json(&call.into_request(), request);
    let written = variant(serde_json::from_str(response).unwrap()).into_json().unwrap();
    assert_eq!(String::from_utf8(written).unwrap(), one_line(response));
}

#[track_caller]
fn check_message(call: impl AdminCall<Response = String>, request: &str) {
    check(call, request, Response::Message, r#""Done.""#);
}

#[track_caller]
fn check_done(call: impl AdminCall<Response = ()>, request: &str) {
    check(call, request, |()| Response::Done, "null");
}

#[test]
fn envelopes() {
    let ask = |region| AdminRequest { region, request: Request::Seal };
    assert_json(&ask(None), r#"{"region":null,"request":"seal"}"#);
    assert_json(&ask(Some(region())), r#"{"region":"us-east-1","request":"seal"}"#);
    assert_json(&Refusal::invalid("No."), r#"{"code":"ValidationException","message":"No."}"#);
    let operator = Operator { name: "operator/admin".into(), source: "192.0.2.1".parse().ok() };
    assert_json(
        &(operator, Administration::RemoveNode { node: 2 }),
        r#"[{"name":"operator/admin","source":"192.0.2.1"},{"removeNode":{"node":2}}]"#,
    );
    let of_newer_leader = br#"{"leader":2,"unknown":1.50}"#.to_vec();
    assert_eq!(Response::Forwarded(of_newer_leader.clone()).into_json().unwrap(), of_newer_leader);
}

#[test]
fn requests_to_a_process() {
    let passphrase = || Passphrase::parse("twelve chars".to_owned()).unwrap();
    check_message(Unseal(passphrase()), r#"{"unseal":"twelve chars"}"#);
    check_message(UnsealShare(passphrase()), r#"{"unsealShare":"twelve chars"}"#);
    check_message(UnsealAutomatically, r#""unsealAutomatically""#);
    check_message(Seal, r#""seal""#);
    check_message(Reload, r#""reload""#);
    check_message(StopRegion, r#""stopRegion""#);
    check_message(StartRegion, r#""startRegion""#);
    check(ListRegions, r#""regions""#, Response::Regions, r#"["eu-west-1","us-east-1"]"#);
    check(
        ListVpcEndpoints,
        r#""vpcEndpoints""#,
        Response::VpcEndpoints,
        r#"[{"policy":null,"vpcEndpointId":"vpce-1","vpcId":"vpc-1"}]"#,
    );
    check(
        GetNodeStatus,
        r#""node""#,
        Response::Node,
        r#"{"certificates":[{"certificate":"ca","expiresAtMs":5,"file":"/etc/ca.pem"}],
            "isAuditWritable":true,"isReady":true,"isSealed":false,"node":1,
            "unlockedSecretBytes":0,"version":"0.2.0"}"#,
    );
    assert_json(&Request::Backup { with_root_key: true }, r#"{"backup":{"withRootKey":true}}"#);
}

#[test]
fn status_of_a_region() {
    check(
        GetStatus,
        r#"{"region":{"status":{"keySet":null}}}"#,
        |status| Response::Status(Box::new(status)),
        r#"{"region":"eu-west-1","answeredBy":1,"leader":1,"term":1,"identityHome":"us-east-1",
            "deletionsHeldUntilMs":9,"keys":1,
            "nodes":[{"node":1,"address":"127.0.0.1:37123","isVoter":true,"behind":0,
                "lastContactMs":0,"clockAheadMs":-1,
                "report":{"version":"0.2.0","format":10,"isSealed":false,"catchingUp":null,
                    "diskFreeBytes":799,"diskTotalBytes":2705,"isShortOfDisk":false,
                    "hasDiverged":false,"certificateExpiresAtMs":null}},
                {"node":2,"address":"127.0.0.1:37124","isVoter":false,"behind":null,
                "lastContactMs":null,"clockAheadMs":null}],
            "links":[{"peer":"us-east-1","outbox":0,"waitingSinceMs":null,
                "outgoing":{"connected":true,"problem":null,"peerLeader":1,"lastAcked":2,
                    "inFlight":0,"roundTripMs":0.282},
                "incoming":{"connected":true,"problem":null,"peerLeader":1,"lastApplied":10,
                    "completeAsOfMs":1798231365553,
                    "lag":{"samples":15,"meanMs":19.067,"p50Ms":23.0,"p99Ms":44.0},
                    "refused":{},"duplicates":0},
                "health":{"compared":0,"differingKeys":0,"differingIdentities":0,
                    "lastDifferedAtMs":null,"trims":0}}],
            "pendingPrimaries":{"count":1,"first":[{"keyId":"mrk-1","to":"us-east-1","epoch":2}]},
            "pendingRotations":{"count":1,"first":[
                {"keyId":"mrk-1","keyMaterialId":"59","waitingFor":["us-east-1"]}]},
            "reservedReplicas":{"count":1,"first":[{"keyId":"mrk-1","region":"us-west-2"}]},
            "replicasOf":{"us-east-1":1},
            "lostChanges":{"count":1,"first":[{"number":1,"keyId":"mrk-1",
                "account":"111122223333","epoch":1,"what":"a rotation","atMs":3}]},
            "lostIdentities":{"count":1,"first":[{"number":1,"identity":"AKIA1",
                "account":"111122223333","what":"a new key","atMs":4}]},
            "format":10,
            "recovery":{"lastBackupAtMs":null,"lastBackupBy":null,"restoredUntilMs":null,
                "ticket":null,"awaited":[]},
            "quorum":{"size":2,
                "requests":{"count":1,"first":[{"action":"an action","approvedBy":["admin"]}]},
                "protectedKeys":{"count":1,"first":["mrk-1"]}},
            "risks":["the Region has no backup"]}"#,
    );
}

#[test]
fn status_of_a_key_set() {
    check(
        GetKeySetStatus { key_id: "mrk-1".into() },
        r#"{"region":{"status":{"keySet":"mrk-1"}}}"#,
        |status| Response::KeySet(Box::new(status)),
        r#"{"region":"eu-west-1","keyId":"mrk-1","keyState":"Enabled","role":"REPLICA",
            "primary":"us-east-1","epoch":1,"generation":0,"membershipVersion":3,
            "replicas":{"eu-west-1":"Created"},"currentKeyMaterialId":"59",
            "missingKeyMaterialIds":[],"pendingRotation":null,
            "lag":[{"peer":"us-east-1","connected":true,"unacknowledged":0,"sinceMs":null}]}"#,
    );
}

#[test]
fn policies() {
    check(
        CheckPolicies,
        r#"{"region":"checkPolicies"}"#,
        Response::PolicyCheck,
        r#"{"checked":1,"refused":1,"listed":[{"resource":"arn","name":null,"problem":"empty"}]}"#,
    );
    let simulation = Simulation {
        principal: "arn".into(),
        action: "kms:Decrypt".into(),
        ..Simulation::default()
    };
    check(
        Simulate(simulation),
        r#"{"region":{"simulate":{"principal":"arn","action":"kms:Decrypt","key":null,"alias":null,
            "grant":null,"endpointPolicy":null,"context":{}}}}"#,
        Response::Simulated,
        r#"{"allowed":true,"decisions":[{"resource":"arn","allowed":true,"message":null,
            "statements":[{"policy":"key policy","statement":1,"sid":null,"effect":"Allow",
                "applies":true,"reason":"allows"}],
            "grants":[{"grantId":"00","name":null,"applies":true,"reason":"allows"}]}],
            "elsewhere":null}"#,
    );
}

#[test]
fn promotions() {
    check(
        Promote { keys: PromotedKeys::All, after: None, dry_run: true },
        r#"{"region":{"promote":{"keys":"all","after":null,"dryRun":true}}}"#,
        Response::Promoted,
        r#"{"keys":[{"keyId":"mrk-1","former":"us-east-1","epoch":null,"refused":null,
            "generation":1}],"next":null,"signing":{"clusterId":"e4","identityHomeGeneration":1}}"#,
    );
    check(
        Promote { keys: PromotedKeys::From(region()), after: Some("mrk-0".into()), dry_run: false },
        r#"{"region":{"promote":{"keys":{"from":"us-east-1"},"after":"mrk-0","dryRun":false}}}"#,
        Response::Promoted,
        r#"{"keys":[{"keyId":"mrk-1","former":"us-east-1","epoch":4294967296,"refused":null}],
            "next":"mrk-1"}"#,
    );
    assert_json(&PromotedKeys::Sets(vec!["mrk-1".into()]), r#"{"sets":["mrk-1"]}"#);
    let roles = vec![SignedRole { key_id: None, generation: 1, signature: "AQ==".into() }];
    check(
        StoreSignedPromotion(SignedRoles { certificate: "Ag==".into(), signed_at_ms: 7, roles }),
        r#"{"region":{"approve":{"certificate":"Ag==","signedAtMs":7,
            "roles":[{"keyId":null,"generation":1,"signature":"AQ=="}]}}}"#,
        Response::StoredSignatures,
        "1",
    );
    check(
        MoveIdentityHome,
        r#"{"region":"moveIdentityHome"}"#,
        Response::IdentityHome,
        r#"{"home":"eu-west-1"}"#,
    );
    check(
        RemoveRegion { lost: region() },
        r#"{"region":{"removeRegion":{"lost":"us-east-1"}}}"#,
        Response::Removal,
        r#"{"changed":0,"remaining":false,"orphans":0}"#,
    );
}

#[test]
fn members() {
    check(
        TransferLeader { to: Some(1) },
        r#"{"region":{"transferLeader":{"to":1}}}"#,
        Response::Leader,
        r#"{"leader":1}"#,
    );
    for response in [r#"{"unreachable":"refused"}"#, r#""catchingUp""#, r#""voter""#] {
        let request = r#"{"region":{"addNode":{"node":4,"address":"d:7601"}}}"#;
        check(AddNode { node: 4, address: "d:7601".into() }, request, Response::Joining, response);
    }
    check_done(RemoveNode { node: 4 }, r#"{"region":{"removeNode":{"node":4}}}"#);
}

#[test]
fn recovery() {
    check(
        RenewSessionKeys,
        r#"{"region":"renewSessionKeys"}"#,
        Response::SessionKeys,
        r#"{"sessionKey":"a0"}"#,
    );
    check_done(
        RecordBackup { at_ms: 5, node: 1 },
        r#"{"region":{"recordBackup":{"atMs":5,"node":1}}}"#,
    );
    check_done(
        AdmitRegion { restored: region(), ticket: "t".into(), home_sent: None, proof: None },
        r#"{"region":{"admitRegion":{"restored":"us-east-1","ticket":"t"}}}"#,
    );
}

#[test]
fn approvals() {
    let signed = r#"{"action":"an action","region":"us-east-1","untilMs":9,"certificate":"01",
        "signature":"02"}"#;
    check_done(
        ApproveAction(serde_json::from_str(signed).unwrap()),
        &format!(r#"{{"region":{{"approveAction":{signed}}}}}"#),
    );
    check_done(SetQuorum { size: 2 }, r#"{"region":{"setQuorum":2}}"#);
    check_done(ProtectKey { key_id: "mrk-1".into() }, r#"{"region":{"protectKey":"mrk-1"}}"#);
    check_done(UnprotectKey { key_id: "mrk-1".into() }, r#"{"region":{"unprotectKey":"mrk-1"}}"#);
}
