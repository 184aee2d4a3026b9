//! Backups in an S3-compatible bucket. `rusty-s3` makes and signs the requests.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use http::header::{CONTENT_LENGTH, HOST, RANGE};
use http::request::Builder;
use http::{Request, StatusCode, Uri};
use meridian_client::{Connection, CredentialsFile, Endpoint, HttpResponse};
use rusty_s3::actions::{CompleteMultipartUploadResponse, CreateMultipartUpload, ListObjectsV2};
use rusty_s3::{Credentials, S3Action, UrlStyle};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{NewFile, Parts};

/// The smallest part that S3 accepts. With its limit of 10,000 parts, a backup can have 48 GiB.
const PART_BYTES: usize = 5 << 20;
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
    pub fn check(&self) -> Result<()> {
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
    pub(crate) fn open(section: &BucketSection) -> Result<Self> {
        let BucketSection { endpoint, region, bucket, prefix, credentials_file, ca } =
            section.clone();
        let CredentialsFile { access_key_id, secret, session_token } =
            CredentialsFile::read(&credentials_file)?;
        let credentials = match session_token {
            Some(token) => Credentials::new_with_token(access_key_id, secret, token),
            None => Credentials::new(access_key_id, secret),
        };
        Ok(Self {
            endpoint: Endpoint::parse(&endpoint, ca.as_deref())?,
            actions: rusty_s3::Bucket::new(endpoint.parse()?, UrlStyle::Path, bucket, region)?,
            credentials,
            prefix,
        })
    }

    /// Returns the names that begin with `start`.
    pub(crate) async fn list(&self, start: &str) -> Result<Vec<String>> {
        let mut names = Vec::new();
        let mut token: Option<String> = None;
        for _ in 0..PAGES_MAX {
            let mut action = self.actions.list_objects_v2(Some(&self.credentials));
            action.with_prefix(self.object(start));
            if let Some(token) = token {
                action.with_continuation_token(token);
            }
            let response = self.send(request(&action)?, Bytes::new()).await?;
            let page = ListObjectsV2::parse_response(&text(&response))
                .context("the list of the bucket")?;
            let own =
                page.contents.iter().filter_map(|object| object.key.strip_prefix(&self.prefix));
            names.extend(own.map(str::to_owned));
            token = page.next_continuation_token.filter(|token| !token.is_empty());
            if token.is_none() {
                return Ok(names);
            }
        }
        bail!("the list of the bucket has more than {PAGES_MAX} pages")
    }

    pub(crate) async fn put(&self, name: &str, parts: Parts) -> Result<()> {
        let (object, key) = (self.object(name), Some(&self.credentials));
        let create = request(&self.actions.create_multipart_upload(key, &object))?;
        let created =
            CreateMultipartUpload::parse_response(&text(&self.send(create, Bytes::new()).await?))?;
        let uploaded = self.upload(&object, created.upload_id(), parts).await;
        if uploaded.is_err() {
            let abort =
                request(&self.actions.abort_multipart_upload(key, &object, created.upload_id()))?;
            let _ = self.send(abort, Bytes::new()).await; // the first error is the cause
        }
        uploaded
    }

    async fn upload(&self, object: &str, upload: &str, mut parts: Parts) -> Result<()> {
        let key = Some(&self.credentials);
        let (mut etags, mut buffer, mut is_complete) = (Vec::new(), Vec::new(), false);
        while !is_complete {
            let part = parts.next().await?;
            is_complete = part.is_none();
            if is_complete || buffer.len() >= PART_BYTES {
                let action =
                    self.actions.upload_part(key, object, (etags.len() + 1).try_into()?, upload);
                let response =
                    self.send(request(&action)?, std::mem::take(&mut buffer).into()).await?;
                etags.push(
                    response.etag.context("the bucket has sent no ETag")?.to_str()?.to_owned(),
                );
            }
            buffer.extend(part.unwrap_or_default());
        }
        let (complete, body) = {
            let action = self.actions.complete_multipart_upload(
                key,
                object,
                upload,
                etags.iter().map(String::as_str),
            );
            (request(&action)?, action.body())
        };
        // S3 can report an error with status 200.
        let response = self.send(complete, body.into()).await?;
        CompleteMultipartUploadResponse::parse(&text(&response))
            .with_context(|| refusal(&response))?;
        Ok(())
    }

    pub(crate) async fn get(&self, name: &str, file: &mut NewFile) -> Result<()> {
        let object = self.object(name);
        let mut offset = 0;
        loop {
            // One more byte shows whether another part follows.
            let range = format!("bytes={offset}-{}", offset + PART_BYTES);
            let get = request(&self.actions.get_object(Some(&self.credentials), &object))?;
            let response = self.send(get.header(RANGE, range), Bytes::new()).await?;
            if response.status != StatusCode::PARTIAL_CONTENT || response.body.len() <= PART_BYTES {
                return file.write(&response.body).await;
            }
            file.write(&response.body[..PART_BYTES]).await?;
            offset += PART_BYTES;
        }
    }

    pub(crate) async fn remove(&self, name: &str) -> Result<()> {
        let delete =
            request(&self.actions.delete_object(Some(&self.credentials), &self.object(name)))?;
        self.send(delete, Bytes::new()).await.map(drop)
    }

    fn object(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    async fn send(&self, request: Builder, body: Bytes) -> Result<HttpResponse> {
        let request = request.header(CONTENT_LENGTH, body.len()).body(body.into())?;
        let exchange = async { Connection::open(&self.endpoint).await?.exchange(request).await };
        let response = tokio::time::timeout(REQUEST_TIME_MAX, exchange)
            .await
            .context("the bucket does not respond")??;
        anyhow::ensure!(response.status.is_success(), refusal(&response));
        Ok(response)
    }
}

fn request<'a, A: S3Action<'a>>(action: &A) -> Result<Builder> {
    let uri: Uri = action.sign(SIGNATURE_LIFETIME).as_str().parse()?;
    let (host, path) = uri.authority().zip(uri.path_and_query()).context("the URL has no host")?;
    Ok(Request::builder().method(A::METHOD.to_str()).uri(path.as_str()).header(HOST, host.as_str()))
}

fn text(response: &HttpResponse) -> String {
    String::from_utf8_lossy(&response.body).into_owned()
}

/// Quotes only the code, because the rest of an error can contain the session token.
fn refusal(response: &HttpResponse) -> String {
    let text = text(response);
    let rest = text.split_once("<Code>").map_or("", |(_, rest)| rest);
    let code: String = rest.chars().take_while(char::is_ascii_alphanumeric).take(64).collect();
    format!("the bucket has answered {} {code}", response.status.as_u16())
}
