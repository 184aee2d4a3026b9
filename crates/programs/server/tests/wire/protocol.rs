//! Tests of the API protocols: routing, signatures, errors, Regions, STS and IAM.

use std::sync::Arc;

use meridian_model::{ErrorCode, Operation, Timestamp};
use meridian_server::Limits;
use meridian_system::metrics::Reader;
use tokio::io::AsyncWriteExt;

use crate::support::{
    FixedClock, Reply, Server, TestRequest, describe_key, now, read_until_closed, start,
    start_with_clock, sts, to_bytes,
};

#[tokio::test]
async fn an_operation_is_answered_with_its_request_id() {
    let server = start(&["us-east-1"], Limits::default()).await;
    let reply = server.send(&describe_key("alias/a").to_bytes()).await;
    assert_eq!(reply.status, 200);
    let seen = reply.json();
    assert_eq!(reply.header("x-amzn-requestid"), seen["requestId"].as_str());
    assert_eq!(reply.header("content-type"), Some("application/x-amz-json-1.1"));
    assert!(reply.header("date").is_some());
    assert_eq!(seen["arn"], "arn:aws:iam::000000000000:user/administrator");
    assert_eq!((&seen["userAgent"], &seen["host"]), (&"test/1".into(), &"kms.test".into()));
    assert_eq!((&seen["sourceIp"], &seen["tls"]), (&"127.0.0.1".into(), &serde_json::Value::Null));

    let ask = TestRequest { target: Some("TrentService.EnableKey"), ..describe_key("k") };
    let reply = server.send(&ask.to_bytes()).await;
    assert_eq!(
        (reply.status, reply.body.as_str(), reply.header("content-length")),
        (200, "", Some("0"))
    );
}

#[tokio::test]
async fn date_header_uses_the_clock_for_signatures() {
    let clock = Arc::new(FixedClock(Timestamp::from_millis(1_700_000_000_000)));
    let server = start_with_clock(&["us-east-1"], Limits::default(), None, clock).await;
    for request in
        [b"GET /healthz HTTP/1.1\r\nhost: a\r\n\r\n".to_vec(), describe_key("alias/a").to_bytes()]
    {
        assert_eq!(
            server.send(&request).await.header("date"),
            Some("tue, 14 nov 2023 22:13:20 gmt")
        );
    }
}

#[tokio::test]
async fn refusals_carry_code_and_message() {
    let server = start(&["us-east-1"], Limits::default()).await;
    let refusal = server.send(&describe_key("refuse").to_bytes()).await.refusal();
    assert_eq!(refusal, (400, "NotFoundException".into(), "Key 'refuse' does not exist".into()));
    let reply = server.send(&describe_key("refuse silently").to_bytes()).await;
    assert_eq!(reply.json(), serde_json::json!({"__type": "InvalidCiphertextException"}));
    let exposition = server.metrics.encode(Reader::Public);
    let counted = r#"{region="us-east-1",operation="DescribeKey",code="NotFoundException"} 1"#;
    assert!(exposition.contains(counted), "{exposition}");
}

#[tokio::test]
async fn only_known_targets_are_operations() {
    let server = start(&["us-east-1"], Limits::default()).await;
    for target in [
        None,
        Some(""),
        Some("TrentService.Nothing"),
        Some("Other.Encrypt"),
        Some("TrentService.encrypt"),
    ] {
        let ask = TestRequest { target, ..describe_key("k") };
        let expected = (400, "UnknownOperationException".to_owned(), String::new());
        assert_eq!(server.send(&ask.to_bytes()).await.refusal(), expected, "{target:?}");
    }
    for target in [
        "x-amz-target: \u{fc}\u{1f600}",
        "x-amz-target: TrentService.DescribeKey\r\nx-amz-target: TrentService.X",
    ] {
        let raw = format!("POST / HTTP/1.1\r\nhost: a\r\n{target}\r\ncontent-length: 0\r\n\r\n");
        assert_eq!(
            server.send(raw.as_bytes()).await.refusal().1,
            "UnknownOperationException",
            "{target}"
        );
    }
}

#[tokio::test]
async fn requests_without_a_valid_signature_are_refused() {
    let server = start(&["us-east-1"], Limits::default()).await;
    let unsigned = b"POST / HTTP/1.1\r\nhost: a\r\nx-amz-target: TrentService.DescribeKey\r\n\
                     content-length: 2\r\n\r\n{}";
    let refusal = server.send(unsigned).await.refusal();
    assert_eq!((refusal.0, refusal.1.as_str()), (400, "MissingAuthenticationTokenException"));

    let refused = |ask: TestRequest<'static>| {
        let server = &server;
        async move { server.send(&ask.to_bytes()).await.refusal().1 }
    };
    assert_eq!(
        refused(TestRequest { secret: "wrong", ..describe_key("k") }).await,
        "InvalidSignatureException"
    );
    assert_eq!(
        refused(TestRequest { service: "s3", ..describe_key("k") }).await,
        "InvalidSignatureException"
    );
    assert_eq!(
        refused(TestRequest { service: "sts", ..describe_key("k") }).await,
        "InvalidSignatureException"
    );

    let mut tampered = describe_key("key").signed();
    *tampered.body_mut() = tampered.body().replace("key", "kez");
    assert_eq!(server.send(&to_bytes(&tampered)).await.refusal().1, "InvalidSignatureException");
    let stale =
        describe_key("key").signed_at(Timestamp::from_millis(now().as_millis() - 3_600_000));
    assert_eq!(server.send(&to_bytes(&stale)).await.refusal().1, "InvalidSignatureException");
    let mut unknown = describe_key("key").signed();
    let text = unknown.headers()["authorization"]
        .to_str()
        .unwrap()
        .replace("Credential=test/", "Credential=toast/");
    unknown.headers_mut().insert("authorization", text.parse().unwrap());
    assert_eq!(server.send(&to_bytes(&unknown)).await.refusal().1, "UnrecognizedClientException");
    // A node that can't catch up doesn't know whether the access key exists.
    server.test_endpoints[0].ready.store(false, std::sync::atomic::Ordering::Relaxed);
    assert_eq!(server.send(&to_bytes(&unknown)).await.status, 503);
    unknown.headers_mut().insert("authorization", "AWS4-HMAC-SHA256 nonsense".parse().unwrap());
    assert_eq!(server.send(&to_bytes(&unknown)).await.refusal().1, "IncompleteSignatureException");
    assert!(server.test_endpoints[0].refused.lock().is_empty());
}

#[tokio::test]
async fn undecodable_requests_are_recorded_and_refused() {
    let server = start(&["us-east-1"], Limits::default()).await;
    let ask = TestRequest { body: "{\"KeyId\":7}".into(), ..describe_key("") };
    assert_eq!(server.send(&ask.to_bytes()).await.refusal().1, "SerializationException");
    assert_eq!(
        server
            .send(&TestRequest { body: "{}".into(), ..describe_key("") }.to_bytes())
            .await
            .refusal()
            .1,
        "ValidationException"
    );
    let expected = [
        (Operation::DescribeKey, ErrorCode::Serialization),
        (Operation::DescribeKey, ErrorCode::Validation),
    ];
    assert_eq!(*server.test_endpoints[0].refused.lock(), expected);

    let unrecordable = TestRequest { headers: vec![("user-agent", "unrecordable")], ..ask };
    assert_eq!(server.send(&unrecordable.to_bytes()).await.refusal().1, "KMSInternalException");
}

/// Starts with a request that has every kind of error, and corrects one error per step.
#[tokio::test]
async fn errors_are_reported_in_order() {
    let server = start(&["us-east-1"], Limits::default()).await;
    let mut ask = TestRequest {
        target: Some("TrentService.Nothing"),
        secret: "wrong",
        body: "[]".into(),
        ..describe_key("")
    };
    assert_eq!(server.send(&ask.to_bytes()).await.refusal().1, "UnknownOperationException");
    ask.target = Some("TrentService.DescribeKey");
    assert_eq!(server.send(&ask.to_bytes()).await.refusal().1, "InvalidSignatureException");
    ask.secret = "test";
    assert_eq!(server.send(&ask.to_bytes()).await.refusal().1, "SerializationException");
    ask.body = describe_key("refuse").body;
    assert_eq!(server.send(&ask.to_bytes()).await.refusal().1, "NotFoundException");
    ask.body = describe_key("k").body;
    assert_eq!(server.send(&ask.to_bytes()).await.status, 200);
}

#[tokio::test]
async fn requests_go_to_the_region_they_are_signed_for() {
    let gateway = start(&["us-east-1", "eu-west-1"], Limits::default()).await;
    for region in ["us-east-1", "eu-west-1"] {
        let reply = gateway.send(&TestRequest { region, ..describe_key("k") }.to_bytes()).await;
        assert_eq!(reply.json()["region"], region);
    }
    let port = start(&["eu-west-1"], Limits::default()).await;
    for (server, here) in [(&gateway, "us-east-1, eu-west-1"), (&port, "eu-west-1")] {
        let refusal = server
            .send(&TestRequest { region: "us-west-2", ..describe_key("k") }.to_bytes())
            .await
            .refusal();
        assert_eq!((refusal.0, refusal.1.as_str()), (400, "InvalidSignatureException"));
        let expected = format!(
            "Credential should be scoped to a valid region, not 'us-west-2'. Valid regions here: \
             {here}. Others are elsewhere."
        );
        assert_eq!(refusal.2, expected);
    }
    assert_eq!(
        port.send(&describe_key("k").to_bytes()).await.refusal().1,
        "InvalidSignatureException"
    );
}

#[tokio::test]
async fn sts_returns_the_caller_identity() {
    let server = start(&["us-east-1", "eu-west-1"], Limits::default()).await;
    for region in ["us-east-1", "eu-west-1"] {
        let reply =
            server.send(&TestRequest { region, ..sts("GetCallerIdentity") }.to_bytes()).await;
        assert_eq!((reply.status, reply.header("content-type")), (200, Some("text/xml")));
        assert!(
            reply.body.contains("<Arn>arn:aws:iam::000000000000:user/administrator</Arn>"),
            "{}",
            reply.body
        );
        assert!(reply.body.contains(&format!("<Region>{region}</Region>")), "{}", reply.body);
        assert!(reply.body.contains(reply.header("x-amzn-requestid").unwrap()));
    }
    let reply =
        server.send(&TestRequest { secret: "wrong", ..sts("GetCallerIdentity") }.to_bytes()).await;
    assert_eq!(reply.status, 403);
    assert!(reply.body.contains("<Code>SignatureDoesNotMatch</Code>"), "{}", reply.body);
    let unsigned = b"POST / HTTP/1.1\r\nhost: a\r\n\
                     content-type: application/x-www-form-urlencoded\r\n\
                     content-length: 0\r\n\r\n";
    let reply = server.send(unsigned).await;
    assert!(
        reply.status == 403 && reply.body.contains("<Code>MissingAuthenticationToken</Code>"),
        "{reply:?}"
    );
    assert_eq!(server.send(&sts("Nothing").to_bytes()).await.status, 400);
    let iam = TestRequest { service: "iam", secret: "wrong", ..sts("ListUsers") };
    assert!(server.send(&iam.to_bytes()).await.body.contains("xmlns=\"https://iam.amazonaws.com/"));
}

/// Sends a form without a signature.
async fn send_unsigned(server: &Server, body: &str) -> Reply {
    let length = body.len();
    let request = format!(
        "POST / HTTP/1.1\r\nhost: a\r\ncontent-type: application/x-www-form-urlencoded\r\n\
         content-length: {length}\r\n\r\n{body}"
    );
    server.send(request.as_bytes()).await
}

#[tokio::test]
async fn only_requests_with_a_token_of_an_identity_provider_need_no_signature() {
    // The last Region is the home of IAM.
    let server = start(&["eu-west-1", "ap-southeast-1"], Limits::default()).await;
    let token = "Version=2011-06-15&RoleArn=arn:aws:iam::111122223333:role/r\
                 &RoleSessionName=me&WebIdentityToken=alice";
    let reply = send_unsigned(&server, &format!("Action=AssumeRoleWithWebIdentity&{token}")).await;
    assert_eq!(reply.status, 200, "{reply:?}");
    assert!(reply.body.contains("<Arn>provider:client:alice</Arn>"), "{reply:?}");
    assert!(reply.body.contains("<Region>ap-southeast-1</Region>"), "{reply:?}");
    let long = format!("Action=AssumeRoleWithWebIdentity&{token}&Policy={}", "a".repeat(64 << 10));
    for body in [
        "",
        "Action=GetCallerIdentity&Version=2011-06-15",
        &format!("Action=AssumeRole&{token}"),
        &long,
    ] {
        let reply = send_unsigned(&server, body).await;
        assert!(
            reply.status == 403 && reply.body.contains("<Code>MissingAuthenticationToken</Code>"),
            "{reply:?}"
        );
    }
}

#[tokio::test]
async fn clients_that_accept_json_get_it() {
    let server = start(&["us-east-1"], Limits::default()).await;
    let with_accept = |request: Vec<u8>| {
        let text = String::from_utf8(request).unwrap();
        text.replacen("\r\n", "\r\naccept: application/json\r\n", 1).into_bytes()
    };
    let reply = server.send(&with_accept(sts("GetCallerIdentity").to_bytes())).await;
    assert_eq!((reply.status, reply.header("content-type")), (200, Some("application/json")));
    let response = &reply.json()["GetCallerIdentityResponse"];
    assert_eq!(
        response["GetCallerIdentityResult"]["Arn"],
        "arn:aws:iam::000000000000:user/administrator"
    );
    assert_eq!(
        response["ResponseMetadata"]["RequestId"],
        reply.header("x-amzn-requestid").unwrap()
    );
    let reply = server.send(&with_accept(sts("Nothing").to_bytes())).await;
    assert_eq!(reply.status, 400);
    let error = &reply.json()["Error"];
    assert_eq!((&error["Code"], &error["Type"]), (&"InvalidAction".into(), &"Sender".into()));
}

#[tokio::test]
async fn iam_is_served_by_its_home_whatever_region_it_is_signed_for() {
    // The last Region is the home of IAM.
    let server = start(&["eu-west-1", "ap-southeast-1"], Limits::default()).await;
    for region in ["eu-west-1", "ap-southeast-1", "us-east-1", "cn-north-1"] {
        let body = "Action=ListUsers&Version=2010-05-08".to_owned();
        let reply =
            server.send(&TestRequest { region, service: "iam", body, ..sts("") }.to_bytes()).await;
        assert!(
            reply.status == 200 && reply.body.contains("<Region>ap-southeast-1</Region>"),
            "{reply:?}"
        );
    }
    let body = "Action=CreateUser&Version=2010-05-08&UserName=a".to_owned();
    let reply = server
        .send(&TestRequest { region: "us-east-1", service: "iam", body, ..sts("") }.to_bytes())
        .await;
    assert_eq!(reply.status, 409);
    for part in [
        "<Type>Sender</Type>",
        "<Code>EntityAlreadyExists</Code>",
        "<Message>User with name a&amp;b already exists.",
    ] {
        assert!(reply.body.contains(part), "{}", reply.body);
    }
    let elsewhere = TestRequest { region: "us-west-2", service: "iam", ..sts("ListUsers") };
    assert!(
        server
            .send(&elsewhere.to_bytes())
            .await
            .body
            .contains("<Code>SignatureDoesNotMatch</Code>")
    );
    let metrics = server.metrics.encode(Reader::Public);
    for (operation, code) in [
        ("ListUsers", "OK"),
        ("CreateUser", "EntityAlreadyExists"),
        ("Unknown", "SignatureDoesNotMatch"),
    ] {
        assert!(
            metrics.contains(&format!("operation=\"{operation}\",code=\"{code}\"")),
            "{metrics}"
        );
    }
}

#[tokio::test]
async fn only_a_browser_is_told_how_to_open_the_console() {
    const HTML: &str = "accept: text/html,application/xhtml+xml,*/*;q=0.8\r\n";
    let signed = |service: &str| {
        format!(
            "{HTML}authorization: AWS4-HMAC-SHA256 \
             Credential=test/20260101/us-east-1/{service}/aws4_request, SignedHeaders=host, \
             Signature={}\r\n",
            "0".repeat(64)
        )
    };
    let server = start(&["us-east-1"], Limits::default()).await;
    for (request, headers, status, gets_page) in [
        ("GET /", HTML, 405, true),
        ("GET /", "accept: */*\r\n", 405, false),
        ("GET /", &signed("kms"), 405, false),
        ("GET /", &signed("s3"), 400, false),
        ("GET /?Action=GetCallerIdentity&Version=2011-06-15", HTML, 403, false),
        ("GET /healthz", HTML, 200, false),
        ("DELETE /", HTML, 405, false),
    ] {
        let raw = format!("{request} HTTP/1.1\r\nhost: a\r\nconnection: close\r\n{headers}\r\n");
        let mut stream = server.connect().await;
        stream.write_all(raw.as_bytes()).await.unwrap();
        let answer = String::from_utf8(read_until_closed(&mut stream).await).unwrap();
        assert_eq!(answer[9..12].parse(), Ok(status), "{raw}{answer}");
        assert_eq!(answer.contains("meridian console"), gets_page, "{raw}{answer}");
    }
}

#[tokio::test]
async fn other_paths_and_methods_have_their_own_status() {
    let server = start(&["us-east-1", "eu-west-1"], Limits::default()).await;
    let rows = [
        ("GET /healthz", 200),
        ("HEAD /healthz", 200),
        ("GET /metrics", 200),
        ("GET /readyz", 200),
        ("POST /healthz", 405),
        ("GET /", 405),
        ("DELETE /", 405),
        ("GET /etc/passwd", 404),
        ("POST /other", 404),
        ("OPTIONS *", 404),
    ];
    for (request, status) in rows {
        let raw = format!(
            "{request} HTTP/1.1\r\nhost: a\r\nconnection: close\r\ncontent-length: 0\r\n\r\n"
        );
        let mut stream = server.connect().await;
        stream.write_all(raw.as_bytes()).await.unwrap();
        let answer = String::from_utf8(read_until_closed(&mut stream).await).unwrap();
        assert_eq!(answer[9..12].parse(), Ok(status), "{request}: {answer}");
    }
}

#[tokio::test]
async fn readiness_follows_the_nodes() {
    let server = start(&["us-east-1", "eu-west-1"], Limits::default()).await;
    let ask = b"GET /readyz HTTP/1.1\r\nhost: a\r\n\r\n";
    assert_eq!(server.send(ask).await.json()["ready"], true);
    server.test_endpoints[1].ready.store(false, std::sync::atomic::Ordering::Relaxed);
    let reply: Reply = server.send(ask).await;
    assert_eq!(reply.status, 503);
    let region = &reply.json()["regions"][1];
    assert_eq!((&region["region"], &region["ready"]), (&"eu-west-1".into(), &false.into()));
    let expected = serde_json::json!({
        "node": "eu-west-1/1", "ready": false, "sealed": true, "leaderKnown": true, "fresh": true,
        "recording": true, "greeted": true, "superseded": false, "removed": false,
        "leader": false, "identityHome": null, "homeMoves": 0, "homeHandOvers": 0,
        "certificateExpired": false,
    });
    assert_eq!(region["nodes"][0], expected);
}
