//! A client of the API that can also send malformed requests: it sends bytes unchanged, over one
//! connection per request.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::request::Parts;
use meridian_aws_protocol::sigv4::{ClientCredentials, sign};
use meridian_model::{Region, Timestamp};
use serde_json::{Value, json};

/// Longer than the time limit of the service for any request.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Connection settings and credentials of a client.
#[derive(Clone)]
pub struct Client {
    /// Address of the API.
    pub address: SocketAddr,
    /// Region that requests are signed for.
    pub region: Region,
    /// Credentials that requests are signed with.
    pub credentials: ClientCredentials,
}

/// A response of the API.
#[derive(Debug)]
pub struct Answer {
    /// The HTTP status.
    pub status: u16,
    /// The head, in lower case.
    pub head: String,
    /// The body.
    pub body: Vec<u8>,
}

impl Client {
    /// Returns a client for the administrator of a local cluster at `address`.
    pub fn dev(address: SocketAddr, region: &str) -> Self {
        let region = region.parse().expect("a Region");
        Self { address, region, credentials: ClientCredentials::new("test", "test") }
    }

    /// Calls `operation`; returns an error only if the connection fails.
    pub fn try_call(&self, operation: &str, request: &Value) -> io::Result<Answer> {
        let body = request.to_string();
        self.send(&self.signed(operation, body.as_bytes()), body.as_bytes())
    }

    /// Calls `operation`, which must succeed.
    pub fn call(&self, operation: &str, request: &Value) -> Value {
        let answer = self
            .try_call(operation, request)
            .unwrap_or_else(|error| panic!("{operation}: {error}"));
        assert_eq!(answer.status, 200, "{operation} {request}: {}", answer.text());
        if answer.body.is_empty() { Value::Null } else { answer.json() }
    }

    /// Calls `operation` until it succeeds, for a cluster that may still elect its leader.
    pub fn call_until_done(&self, operation: &str, request: &Value) -> Value {
        crate::process::wait_for(operation, || {
            let answer = self.try_call(operation, request).ok()?;
            (answer.status == 200)
                .then(|| if answer.body.is_empty() { Value::Null } else { answer.json() })
        })
    }

    /// Creates a key, and returns its ID.
    pub fn create_key(&self) -> String {
        let created = self.call("CreateKey", &json!({}));
        created["KeyMetadata"]["KeyId"].as_str().expect("a key has an id").to_owned()
    }

    /// Encrypts `text` with `key`; returns the ciphertext in base64. Retries, because a node may
    /// apply the creation of a key later than the node that created it.
    pub fn encrypt(&self, key: &str, text: &str) -> String {
        let request = json!({"KeyId": key, "Plaintext": STANDARD.encode(text)});
        self.call_until_done("Encrypt", &request)["CiphertextBlob"]
            .as_str()
            .expect("a ciphertext")
            .to_owned()
    }

    /// Decrypts a ciphertext of [`Self::encrypt`].
    pub fn decrypt(&self, ciphertext: &str) -> String {
        let answer = self.call("Decrypt", &json!({"CiphertextBlob": ciphertext}));
        let plaintext =
            STANDARD.decode(answer["Plaintext"].as_str().expect("a plaintext")).expect("base64");
        String::from_utf8(plaintext).expect("text")
    }

    /// Sends `form` to IAM, which must accept it; returns the response.
    pub fn iam(&self, form: &str) -> String {
        let answer = self.query("iam", form, &[]);
        assert_eq!(answer.status, 200, "{form}: {}", answer.text());
        answer.text()
    }

    /// Sends a form to `service`, `iam` or `sts`, with additional headers.
    pub fn query(&self, service: &str, form: &str, headers: &[(&str, &str)]) -> Answer {
        let mut request = http::Request::post("/")
            .header("host", self.address.to_string())
            .header("content-type", "application/x-www-form-urlencoded");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let mut parts = request.body(()).expect("a valid request").into_parts().0;
        sign(&mut parts, form.as_bytes(), &self.credentials, &self.region, service, now())
            .expect("can be signed");
        self.send(&parts, form.as_bytes()).expect("an answer")
    }

    /// Returns the head of a request for `operation`, complete and signed.
    pub fn signed(&self, operation: &str, body: &[u8]) -> Parts {
        let mut parts = self.unsigned(operation);
        self.sign(&mut parts, body, now());
        parts
    }

    /// Returns the head of a request for `operation`, without a signature.
    pub fn unsigned(&self, operation: &str) -> Parts {
        let request = http::Request::post("/")
            .header("host", self.address.to_string())
            .header("content-type", "application/x-amz-json-1.1")
            .header("x-amz-target", format!("TrentService.{operation}"));
        request.body(()).expect("a valid request").into_parts().0
    }

    /// Signs `parts` with the time `now`.
    pub fn sign(&self, parts: &mut Parts, body: &[u8], now: Timestamp) {
        sign(parts, body, &self.credentials, &self.region, "kms", now).expect("can be signed");
    }

    /// Sends a request with its content length.
    pub fn send(&self, parts: &Parts, body: &[u8]) -> io::Result<Answer> {
        self.exchange(
            &[head(parts, &format!("content-length: {}\r\n", body.len())).as_slice(), body]
                .concat(),
        )
    }

    /// Sends bytes, and reads the response.
    pub fn exchange(&self, bytes: &[u8]) -> io::Result<Answer> {
        let mut stream = TcpStream::connect_timeout(&self.address, TIMEOUT)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.set_write_timeout(Some(TIMEOUT))?;
        // A server may respond and close the connection before it has read everything.
        let written = stream.write_all(bytes);
        let mut received = Vec::new();
        match stream.read_to_end(&mut received) {
            Err(error) if received.is_empty() => return Err(written.err().unwrap_or(error)),
            _ => {}
        }
        Answer::parse(&received)
            .ok_or_else(|| io::Error::new(io::ErrorKind::UnexpectedEof, "no response"))
    }

    /// Sends bytes, closes the sending direction, and reads the response, if there is one.
    pub fn exchange_half(&self, bytes: &[u8]) -> Option<Answer> {
        let mut stream = self.open(bytes);
        let _ = stream.shutdown(Shutdown::Write); // the server may have closed the connection
        let mut received = Vec::new();
        let _ = stream.read_to_end(&mut received); // the same
        Answer::parse(&received)
    }

    /// Sends bytes, and keeps the connection open.
    pub fn open(&self, bytes: &[u8]) -> TcpStream {
        let mut stream = TcpStream::connect_timeout(&self.address, TIMEOUT).expect("a connection");
        stream.set_read_timeout(Some(TIMEOUT)).expect("not zero");
        stream.set_write_timeout(Some(TIMEOUT)).expect("not zero");
        let _ = stream.write_all(bytes); // the server may close before it has read everything
        stream
    }

    /// Sends `GET path`, without credentials.
    pub fn get(&self, path: &str) -> io::Result<Answer> {
        let text =
            format!("GET {path} HTTP/1.1\r\nhost: {}\r\nconnection: close\r\n\r\n", self.address);
        self.exchange(text.as_bytes())
    }
}

impl Answer {
    fn parse(received: &[u8]) -> Option<Self> {
        let end = received.windows(4).position(|window| window == b"\r\n\r\n")?;
        let head = String::from_utf8_lossy(&received[..end]).to_lowercase();
        let status = head.split(' ').nth(1)?.parse().ok()?;
        let body = &received[end + 4..];
        let length = head
            .lines()
            .find_map(|line| line.strip_prefix("content-length: ")?.parse::<usize>().ok());
        (length.is_none_or(|length| length == body.len())).then(|| Self {
            status,
            head,
            body: body.to_vec(),
        })
    }

    /// Returns the status and the body as text.
    pub fn text(&self) -> String {
        format!("{} {}", self.status, String::from_utf8_lossy(&self.body))
    }

    /// Returns the body as JSON.
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body)
            .unwrap_or_else(|error| panic!("not JSON ({error}): {}", self.text()))
    }

    /// Returns the code of an error, or an empty string.
    pub fn code(&self) -> String {
        let body: Value = serde_json::from_slice(&self.body).unwrap_or_default();
        body["__type"].as_str().unwrap_or_default().to_owned()
    }

    /// Returns whether the response has a request ID, which operators can search for.
    pub fn has_request_id(&self) -> bool {
        self.head.contains("\r\nx-amzn-requestid: ")
    }
}

/// Returns the head of a request as bytes, with `more` header lines.
pub fn head(parts: &Parts, more: &str) -> Vec<u8> {
    let path = parts.uri.path_and_query().map_or("/", http::uri::PathAndQuery::as_str);
    let mut bytes = format!("{} {path} HTTP/1.1\r\n", parts.method).into_bytes();
    for (name, value) in &parts.headers {
        bytes.extend_from_slice(name.as_str().as_bytes());
        bytes.extend_from_slice(b": ");
        bytes.extend_from_slice(value.as_bytes());
        bytes.extend_from_slice(b"\r\n");
    }
    bytes.extend_from_slice(more.as_bytes());
    bytes.extend_from_slice(b"connection: close\r\n\r\n");
    bytes
}

/// Returns the system time.
pub fn now() -> Timestamp {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970");
    Timestamp::from_millis(u64::try_from(since_epoch.as_millis()).expect("this age"))
}
