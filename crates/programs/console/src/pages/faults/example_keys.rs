//! The example keys. Their creation can be repeated: it adds only what is missing.

use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{select_ok, try_join_all};
use meridian_model::Region;
use serde_json::{Value, json};

use crate::client::{Call, Client, Failure, Kind};

/// The attempts to give a new replica its alias, and the time between them.
const ALIAS_ATTEMPTS: u32 = 50;
const ALIAS_PAUSE: Duration = Duration::from_millis(100);

pub(super) struct Example {
    pub(super) alias: &'static str,
    spec: &'static str,
    usage: &'static str,
    is_shared: bool,
}

/// The key of the traffic.
pub(super) const SHARED: Example = Example {
    alias: "alias/example-orders",
    spec: "SYMMETRIC_DEFAULT",
    usage: "ENCRYPT_DECRYPT",
    is_shared: true,
};
const OTHERS: [Example; 2] = [
    Example {
        alias: "alias/example-releases",
        spec: "ECC_NIST_P256",
        usage: "SIGN_VERIFY",
        is_shared: false,
    },
    Example {
        alias: "alias/example-webhooks",
        spec: "HMAC_256",
        usage: "GENERATE_VERIFY_MAC",
        is_shared: false,
    },
];

impl Example {
    fn creation(&self) -> Call {
        let parameters = json!({
            "Description": "An example of the console",
            "KeySpec": self.spec,
            "KeyUsage": self.usage,
            "MultiRegion": self.is_shared.then_some(true),
        });
        Call::kms("CreateKey", parameters)
    }

    fn naming(&self, key_id: &str) -> Call {
        Call::kms("CreateAlias", json!({"AliasName": self.alias, "TargetKeyId": key_id}))
    }

    /// Creates the key in the Region of the page, and returns its metadata.
    async fn create(&self, client: &Client) -> Result<Value, Failure> {
        let metadata = client.send(&self.creation()).await?["KeyMetadata"].clone();
        client.send(&self.naming(metadata["KeyId"].as_str().unwrap_or_default())).await?;
        Ok(metadata)
    }

    /// Returns the metadata of the key in a Region. `DescribeKey` would count a missing key as an
    /// error of the account.
    async fn find(&self, client: &Client, region: &Region) -> Result<Value, Failure> {
        let call = Call::meridian("SearchKeys", json!({"Text": self.alias})).in_region(region);
        let found = client.send(&call).await?;
        let has_alias = |key: &&Value| {
            key["Aliases"].as_array().is_some_and(|aliases| aliases.contains(&json!(self.alias)))
        };
        let key = found["Keys"].as_array().into_iter().flatten().find(has_alias);
        let missing = || Failure::new(Kind::NotFound, format!("There is no `{}`.", self.alias));
        key.map(|key| key["Metadata"].clone()).ok_or_else(missing)
    }
}

fn replication(key_id: &str, to: &Region) -> Call {
    Call::kms("ReplicateKey", json!({"KeyId": key_id, "ReplicaRegion": to}))
}

/// Returns commands that create the same keys.
pub(super) fn commands(client: &Client, regions: &[Region]) -> Vec<String> {
    let mut commands = Vec::new();
    for example in OTHERS.iter().chain([&SHARED]) {
        let creation = client.command(&example.creation());
        commands.push(format!("KEY=$({creation} --query KeyMetadata.KeyId --output text)"));
        commands.push(client.command(&example.naming("").shown_as("TargetKeyId", "\"$KEY\"")));
    }
    let others = regions.iter().filter(|region| **region != client.region);
    let replications = others.map(|to| replication("", to).shown_as("KeyId", "\"$KEY\""));
    commands.extend(replications.map(|call| client.command(&call)));
    commands
}

/// Creates what is missing, and returns the ID of the shared key.
pub(super) async fn provide(client: &Client, regions: &[Region]) -> Result<String, Failure> {
    // Any Region can name the key, so that the traffic also starts during a fault.
    let everywhere = std::iter::once(&client.region).chain(regions);
    let searches = everywhere.map(|region| SHARED.find(client, region).boxed());
    let found = select_ok(searches).await.map(|(metadata, _)| metadata);
    let metadata = match found {
        Ok(metadata) => metadata,
        Err(_) => create_all(client).await?,
    };
    if metadata["Enabled"] != true {
        let message = format!("The key `{}` is not enabled.", SHARED.alias);
        return Err(Failure::new(Kind::Refused, message));
    }
    let key_id = metadata["KeyId"].as_str().unwrap_or_default();
    let set = &metadata["MultiRegionConfiguration"];
    let primary = set["PrimaryKey"]["Region"].as_str().and_then(|it| it.parse().ok());
    let primary = primary.unwrap_or_else(|| client.region.clone());
    let replicas = set["ReplicaKeys"].as_array().map_or(&[][..], Vec::as_slice);
    let has_key = |region: &Region| {
        *region == primary || replicas.iter().any(|replica| replica["Region"] == region.as_str())
    };
    let missing = regions.iter().filter(|region| !has_key(region));
    try_join_all(missing.map(|to| replicate(client, key_id, &primary, to))).await?;
    Ok(key_id.to_owned())
}

/// Creates the keys that the Region of the page lacks, and returns the metadata of the shared one.
async fn create_all(client: &Client) -> Result<Value, Failure> {
    let mut metadata = Value::Null;
    for example in OTHERS.iter().chain([&SHARED]) {
        metadata = match example.find(client, &client.region).await {
            Err(failure) if failure.kind == Kind::NotFound => example.create(client).await?,
            found => found?,
        };
    }
    Ok(metadata)
}

async fn replicate(
    client: &Client,
    key_id: &str,
    primary: &Region,
    to: &Region,
) -> Result<(), Failure> {
    client.send(&replication(key_id, to).in_region(primary)).await?;
    // The replica arrives a moment after the response.
    let naming = SHARED.naming(key_id).in_region(to);
    for _ in 1..ALIAS_ATTEMPTS {
        match client.send(&naming).await {
            Err(failure) if failure.kind == Kind::NotFound => tokio::time::sleep(ALIAS_PAUSE).await,
            result => return result.map(drop),
        }
    }
    client.send(&naming).await.map(drop)
}
