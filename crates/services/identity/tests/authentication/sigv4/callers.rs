//! Temporary access keys, and services that call for other principals.

use super::*;

/// A store with an access key of the service `s3.amazonaws.com`, the user `alice`, on behalf of
/// whom the service may call, and a temporary access key.
#[derive(Debug)]
struct Platform;

const SERVICE_KEY: &str = "AKIASERVICE";
const TEMPORARY_KEY: &str = "ASIATEMPORARY";

impl CredentialStore for Platform {
    fn lookup(&self, claimed: ClaimedCredentials<'_>) -> Result<AccessKey, CredentialFault> {
        let account = "111122223333".parse().expect("valid");
        let caller = match (claimed.access_key_id, claimed.session_token) {
            (SERVICE_KEY, None) => Caller::service(account, "s3.amazonaws.com", SERVICE_KEY),
            ("AKIAALICE", None) | (TEMPORARY_KEY, Some("token")) => alice(claimed.access_key_id),
            (TEMPORARY_KEY, Some("expired")) => return Err(CredentialFault::Expired),
            ("AKIASEALED", _) => return Err(CredentialFault::Unavailable),
            _ => return Err(CredentialFault::Unrecognized),
        };
        Ok(AccessKey { secret: "secret".into(), caller: Arc::new(caller) })
    }

    fn principal_for_service(
        &self,
        service: &Caller,
        arn: &str,
        _: &Region,
    ) -> Result<Caller, CredentialFault> {
        let alice = alice(&service.access_key_id);
        if alice.arn == arn { Ok(alice) } else { Err(CredentialFault::Unrecognized) }
    }
}

fn alice(access_key_id: &str) -> Caller {
    let account = "111122223333".parse().expect("valid");
    Caller::user(Partition::Aws, account, "alice", "AIDA0000000000000001", access_key_id)
}

/// Signs a request with `headers` and the access key `key`, and returns the verified caller.
fn signed_with(key: &str, headers: &[(&'static str, &str)]) -> Result<Arc<Caller>, SignatureError> {
    let mut parts = unsigned();
    for (name, value) in headers {
        set(&mut parts, name, value);
    }
    sign(&mut parts, BODY, &ClientCredentials::new(key, "secret"), &region(), "kms", NOW)
        .expect("signable");
    let here = [region()];
    let accepted = accepted(&here, &[Service::Kms]);
    Verifier::new(Platform).verify(&parts, BODY, NOW, accepted).map(|verified| verified.caller)
}

#[test]
fn temporary_access_keys_need_their_token() {
    let token = |text| {
        signed_with(TEMPORARY_KEY, &[("x-amz-security-token", text)])
            .map(|caller| caller.arn.clone())
    };
    assert_eq!(token("token").as_deref(), Ok("arn:aws:iam::111122223333:user/alice"));
    assert_eq!(token("another"), Err(SignatureError::UnrecognizedClient));
    assert_eq!(token("expired"), Err(SignatureError::ExpiredToken));
    assert_eq!(signed_with(TEMPORARY_KEY, &[]).err(), Some(SignatureError::UnrecognizedClient));
    assert_eq!(signed_with("AKIASEALED", &[]).err(), Some(SignatureError::Unavailable));
    let with_token = signed_with("AKIAALICE", &[("x-amz-security-token", "token")]);
    assert_eq!(with_token.err(), Some(SignatureError::UnrecognizedClient));
}

#[test]
fn a_token_that_is_not_signed_is_refused() {
    let mut parts = unsigned();
    sign(&mut parts, BODY, &ClientCredentials::new(TEMPORARY_KEY, "secret"), &region(), "kms", NOW)
        .expect("signable");
    set(&mut parts, "x-amz-security-token", "token");
    let here = [region()];
    let accepted = accepted(&here, &[Service::Kms]);
    let refused = Verifier::new(Platform).verify(&parts, BODY, NOW, accepted).err();
    assert_eq!(
        refused,
        Some(SignatureError::HeaderNotSigned { header: "x-amz-security-token".to_owned() })
    );
}

#[test]
fn a_service_says_for_whom_it_calls() {
    let own = signed_with(
        SERVICE_KEY,
        &[("x-amz-source-account", "444455556666"), ("x-amz-source-arn", "arn:aws:s3:::b")],
    )
    .expect("signed");
    assert_eq!(own.kind, CallerKind::Service { name: "s3.amazonaws.com".to_owned() });
    let call = own.service_call.as_ref().expect("a service calls");
    assert_eq!(call.source_account, "444455556666".parse().ok());
    assert_eq!(
        (call.service.as_str(), call.source_arn.as_deref()),
        ("s3.amazonaws.com", Some("arn:aws:s3:::b"))
    );

    let arn = alice("").arn;
    let forwarded =
        signed_with(SERVICE_KEY, &[("x-amz-meridian-on-behalf-of", &arn)]).expect("signed");
    assert_eq!(
        (forwarded.user_name(), forwarded.access_key_id.as_str()),
        (Some("alice"), SERVICE_KEY)
    );
    assert_eq!(
        forwarded.service_call.as_ref().expect("a service calls").service,
        "s3.amazonaws.com"
    );
    let services = "cloudformation.amazonaws.com, dynamodb.amazonaws.com";
    let headers = [("x-amz-meridian-on-behalf-of", &*arn), ("x-amz-meridian-called-via", services)];
    let through_others = signed_with(SERVICE_KEY, &headers).expect("signed");
    assert_eq!(
        through_others.service_call.as_ref().expect("a service calls").earlier_services,
        ["cloudformation.amazonaws.com", "dynamodb.amazonaws.com"]
    );
    let both = [("x-amz-meridian-on-behalf-of", &*arn), ("x-amz-source-arn", "arn:aws:s3:::b")];
    assert_eq!(signed_with(SERVICE_KEY, &both).err(), Some(SignatureError::SourceWithPrincipal));
}

#[test]
fn only_services_call_for_other_principals() {
    let arn = alice("").arn;
    for (key, header, value, refusal) in [
        ("AKIAALICE", "x-amz-meridian-on-behalf-of", arn.as_str(), SignatureError::NotAService),
        ("AKIAALICE", "x-amz-source-account", "444455556666", SignatureError::NotAService),
        ("AKIAALICE", "x-amz-source-arn", "arn:aws:s3:::b", SignatureError::NotAService),
        ("AKIAALICE", "x-amz-meridian-called-via", "s3.amazonaws.com", SignatureError::NotAService),
        (
            SERVICE_KEY,
            "x-amz-meridian-called-via",
            "s3.amazonaws.com",
            SignatureError::MalformedServiceCall,
        ),
        (
            SERVICE_KEY,
            "x-amz-meridian-on-behalf-of",
            "arn:aws:iam::1:user/bob",
            SignatureError::UnrecognizedClient,
        ),
        (SERVICE_KEY, "x-amz-meridian-on-behalf-of", "", SignatureError::MalformedServiceCall),
        (SERVICE_KEY, "x-amz-source-account", "4444", SignatureError::MalformedServiceCall),
        (SERVICE_KEY, "x-amz-source-arn", &"a".repeat(2_049), SignatureError::MalformedServiceCall),
    ] {
        assert_eq!(signed_with(key, &[(header, value)]).err(), Some(refusal), "{key} {header}");
    }
}

proptest! {
    #[test]
    fn a_flipped_bit_in_the_body_is_refused(at in 0..BODY.len(), bit in 0..8_u8) {
        let mut body = BODY.to_vec();
        body[at] ^= 1_u8 << bit;
        prop_assert!(is_mismatch(&verify_at(&signed(), &body, NOW)));
    }

    #[test]
    fn a_changed_byte_in_a_signed_header_is_refused(
        name in 0..5_usize,
        at in any::<prop::sample::Index>(),
        byte in 33_u8..127,
    ) {
        let name = ["host", "content-type", "x-amz-target", "x-amz-date", "authorization"][name];
        let mut parts = signed();
        let mut value = parts.headers[name].as_bytes().to_vec();
        let at = at.index(value.len());
        prop_assume!(value[at] != byte && value[at] != b' ');
        value[at] = byte;
        parts.headers.insert(name, HeaderValue::from_bytes(&value).expect("visible ASCII"));
        // Hex digits of the signature in upper case are the same signature.
        prop_assume!(
            !(name == "authorization"
                && value.eq_ignore_ascii_case(signed().headers[name].as_bytes()))
        );
        prop_assert!(verify(&parts).is_err(), "{:?}", parts.headers[name]);
    }

    #[test]
    fn a_changed_path_or_query_is_refused(
        path in "/[a-z0-9]{1,8}",
        query in "[a-z]{1,4}=[a-z0-9]{0,4}",
    ) {
        for uri in [path.clone(), format!("/?{query}"), format!("{path}?{query}")] {
            let parts = altered(|parts| parts.uri = uri.parse().expect("valid"));
            prop_assert!(is_mismatch(&verify(&parts)));
        }
    }

    #[test]
    fn no_authorization_header_makes_the_verifier_panic(header in "\\PC{0,200}") {
        if let Ok(value) = HeaderValue::from_str(&format!("AWS4-{header}")) {
            let parts = altered(|parts| drop(parts.headers.insert("authorization", value)));
            prop_assert!(verify(&parts).is_err());
        }
    }

    #[test]
    fn what_is_signed_is_verified(
        body in prop::collection::vec(any::<u8>(), 0..600),
        path in "(/[a-zA-Z0-9._~%20-]{0,6}){1,3}",
        query in "([a-z%2B=&~.]{0,12})?",
    ) {
        let uri = format!("{path}?{query}");
        prop_assume!(uri.parse::<http::Uri>().is_ok());
        let mut parts = altered(|parts| parts.uri = uri.parse().expect("valid"));
        let credentials = ClientCredentials::new("111122223333", "test");
        let signed = sign(&mut parts, &body, &credentials, &region(), "sts", NOW);
        prop_assume!(signed.is_ok()); // a lone percent sign cannot be signed
        let verified = verify_at(&parts, &body, NOW);
        prop_assert!(verified.is_ok(), "{:?}", verified.err());
    }
}

#[test]
fn a_service_calls_only_for_resources_of_its_accounts() {
    let account = |number: &str| number.parse().expect("twelve digits");
    let mut store = meridian_identity::StaticCredentials::new();
    let credentials = ClientCredentials::new(SERVICE_KEY, &"s".repeat(40));
    let acts_for = [account("222222222222")].into();
    store
        .danger_insert_service(
            account("111111111111"),
            "s3.amazonaws.com",
            acts_for,
            credentials.clone(),
        )
        .expect("valid");
    let verifier = Verifier::new(store);
    let here = [region()];
    for (header, value, is_accepted) in [
        ("x-amz-source-account", "111111111111", true),
        ("x-amz-source-account", "222222222222", true),
        ("x-amz-source-account", "333333333333", false),
        ("x-amz-source-arn", "arn:aws:s3:::bucket", true),
        ("x-amz-source-arn", "arn:aws:sns:us-east-1:222222222222:topic", true),
        ("x-amz-source-arn", "arn:aws:sns:us-east-1:333333333333:topic", false),
    ] {
        let request = http::Request::post("https://kms.test/").header(header, value);
        let (mut parts, ()) = request.body(()).expect("a request").into_parts();
        sign(&mut parts, BODY, &credentials, &region(), "kms", NOW).expect("it can be signed");
        let result = verifier.verify(&parts, BODY, NOW, accepted(&here, &[Service::Kms]));
        let refusal = (!is_accepted).then_some(SignatureError::NotForResource);
        assert_eq!(result.err(), refusal, "{value}");
    }
}
