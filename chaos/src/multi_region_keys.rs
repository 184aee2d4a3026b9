//! Multi-Region keys in two Regions, while a Region is lost or the links are cut. Checks that every
//! ciphertext can be decrypted in both Regions, and that each key has only one primary.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use aws_sdk_kms::Client;
use aws_sdk_kms::primitives::Blob;
use aws_sdk_kms::types::{KeyMetadata, KeyState, MultiRegionKeyType};
use meridian_fuzz_support::Seed;
use meridian_reports::checks::one_primary;
use meridian_reports::history::Span;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::clients::{check_decryption, retry_until_known, send_request};
use crate::cluster::{Cluster, Place, REGIONS};
use crate::disasters::Backup;
use crate::waiting::until;

const SETS: usize = 5;
/// Maximum time between the requests to move the primaries and the cut of the links. Short enough
/// that some moves are not complete.
const HEAD_START_MS: u64 = 40;
/// Time for which the links stay cut.
const CUT: Duration = Duration::from_secs(2);
/// Interval between two checks whether a Region has the primary of a key.
const LOOK_AGAIN: Duration = Duration::from_millis(20);

/// Some multi-Region keys. All primaries are in the same Region.
#[derive(Debug, Default)]
pub struct MultiRegionKeys {
    key_ids: Vec<String>,
    /// The number of the Region that has the primaries.
    primary_region: u8,
    messages: Vec<(String, Blob)>,
    /// The violations that were found.
    pub violations: Vec<String>,
}

impl MultiRegionKeys {
    /// Creates multi-Region keys with primaries in the first Region and replicas in the second one.
    ///
    /// # Errors
    /// If a request fails.
    pub async fn make(cluster: &Cluster) -> Result<Self> {
        let kms = client(cluster, 1);
        let mut sets = Self {
            key_ids: Vec::new(),
            primary_region: 1,
            messages: Vec::new(),
            violations: Vec::new(),
        };
        for _ in 0..SETS {
            let made = kms
                .create_key()
                .multi_region(true)
                .send()
                .await
                .context("creating a multi-Region key")?;
            let key_id = made.key_metadata.context("the response describes no key")?.key_id;
            kms.replicate_key()
                .key_id(&key_id)
                .replica_region(REGIONS[1])
                .send()
                .await
                .context("replicating a key")?;
            sets.key_ids.push(key_id);
        }
        sets.await_home(cluster).await?;
        sets.encrypt(cluster).await?;
        Ok(sets)
    }

    /// Kills the Region of the primaries, promotes the replicas by a forced failover, and restarts
    /// the Region.
    ///
    /// # Errors
    /// If the other Region does not take over, or the lost one does not return.
    pub async fn lose_region(&mut self, cluster: &mut Cluster) -> Result<()> {
        let lost = self.primary_region;
        let remaining = 3 - self.primary_region;
        cluster.kill_region(lost)?;
        self.decrypt_all_messages(cluster, remaining, "while the Region of the primary is down")
            .await?;
        let promote =
            ["region", "promote", "--region", name(remaining), "--from", name(lost), "--yes"];
        cluster
            .run_at(Place { region: remaining, node: 1 }, &promote)
            .context("promoting the replicas")?;
        self.primary_region = remaining;
        self.check_primaries(cluster, remaining, true).await?;
        cluster.start_region(lost).await?;
        self.await_home(cluster).await.context("after the return of the lost Region")?;
        self.check_primaries(cluster, lost, false).await?;
        self.encrypt(cluster).await?;
        self.decrypt_all_messages(cluster, lost, "after its return").await
    }

    /// Restores the Region of the primaries from a backup that lacks a rotation, and fails back.
    pub(crate) async fn restore_region(&mut self, cluster: &mut Cluster) -> Result<()> {
        let backup = Backup::write(cluster).await?;
        let (key_id, primary) = (self.key_ids[0].clone(), client(cluster, 1));
        let material = async || describe(&primary, &key_id).await?.current_key_material_id;
        let former = until("the key is described", material).await?;
        primary.rotate_key_on_demand().key_id(&key_id).send().await.context("rotating a key")?;
        until("the rotation ends", async || material().await.filter(|it| *it != former)).await?;
        self.encrypt(cluster).await?;

        let ticket = backup.restore(cluster).await?;
        self.violations.extend(backup.violations(cluster).await?);
        self.check_primaries(cluster, 1, false).await?;
        let other = Place { region: 2, node: 1 };
        let admit = ["region", "admit", name(1), "--ticket", &ticket];
        cluster.run_at(
            other,
            &["region", "promote", "--region", name(2), "--all", "--identities", "--yes"],
        )?;
        cluster.run_at(other, &admit)?;
        for key_id in &self.key_ids {
            until("the restored key is a replica", async || {
                let set = describe(&primary, key_id).await?.multi_region_configuration?;
                (set.multi_region_key_type? == MultiRegionKeyType::Replica).then_some(())
            })
            .await?;
            finish_move(cluster, key_id, 2, 1).await?;
        }
        self.await_home(cluster).await?;
        self.check_primaries(cluster, 1, true).await?;
        self.decrypt_all_messages(cluster, 1, "after its restore").await
    }

    /// Moves the primaries while the links between the Regions are cut.
    ///
    /// # Errors
    /// If they do not arrive after the links are restored.
    pub async fn move_through_cut(&mut self, cluster: &Cluster, seed: &mut Seed) -> Result<()> {
        let from = self.primary_region;
        let to = 3 - self.primary_region;
        let held_back = cluster.network.held_back();
        let is_over = watch::Sender::new(false);
        let began = Instant::now();
        let mut moves = JoinSet::new();
        let mut watches = JoinSet::new();
        for key_id in &self.key_ids {
            for region in [from, to] {
                let claims = watch_primary(
                    client(cluster, region),
                    key_id.clone(),
                    began,
                    is_over.subscribe(),
                );
                watches.spawn(async move { (region, claims.await) });
            }
            moves.spawn(
                client(cluster, from)
                    .update_primary_region()
                    .key_id(key_id)
                    .primary_region(name(to))
                    .send(),
            );
        }
        sleep(Duration::from_millis(seed.below(HEAD_START_MS))).await;
        cluster.network.cut_links();
        for region in [from, to] {
            self.decrypt_all_messages(cluster, region, "while the links were cut").await?;
        }
        sleep(CUT).await;
        ensure!(cluster.network.held_back() > held_back, "nothing was held back");
        cluster.network.heal();
        // The results do not matter, because incomplete moves are requested again.
        moves.join_all().await;
        for key_id in &self.key_ids {
            finish_move(cluster, key_id, from, to).await?;
        }
        self.primary_region = to;
        self.await_home(cluster).await?;
        is_over.send_replace(true);
        self.check_claims(watches.join_all().await);
        self.encrypt(cluster).await
    }

    fn check_claims(&mut self, claims: Vec<(u8, (String, Vec<Span>))>) {
        let mut of_keys: BTreeMap<String, Vec<(String, Span)>> = BTreeMap::new();
        for (region, (key_id, spans)) in claims {
            let claims = spans.into_iter().map(|span| (name(region).to_owned(), span));
            of_keys.entry(key_id).or_default().extend(claims);
        }
        for (key_id, claims) in of_keys {
            let violations = one_primary(&claims, &[]).violations;
            self.violations.extend(violations.iter().map(|it| format!("{key_id}: {it}")));
        }
    }

    /// Waits until both Regions report the current primaries, and all keys are enabled.
    async fn await_home(&self, cluster: &Cluster) -> Result<()> {
        for (key_id, region) in self.key_ids.iter().flat_map(|key_id| [(key_id, 1), (key_id, 2)]) {
            let kms = client(cluster, region);
            let what = format!(
                "{} knows that the primary of {key_id} is in {}",
                name(region),
                name(self.primary_region)
            );
            until(&what, async || {
                let key = describe(&kms, key_id).await?;
                let primary = key
                    .multi_region_configuration
                    .as_ref()?
                    .primary_key
                    .as_ref()?
                    .region
                    .as_deref();
                (primary == Some(name(self.primary_region))
                    && key.key_state == Some(KeyState::Enabled))
                .then_some(())
            })
            .await?;
        }
        Ok(())
    }

    /// Encrypts a message with every key in both Regions.
    async fn encrypt(&mut self, cluster: &Cluster) -> Result<()> {
        for (key_id, region) in self.key_ids.iter().flat_map(|key_id| [(key_id, 1), (key_id, 2)]) {
            let kms = client(cluster, region);
            let plaintext = format!("{} {}", name(region), self.messages.len());
            let request = async || {
                kms.encrypt().key_id(key_id).plaintext(Blob::new(plaintext.as_bytes())).send().await
            };
            match retry_until_known(request).await? {
                Ok(answer) => {
                    let ciphertext =
                        answer.ciphertext_blob.context("the response contains no ciphertext")?;
                    self.messages.push((plaintext, ciphertext));
                }
                Err(code) => self
                    .violations
                    .push(format!("{} does not encrypt with {key_id}: {code}", name(region))),
            }
        }
        Ok(())
    }

    async fn decrypt_all_messages(
        &mut self,
        cluster: &Cluster,
        region: u8,
        when: &str,
    ) -> Result<()> {
        let kms = client(cluster, region);
        for (plaintext, ciphertext) in &self.messages {
            let fault = check_decryption(&kms, ciphertext.clone(), plaintext).await?;
            let violation =
                |fault| format!("{} does not decrypt {plaintext:?} {when}: {fault}", name(region));
            self.violations.extend(fault.map(violation));
        }
        Ok(())
    }

    /// Sends changes that only a primary accepts to a Region. `are_there` is true if the Region
    /// must have all primaries, and false if it must have none.
    async fn check_primaries(
        &mut self,
        cluster: &Cluster,
        region: u8,
        are_there: bool,
    ) -> Result<()> {
        let kms = client(cluster, region);
        for key_id in &self.key_ids {
            let changed =
                retry_until_known(async || kms.enable_key_rotation().key_id(key_id).send().await)
                    .await?;
            if changed.is_ok() != are_there {
                let result = changed.err().unwrap_or_else(|| "done".to_owned());
                self.violations.push(format!(
                    "{} got a request to rotate {key_id}, with the result: {result}",
                    name(region)
                ));
            }
        }
        Ok(())
    }
}

fn name(region: u8) -> &'static str {
    REGIONS[usize::from(region) - 1]
}

fn client(cluster: &Cluster, region: u8) -> Client {
    cluster.client(Place { region, node: 1 })
}

async fn describe(kms: &Client, key_id: &str) -> Option<KeyMetadata> {
    send_request(kms.describe_key().key_id(key_id).send()).await.ok()?.key_metadata
}

/// Repeats the request to move a primary until it has moved. Most moves are complete already, or
/// complete by themselves.
async fn finish_move(cluster: &Cluster, key_id: &str, from: u8, to: u8) -> Result<()> {
    let former = client(cluster, from);
    let new = client(cluster, to);
    until(&format!("the primary of {key_id} moves to {}", name(to)), async || {
        if is_primary(&new, key_id).await {
            return Some(());
        }
        // The request is refused during a move and after it.
        let _ = send_request(
            former.update_primary_region().key_id(key_id).primary_region(name(to)).send(),
        )
        .await;
        None
    })
    .await
}

async fn is_primary(kms: &Client, key_id: &str) -> bool {
    let configuration = describe(kms, key_id).await.and_then(|key| key.multi_region_configuration);
    configuration.is_some_and(|it| it.multi_region_key_type == Some(MultiRegionKeyType::Primary))
}

/// Records the times at which a Region reports that it has the primary of a key.
async fn watch_primary(
    kms: Client,
    key_id: String,
    began: Instant,
    is_over: watch::Receiver<bool>,
) -> (String, Vec<Span>) {
    let mut claims = Vec::new();
    while !*is_over.borrow() {
        let from = began.elapsed();
        if is_primary(&kms, &key_id).await {
            claims.push(Span { from, to: began.elapsed() });
        }
        sleep(LOOK_AGAIN).await;
    }
    (key_id, claims)
}
