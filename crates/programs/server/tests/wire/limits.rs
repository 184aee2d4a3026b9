//! Tests of the limits that protect the server from clients. They apply before a request is
//! authenticated.

use std::time::Duration;

use meridian_server::Limits;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::support::{Reply, Server, TestRequest, describe_key, read_until_closed, start};

const SHORT: Duration = Duration::from_millis(200);

fn short_limits() -> Limits {
    Limits {
        head_time_max: SHORT,
        body_time_max: SHORT,
        idle_time_max: SHORT * 2,
        ..Limits::default()
    }
}

/// Checks that the server still serves other clients.
async fn assert_still_serving(server: &Server) {
    assert_eq!(server.send(&describe_key("k").to_bytes()).await.status, 200);
}

fn head_for(length: usize) -> String {
    let mut request = describe_key("k").signed();
    request.headers_mut().insert("content-length", length.into());
    request.body_mut().clear();
    String::from_utf8(crate::support::to_bytes(&request)).unwrap()
}

#[tokio::test]
async fn a_body_of_a_mebibyte_is_read_and_one_more_byte_is_not() {
    let server = start(&["us-east-1"], Limits::default()).await;
    let padded = |length: usize| {
        let start = "{\"KeyId\":\"k\",\"Padding\":\"";
        let end = "\"}";
        let ask = TestRequest {
            body: format!("{start}{}{end}", "x".repeat(length - start.len() - end.len())),
            ..describe_key("")
        };
        ask.to_bytes()
    };
    assert_eq!(server.send(&padded(1 << 20)).await.status, 200);
    let (status, code, _) = server.send(&padded((1 << 20) + 1)).await.refusal();
    assert_eq!((status, code.as_str()), (413, "RequestEntityTooLargeException"));
    assert_still_serving(&server).await;
}

#[tokio::test]
async fn a_body_of_unknown_length_is_bounded_too() {
    let server = start(&["us-east-1"], Limits::default()).await;
    let mut stream = server.connect().await;
    let head = head_for(0).replace("content-length: 0", "transfer-encoding: chunked");
    stream.write_all(head.as_bytes()).await.unwrap();
    let chunk = format!("10000\r\n{}\r\n", "x".repeat(0x10000));
    for _ in 0..17 {
        stream.write_all(chunk.as_bytes()).await.unwrap();
    }
    stream.write_all(b"0\r\n\r\n").await.unwrap();
    assert_eq!(Reply::read(&mut stream).await.unwrap().status, 413);
    assert_still_serving(&server).await;
}

#[tokio::test]
async fn many_large_bodies_wait_for_each_other() {
    let server = start(&["us-east-1"], Limits { large_bodies_max: 1, ..Limits::default() }).await;
    let ask = TestRequest {
        body: format!("{{\"KeyId\":\"k\",\"Padding\":\"{}\"}}", "x".repeat(500_000)),
        ..describe_key("")
    };
    let request = ask.to_bytes();
    let replies = futures::future::join_all((0..8).map(|_| server.send(&request))).await;
    assert!(replies.iter().all(|reply| reply.status == 200));
}

#[tokio::test]
async fn a_truncated_body_is_not_processed() {
    let server = start(&["us-east-1"], Limits::default()).await;
    let mut stream = server.connect().await;
    stream.write_all(head_for(100).as_bytes()).await.unwrap();
    stream.write_all(b"{\"KeyId\":").await.unwrap();
    stream.shutdown().await.unwrap();
    let answer = String::from_utf8(read_until_closed(&mut stream).await).unwrap();
    assert!(answer.is_empty() || answer.contains("SerializationException"), "{answer}");
    assert_still_serving(&server).await;
}

#[tokio::test]
async fn a_slow_body_times_out() {
    let server = start(&["us-east-1"], short_limits()).await;
    let mut stream = server.connect().await;
    stream.write_all(head_for(100).as_bytes()).await.unwrap();
    let (status, code, _) = Reply::read(&mut stream).await.unwrap().refusal();
    assert_eq!((status, code.as_str()), (400, "SerializationException"));
    assert_still_serving(&server).await;
}

#[tokio::test]
async fn a_slow_head_times_out_even_if_bytes_keep_arriving() {
    let server =
        start(&["us-east-1"], Limits { idle_time_max: Duration::from_mins(1), ..short_limits() })
            .await;
    for first in ["P", "PRI", "POST / HTTP/1.1\r\nhost: a\r\n"] {
        let (mut reader, mut writer) = server.connect().await.into_split();
        writer.write_all(first.as_bytes()).await.unwrap();
        let dripping = tokio::spawn(async move {
            let mut pace = tokio::time::interval(SHORT / 10);
            while writer.write_all(b"x").await.is_ok() {
                pace.tick().await;
            }
        });
        let mut rest = Vec::new();
        let ended = tokio::time::timeout(SHORT * 50, reader.read_to_end(&mut rest)).await;
        assert!(ended.is_ok(), "{first:?} is still open");
        dripping.abort();
    }
    assert_still_serving(&server).await;
}

#[tokio::test]
async fn http2_connections_are_bounded_by_the_idle_time() {
    let server = start(&["us-east-1"], short_limits()).await;
    let mut stream = server.connect().await;
    let opened = std::time::Instant::now();
    stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await.unwrap();
    read_until_closed(&mut stream).await;
    assert!(opened.elapsed() > SHORT * 2, "closed after {:?}", opened.elapsed());
}

#[tokio::test]
async fn an_idle_connection_is_closed_and_a_used_one_kept() {
    let server = start(&["us-east-1"], short_limits()).await;
    let idle = [server.connect().await, server.connect().await];
    let mut used = server.connect().await;
    let mut pace = tokio::time::interval(SHORT / 2);
    for _ in 0..8 {
        pace.tick().await;
        used.write_all(&describe_key("k").to_bytes()).await.unwrap();
        assert_eq!(Reply::read(&mut used).await.unwrap().status, 200);
    }
    for mut stream in idle {
        assert!(read_until_closed(&mut stream).await.is_empty());
    }
    assert!(read_until_closed(&mut used).await.is_empty());
}

#[tokio::test]
async fn a_request_that_takes_long_is_not_idle() {
    let server = start(&["us-east-1"], short_limits()).await;
    let mut stream = server.connect().await;
    stream.write_all(&describe_key("wait").to_bytes()).await.unwrap();
    server.test_endpoints[0].started.notified().await;
    tokio::time::sleep(SHORT * 5).await; // longer than the idle time limit
    server.test_endpoints[0].release.notify_one();
    assert_eq!(Reply::read(&mut stream).await.unwrap().status, 200);
}

#[tokio::test]
async fn heads_are_bounded_in_fields_and_bytes() {
    let server = start(&["us-east-1"], Limits::default()).await;
    let many =
        (0..200).map(|number| format!("x-{number}: 1")).collect::<Vec<_>>().join("\r\n") + "\r\n";
    let long = format!("x: {}\r\n", "y".repeat(100 << 10));
    for flood in [many, long] {
        let mut stream = server.connect().await;
        let request = format!("POST / HTTP/1.1\r\nhost: a\r\n{flood}\r\n");
        let _closed_early = stream.write_all(request.as_bytes()).await;
        let answer = read_until_closed(&mut stream).await;
        let refused = answer.is_empty()
            || answer.starts_with(b"HTTP/1.1 431 ")
            || answer.starts_with(b"HTTP/1.1 400 ");
        assert!(refused, "{}", String::from_utf8_lossy(&answer));
    }
    let token = "z".repeat(16 << 10);
    let ask = TestRequest { headers: vec![("x-big", &token)], ..describe_key("k") };
    assert_eq!(server.send(&ask.to_bytes()).await.status, 200);
    assert_still_serving(&server).await;
}

#[tokio::test]
async fn invalid_http_closes_the_connection() {
    let server = start(&["us-east-1"], short_limits()).await;
    for bytes in [
        &b"\x16\x03\x01\x02\x00\x01"[..],
        b"GET\r\n\r\n",
        b"\0\0\0\0\r\n\r\n",
        b"PRI * HTTP/2.0\r\n\r\nXX\r\n\r\n",
    ] {
        let mut stream = server.connect().await;
        stream.write_all(bytes).await.unwrap();
        read_until_closed(&mut stream).await;
    }
    for framing in [
        "content-length: 5\r\ncontent-length: 6",
        "content-length: -1",
        "content-length: 99999999999999999999",
        "transfer-encoding: gzip",
        "content-length: 2\r\ntransfer-encoding: chunked",
    ] {
        let mut stream = server.connect().await;
        let request = format!("POST / HTTP/1.1\r\nhost: a\r\n{framing}\r\n\r\n{{}}");
        stream.write_all(request.as_bytes()).await.unwrap();
        let answer = String::from_utf8(read_until_closed(&mut stream).await).unwrap();
        assert!(!answer.starts_with("HTTP/1.1 2"), "{framing}: {answer}");
    }
    assert_still_serving(&server).await;
}

fn without_eviction() -> Limits {
    Limits { idle_time_min: Duration::MAX, ..Limits::default() }
}

#[tokio::test]
async fn a_connection_that_was_never_used_makes_room_first() {
    let evicting = Limits { idle_time_min: Duration::ZERO, ..Limits::default() };
    for limits in [
        Limits { connections_max: 2, ..evicting.clone() },
        Limits { connections_per_address_max: 2, ..evicting },
    ] {
        let server = start(&["us-east-1"], limits).await;
        let request = describe_key("k").to_bytes();
        let mut used = server.connect().await;
        used.write_all(&request).await.unwrap();
        assert_eq!(Reply::read(&mut used).await.unwrap().status, 200);
        let mut silent = server.connect().await;
        assert_eq!(server.send(&request).await.status, 200);
        assert!(read_until_closed(&mut silent).await.is_empty());
        used.write_all(&request).await.unwrap();
        assert_eq!(Reply::read(&mut used).await.unwrap().status, 200);
    }
}

#[tokio::test]
async fn a_request_without_its_body_makes_room() {
    let limits = Limits {
        connections_max: 1,
        idle_time_min: SHORT,
        body_time_max: Duration::from_hours(1),
        ..Limits::default()
    };
    let server = start(&["us-east-1"], limits).await;
    let request = describe_key("k").to_bytes();
    let mut stalled = server.connect().await;
    stalled.write_all(&request[..request.len() - 1]).await.unwrap();
    let _waiting = server.connect().await;
    assert!(read_until_closed(&mut stalled).await.is_empty());
}

#[tokio::test]
async fn connections_beyond_the_limit_wait() {
    let server = start(&["us-east-1"], Limits { connections_max: 2, ..without_eviction() }).await;
    let mut first = server.connect().await;
    let mut second = server.connect().await;
    for stream in [&mut first, &mut second] {
        stream.write_all(&describe_key("k").to_bytes()).await.unwrap();
        assert_eq!(Reply::read(stream).await.unwrap().status, 200);
    }
    let mut third: TcpStream = server.connect().await;
    third.write_all(&describe_key("k").to_bytes()).await.unwrap();
    let early = tokio::time::timeout(SHORT, third.read_u8()).await;
    assert!(early.is_err(), "three connections were served at once, but the limit is two");
    drop(first);
    assert_eq!(Reply::read(&mut third).await.unwrap().status, 200);
}

#[tokio::test]
async fn incomplete_bodies_take_a_bounded_part_of_memory() {
    let server =
        start(&["us-east-1"], Limits { short_bodies_bytes_max: 1 << 10, ..Limits::default() })
            .await;
    let request = describe_key("k").to_bytes();
    let (begin, end) = request.split_at(request.len() - 1);
    let mut streams = [server.connect().await, server.connect().await];
    for stream in &mut streams {
        stream.write_all(begin).await.unwrap();
    }
    let answers = streams.iter_mut().map(|stream| Box::pin(Reply::read(stream)));
    let (refused, index, others) = futures::future::select_all(answers).await;
    assert_eq!(refused.unwrap().status, 503, "there is memory for only one of them");
    drop(others);
    assert_still_serving(&server).await; // a body that arrives at once needs no reservation
    let taken = &mut streams[1 - index];
    taken.write_all(end).await.unwrap();
    assert_eq!(Reply::read(taken).await.unwrap().status, 200);
}

#[tokio::test]
async fn one_address_does_not_take_all_connections() {
    let server =
        start(&["us-east-1"], Limits { connections_per_address_max: 2, ..without_eviction() })
            .await;
    let mut first = server.connect().await;
    let mut second = server.connect().await;
    for stream in [&mut first, &mut second] {
        stream.write_all(&describe_key("k").to_bytes()).await.unwrap();
        assert_eq!(Reply::read(stream).await.unwrap().status, 200);
    }
    assert!(read_until_closed(&mut server.connect().await).await.is_empty());
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.2:0".parse().unwrap()).unwrap();
    let mut other = socket.connect(server.address).await.unwrap();
    other.write_all(&describe_key("k").to_bytes()).await.unwrap();
    assert_eq!(Reply::read(&mut other).await.unwrap().status, 200);
}
