//! Tests of header names, of requests from browsers, and of the ways to send a body.

use http::Request;
use meridian_server::{AllowedPages, Limits};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::support::{
    Reply, Server, TestRequest, describe_key, read_until_closed, start, start_for_pages, sts,
    to_bytes,
};

const EXPOSED: &str = "x-amzn-requestid,x-amzn-errortype,x-amzn-errormessage,date";

/// Sends a request and returns the names of the headers in the response, as they were sent.
async fn header_names(server: &Server, mut request: Request<String>) -> Vec<String> {
    request.headers_mut().insert("connection", "close".parse().unwrap());
    let mut stream = server.connect().await;
    stream.write_all(&to_bytes(&request)).await.unwrap();
    let answer = String::from_utf8(read_until_closed(&mut stream).await).unwrap();
    let head = answer.split("\r\n\r\n").next().unwrap();
    let mut names: Vec<_> =
        head.lines().skip(1).map(|line| line.split(':').next().unwrap().to_owned()).collect();
    names.sort();
    names
}

#[tokio::test]
async fn header_names_are_written_as_aws_writes_them() {
    let server = start(&["us-east-1"], Limits::default()).await;
    let expected = [
        "Cache-Control",
        "Connection",
        "Content-Length",
        "Content-Type",
        "Date",
        "x-amzn-RequestId",
    ];
    let wrong = TestRequest { secret: "wrong", ..describe_key("k") };
    for request in [describe_key("k"), describe_key("refuse"), wrong, sts("GetCallerIdentity")] {
        assert_eq!(header_names(&server, request.signed()).await, expected);
    }
    let mut from_page = describe_key("k").signed();
    from_page.headers_mut().insert("origin", "https://example.com".parse().unwrap());
    let names = header_names(&server, from_page).await;
    assert_eq!(names[..2], ["Access-Control-Allow-Origin", "Access-Control-Expose-Headers"]);
}

/// Returns the question of a browser whether a page of `origin` may send a signed request.
fn preflight(origin: &str, method: &str) -> Vec<u8> {
    format!(
        "OPTIONS / HTTP/1.1\r\nHost: kms.test\r\nOrigin: {origin}\r\n\
         Access-Control-Request-Method: {method}\r\n\
         Access-Control-Request-Headers: authorization,x-amz-date,x-amz-target\r\n\r\n"
    )
    .into_bytes()
}

#[tokio::test]
async fn pages_may_send_requests_and_read_every_answer() {
    let server = start(&["us-east-1"], Limits::default()).await;
    for method in ["POST", "GET"] {
        let reply = server.send(&preflight("https://example.com", method)).await;
        let allowed = |name: &str| reply.header(&format!("access-control-{name}"));
        assert_eq!((reply.status, reply.header("content-length")), (200, Some("0")));
        assert_eq!(reply.header("x-amzn-requestid").map(str::len), Some(36));
        assert_eq!(allowed("allow-origin"), Some("*"));
        assert_eq!(allowed("allow-methods"), Some(&*method.to_lowercase()));
        assert_eq!(allowed("allow-headers"), Some("authorization,x-amz-date,x-amz-target"));
        assert_eq!(
            (allowed("expose-headers"), allowed("max-age")),
            (Some(EXPOSED), Some("172800"))
        );
        assert_eq!(allowed("allow-credentials"), None);
    }
    let wrong = TestRequest { secret: "wrong", ..describe_key("k") };
    let too_long = TestRequest { body: " ".repeat((1 << 20) + 1), ..describe_key("") };
    for (request, status) in [
        (describe_key("k"), 200),
        (describe_key("refuse"), 400),
        (describe_key("panic"), 500),
        (wrong, 400),
        (too_long, 413),
        (sts("GetCallerIdentity"), 200),
        (sts("Nothing"), 400),
    ] {
        let mut request = request.signed();
        assert_eq!(
            server.send(&to_bytes(&request)).await.header("access-control-allow-origin"),
            None
        );
        request.headers_mut().insert("origin", "null".parse().unwrap());
        let reply = server.send(&to_bytes(&request)).await;
        assert_eq!(reply.status, status);
        assert_eq!(reply.header("access-control-allow-origin"), Some("*"));
        assert_eq!(reply.header("access-control-expose-headers"), Some(EXPOSED));
    }
}

#[tokio::test]
async fn only_the_api_is_open_to_pages() {
    let server = start(&["us-east-1"], Limits::default()).await;
    for path in ["/metrics", "/readyz", "/healthz", "/other"] {
        for method in ["GET", "OPTIONS"] {
            let request = format!(
                "{method} {path} HTTP/1.1\r\nhost: a\r\norigin: https://example.com\r\n\
                 access-control-request-method: GET\r\n\r\n"
            );
            let reply = server.send(request.as_bytes()).await;
            assert!(!reply.head.contains("access-control"), "{}", reply.head);
        }
    }
    let no_question = b"OPTIONS / HTTP/1.1\r\nhost: a\r\n\r\n";
    assert_eq!(server.send(no_question).await.status, 405);
}

#[tokio::test]
async fn public_access_keys_are_only_for_local_pages() {
    let server = start_for_pages(AllowedPages::Local).await;
    for (origin, status, allowed) in
        [("http://localhost:3000", 200, Some("*")), ("https://example.com", 403, None)]
    {
        let reply = server.send(&preflight(origin, "POST")).await;
        assert_eq!((reply.status, reply.header("access-control-allow-origin")), (status, allowed));
        let mut request = describe_key("k").signed();
        request.headers_mut().insert("origin", origin.parse().unwrap());
        let reply = server.send(&to_bytes(&request)).await;
        assert_eq!((reply.status, reply.header("access-control-allow-origin")), (status, allowed));
    }
}

#[tokio::test]
async fn a_client_may_wait_before_it_sends_the_body() {
    let server = start(&["us-east-1"], Limits::default()).await;
    let mut request = describe_key("k").signed();
    request.headers_mut().insert("expect", "100-continue".parse().unwrap());
    let body = std::mem::take(request.body_mut());
    let mut stream = server.connect().await;
    stream.write_all(&to_bytes(&request)).await.unwrap();
    let mut interim = [0; 25];
    stream.read_exact(&mut interim).await.unwrap();
    assert_eq!(&interim, b"HTTP/1.1 100 Continue\r\n\r\n");
    stream.write_all(body.as_bytes()).await.unwrap();
    assert_eq!(Reply::read(&mut stream).await.unwrap().json()["keyId"], "k");
}

#[tokio::test]
async fn a_body_may_arrive_in_chunks() {
    let server = start(&["us-east-1"], Limits::default()).await;
    let mut request = describe_key("k").signed();
    request.headers_mut().remove("content-length");
    request.headers_mut().insert("transfer-encoding", "chunked".parse().unwrap());
    let body = std::mem::take(request.body_mut());
    let (first, second) = body.split_at(4);
    let chunk = |text: &str| format!("{:x}\r\n{text}\r\n", text.len());
    *request.body_mut() = format!("{}{}0\r\n\r\n", chunk(first), chunk(second));
    assert_eq!(server.send(&to_bytes(&request)).await.json()["keyId"], "k");
}
