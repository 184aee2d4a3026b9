//! One key in a seed file. docs/guides/testing.md explains the settings.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, bail, ensure};
use meridian_crypto::{KeyMaterial, SecretBytes};
use meridian_deployment::parse_errors::without_content;
use meridian_model::{
    AccountId, AliasName, CreateKeyRequest, KeyId, KeySpec, Operation, Partition, Region, Request,
    WireEnum,
};
use meridian_service::SeedKey;
use serde::Deserialize;
use serde_json::{Value, json};

use super::permissions::{GrantEntry, RoleEntry};
use super::text;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SeedFile {
    #[serde(default)]
    pub(super) keys: Vec<Entry>,
    #[serde(default)]
    pub(super) roles: Vec<RoleEntry>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Entry {
    pub(super) id: String,
    pub(super) account: Option<AccountId>,
    pub(super) region: Option<Region>,
    pub(super) replicas: Vec<Region>,
    pub(super) aliases: Vec<String>,
    pub(super) spec: Option<String>,
    pub(super) usage: Option<String>,
    pub(super) origin: Option<String>,
    pub(super) description: Option<String>,
    pub(super) policy: Option<String>,
    pub(super) tags: BTreeMap<String, String>,
    pub(super) rotation: bool,
    pub(super) material: Option<String>,
    pub(super) earlier_material: Vec<String>,
    pub(super) private_key: Option<String>,
    pub(super) private_key_file: Option<PathBuf>,
    pub(super) grants: Vec<GrantEntry>,
}

pub(super) fn parse(text: &str) -> Result<SeedFile> {
    toml::from_str(text).map_err(|error| {
        let before = &text[..text.floor_char_boundary(error.span().unwrap_or_default().start)];
        let line = before.matches('\n').count() + 1;
        let column = before.chars().rev().take_while(|sign| *sign != '\n').count() + 1;
        anyhow!("line {line}, column {column}: {}", without_content(error.message()))
    })
}

impl Entry {
    pub(super) fn key_id(&self) -> Result<KeyId> {
        let id = self.id.to_ascii_lowercase().parse().ok();
        id.context("its ID must be a UUID, or mrk- and 32 hexadecimal digits")
    }

    /// Checks the entry. Key files are relative to `folder`.
    pub(super) fn into_key(
        self,
        folder: &Path,
        regions: &[Region],
        account: AccountId,
    ) -> Result<SeedKey> {
        let region = self.region.as_ref().or(regions.first()).context("no Region is specified")?;
        let versions = self.versions(folder, region.aws_partition())?;
        let key = SeedKey {
            key_id: self.key_id()?,
            account: self.account.unwrap_or(account),
            region: region.clone(),
            request: self.request(versions.first())?,
            versions,
            replicas: self.replicas,
            aliases: self.aliases.iter().map(|name| alias(name)).collect::<Result<_>>()?,
            rotates: self.rotation,
        };
        if let Some(unknown) = key.regions().find(|region| !regions.contains(region)) {
            bail!("the cluster has no Region {unknown}; add it to --regions");
        }
        key.check().map_err(|error| anyhow!(error.message))?;
        Ok(key)
    }

    fn spec(&self) -> Result<Option<KeySpec>> {
        let parse = |text: &String| {
            KeySpec::from_wire(&text.to_ascii_uppercase())
                .with_context(|| format!("its spec must be one of {}", KeySpec::VALUES.join(", ")))
        };
        self.spec.as_ref().map(parse).transpose()
    }

    fn versions(&self, folder: &Path, partition: Partition) -> Result<Vec<KeyMaterial>> {
        ensure!(
            self.material.is_some() || self.earlier_material.is_empty(),
            "earlier_material requires material"
        );
        let pem = match (&self.material, &self.private_key, &self.private_key_file) {
            (current, None, None) => {
                let spec = self.spec()?.unwrap_or(KeySpec::SymmetricDefault);
                let all = self.earlier_material.iter().chain(current);
                return all.map(|digits| secret_key(digits, spec, partition)).collect();
            }
            (None, Some(pem), None) => pem.clone(),
            (None, None, Some(file)) => {
                let file = folder.join(file);
                text::read(&file, text::KEY_MEBIBYTES_MAX)
                    .with_context(|| format!("reading {}", file.display()))?
            }
            _ => bail!("set only one of material, private_key and private_key_file"),
        };
        let key = KeyMaterial::from_pem(&pem.lines().map(str::trim).collect::<Vec<_>>().join("\n"));
        let key = key.context(
            "the private key must be unencrypted PEM: RSA with 2048, 3072 or 4096 bits, P-256, \
             P-384, P-521, secp256k1, Ed25519, or ML-DSA with its seed",
        )?;
        let found = key.spec();
        ensure!(self.spec()?.is_none_or(|spec| spec == found), "the private key's spec is {found}");
        Ok(vec![key])
    }

    /// Returns the request that a client would send, decoded with the checks of the API.
    fn request(&self, material: Option<&KeyMaterial>) -> Result<CreateKeyRequest> {
        let usual = match material {
            Some(KeyMaterial::Hmac(_)) => "GENERATE_VERIFY_MAC",
            Some(KeyMaterial::Private(_)) => "SIGN_VERIFY",
            _ => "ENCRYPT_DECRYPT",
        };
        let tag = |(key, value): (&String, &String)| json!({"TagKey": key, "TagValue": value});
        let body = json!({
            "KeySpec": self.spec()?.or(material.map(KeyMaterial::spec)).map(|it| it.to_string()),
            "KeyUsage": self.usage.as_deref().unwrap_or(usual).to_ascii_uppercase(),
            "Origin": self.origin.as_deref().map(str::to_ascii_uppercase),
            "Description": self.description,
            "Policy": self.policy,
            "Tags": self.tags.iter().map(tag).collect::<Value>(),
        });
        match Request::decode(Operation::CreateKey, body.to_string().as_bytes())? {
            Request::CreateKey(request) => Ok(request),
            _ => unreachable!("a request is decoded as its operation"),
        }
    }
}

fn alias(name: &str) -> Result<AliasName> {
    let shown = || text::hide_material(&name.escape_debug().to_string());
    ensure!(name.starts_with("alias/"), "its alias {} must begin with alias/", shown());
    name.parse().map_err(|_| {
        anyhow!(
            "its alias {} must be 7 to 256 characters long, and contain only letters, digits, /, _ \
             and -",
            shown()
        )
    })
}

fn secret_key(digits: &str, spec: KeySpec, partition: Partition) -> Result<KeyMaterial> {
    let bytes = hex::decode(digits.trim()).ok().context(
        "its material must be pairs of hexadecimal digits, such as the output of `openssl rand \
         -hex 32`",
    )?;
    KeyMaterial::import(spec, partition, &SecretBytes::copy_from(&bytes)).ok().with_context(|| {
        format!(
            "{} bytes is the wrong length for {spec}: AES needs 32 bytes, SM4 needs 16, HMAC needs \
             the size of its hash, and other key types need private_key",
            bytes.len()
        )
    })
}
