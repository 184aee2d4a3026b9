//! The members of a stored record by which it can be found.
//!
//! Records of requests are scanned in the order in which [`crate::AuditRecord`] writes their
//! members. All other records are parsed as JSON, which is several times slower.
//!
//! Always true: both ways give the same result, and members that are nested in data of a caller
//! have no effect on it.

use std::borrow::Cow;
use std::sync::LazyLock;

use memchr::memmem::Finder;
use meridian_model::{Operation, Route, Timestamp};
use serde::{Deserialize, Serialize};
use time::{Date, Month};

use crate::record::RESOURCE_KEY;

/// The searchable members of one record. Their order is part of the format of index files.
#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Fields<'a> {
    user_identity: Identity<'a>,
    event_time: Cow<'a, str>,
    pub(crate) event_source: Cow<'a, str>,
    pub(crate) event_name: Cow<'a, str>,
    pub(crate) error_code: Option<Cow<'a, str>>,
    #[serde(rename = "requestID")]
    pub(crate) request_id: Option<Cow<'a, str>>,
    #[serde(rename = "eventID")]
    pub(crate) event_id: Cow<'a, str>,
    pub(crate) read_only: bool,
    resources: Vec<Resource<'a>>,
    pub(crate) event_type: Cow<'a, str>,
    #[serde(rename = "recipientAccountId")]
    pub(crate) account: Cow<'a, str>,
}

#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Identity<'a> {
    #[serde(rename = "type")]
    kind: Cow<'a, str>,
    principal_id: Option<Cow<'a, str>>,
    arn: Option<Cow<'a, str>>,
    access_key_id: Option<Cow<'a, str>>,
    user_name: Option<Cow<'a, str>>,
    session_context: Session<'a>,
    invoked_by: Option<Cow<'a, str>>,
}

#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Session<'a> {
    session_issuer: Issuer<'a>,
}

#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Issuer<'a> {
    arn: Option<Cow<'a, str>>,
}

#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
struct Resource<'a> {
    #[serde(rename = "type")]
    kind: Cow<'a, str>,
    #[serde(rename = "ARN")]
    arn: Cow<'a, str>,
}

impl<'a> Fields<'a> {
    /// Reads a record that is known to be valid JSON.
    pub(crate) fn of(record: &'a str) -> Option<Self> {
        scan(record).or_else(|| Self::parse(record))
    }

    /// Reads any text. Returns `None` unless it is valid JSON.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        serde_json::from_str(text).ok()
    }

    /// The time of the event; `None` unless it has the form `2022-08-10T22:38:27Z`.
    pub(crate) fn time(&self) -> Option<Timestamp> {
        let text: &[u8; 20] = self.event_time.as_bytes().try_into().ok()?;
        let pair = |at: usize| {
            let (tens, ones) = (text[at].wrapping_sub(b'0'), text[at + 1].wrapping_sub(b'0'));
            (tens < 10 && ones < 10).then(|| tens * 10 + ones)
        };
        let year = i32::from(pair(0)?) * 100 + i32::from(pair(2)?);
        let date =
            Date::from_calendar_date(year, Month::try_from(pair(5)?).ok()?, pair(8)?).ok()?;
        let at = date.with_hms(pair(11)?, pair(14)?, pair(17)?).ok()?.assume_utc();
        Some(Timestamp::from_millis(u64::try_from(at.unix_timestamp()).ok()? * 1000))
    }

    /// The `Username` of CloudTrail: the name of the user or of the session, or `root`.
    pub(crate) fn username(&self) -> Option<&str> {
        match &*self.user_identity.kind {
            "Root" => Some("root"),
            "AssumedRole" | "FederatedUser" => self.caller_arn().map(last_segment),
            _ => self.user_identity.user_name.as_deref(),
        }
    }

    pub(crate) fn caller_arn(&self) -> Option<&str> {
        self.user_identity.arn.as_deref()
    }

    /// The best name of the caller. Services and unknown callers have no ARN.
    pub(crate) fn principal(&self) -> Option<&str> {
        let Identity { arn, invoked_by, principal_id, .. } = &self.user_identity;
        arn.as_deref().or(invoked_by.as_deref()).or(principal_id.as_deref())
    }

    /// Removes the members that tell one call from another of the same kind.
    pub(crate) fn into_kind(self) -> Self {
        Self { event_time: Cow::default(), request_id: None, event_id: Cow::default(), ..self }
    }

    /// The ARN of the role of the caller's session.
    pub(crate) fn role_arn(&self) -> Option<&str> {
        self.user_identity.session_context.session_issuer.arn.as_deref()
    }

    pub(crate) fn access_key_id(&self) -> Option<&str> {
        self.user_identity.access_key_id.as_deref().filter(|id| !id.is_empty())
    }

    /// The ARNs of the keys in `resources`. Aliases have the same type, and are left out.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &str> {
        let of_kms = self.resources.iter().filter(|resource| resource.kind == RESOURCE_KEY);
        of_kms
            .map(|resource| &*resource.arn)
            .filter(|arn| arn[..arn.len() - last_segment(arn).len()].ends_with(":key/"))
    }

    /// The ARNs of the keys that the event uses or changes, even if it was refused.
    pub(crate) fn used_or_changed_keys(&self) -> impl Iterator<Item = &str> {
        let counts = !self.read_only || key_uses().any(|name| name == self.event_name);
        self.keys().filter(move |_| counts)
    }

    /// The ARNs of the keys that the event changes, or would have changed if it was refused.
    pub(crate) fn changed_keys(&self) -> impl Iterator<Item = &str> {
        (!self.read_only).then(|| self.keys()).into_iter().flatten()
    }
}

/// The operations that use a key. Reading its metadata doesn't count, because inventory tools do
/// that to every key, and their calls would push the real uses off the first page.
pub(crate) fn key_uses() -> impl Iterator<Item = &'static str> {
    let all = Operation::ALL.iter().copied();
    all.filter(|operation| Route::of(*operation) == Route::Cryptography).map(Operation::name)
}

/// The text after the last slash, such as the key ID of a key ARN; all of a text without one.
pub(crate) fn last_segment(arn: &str) -> &str {
    memchr::memrchr(b'/', arn.as_bytes()).map_or(arn, |slash| &arn[slash + 1..])
}

/// Scans the record of a request. Returns `None` for a record of any other form.
fn scan(record: &str) -> Option<Fields<'_>> {
    static REQUEST_ID: LazyLock<Finder<'static>> =
        LazyLock::new(|| Finder::new(r#","requestID":""#));
    let mut fields = Fields::default();
    let mut scanner = Scanner(record);
    scanner.beginning(&mut fields);
    // Parameters can have a member of this name too. Only the top-level one is followed by members
    // that end together with the record.
    let mut candidates = REQUEST_ID.find_iter(scanner.0.as_bytes());
    candidates.any(|at| Scanner(&scanner.0[at..]).ending(&mut fields)).then_some(fields)
}

/// The rest of a record. It becomes empty at the first unexpected text, so that all further steps
/// fail. The `prefix` of a string member is the text up to its value, with the opening quote.
struct Scanner<'a>(&'a str);

impl<'a> Scanner<'a> {
    /// Reads the members before the parameters of the request.
    fn beginning(&mut self, fields: &mut Fields<'a>) {
        self.ignore(r#"{"eventVersion":""#);
        fields.user_identity = self.identity();
        fields.event_time = self.required(r#"},"eventTime":""#);
        fields.event_source = self.required(r#","eventSource":""#);
        fields.event_name = self.required(r#","eventName":""#);
        self.ignore(r#","awsRegion":""#);
        self.ignore(r#","sourceIPAddress":""#);
        self.ignore(r#","userAgent":""#);
        fields.error_code = self.optional(r#","errorCode":""#);
        self.ignore(r#","errorMessage":""#);
        self.expect(r#","requestParameters":"#);
    }

    fn identity(&mut self) -> Identity<'a> {
        let kind = self.required(r#","userIdentity":{"type":""#);
        let principal_id = self.optional(r#","principalId":""#);
        let arn = self.optional(r#","arn":""#);
        self.ignore(r#","accountId":""#);
        let access_key_id = self.optional(r#","accessKeyId":""#);
        let user_name = self.optional(r#","userName":""#);
        self.ignore(r#","identityProvider":""#);
        let has_session = self.accept(r#","sessionContext":{"#);
        let session_context = if has_session { self.session() } else { Session::default() };
        let invoked_by = self.optional(r#","invokedBy":""#);
        Identity { kind, principal_id, arn, access_key_id, user_name, session_context, invoked_by }
    }

    fn session(&mut self) -> Session<'a> {
        let mut session = Session::default();
        if self.accept(r#""sessionIssuer":{"type":"Role""#) {
            self.ignore(r#","principalId":""#);
            session.session_issuer.arn = self.optional(r#","arn":""#);
            self.ignore(r#","accountId":""#);
            self.ignore(r#","userName":""#);
            self.expect("},");
        }
        self.ignore(r#""attributes":{"creationDate":""#);
        self.ignore(r#","mfaAuthenticated":""#);
        self.expect("}");
        self.ignore(r#","sourceIdentity":""#);
        self.expect("}");
        session
    }

    /// Reads the members from the request ID on. Returns whether they end the record.
    fn ending(mut self, fields: &mut Fields<'a>) -> bool {
        fields.request_id = self.optional(r#","requestID":""#);
        fields.event_id = self.required(r#","eventID":""#);
        fields.read_only = self.accept(r#","readOnly":true"#);
        if !fields.read_only {
            self.expect(r#","readOnly":false"#);
        }
        fields.resources = self.resources();
        fields.event_type = self.required(r#","eventType":""#);
        fields.account = self.required(r#","managementEvent":true,"recipientAccountId":""#);
        self.ignore(r#","sharedEventID":""#);
        self.ignore(r#","vpcEndpointId":""#);
        self.expect(r#","eventCategory":"Management""#);
        if self.accept(r#","tlsDetails":{"#) {
            self.ignore(r#""tlsVersion":""#);
            self.ignore(r#","cipherSuite":""#);
            self.ignore(r#","clientProvidedHostHeader":""#);
            self.ignore(r#","keyExchange":""#);
            self.expect("}");
        }
        self.ignore(r#","sessionCredentialFromConsole":""#);
        self.ignore(r#","logPosition":""#);
        self.0 == "}"
    }

    fn resources(&mut self) -> Vec<Resource<'a>> {
        let mut resources = Vec::new();
        if self.accept(r#","resources":["#) {
            while self.accept("{") || self.accept(",{") {
                self.ignore(r#""accountId":""#);
                let kind = self.required(r#","type":""#);
                resources.push(Resource { kind, arn: self.required(r#","ARN":""#) });
                self.expect("}");
            }
            self.expect("]");
        }
        resources
    }

    /// Passes `text` if it comes next, and returns whether it did.
    #[inline]
    fn accept(&mut self, text: &str) -> bool {
        self.0.strip_prefix(text).map(|rest| self.0 = rest).is_some()
    }

    #[inline]
    fn expect(&mut self, text: &str) {
        self.0 = self.0.strip_prefix(text).unwrap_or_default();
    }

    #[inline]
    fn required(&mut self, prefix: &str) -> Cow<'a, str> {
        self.expect(prefix);
        self.value()
    }

    #[inline]
    fn optional(&mut self, prefix: &str) -> Option<Cow<'a, str>> {
        self.accept(prefix).then(|| self.value())
    }

    /// Passes a string member if it comes next. Its value may contain escapes.
    #[inline]
    fn ignore(&mut self, prefix: &str) {
        if self.accept(prefix) {
            self.up_to_quote_or_escape();
            while self.accept("\\") {
                self.0 = self.0.get(1..).unwrap_or_default();
                self.up_to_quote_or_escape();
            }
            self.expect("\"");
        }
    }

    /// Reads the value of a string. One with escapes is unexpected.
    #[inline]
    fn value(&mut self) -> Cow<'a, str> {
        let value = self.up_to_quote_or_escape();
        self.expect("\"");
        value.into()
    }

    #[inline]
    fn up_to_quote_or_escape(&mut self) -> &'a str {
        let end = memchr::memchr2(b'"', b'\\', self.0.as_bytes()).unwrap_or(self.0.len());
        let (text, rest) = self.0.split_at(end);
        self.0 = rest;
        text
    }
}

#[cfg(test)]
mod tests {
    use meridian_model::AccountId;
    use meridian_system::time_text::iso_seconds;
    use uuid::Uuid;

    use super::*;
    use crate::{
        AuditRecord, EventType, IdentityType, JsonText, RecordedError, SessionContext,
        SessionIssuer, SourceAddress, TlsDetails, UserIdentity,
    };

    const AT: Timestamp = Timestamp::from_millis(1_660_171_107_000);
    const ODD: &str = r#"ü\","requestID":"x\"#;

    fn maybe<T>(random: &mut fastrand::Rng, value: T) -> Option<T> {
        random.bool().then_some(value)
    }

    fn identity(random: &mut fastrand::Rng, account: AccountId) -> UserIdentity<'static> {
        let issuer = SessionIssuer { principal_id: "R", arn: "role/r", account, role_name: ODD };
        let session = SessionContext {
            mfa_authenticated: random.bool(),
            creation_date: AT,
            issuer: maybe(random, issuer),
            source_identity: maybe(random, ODD),
        };
        UserIdentity {
            kind: Some(IdentityType::IamUser),
            principal_id: maybe(random, "AIDA:ü"),
            arn: maybe(random, "user/ü"),
            account: maybe(random, account),
            access_key_id: maybe(random, "AKIA"),
            user_name: maybe(random, "ü"),
            identity_provider: maybe(random, ODD),
            session: maybe(random, session),
            invoked_by: maybe(random, "s3.amazonaws.com"),
            is_from_console: maybe(random, ()).is_some(),
        }
    }

    /// A record with a random choice of the optional members, and `nested` as its parameters.
    fn record(
        random: &mut fastrand::Rng,
        name: &str,
        nested: Option<&JsonText>,
        details: Option<&JsonText>,
    ) -> JsonText {
        let account = "111122223333".parse().unwrap();
        let resources = ["a:key/1", "a:key/2"].map(|arn| crate::Resource {
            account,
            kind: RESOURCE_KEY,
            arn: arn.into(),
        });
        let resource_count = random.usize(..=2);
        let tls = TlsDetails {
            version: "TLSv1.3",
            cipher_suite: "c",
            key_exchange: maybe(random, "k"),
            host_header: maybe(random, ODD),
        };
        let record = AuditRecord {
            identity: &identity(random, account),
            event_time: AT,
            event_source: "kms.amazonaws.com",
            event_name: name,
            region: &"us-east-1".parse().unwrap(),
            source_address: SourceAddress::Name(ODD),
            user_agent: maybe(random, ODD),
            error: maybe(random, RecordedError { code: "Denied", message: ODD }),
            request_parameters: nested,
            response_elements: nested,
            additional_event_data: maybe(random, nested).flatten(),
            request_id: Some(&random.u64(..).to_string()),
            event_id: Uuid::from_u128(random.u128(..)),
            read_only: random.bool(),
            resources: maybe(random, &resources[..resource_count]),
            event_type: EventType::AwsApiCall,
            recipient_account: account,
            service_event_details: details,
            tls: maybe(random, tls),
            shared_event_id: maybe(random, Uuid::nil()),
            vpc_endpoint_id: maybe(random, ODD),
        };
        record.to_json()
    }

    #[test]
    fn records_of_requests_are_scanned_with_the_result_of_the_parser() {
        for seed in 0..300 {
            let random = &mut fastrand::Rng::with_seed(seed);
            let nested = record(random, "Nested", None, None);
            let text = record(random, "Encrypt", Some(&nested), None);
            let scanned = scan(text.as_str());
            assert!(scanned.is_some(), "seed {seed}: {text:?}");
            assert_eq!(scanned, Fields::parse(text.as_str()), "seed {seed}");
        }
    }

    #[test]
    fn escapes_and_details_of_service_events_are_left_to_the_parser() {
        for seed in 0..50 {
            let random = &mut fastrand::Rng::with_seed(seed);
            let nested = record(random, "Nested", None, None);
            for (name, details) in [(ODD, None), ("RotateKey", Some(&nested))] {
                let text = record(random, name, None, details);
                assert_eq!(scan(text.as_str()), None, "seed {seed}");
                assert_eq!(Fields::of(text.as_str()).unwrap().event_name, name);
            }
        }
    }

    #[test]
    fn times_are_read_as_they_are_written() {
        let time = |text: String| Fields { event_time: text.into(), ..Fields::default() }.time();
        for at in [Timestamp::from_millis(0), AT, Timestamp::from_millis(253_402_300_799_000)] {
            assert_eq!(time(iso_seconds(at)), Some(at));
        }
        for text in ["", "2022-13-10T22:38:27Z", "1969-12-31T23:59:59Z", "2022-08-10T22:38:2xZ"] {
            assert_eq!(time(text.to_owned()), None, "{text}");
        }
    }
}
