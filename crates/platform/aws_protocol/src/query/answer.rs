//! Responses of the query protocol: a tree of named values, and its forms in XML and JSON.
//!
//! The response elements of an audit record are made from the same tree, without the values of the
//! kind [`Value::Secret`].

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt::{self, Write as _};

use meridian_model::Timestamp;
use meridian_system::time_text::iso_seconds;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::ser::SerializeMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use zeroize::Zeroizing;

use crate::query::namespace;
use crate::sigv4::Service;

/// The format of a response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Format {
    /// XML, which SDKs use.
    #[default]
    Xml,
    /// JSON, for clients that ask for it.
    Json,
}

impl Format {
    /// Returns the format for a client with this `Accept` header. The first known type decides.
    #[must_use]
    pub fn accepted_by(accept: &str) -> Self {
        let types = accept.split(',').map(|range| range.split(';').next().unwrap_or("").trim());
        let known = types.filter_map(|name| match name.to_ascii_lowercase().as_str() {
            "application/json" => Some(Self::Json),
            "text/xml" | "application/xml" => Some(Self::Xml),
            _ => None,
        });
        known.into_iter().next().unwrap_or_default()
    }

    /// The value of the header `Content-Type`.
    #[must_use]
    pub const fn content_type(self) -> &'static str {
        match self {
            Self::Xml => "text/xml",
            Self::Json => "application/json",
        }
    }
}

/// A complete HTTP response.
#[derive(Clone, PartialEq, Eq)]
pub struct QueryResponse {
    /// The HTTP status.
    pub status: u16,
    /// The format of the body.
    pub format: Format,
    /// The body. May contain a secret access key.
    pub body: String,
}

impl fmt::Debug for QueryResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "QueryAnswer({}, {} bytes)", self.status, self.body.len())
    }
}

/// The output of an action; `None` for actions that have no output.
pub type ActionOutput = Option<Members>;

/// Named values, in the order in which they are sent.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Members(Vec<(Cow<'static, str>, Value)>);

/// One value of a response.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Value {
    /// A text.
    Text(String),
    /// A policy document, which IAM sends percent-encoded (RFC 3986).
    Document(String),
    /// A secret. Only the client may receive it.
    Secret(SecretText),
    /// `true` or `false`.
    Flag(bool),
    /// A whole number.
    Number(u64),
    /// A time.
    Time(Timestamp),
    /// A list.
    List(Vec<Value>),
    /// A structure.
    Members(Members),
    /// A map of texts to numbers.
    Numbers(Vec<(String, u64)>),
}

/// A secret text. It is wiped on drop and never printed. It is serialized only to be sent from the
/// leader to the node that answers the client.
#[derive(Clone, PartialEq, Eq)]
pub struct SecretText(Zeroizing<String>);

impl SecretText {
    /// Returns the text. This is the only way to read it.
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl From<String> for SecretText {
    fn from(text: String) -> Self {
        Self(Zeroizing::new(text))
    }
}

impl fmt::Debug for SecretText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SecretText({} bytes)", self.0.len())
    }
}

impl Serialize for SecretText {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for SecretText {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer).map(Self::from)
    }
}

impl Members {
    /// Estimates the length in a response, in bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        self.0.iter().map(|(name, value)| 2 * name.len() + value.size()).sum()
    }

    /// Creates an empty list of members.
    #[must_use]
    pub const fn new() -> Self {
        Self(Vec::new())
    }

    /// Adds the member `name`.
    #[must_use]
    pub fn with(mut self, name: impl Into<Cow<'static, str>>, value: Value) -> Self {
        self.0.push((name.into(), value));
        self
    }

    /// Adds the text `name`.
    #[must_use]
    pub fn text(self, name: &'static str, value: impl fmt::Display) -> Self {
        self.with(name, Value::Text(value.to_string()))
    }

    /// Adds the text `name`, if there is one.
    #[must_use]
    pub fn optional(self, name: &'static str, value: Option<impl fmt::Display>) -> Self {
        match value {
            Some(value) => self.text(name, value),
            None => self,
        }
    }

    /// Adds the time `name`.
    #[must_use]
    pub fn time(self, name: &'static str, at: Timestamp) -> Self {
        self.with(name, Value::Time(at))
    }

    /// Adds the structure `name`.
    #[must_use]
    pub fn nested(self, name: &'static str, members: Self) -> Self {
        self.with(name, Value::Members(members))
    }

    /// Adds the list `name` of structures.
    #[must_use]
    pub fn list(self, name: &'static str, items: impl IntoIterator<Item = Self>) -> Self {
        self.with(name, Value::List(items.into_iter().map(Value::Members).collect()))
    }

    /// Adds the list `name` of texts.
    #[must_use]
    pub fn texts(self, name: &'static str, items: impl IntoIterator<Item = String>) -> Self {
        self.with(name, Value::List(items.into_iter().map(Value::Text).collect()))
    }

    /// The members.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Value)> {
        self.0.iter().map(|(name, value)| (name.as_ref(), value))
    }

    fn write(&self, xml: &mut String) {
        for (name, value) in self.iter() {
            element(xml, name, |xml| value.write(xml));
        }
    }
}

impl Value {
    fn size(&self) -> usize {
        match self {
            Self::Text(text) => text.len(),
            Self::Document(text) => "%20".len() * text.len(),
            Self::List(items) => items.iter().map(Self::size).sum(),
            Self::Members(members) => members.size(),
            Self::Secret(_)
            | Self::Flag(_)
            | Self::Number(_)
            | Self::Time(_)
            | Self::Numbers(_) => 32,
        }
    }

    /// Writes the value as the content of an XML element.
    fn write(&self, xml: &mut String) {
        match self {
            Self::Text(text) => push_escaped(xml, text),
            Self::Document(text) => xml.push_str(&encoded(text)),
            Self::Secret(text) => push_escaped(xml, text.expose()),
            Self::Flag(flag) => xml.push_str(if *flag { "true" } else { "false" }),
            Self::Number(number) => {
                let _ = write!(xml, "{number}");
            }
            Self::Time(at) => xml.push_str(&iso_seconds(*at)),
            Self::List(items) => {
                for item in items {
                    element(xml, "member", |xml| item.write(xml));
                }
            }
            Self::Members(members) => members.write(xml),
            Self::Numbers(entries) => {
                for (key, number) in entries {
                    let entry =
                        Members::new().text("key", key).with("value", Self::Number(*number));
                    element(xml, "entry", |xml| entry.write(xml));
                }
            }
        }
    }
}

/// The JSON form of [`Members`].
struct JsonMembers<'a>(&'a Members);

impl Serialize for JsonMembers<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(name, value)| (name, JsonValue(value))))
    }
}

/// The JSON form of a [`Value`]. Times are seconds since the Unix epoch.
struct JsonValue<'a>(&'a Value);

impl Serialize for JsonValue<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Value::Text(text) => serializer.serialize_str(text),
            Value::Document(text) => serializer.serialize_str(&encoded(text)),
            Value::Secret(text) => serializer.serialize_str(text.expose()),
            Value::Flag(flag) => serializer.serialize_bool(*flag),
            Value::Number(number) => serializer.serialize_u64(*number),
            Value::Time(at) => serializer.serialize_u64(at.as_millis() / 1000),
            Value::List(items) => serializer.collect_seq(items.iter().map(JsonValue)),
            Value::Members(members) => JsonMembers(members).serialize(serializer),
            Value::Numbers(entries) => {
                serializer.collect_map(entries.iter().map(|(name, number)| (name, number)))
            }
        }
    }
}

/// Creates the response of `service` to a successful `action` with the output `answer`.
#[must_use]
pub fn success(
    format: Format,
    service: Service,
    action: &str,
    answer: &ActionOutput,
    request_id: &str,
) -> QueryResponse {
    let body = match format {
        Format::Xml => xml_body(namespace(service), action, answer, request_id),
        Format::Json => json_body(action, answer, request_id),
    };
    QueryResponse { status: 200, format, body }
}

/// Returns `{"<action>Response": {"<action>Result": {...}, "ResponseMetadata": {...}}}`.
fn json_body(action: &str, answer: &ActionOutput, request_id: &str) -> String {
    let result = answer.as_ref().map(|members| (format!("{action}Result"), members));
    let response = JsonResponse { result, request_id };
    let mut body = Vec::with_capacity(BODY_LENGTH_USUAL);
    serde_json::to_writer(&mut body, &BTreeMap::from([(format!("{action}Response"), response)]))
        .expect("all keys are texts, and writing to memory cannot fail");
    String::from_utf8(body).expect("JSON is UTF-8")
}

/// The JSON form of a successful response.
struct JsonResponse<'a> {
    result: Option<(String, &'a Members)>,
    request_id: &'a str,
}

impl Serialize for JsonResponse<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        if let Some((name, members)) = &self.result {
            map.serialize_entry(name, &JsonMembers(members))?;
        }
        map.serialize_entry("ResponseMetadata", &BTreeMap::from([("RequestId", self.request_id)]))?;
        map.end()
    }
}

/// Returns the XML of a successful response.
pub(crate) fn xml_body(
    namespace: &str,
    action: &str,
    answer: &ActionOutput,
    request_id: &str,
) -> String {
    let mut body = String::with_capacity(BODY_LENGTH_USUAL);
    let _ = write!(body, "<{action}Response xmlns=\"{namespace}\">");
    if let Some(members) = answer {
        element(&mut body, &format!("{action}Result"), |xml| members.write(xml));
    }
    element(&mut body, "ResponseMetadata", |xml| {
        element(xml, "RequestId", |xml| push_escaped(xml, request_id));
    });
    let _ = writeln!(body, "</{action}Response>");
    body
}

/// Returns the XML of an error. `fault` is `Sender` or `Receiver`.
pub(crate) fn xml_error(
    namespace: &str,
    fault: &str,
    code: &str,
    message: &str,
    request_id: &str,
) -> String {
    format!(
        "<ErrorResponse xmlns=\"{namespace}\">\n  \
         <Error>\n    <Type>{fault}</Type>\n    <Code>{code}</Code>\n    \
         <Message>{}</Message>\n  </Error>\n  <RequestId>{}</RequestId>\n</ErrorResponse>\n",
        escaped(message),
        escaped(request_id),
    )
}

/// Longer than any response that contains a secret: credentials with the longest session token and
/// names. A reallocation would leave a copy of the secret in freed memory.
const BODY_LENGTH_USUAL: usize = 24 * 1024;

fn element(xml: &mut String, name: &str, fill: impl FnOnce(&mut String)) {
    let _ = write!(xml, "<{name}>");
    fill(xml);
    let _ = write!(xml, "</{name}>");
}

/// Escapes a text for the content of an XML element.
#[must_use]
pub fn escaped(text: &str) -> String {
    let mut xml = String::with_capacity(text.len());
    push_escaped(&mut xml, text);
    xml
}

/// Appends a text, escaped for the content of an XML element. Characters that XML 1.0 does not
/// allow are left out.
fn push_escaped(xml: &mut String, text: &str) {
    for letter in text.chars() {
        match letter {
            '&' => xml.push_str("&amp;"),
            '<' => xml.push_str("&lt;"),
            '>' => xml.push_str("&gt;"),
            '"' => xml.push_str("&quot;"),
            '\'' => xml.push_str("&apos;"),
            '\t' | '\n' | '\r' => {
                let _ = write!(xml, "&#{};", u32::from(letter));
            }
            letter if letter < ' ' || matches!(letter, '\u{fffe}' | '\u{ffff}') => {}
            letter => xml.push(letter),
        }
    }
}

/// Encodes a policy document as IAM sends it: every byte is escaped, except for the unreserved
/// characters of RFC 3986.
#[must_use]
pub fn encoded(document: &str) -> String {
    const RESERVED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(document, RESERVED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_value_has_its_form() {
        let inner = Members::new().text("A", "<&>").with("Flag", Value::Flag(true));
        let members = Members::new()
            .time("At", Timestamp::from_millis(1_440_938_160_999))
            .with("Doc", Value::Document("{\"a\": 1}".to_owned()))
            .with("Secret", Value::Secret("s/+".to_owned().into()))
            .list("L", [inner])
            .texts("T", ["x".to_owned()])
            .with("Map", Value::Numbers(vec![("Users".to_owned(), 3)]))
            .optional("No", None::<&str>);
        let answer = success(Format::Xml, Service::Iam, "Do", &Some(members), "id");
        assert_eq!(
            answer.body,
            "<DoResponse xmlns=\"https://iam.amazonaws.com/doc/2010-05-08/\"><DoResult>\
             <At>2015-08-30T12:36:00Z</At><Doc>%7B%22a%22%3A%201%7D</Doc><Secret>s/+</Secret>\
             <L><member><A>&lt;&amp;&gt;</A><Flag>true</Flag></member></L>\
             <T><member>x</member></T>\
             <Map><entry><key>Users</key><value>3</value></entry></Map></DoResult>\
             <ResponseMetadata><RequestId>id</RequestId></ResponseMetadata></DoResponse>\n"
        );
    }

    #[test]
    fn clients_that_ask_for_json_get_it() {
        let inner = Members::new().text("A", "\"&").with("Flag", Value::Flag(true));
        let members = Members::new()
            .time("At", Timestamp::from_millis(1_440_938_160_999))
            .with("Doc", Value::Document("{}".to_owned()))
            .with("Secret", Value::Secret("s/+".to_owned().into()))
            .list("L", [inner])
            .texts("T", ["x".to_owned()])
            .with("Map", Value::Numbers(vec![("Users".to_owned(), 3)]));
        let answer = success(Format::Json, Service::Iam, "Do", &Some(members), "id");
        let expected = serde_json::json!({"DoResponse": {
            "DoResult": {
                "At": 1_440_938_160, "Doc": "%7B%7D", "Secret": "s/+",
                "L": [{"A": "\"&", "Flag": true}], "T": ["x"], "Map": {"Users": 3},
            },
            "ResponseMetadata": {"RequestId": "id"},
        }});
        let body: serde_json::Value = serde_json::from_str(&answer.body).expect("JSON");
        assert_eq!(body, expected);
        let answer = success(Format::Json, Service::Iam, "Do", &None, "id");
        assert_eq!(answer.body, r#"{"DoResponse":{"ResponseMetadata":{"RequestId":"id"}}}"#);
    }

    #[test]
    fn the_first_known_type_is_the_format() {
        for (accept, format) in [
            ("", Format::Xml),
            ("*/*", Format::Xml),
            ("application/json", Format::Json),
            ("Application/JSON; charset=utf-8", Format::Json),
            ("application/json, text/plain, */*", Format::Json),
            ("text/html, application/xml;q=0.9, application/json;q=0.8", Format::Xml),
            ("application/jsonp", Format::Xml),
        ] {
            assert_eq!(Format::accepted_by(accept), format, "{accept}");
        }
    }

    #[test]
    fn an_action_without_output_has_no_result() {
        let body = success(Format::Xml, Service::Sts, "Do", &None, "id").body;
        assert!(!body.contains("DoResult"), "{body}");
        assert!(
            success(Format::Xml, Service::Sts, "Do", &Some(Members::new()), "id")
                .body
                .contains("<DoResult></DoResult>")
        );
    }

    #[test]
    fn xml_cannot_be_broken_out_of() {
        assert_eq!(escaped("<a href=\"b\">&'\0\n"), "&lt;a href=&quot;b&quot;&gt;&amp;&apos;&#10;");
    }

    #[test]
    fn debug_shows_no_secret() {
        let members = Members::new().with("Secret", Value::Secret("hush".to_owned().into()));
        let answer = success(Format::Xml, Service::Iam, "Do", &Some(members.clone()), "id");
        assert!(!format!("{members:?}{answer:?}").contains("hush"));
    }
}
