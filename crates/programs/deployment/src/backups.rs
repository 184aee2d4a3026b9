//! Where the nodes of a deployment send their continuous backups: the table `[backup]` in their
//! configurations.
//!
//! Always true: only the choices that were made are written, so the operator's other settings in
//! that table stay. No error quotes a URL, because it can contain a password.

use std::path::Path;
use std::str::FromStr;

use meridian_backup::{BucketError, BucketSection};
use meridian_model::Region;
use serde::Deserialize;
use toml_edit::{Array, DocumentMut, Item, TableLike, table, value};

use crate::error::{DeploymentError, Result};

/// The file with a bucket's access key, next to a node's configuration.
pub const BUCKET_CREDENTIALS: &str = "s3.credentials";
/// The Region that stores other than Amazon S3 expect in signatures, unless they were told another.
const DEFAULT_BUCKET_REGION: &str = "us-east-1";

/// The choices for backups. `None` leaves a setting as it is.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Backups {
    /// The directory or bucket.
    pub to: Option<BackupPlace>,
    /// The Regions that may store the backups of other Regions.
    pub regions: Option<Vec<Region>>,
}

/// The value of `--backup-to`.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "String")]
pub struct BackupPlace {
    text: String,
    kind: PlaceKind,
}

#[derive(Clone, Debug)]
enum PlaceKind {
    Directory,
    Bucket(BucketSection),
    /// The nodes get the setting from their environment variables.
    Environment,
}

/// Reasons why a text names neither a directory nor a bucket.
#[derive(Debug, thiserror::Error)]
pub enum InvalidPlace {
    /// A relative path would be next to the node's configuration, and be lost with it.
    #[error(
        "--backup-to must be an absolute path on the nodes, such as /mnt/backups, or a bucket's \
         URL, such as https://s3.eu-west-1.amazonaws.com/BUCKET"
    )]
    Unknown,
    /// The bucket's name is missing, or is part of the host name.
    #[error(
        "--backup-to: the URL must have the bucket's name in its path, as in \
         https://s3.eu-west-1.amazonaws.com/BUCKET"
    )]
    NoBucket,
    /// The URL has another query than the bucket's Region.
    #[error("--backup-to: the URL can only end in ?region=NAME, which names the bucket's Region")]
    Query,
    /// No request could succeed with this URL.
    #[error("--backup-to: {0}")]
    Address(BucketError),
}

impl FromStr for BackupPlace {
    type Err = InvalidPlace;

    fn from_str(text: &str) -> std::result::Result<Self, InvalidPlace> {
        let kind = match text.split_once("://") {
            Some((scheme @ ("https" | "http"), rest)) => PlaceKind::Bucket(bucket(scheme, rest)?),
            None if text == "environment" => PlaceKind::Environment,
            None if text.starts_with('/') => PlaceKind::Directory,
            Some(_) | None => return Err(InvalidPlace::Unknown),
        };
        Ok(Self { text: text.to_owned(), kind })
    }
}

impl TryFrom<String> for BackupPlace {
    type Error = InvalidPlace;

    fn try_from(text: String) -> std::result::Result<Self, InvalidPlace> {
        text.parse()
    }
}

impl BackupPlace {
    /// Returns the path, if this is a directory.
    #[must_use]
    pub fn directory(&self) -> Option<&Path> {
        matches!(self.kind, PlaceKind::Directory).then(|| Path::new(&self.text))
    }

    /// Returns whether this is a bucket.
    #[must_use]
    pub const fn is_bucket(&self) -> bool {
        matches!(self.kind, PlaceKind::Bucket(_))
    }

    /// Replaces the former directory or bucket in `backup`, because a node accepts only one.
    fn write(&self, backup: &mut dyn TableLike) {
        match &self.kind {
            PlaceKind::Directory => {
                backup.remove("s3");
                backup.insert("directory", value(&self.text));
            }
            PlaceKind::Bucket(BucketSection { endpoint, region, bucket, prefix, .. }) => {
                backup.remove("directory");
                let is_first_bucket = !backup.contains_key("s3");
                let settings = subtable(backup, "s3");
                settings.insert("endpoint", value(endpoint));
                settings.insert("region", value(region));
                settings.insert("bucket", value(bucket));
                settings.insert("prefix", value(prefix));
                if is_first_bucket {
                    settings.insert("credentials_file", value(BUCKET_CREDENTIALS));
                }
            }
            PlaceKind::Environment => {
                backup.remove("directory");
                backup.remove("s3");
            }
        }
    }
}

/// Parses `HOST/BUCKET[/PREFIX][?region=NAME]`.
fn bucket(scheme: &str, url: &str) -> std::result::Result<BucketSection, InvalidPlace> {
    // Before the URL is split, because a password can contain any of the separators.
    if url.contains('@') {
        return Err(InvalidPlace::Address(BucketError::UserInEndpoint));
    }
    let (address, given_region) = match url.split_once('?') {
        Some((address, query)) => (address, Some(region_in_query(query)?)),
        None => (url, None),
    };
    let mut parts = address.split('/');
    let host = parts.next().unwrap_or_default();
    let mut path = parts.filter(|part| !part.is_empty());
    let bucket = path.next().ok_or(InvalidPlace::NoBucket)?;
    let region_in_host = region_in_amazon_host(host)?;
    let section = BucketSection {
        endpoint: format!("{scheme}://{host}"),
        region: given_region.or(region_in_host).unwrap_or(DEFAULT_BUCKET_REGION).to_owned(),
        bucket: bucket.to_owned(),
        prefix: path.flat_map(|part| [part, "/"]).collect(),
        credentials_file: None,
        metadata_credentials: false,
        ca: None,
        use_proxy: false,
    };
    section.check_address().map_err(InvalidPlace::Address)?;
    Ok(section)
}

fn region_in_query(query: &str) -> std::result::Result<&str, InvalidPlace> {
    let is_in_name = |sign: char| sign.is_ascii_alphanumeric() || "-_".contains(sign);
    let region = query.strip_prefix("region=");
    region
        .filter(|name| !name.is_empty() && name.chars().all(is_in_name))
        .ok_or(InvalidPlace::Query)
}

/// Returns the Region in a host name such as `s3.eu-west-1.amazonaws.com`.
fn region_in_amazon_host(host: &str) -> std::result::Result<Option<&str>, InvalidPlace> {
    let Some((service, _)) = host.split_once(".amazonaws.com") else { return Ok(None) };
    let mut labels = service.split('.');
    // In `BUCKET.s3.amazonaws.com/PREFIX`, the prefix would be taken for the bucket.
    if !matches!(labels.next(), Some("s3" | "s3-fips")) {
        return Err(InvalidPlace::NoBucket);
    }
    Ok(labels.next_back())
}

/// Returns the table `name` in `parent`. Creates it if there is none.
fn subtable<'a>(parent: &'a mut dyn TableLike, name: &str) -> &'a mut dyn TableLike {
    if !parent.get(name).is_some_and(Item::is_table_like) {
        parent.insert(name, table());
    }
    parent.get_mut(name).and_then(Item::as_table_like_mut).expect("it was inserted above")
}

impl Backups {
    /// Returns these choices, and the `former` ones where none was made.
    #[must_use]
    pub fn or(self, former: Self) -> Self {
        Self { to: self.to.or(former.to), regions: self.regions.or(former.regions) }
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.to.is_none() && self.regions.is_none()
    }

    /// Checks that the choices can take effect in a cluster of `regions`.
    pub(crate) fn check(&self, regions: &[Region], data_dir: Option<&str>) -> Result<()> {
        let mut listed = self.regions.iter().flatten();
        if let Some(unknown) = listed.find(|region| !regions.contains(region)) {
            return Err(DeploymentError::UnknownBackupRegion(unknown.clone()));
        }
        let directory = self.to.as_ref().and_then(BackupPlace::directory);
        match directory.zip(data_dir) {
            Some((directory, data_dir)) if directory.starts_with(data_dir) => {
                Err(DeploymentError::BackupsInDataDir)
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Checks that the backups of `own`, which is one of `regions`, leave its own disks.
    pub(crate) fn require_destination(&self, own: &Region, regions: &[Region]) -> Result<()> {
        let receivers = self.receivers(own, regions);
        if self.to.is_some() || receivers.map_or(regions.len() > 1, |list| !list.is_empty()) {
            return Ok(());
        }
        Err(DeploymentError::NoBackups(own.clone()))
    }

    /// Returns the Regions that may store the backups of `own`. Recorded ones may be gone by now.
    fn receivers(&self, own: &Region, regions: &[Region]) -> Option<Vec<String>> {
        let allowed = self.regions.as_ref()?.iter();
        let others = allowed.filter(|region| *region != own && regions.contains(region));
        Some(others.map(Region::to_string).collect())
    }

    /// Writes the choices into the configuration of a node in `own`, which is one of `regions`.
    pub(crate) fn write(&self, configuration: &mut DocumentMut, own: &Region, regions: &[Region]) {
        let had_table = configuration.contains_key("backup");
        let backup = subtable(configuration.as_table_mut(), "backup");
        if let Some(receivers) = self.receivers(own, regions) {
            backup.insert("regions", value(Array::from_iter(receivers)));
        }
        if let Some(place) = &self.to {
            place.write(backup);
        }
        if backup.is_empty() && !had_table {
            configuration.remove("backup");
        }
    }

    /// Returns the table for the deployment's record, if a choice was made.
    pub(crate) fn record(&self) -> Option<Item> {
        let Self { to, regions } = self;
        let mut record = toml_edit::Table::new();
        record.extend(to.iter().map(|place| ("to", value(&place.text))));
        let names = |list: &Vec<Region>| list.iter().map(Region::as_str).collect::<Array>();
        record.extend(regions.iter().map(|list| ("regions", value(names(list)))));
        (!self.is_empty()).then_some(Item::Table(record))
    }
}
