//! Requests of the S3 API. `aws-sigv4` signs them in their headers, as the AWS SDKs do.

use std::fmt::Write as _;
use std::time::SystemTime;

use aws_sigv4::http_request::{
    PayloadChecksumKind, PercentEncodingMode, SignableBody, SignableRequest, SigningInstructions,
    SigningSettings, UriPathNormalizationMode, sign,
};
use aws_sigv4::sign::v4::SigningParams;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::header::{CONTENT_LENGTH, RANGE};
use http::{Method, Request};
use md5::{Digest, Md5};
use meridian_client::{AccessKey, OutgoingRequest};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use quick_xml::escape::partial_escape;

use crate::Cause;

/// All characters except the unreserved ones of RFC 3986, section 2.3.
const IN_QUERY: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const IN_PATH: &AsciiSet = &IN_QUERY.remove(b'/');

/// A request without its bucket and signature.
#[derive(Clone, Default)]
pub(super) struct BucketRequest {
    method: Method,
    /// The encoded name of the object, and the query.
    resource: String,
    range: Option<String>,
    body: Bytes,
}

/// The recipient of a request.
pub(super) struct Target<'a> {
    pub(super) host: &'a str,
    pub(super) region: &'a str,
    pub(super) bucket: &'a str,
}

/// A multipart upload that was started.
pub(super) struct Upload {
    pub(super) object: String,
    pub(super) id: String,
}

impl BucketRequest {
    /// Does not ask for `encoding-type=url`, in which `+` is a space for some stores only.
    pub(super) fn list(prefix: &str, token: Option<&str>) -> Self {
        let token = token.map(|token| format!("&continuation-token={}", encoded(token)));
        let query = format!("?list-type=2&prefix={}{}", encoded(prefix), token.unwrap_or_default());
        Self::new(Method::GET, "", &query)
    }

    /// Includes the byte at `last`.
    pub(super) fn read(object: &str, first: usize, last: usize) -> Self {
        Self { range: Some(format!("bytes={first}-{last}")), ..Self::new(Method::GET, object, "") }
    }

    pub(super) fn write(object: &str, body: Bytes) -> Self {
        Self { body, ..Self::new(Method::PUT, object, "") }
    }

    pub(super) fn remove(object: &str) -> Self {
        Self::new(Method::DELETE, object, "")
    }

    pub(super) fn create_upload(object: &str) -> Self {
        Self::new(Method::POST, object, "?uploads")
    }

    pub(super) fn upload_part(upload: &Upload, number: usize, body: Bytes) -> Self {
        let query = format!("?partNumber={number}&uploadId={}", encoded(&upload.id));
        Self { body, ..Self::new(Method::PUT, &upload.object, &query) }
    }

    pub(super) fn complete(upload: &Upload, etags: &[String]) -> Self {
        let mut body = "<CompleteMultipartUpload>".to_owned();
        for (etag, number) in etags.iter().map(partial_escape).zip(1_usize..) {
            let _ = write!(body, "<Part><PartNumber>{number}</PartNumber>");
            let _ = write!(body, "<ETag>{etag}</ETag></Part>");
        }
        body.push_str("</CompleteMultipartUpload>");
        Self { body: body.into(), ..Self::of_upload(Method::POST, upload) }
    }

    pub(super) fn abort(upload: &Upload) -> Self {
        Self::of_upload(Method::DELETE, upload)
    }

    fn of_upload(method: Method, upload: &Upload) -> Self {
        Self::new(method, &upload.object, &format!("?uploadId={}", encoded(&upload.id)))
    }

    fn new(method: Method, object: &str, query: &str) -> Self {
        let resource = format!("{}{query}", utf8_percent_encode(object, IN_PATH));
        Self { method, resource, ..Self::default() }
    }

    /// Returns the signed request. Hashes the whole body.
    pub(super) fn signed(
        self,
        target: &Target<'_>,
        key: AccessKey,
        now: SystemTime,
    ) -> Result<OutgoingRequest, Cause> {
        let path = format!("/{}/{}", utf8_percent_encode(target.bucket, IN_PATH), self.resource);
        // Object Lock needs a checksum. Not all stores accept the headers `x-amz-checksum-*`.
        let md5 = (self.method == Method::PUT).then(|| STANDARD.encode(Md5::digest(&self.body)));
        let mut headers = vec![("host", target.host)];
        headers.extend(md5.as_deref().map(|md5| ("content-md5", md5)));
        let body = SignableBody::Bytes(&self.body);
        let signable =
            SignableRequest::new(self.method.as_str(), &path, headers.iter().copied(), body)?;
        let signature = signature(signable, target.region, key, now)?;

        let mut request = Request::builder().method(self.method).uri(path);
        for (name, value) in headers.into_iter().chain(signature.headers()) {
            request = request.header(name, value);
        }
        if let Some(range) = self.range {
            request = request.header(RANGE, range);
        }
        // Google Cloud Storage needs the length of an empty body too.
        Ok(request.header(CONTENT_LENGTH, self.body.len()).body(self.body.into())?)
    }
}

fn signature(
    request: SignableRequest<'_>,
    region: &str,
    key: AccessKey,
    now: SystemTime,
) -> Result<SigningInstructions, Cause> {
    let mut settings = SigningSettings::default();
    settings.percent_encoding_mode = PercentEncodingMode::Single;
    settings.uri_path_normalization_mode = UriPathNormalizationMode::Disabled;
    settings.payload_checksum_kind = PayloadChecksumKind::XAmzSha256;
    let AccessKey { access_key_id, secret, session_token } = key;
    let identity =
        aws_credential_types::Credentials::new(access_key_id, secret, session_token, None, "")
            .into();
    let parameters = SigningParams::builder().identity(&identity).region(region).name("s3");
    let parameters = parameters.time(now).settings(settings).build()?;
    Ok(sign(request, &parameters.into())?.into_parts().0)
}

fn encoded(value: &str) -> String {
    utf8_percent_encode(value, IN_QUERY).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn signed(call: BucketRequest, token: &str) -> Result<OutgoingRequest, Cause> {
        let target = Target { host: "s3.example.com", region: "auto", bucket: "backups" };
        let session_token = Some(token.to_owned());
        let key = AccessKey { access_key_id: "id".into(), secret: "secret".into(), session_token };
        call.signed(&target, key, SystemTime::UNIX_EPOCH)
    }

    #[test]
    fn a_part_has_a_signed_checksum_and_no_secret_in_its_url() {
        let upload = Upload { object: "kms ä+/a_1".into(), id: "a+b/=".into() };
        let request =
            signed(BucketRequest::upload_part(&upload, 2, "abc".into()), "token").unwrap();
        let uri = "/backups/kms%20%C3%A4%2B/a_1?partNumber=2&uploadId=a%2Bb%2F%3D";
        assert_eq!(request.uri(), uri);
        // RFC 1321, appendix A.5.
        assert_eq!(request.headers()["content-md5"], "kAFQmDzST7DWlj99KOF/cg==");
        assert_eq!(request.headers()["x-amz-security-token"], "token");
        let authorization = request.headers()["authorization"].to_str().unwrap();
        let scope = "=id/19700101/auto/s3/aws4_request, SignedHeaders=content-md5;host;";
        assert!(authorization.contains(scope), "{authorization}");
    }

    #[test]
    fn an_invalid_token_is_not_quoted() {
        let error = signed(BucketRequest::remove("a"), "hidden\ntoken").unwrap_err();
        assert!(!format!("{error} {error:?}").contains("hidden"));
    }
}
