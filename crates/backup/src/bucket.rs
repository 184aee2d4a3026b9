//! Backups in an S3-compatible bucket. `rusty-s3` makes and signs the requests.

use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_LENGTH, HOST, RANGE};
use http::request::Builder;
use http::{Request, StatusCode, Uri};
use meridian_client::{Connection, CredentialsFile, Endpoint, HttpResponse};
use rusty_s3::actions::{CompleteMultipartUploadResponse, CreateMultipartUpload, ListObjectsV2};
use rusty_s3::{Credentials, S3Action, UrlStyle};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::{BucketError, Cause, Parts, StoreError};

/// The smallest part that S3 accepts. With its limit of 10,000 parts, a backup can have 48 GiB.
pub(crate) const PART_BYTES: usize = 5 << 20;
const REQUEST_TIME_MAX: Duration = Duration::from_mins(2);
const SIGNATURE_LIFETIME: Duration = Duration::from_mins(15);
/// Pages of 1,000 names.
const PAGES_MAX: usize = 1_000;

/// `[backup.s3]`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BucketSection {
    /// The URL of the service, without the bucket.
    pub endpoint: String,
    /// The Region of the bucket, for signatures.
    pub region: String,
    /// The name of the bucket.
    pub bucket: String,
    /// The start of the names of all objects.
    #[serde(default)]
    pub prefix: String,
    /// The file with the access key.
    pub credentials_file: PathBuf,
    /// The authorities for https; those of the system if left out.
    pub ca: Option<PathBuf>,
}

impl BucketSection {
    /// Checks the settings and their files, without a request.
    ///
    /// # Errors
    /// Names the mistake.
    pub fn check(&self) -> Result<(), BucketError> {
        Bucket::open(self).map(drop)
    }
}

pub(crate) struct Bucket {
    actions: rusty_s3::Bucket,
    endpoint: Endpoint,
    credentials: Credentials,
    prefix: String,
}

impl Bucket {
    /// Reads the access key again each time, because it may be temporary.
    pub(crate) fn open(section: &BucketSection) -> Result<Self, BucketError> {
        let BucketSection { endpoint, region, bucket, prefix, credentials_file, ca } =
            section.clone();
        let CredentialsFile { access_key_id, secret, session_token } =
            CredentialsFile::read(&credentials_file).map_err(settings)?;
        let credentials = match session_token {
            Some(token) => Credentials::new_with_token(access_key_id, secret, token),
            None => Credentials::new(access_key_id, secret),
        };
        let parsed = Endpoint::parse(&endpoint, ca.as_deref()).map_err(settings)?;
        let url = endpoint.parse().map_err(settings)?;
        let actions =
            rusty_s3::Bucket::new(url, UrlStyle::Path, bucket, region).map_err(settings)?;
        Ok(Self { actions, endpoint: parsed, credentials, prefix })
    }

    /// Returns the names that begin with `start`.
    pub(crate) async fn list(&self, start: &str) -> Result<Vec<String>, BucketError> {
        let mut names = Vec::new();
        let mut token: Option<String> = None;
        for _ in 0..PAGES_MAX {
            let mut action = self.actions.list_objects_v2(Some(&self.credentials));
            action.with_prefix(self.object(start));
            if let Some(token) = token {
                action.with_continuation_token(token);
            }
            let response = self.send(request(&action)?, Bytes::new()).await?;
            let page = ListObjectsV2::parse_response(&text(&response)).map_err(invalid)?;
            let own =
                page.contents.iter().filter_map(|object| object.key.strip_prefix(&self.prefix));
            names.extend(own.map(str::to_owned));
            token = page.next_continuation_token.filter(|token| !token.is_empty());
            if token.is_none() {
                return Ok(names);
            }
        }
        Err(BucketError::EndlessList(PAGES_MAX))
    }

    /// Uploads a backup, and returns the SHA-256 of its bytes.
    pub(crate) async fn put(&self, name: &str, parts: Parts) -> Result<[u8; 32], StoreError> {
        let (object, key) = (self.object(name), Some(&self.credentials));
        let create = request(&self.actions.create_multipart_upload(key, &object))?;
        let response = self.send(create, Bytes::new()).await?;
        let created = CreateMultipartUpload::parse_response(&text(&response)).map_err(invalid)?;
        let uploaded = self.upload(&object, created.upload_id(), parts).await;
        if uploaded.is_err() {
            let abort =
                request(&self.actions.abort_multipart_upload(key, &object, created.upload_id()))?;
            let _ = self.send(abort, Bytes::new()).await; // the first error is the cause
        }
        uploaded
    }

    async fn upload(
        &self,
        object: &str,
        upload: &str,
        mut parts: Parts,
    ) -> Result<[u8; 32], StoreError> {
        let mut hash = Sha256::new();
        let mut etags = Vec::new();
        let mut buffer = Vec::new();
        while let Some(part) = parts.next().await.map_err(StoreError::Source)? {
            if buffer.len() >= PART_BYTES {
                let full = std::mem::take(&mut buffer);
                etags.push(self.upload_part(object, upload, etags.len() + 1, full).await?);
            }
            hash.update(&part);
            buffer.extend(part);
        }
        etags.push(self.upload_part(object, upload, etags.len() + 1, buffer).await?);
        self.complete(object, upload, &etags).await?;
        Ok(hash.finalize().into())
    }

    /// Returns the ETag of the part.
    async fn upload_part(
        &self,
        object: &str,
        upload: &str,
        number: usize,
        bytes: Vec<u8>,
    ) -> Result<String, BucketError> {
        let number = number.try_into().map_err(|_| BucketError::TooLarge)?;
        let action = self.actions.upload_part(Some(&self.credentials), object, number, upload);
        let response = self.send(request(&action)?, bytes.into()).await?;
        let etag = response.etag.ok_or_else(|| invalid("it has no ETag"))?;
        Ok(etag.to_str().map_err(invalid)?.to_owned())
    }

    async fn complete(
        &self,
        object: &str,
        upload: &str,
        etags: &[String],
    ) -> Result<(), BucketError> {
        let (complete, body) = {
            let (key, etags) = (Some(&self.credentials), etags.iter().map(String::as_str));
            let action = self.actions.complete_multipart_upload(key, object, upload, etags);
            (request(&action)?, action.body())
        };
        let response = self.send(complete, body.into()).await?;
        // S3 can report an error with status 200.
        let completed = CompleteMultipartUploadResponse::parse(&text(&response));
        completed.map(drop).map_err(|_| refusal(&response))
    }

    /// Returns about `length` bytes of an object from `offset` on, and whether more follow.
    pub(crate) async fn get(
        &self,
        name: &str,
        offset: usize,
        length: usize,
    ) -> Result<(Bytes, bool), BucketError> {
        let object = self.object(name);
        let get = request(&self.actions.get_object(Some(&self.credentials), &object))?;
        // One more byte shows whether another part follows.
        let range = format!("bytes={offset}-{}", offset + length);
        let response = self.send(get.header(RANGE, range), Bytes::new()).await?;
        if response.status != StatusCode::PARTIAL_CONTENT || response.body.len() <= length {
            return Ok((response.body, false));
        }
        Ok((response.body.slice(..length), true))
    }

    pub(crate) async fn remove(&self, name: &str) -> Result<(), BucketError> {
        let delete =
            request(&self.actions.delete_object(Some(&self.credentials), &self.object(name)))?;
        self.send(delete, Bytes::new()).await.map(drop)
    }

    fn object(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    async fn send(&self, request: Builder, body: Bytes) -> Result<HttpResponse, BucketError> {
        let request =
            request.header(CONTENT_LENGTH, body.len()).body(body.into()).map_err(settings)?;
        let exchange = async { Connection::open(&self.endpoint).await?.exchange(request).await };
        let response = tokio::time::timeout(REQUEST_TIME_MAX, exchange).await;
        let response = response.map_err(|_| BucketError::Timeout)??;
        if response.status.is_success() { Ok(response) } else { Err(refusal(&response)) }
    }
}

fn request<'a, A: S3Action<'a>>(action: &A) -> Result<Builder, BucketError> {
    let uri: Uri = action.sign(SIGNATURE_LIFETIME).as_str().parse().map_err(settings)?;
    let (host, path) =
        uri.authority().zip(uri.path_and_query()).ok_or_else(|| settings("the URL has no host"))?;
    Ok(Request::builder().method(A::METHOD.to_str()).uri(path.as_str()).header(HOST, host.as_str()))
}

fn text(response: &HttpResponse) -> String {
    String::from_utf8_lossy(&response.body).into_owned()
}

fn settings(error: impl Into<Cause>) -> BucketError {
    BucketError::Settings(error.into())
}

fn invalid(error: impl Into<Cause>) -> BucketError {
    BucketError::InvalidResponse(error.into())
}

fn refusal(response: &HttpResponse) -> BucketError {
    let text = text(response);
    let rest = text.split_once("<Code>").map_or("", |(_, rest)| rest);
    let code = rest.chars().take_while(char::is_ascii_alphanumeric).take(64).collect();
    BucketError::Refused { status: response.status.as_u16(), code }
}
