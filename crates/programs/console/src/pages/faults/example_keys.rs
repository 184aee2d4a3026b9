//! The example keys. Their creation can be repeated: it adds only what is missing.

use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{select_ok, try_join_all};
use meridian_api_types::console::SearchKeys;
use meridian_model::{
    CreateAliasRequest, CreateKeyRequest, CreateKeyResponse, KeyMetadata, KeySpec, KeyUsageType,
    Region, ReplicateKeyRequest,
};

use crate::client::{ApiRequest, Call, Client, Failure, Kind};

/// The attempts to give a new replica its alias, and the time between them.
const ALIAS_ATTEMPTS: u32 = 50;
const ALIAS_PAUSE: Duration = Duration::from_millis(100);

pub(super) struct Example {
    pub(super) alias: &'static str,
    spec: KeySpec,
    usage: KeyUsageType,
    is_shared: bool,
}

/// The key of the traffic.
pub(super) const SHARED: Example = Example {
    alias: "alias/example-orders",
    spec: KeySpec::SymmetricDefault,
    usage: KeyUsageType::EncryptDecrypt,
    is_shared: true,
};
const OTHERS: [Example; 2] = [
    Example {
        alias: "alias/example-releases",
        spec: KeySpec::EccNistP256,
        usage: KeyUsageType::SignVerify,
        is_shared: false,
    },
    Example {
        alias: "alias/example-webhooks",
        spec: KeySpec::Hmac256,
        usage: KeyUsageType::GenerateVerifyMac,
        is_shared: false,
    },
];

impl Example {
    fn creation(&self) -> Call<CreateKeyResponse> {
        let request = CreateKeyRequest {
            description: Some("An example of the console".into()),
            key_spec: Some(self.spec),
            key_usage: Some(self.usage),
            multi_region: self.is_shared.then_some(true),
            ..CreateKeyRequest::default()
        };
        request.call()
    }

    fn naming(&self, key_id: &str) -> Call {
        Call::of(CreateAliasRequest { alias_name: self.alias.into(), target_key_id: key_id.into() })
    }

    async fn find_or_create(&self, client: &Client) -> Result<KeyMetadata, Failure> {
        match self.find(client, &client.region).await {
            Err(failure) if failure.kind == Kind::NotFound => self.create(client).await,
            found => found,
        }
    }

    /// Creates the key in the Region of the page, and returns its metadata.
    async fn create(&self, client: &Client) -> Result<KeyMetadata, Failure> {
        let metadata = client.send(&self.creation()).await?.key_metadata;
        client.send(&self.naming(&metadata.key_id)).await?;
        Ok(metadata)
    }

    /// Returns the metadata of the key in a Region. `DescribeKey` would count a missing key as an
    /// error of the account.
    async fn find(&self, client: &Client, region: &Region) -> Result<KeyMetadata, Failure> {
        let search = SearchKeys { text: Some(self.alias.into()), ..SearchKeys::default() };
        let found = client.send(&search.call().in_region(region)).await?;
        let key =
            found.keys.into_iter().find(|key| key.aliases.iter().any(|alias| alias == self.alias));
        let missing = || Failure::new(Kind::NotFound, format!("There is no `{}`.", self.alias));
        key.and_then(|key| key.metadata).ok_or_else(missing)
    }
}

fn replication(key_id: &str, to: &Region) -> Call {
    Call::of(ReplicateKeyRequest {
        key_id: key_id.into(),
        replica_region: to.to_string(),
        ..Default::default()
    })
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
    if !metadata.enabled {
        let message = format!("The key `{}` is not enabled.", SHARED.alias);
        return Err(Failure::new(Kind::Refused, message));
    }
    let key_id = metadata.key_id.as_str();
    let set = metadata.multi_region_configuration.as_ref();
    let primary = set.and_then(|set| set.primary_key.region.parse().ok());
    let primary = primary.unwrap_or_else(|| client.region.clone());
    let replicas = set.map_or(&[][..], |set| &set.replica_keys);
    let has_key = |region: &Region| {
        *region == primary || replicas.iter().any(|replica| replica.region == region.as_str())
    };
    let missing = regions.iter().filter(|region| !has_key(region));
    try_join_all(missing.map(|to| replicate(client, key_id, &primary, to))).await?;
    Ok(key_id.to_owned())
}

/// Creates the keys that the Region of the page lacks, and returns the metadata of the shared one.
async fn create_all(client: &Client) -> Result<KeyMetadata, Failure> {
    for example in &OTHERS {
        example.find_or_create(client).await?;
    }
    SHARED.find_or_create(client).await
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
