//! Adds keys to a backup that contains its root key, for benchmarks. This is much faster than
//! `CreateKey`.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context, Result, bail};
use meridian_backup::{Backup, Contents, Destination, Header, Writer, key_files};
use meridian_crypto::{DomainKey, KeyMaterial, MaterialBinding, random};
use meridian_model::{AccountId, KeySpec, KeyUsageType, OriginType, Partition};
use meridian_state::records::command::{CreateKey, NewMaterial};
use meridian_state::{Command, Op};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let [_, from, recovery_key, total, to] = &std::env::args().collect::<Vec<_>>()[..] else {
        bail!("usage: add_keys BACKUP RECOVERY_KEY TOTAL_KEYS NEW_BACKUP");
    };
    let recovery_key = key_files::read_private(recovery_key.as_ref())?;
    let backup = Backup::begin(std::fs::File::open(from)?)?;
    let Contents { summary, mut state, root_key, .. } = backup.open(&recovery_key, None)?;
    let domain_key =
        root_key.unwrap(state.newest_domain_key().context("no data")?, state.region())?;
    for number in state.total_keys()..total.parse()? {
        let op = creation(format!("{:012}", number % 100).parse()?, &domain_key)?;
        let command = Command { at: state.clock(), op };
        meridian_state::apply(&mut state, &command).outcome?;
    }
    let header = Header { keys: state.total_keys(), ..summary.header };
    let mut parts = Writer::start(&header, Arc::new(state), &root_key, recovery_key.public())?;
    let mut file = Destination::file(to.as_ref()).await?;
    while let Some(part) = parts.next().await? {
        file.write(&part).await?;
    }
    file.finish().await?;
    Ok(())
}

fn creation(account: AccountId, domain_key: &DomainKey) -> Result<Op> {
    let (key_id, material_id) = (random::single_region_key_id()?, random::key_material_id()?);
    let material = KeyMaterial::generate_symmetric(Partition::Aws)?;
    let sealed = domain_key.seal(&material, &MaterialBinding { account, key_id, material_id })?;
    Ok(Op::CreateKey(CreateKey {
        key_id,
        account,
        spec: KeySpec::SymmetricDefault,
        usage: KeyUsageType::EncryptDecrypt,
        origin: OriginType::AwsKms,
        description: String::new(),
        policy: None,
        tags: BTreeMap::new(),
        material: Some(NewMaterial { id: material_id, sealed }),
    }))
}
