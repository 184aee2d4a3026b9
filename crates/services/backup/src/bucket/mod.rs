//! Backups in an S3-compatible bucket.
//!
//! `section` has the settings, `request` and `response` the messages. They keep to the part of the
//! API that Amazon S3, Cloudflare R2 and Google Cloud Storage have in common.

mod request;
mod response;
mod section;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::{Bytes, BytesMut};
use http::StatusCode;
use meridian_client::{
    AccessKey, Connection, Credentials, Endpoint, HttpResponse, OutgoingRequest, TransportError,
};
use sha2::{Digest, Sha256};

use self::request::{BucketRequest, Target, Upload};
pub use self::section::BucketSection;
use crate::{BucketError, Cause, Parts, ReadError, StoreError};

/// The smallest part that S3 accepts. With [`PARTS_MAX`], a backup can have 48 GiB.
pub(crate) const PART_BYTES: usize = 5 << 20;
const PARTS_MAX: usize = 10_000;
const REQUEST_TIME_MAX: Duration = Duration::from_mins(2);
/// The pauses between the attempts of a request.
const RETRY_PAUSES: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(1)];
/// Pages of 1,000 names.
const PAGES_MAX: usize = 1_000;

/// A bucket. Its settings are checked with each request.
#[derive(Clone, Debug)]
pub struct Bucket {
    section: Arc<BucketSection>,
    credentials: Credentials,
}

impl Bucket {
    /// Creates a client of the bucket.
    #[must_use]
    pub fn new(section: BucketSection) -> Self {
        let credentials = Credentials::new(section.credential_settings());
        Self { section: Arc::new(section), credentials }
    }

    /// Checks the settings and their files, without a request.
    ///
    /// # Errors
    /// Names the mistake.
    pub fn check(&self) -> Result<(), BucketError> {
        self.credentials.check()?;
        self.section.server().map(drop)
    }

    /// Returns the name and size of each object whose name begins with `start`.
    pub(crate) async fn list(&self, start: &str) -> Result<Vec<(String, u64)>, BucketError> {
        let prefix = self.section.full_prefix();
        let names = self.list_below(&prefix, start).await?;
        // Amazon S3 keeps a slash at the start of an object name. MinIO and SeaweedFS accept the
        // name in every other request, but list the object without the slash.
        let Some(trimmed) = prefix.strip_prefix('/').filter(|_| names.is_empty()) else {
            return Ok(names);
        };
        match self.list_below(trimmed, start).await {
            // The bucket policy may allow only the configured prefix.
            Err(BucketError::Refused { status: 403, .. }) => Ok(names),
            listed => listed,
        }
    }

    async fn list_below(
        &self,
        prefix: &str,
        start: &str,
    ) -> Result<Vec<(String, u64)>, BucketError> {
        let wanted = format!("{prefix}{start}");
        let mut names = Vec::new();
        let mut token: Option<String> = None;
        for _ in 0..PAGES_MAX {
            let response = self.send(BucketRequest::list(&wanted, token.as_deref())).await?;
            let page = response::page(&response.body)?;
            let own = |(name, size): (String, u64)| Some((name.strip_prefix(prefix)?.into(), size));
            names.extend(page.objects.into_iter().filter_map(own));
            token = page.next;
            if token.is_none() {
                return Ok(names);
            }
        }
        Err(BucketError::EndlessList(PAGES_MAX))
    }

    /// Uploads a backup, and returns the SHA-256 of its bytes.
    async fn put(&self, name: &str, parts: Parts) -> Result<[u8; 32], StoreError> {
        let object = self.object(name);
        let response = self.send(BucketRequest::create_upload(&object)).await?;
        let upload = Upload { object, id: response::upload_id(&response.body)? };
        let uploaded = self.upload(&upload, parts).await;
        if uploaded.is_err() {
            let _ = self.send(BucketRequest::abort(&upload)).await; // the first error is the cause
        }
        uploaded
    }

    /// Uploads a file, and reads it back. Returns whether the bucket has the same content.
    ///
    /// # Errors
    /// If the file or the bucket cannot be used.
    pub async fn put_file(&self, name: &str, file: std::fs::File) -> Result<bool, StoreError> {
        let sent = self.put(name, Parts::of_file(file)).await?;
        Ok(self.digest(name).await? == sent)
    }

    /// Uploads a backup and reads it back. Removes it if the bucket returns something else.
    pub(crate) async fn put_verified(&self, name: &str, parts: Parts) -> Result<(), StoreError> {
        let unverified = |error: BucketError| StoreError::Unverified(Box::new(error.into()));
        let sent = self.put(name, parts).await?;
        if self.digest(name).await.map_err(unverified)? == sent {
            return Ok(());
        }
        self.remove(name).await.map_err(unverified)?;
        Err(ReadError::Modified.into())
    }

    /// Uploads a small object with one request. The bucket verifies its MD5.
    pub(crate) async fn put_bytes(&self, name: &str, bytes: Bytes) -> Result<(), BucketError> {
        self.send(BucketRequest::write(&self.object(name), bytes)).await.map(drop)
    }

    async fn digest(&self, name: &str) -> Result<[u8; 32], BucketError> {
        let (mut hash, mut offset) = (Sha256::new(), 0);
        loop {
            let (bytes, has_more) = self.get(name, offset, PART_BYTES).await?;
            hash.update(&bytes);
            offset += bytes.len();
            if !has_more {
                return Ok(hash.finalize().into());
            }
        }
    }

    async fn upload(&self, upload: &Upload, mut parts: Parts) -> Result<[u8; 32], StoreError> {
        let mut hash = Sha256::new();
        let mut etags = Vec::new();
        let mut buffer = BytesMut::new();
        while let Some(bytes) = parts.next().await.map_err(StoreError::Source)? {
            hash.update(&bytes);
            buffer.extend_from_slice(&bytes);
            while let Some(part) = take_inner_part(&mut buffer) {
                etags.push(self.upload_part(upload, etags.len() + 1, part).await?);
            }
        }
        etags.push(self.upload_part(upload, etags.len() + 1, buffer.freeze()).await?);
        self.complete(&BucketRequest::complete(upload, &etags)).await?;
        Ok(hash.finalize().into())
    }

    /// The body of a response with the status 200 can be an error.
    async fn complete(&self, call: &BucketRequest) -> Result<(), BucketError> {
        let attempt = || async {
            let response = self.send_once(call.clone()).await?;
            response::is_completion(&response.body).then_some(()).ok_or_else(|| refusal(&response))
        };
        match with_retries(attempt).await {
            // An earlier attempt may have lost only its response. The caller reads the object.
            Err(BucketError::Refused { code, .. }) if code == "NoSuchUpload" => Ok(()),
            result => result,
        }
    }

    /// Returns the ETag of the part.
    async fn upload_part(
        &self,
        upload: &Upload,
        number: usize,
        bytes: Bytes,
    ) -> Result<String, BucketError> {
        if number > PARTS_MAX {
            return Err(BucketError::TooLarge);
        }
        let response = self.send(BucketRequest::upload_part(upload, number, bytes)).await?;
        let etag = response.etag.as_ref().and_then(|etag| etag.to_str().ok());
        etag.map(str::to_owned).ok_or(BucketError::InvalidResponse("ETag"))
    }

    /// Returns about `length` bytes of an object from `offset` on, and whether more follow.
    pub(crate) async fn get(
        &self,
        name: &str,
        offset: usize,
        length: usize,
    ) -> Result<(Bytes, bool), BucketError> {
        // One more byte shows whether another part follows.
        let response =
            self.send(BucketRequest::read(&self.object(name), offset, offset + length)).await?;
        if response.status != StatusCode::PARTIAL_CONTENT || response.body.len() <= length {
            return Ok((response.body, false));
        }
        Ok((response.body.slice(..length), true))
    }

    /// Removes an object, if another node has not removed it.
    pub(crate) async fn remove(&self, name: &str) -> Result<(), BucketError> {
        match self.send(BucketRequest::remove(&self.object(name))).await {
            // Unlike S3, Google Cloud Storage reports a missing object.
            Ok(_) | Err(BucketError::Refused { status: 404, .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    fn object(&self, name: &str) -> String {
        self.section.full_prefix() + name
    }

    async fn send(&self, call: BucketRequest) -> Result<HttpResponse, BucketError> {
        with_retries(|| self.send_once(call.clone())).await
    }

    async fn send_once(&self, call: BucketRequest) -> Result<HttpResponse, BucketError> {
        let key = self.credentials.access_key().await?;
        let section = Arc::clone(&self.section);
        // The hashes of a part would delay the clients of this thread.
        let prepared = tokio::task::spawn_blocking(move || prepare(&section, call, key));
        let (server, request) = prepared.await.map_err(settings)??;
        let exchange = async { Connection::open(&server).await?.exchange(request).await };
        let response = tokio::time::timeout(REQUEST_TIME_MAX, exchange).await;
        let response = response.map_err(|_| BucketError::Timeout)??;
        if matches!(response.status.as_u16(), 400 | 401 | 403) {
            self.credentials.renew_soon();
        }
        if response.status.is_success() { Ok(response) } else { Err(refusal(&response)) }
    }
}

async fn with_retries<T, F: Future<Output = Result<T, BucketError>>>(
    attempt: impl Fn() -> F,
) -> Result<T, BucketError> {
    for pause in RETRY_PAUSES {
        match attempt().await {
            Err(error) if is_transient(&error) => {}
            result => return result,
        }
        tokio::time::sleep(pause).await;
    }
    attempt().await
}

fn prepare(
    section: &BucketSection,
    call: BucketRequest,
    key: AccessKey,
) -> Result<(Endpoint, OutgoingRequest), BucketError> {
    let server = section.server()?;
    let host = server.authority().to_str().map_err(settings)?;
    let target = Target { host, region: &section.region, bucket: section.name() };
    let request = call.signed(&target, key, SystemTime::now()).map_err(BucketError::Sign)?;
    Ok((server, request))
}

/// Takes a part that is not the last. R2 needs one size for these, and no larger last part.
fn take_inner_part(buffer: &mut BytesMut) -> Option<Bytes> {
    (buffer.len() > PART_BYTES).then(|| buffer.split_to(PART_BYTES).freeze())
}

/// Returns whether another attempt may succeed at once. Stores expect that of their clients, and a
/// backup with many parts would otherwise start again after each such error.
fn is_transient(error: &BucketError) -> bool {
    if let BucketError::Refused { status, code } = error {
        return matches!(status, 408 | 429 | 500 | 502..=504)
            || matches!(code.as_str(), "InternalError" | "RequestTimeout" | "SlowDown");
    }
    matches!(
        error,
        BucketError::Transport(
            TransportError::Connect(_) | TransportError::Transport(_) | TransportError::Body(_)
        )
    )
}

fn settings(error: impl Into<Cause>) -> BucketError {
    BucketError::Settings(error.into())
}

fn refusal(response: &HttpResponse) -> BucketError {
    let code = response.xml_error_code().unwrap_or_default();
    BucketError::Refused { status: response.status.as_u16(), code }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_have_one_size_and_the_last_is_not_empty() {
        for (length, inner, last) in
            [(PART_BYTES, 0, PART_BYTES), (PART_BYTES + 1, 1, 1), (2 * PART_BYTES, 1, PART_BYTES)]
        {
            let mut buffer = BytesMut::zeroed(length);
            let parts = std::iter::from_fn(|| take_inner_part(&mut buffer));
            assert_eq!(parts.map(|part| part.len()).collect::<Vec<_>>(), vec![PART_BYTES; inner]);
            assert_eq!(buffer.len(), last);
        }
    }

    #[test]
    fn only_a_busy_store_is_asked_again() {
        for (status, expected) in
            [(429, true), (500, true), (503, true), (200, false), (403, false), (501, false)]
        {
            let error = BucketError::Refused { status, code: String::new() };
            assert_eq!(is_transient(&error), expected, "{status}");
        }
    }
}
