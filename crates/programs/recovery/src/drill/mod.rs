//! A restore into a temporary node, which shows that a backup works.

mod node;

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Instant;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use meridian_backup::Contents;
use meridian_crypto::{MaterialCipher, RootKey};
use meridian_model::{Clock, KeySpec, KeyState};
use meridian_node::config::NodeConfig;
use meridian_state::{KeyRecord, MaterialRecord};
use meridian_storage::StoppedNode;
use meridian_system::SystemClock;
use node::Sample;

use crate::checked::{CheckedBackup, Target};
use crate::error::{Cause, RecoveryError, Result};
use crate::plan::{Plan, Source};
use crate::{BackupRequest, Preview};

const SAMPLES_MAX: usize = 100;

/// The plan of a restore, and messages to decrypt afterwards.
pub struct Drill {
    plan: Plan,
    root_key: RootKey,
    material_versions: usize,
    samples: Vec<Sample>,
}

/// The result of a drill.
#[derive(Clone, Copy, Debug)]
pub struct Drilled {
    /// The number of decrypted samples.
    pub decrypted: usize,
    /// The number of samples whose decryption key policies have refused.
    pub refused: usize,
    /// The time at which the node served requests.
    pub ready_at: Instant,
}

impl Drill {
    /// Plans the restore into the node with `config`, which may run meanwhile, and opens all key
    /// material. A given root key takes the place of the node's.
    ///
    /// # Errors
    /// If a restore would refuse the backup, or key material is damaged.
    pub async fn plan(config: Option<&NodeConfig>, request: BackupRequest<'_>) -> Result<Self> {
        request.check_header(config)?;
        let seal = config.map(|config| &config.seal).filter(|_| !request.keys.has_root_key());
        let target = Target { config, seal, replaces_data: false };
        let backup = CheckedBackup::open(request, target).await?;
        let material_versions =
            backup.contents.check_materials().map_err(RecoveryError::Material)?;
        let samples = samples(&backup.contents).map_err(RecoveryError::Drill)?;
        let (source, root_key) = Source::of_backup(backup)?;
        let plan = Plan::new(source, config);
        Ok(Self { plan, root_key, material_versions, samples })
    }

    /// Returns the effects of the restore.
    #[must_use]
    pub const fn preview(&self) -> &Preview {
        &self.plan.preview
    }

    /// Returns the number of versions of key material, all of which open.
    #[must_use]
    pub const fn material_versions(&self) -> usize {
        self.material_versions
    }

    /// Starts a node in the temporary `folder`, decrypts the samples, and stops it.
    ///
    /// # Errors
    /// If the node does not start, or a sample is not decrypted correctly.
    pub async fn run(self, folder: &Path) -> Result<Drilled> {
        let Self { plan, root_key, samples, .. } = self;
        let log_index = plan.log_index;
        let state = plan.into_state(SystemClock.now());
        let region = state.region().clone();
        let partition = state.partition();
        let data = StoppedNode::lock(folder, node::CLUSTER_ID, &region, 1)?;
        data.start_group(&state, log_index, "").await?;
        drop(data);
        drop(state);
        let done = node::run(folder, region, partition, root_key, &samples).await;
        let done = done.map_err(RecoveryError::Drill)?;
        let refused = samples.len() - done.samples;
        Ok(Drilled { decrypted: done.samples, refused, ready_at: done.ready_at })
    }
}

/// Encrypts a message with the material of some keys. Their order is random, like their IDs.
fn samples(contents: &Contents) -> std::result::Result<Vec<Sample>, Cause> {
    let state = &contents.state;
    let usable = state.keys().filter(|key| {
        key.state == KeyState::Enabled
            && key.spec == KeySpec::SymmetricDefault
            && state.store_of(key).is_none()
    });
    let current =
        usable.filter_map(|key| Some((key, state.material(key.key_id, key.current_material?)?)));
    current.take(SAMPLES_MAX).map(|(key, row)| sample(contents, key, row)).collect()
}

fn sample(
    contents: &Contents,
    key: &KeyRecord,
    row: &MaterialRecord,
) -> std::result::Result<Sample, Cause> {
    let cipher = MaterialCipher::of(&contents.material(key, row)?, key.key_id, row.material_id);
    let cipher = cipher.ok_or("the material is not symmetric")?;
    let message = key.key_id.to_string();
    let ciphertext = STANDARD.encode(cipher.encrypt(&BTreeMap::new(), message.as_bytes())?);
    Ok(Sample { account: key.account, plaintext: STANDARD.encode(message), ciphertext })
}
