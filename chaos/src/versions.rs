//! Upgrades from the released version: a Region with nodes of both versions, and a start of this
//! version on the data of the released one.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use aws_sdk_kms::Client;
use aws_sdk_kms::primitives::Blob;
use aws_sdk_kms::types::{GrantOperation, KeySpec, KeyUsageType, Tag};
use serde_json::Value;
use tokio::task::JoinSet;

use crate::clients::{Clients, check_decryption, create_key, retry_until_known};
use crate::cluster::{Cluster, Place};
use crate::copies::copy_folder;
use crate::scenarios::{RECOVERY, WRITES_BETWEEN};
use crate::waiting::until;

/// Number of clients that lengthen the log before the upgrade.
const WRITERS: usize = 32;
/// Changes by each of them in one round.
const CHANGES_PER_ROUND: usize = 10;
/// Enough rounds for twice the 5,000 entries after which a node writes a snapshot.
const ROUNDS_MAX: usize = 32;

/// A Region whose nodes first run the released version.
#[derive(Debug)]
pub(crate) struct Versions {
    /// Copies of the data folders of the released version.
    copies: PathBuf,
    /// The properties of some keys, as the released version reported them.
    facts: BTreeMap<String, String>,
    messages: Vec<(String, Blob)>,
    violations: Vec<String>,
}

impl Versions {
    /// Makes the nodes of a cluster that is not started yet run the released version.
    #[must_use]
    pub(crate) fn install(cluster: &mut Cluster, folder: &Path, released: &Path) -> Self {
        for place in cluster.network.places().to_vec() {
            cluster.set_program(place, Some(released.to_owned()));
        }
        let copies = folder.join("released");
        Self { copies, facts: BTreeMap::new(), messages: Vec::new(), violations: Vec::new() }
    }

    /// Creates keys with tags, aliases and grants, ownership records and snapshots, and copies the
    /// data folders.
    ///
    /// # Errors
    /// If the released version refuses a request, or does not restart.
    pub(crate) async fn begin(&mut self, cluster: &mut Cluster) -> Result<()> {
        let nodes = cluster.nodes(1);
        let kms = cluster.client(nodes[0]);
        for (spec, usage) in [
            (KeySpec::SymmetricDefault, KeyUsageType::EncryptDecrypt),
            (KeySpec::SymmetricDefault, KeyUsageType::EncryptDecrypt),
            (KeySpec::EccNistP256, KeyUsageType::SignVerify),
            (KeySpec::Hmac256, KeyUsageType::GenerateVerifyMac),
        ] {
            let key_id = make_key(&kms, spec, usage, self.facts.len()).await?;
            self.facts.insert(key_id, String::new());
        }
        for key_id in self.facts.keys() {
            let plaintext = format!("under {key_id}");
            let request = kms.encrypt().key_id(key_id).plaintext(Blob::new(plaintext.as_bytes()));
            if let Ok(answer) = request.send().await {
                self.messages.push((
                    plaintext,
                    answer.ciphertext_blob.context("the response contains no ciphertext")?,
                ));
            }
        }
        ensure!(self.messages.len() == 2, "{} of 2 messages were encrypted", self.messages.len());
        for (key_id, facts) in &mut self.facts {
            *facts = describe(&kms, key_id).await?;
        }
        create_records(cluster).await?;
        cause_snapshots(cluster).await?;
        nodes.iter().try_for_each(|place| cluster.stop_node(*place))?;
        for place in &nodes {
            copy_folder(&cluster.data(*place), &self.copy_of(*place))?;
        }
        cluster.start_region(1).await
    }

    /// Upgrades one node after the other. While the versions are mixed, a node of each version
    /// takes the lead from the other version `rounds` times, in each way that Raft has.
    ///
    /// # Errors
    /// If a node does not start or does not become the leader, or if clients cannot write.
    pub(crate) async fn upgrade(
        &mut self,
        cluster: &mut Cluster,
        clients: &mut Clients,
        rounds: u32,
    ) -> Result<()> {
        let nodes = cluster.nodes(1);
        let released_format = await_newest_format(cluster).await?;
        for (index, &upgraded) in nodes.iter().enumerate() {
            cluster.stop_node(upgraded)?;
            cluster.set_program(upgraded, None);
            cluster.start_node(upgraded)?;
            cluster.await_ready(upgraded).await?;
            let Some(&released) = nodes.get(index + 1) else { break };
            for _ in 0..rounds {
                for (leader, follower) in [(upgraded, released), (released, upgraded)] {
                    let roles = || format!("with {leader} as the leader of {follower}");
                    elect(cluster, clients, leader, follower).await.with_context(roles)?;
                    send_snapshot(cluster, clients, follower).await.with_context(roles)?;
                    self.check_format(cluster, released_format).await?;
                    cluster.move_leadership(follower).await.with_context(roles)?;
                    clients.await_writes(WRITES_BETWEEN, RECOVERY).await.with_context(roles)?;
                }
            }
        }
        await_newest_format(cluster).await?;
        self.check(cluster, "after the upgrade").await
    }

    /// Starts this version on the data of the released one, on all nodes at once.
    ///
    /// # Errors
    /// If a node does not start.
    pub(crate) async fn start_on_released_data(
        &mut self,
        cluster: &mut Cluster,
    ) -> Result<Vec<String>> {
        let nodes = cluster.nodes(1);
        for place in &nodes {
            cluster.stop_node(*place)?;
            let data = cluster.data(*place);
            std::fs::remove_dir_all(&data)
                .with_context(|| format!("removing {}", data.display()))?;
            std::fs::rename(self.copy_of(*place), &data)
                .with_context(|| format!("restoring {}", data.display()))?;
        }
        cluster.start_region(1).await?;
        self.check(cluster, "on the data of the released version").await?;
        Ok(std::mem::take(&mut self.violations))
    }

    /// Checks that the Region does not use the newer format yet, which nodes of the released
    /// version cannot read.
    async fn check_format(&mut self, cluster: &Cluster, released_format: u64) -> Result<()> {
        let format = until("the Region reports its format", async || {
            status(cluster).await?["format"].as_u64()
        })
        .await?;
        if format != released_format {
            self.violations
                .push(format!("format {format} was used beside a node of the released version"));
        }
        Ok(())
    }

    async fn check(&mut self, cluster: &Cluster, when: &str) -> Result<()> {
        for place in cluster.nodes(1) {
            let kms = cluster.client(place);
            for (key_id, before) in &self.facts {
                let now = describe(&kms, key_id).await?;
                if now != *before {
                    self.violations
                        .push(format!("{place} reports {now} {when}, but it was {before}"));
                }
            }
            for (plaintext, ciphertext) in &self.messages {
                let fault = check_decryption(&kms, ciphertext.clone(), plaintext).await?;
                let violation =
                    |fault| format!("{place} does not decrypt {plaintext:?} {when}: {fault}");
                self.violations.extend(fault.map(violation));
            }
        }
        Ok(())
    }

    fn copy_of(&self, place: Place) -> PathBuf {
        self.copies.join(place.node.to_string())
    }
}

/// Makes `winner` win an election after a crash of the leader, with the vote of `voter`.
async fn elect(
    cluster: &mut Cluster,
    clients: &mut Clients,
    winner: Place,
    voter: Place,
) -> Result<()> {
    let third = cluster.nodes(1).into_iter().find(|place| ![winner, voter].contains(place));
    let third = third.context("the Region has no third node")?;
    cluster.move_leadership(third).await?;
    // The voter misses these writes. A node with a shorter log gets no vote, so it cannot win.
    cluster.kill(voter)?;
    clients.await_writes(WRITES_BETWEEN, RECOVERY).await?;
    cluster.kill(third)?;
    cluster.start_node(voter)?;
    let leader = cluster.await_leader(1, Some(third)).await?;
    ensure!(leader == winner, "{leader} was elected without the newest writes");
    // Only the two versions together are a majority.
    clients.await_writes(WRITES_BETWEEN, RECOVERY).await?;
    cluster.start_node(third)?;
    cluster.await_ready(third).await
}

/// Empties the disk of a follower. The leader's log no longer has its first entries, so the
/// follower needs the leader's snapshot.
async fn send_snapshot(cluster: &mut Cluster, clients: &mut Clients, to: Place) -> Result<()> {
    cluster.kill(to)?;
    let data = cluster.data(to);
    std::fs::remove_dir_all(&data).with_context(|| format!("removing {}", data.display()))?;
    cluster.start_node(to)?;
    cluster.await_ready(to).await?;
    ensure!(has_snapshot(cluster, to), "{to} caught up without a snapshot");
    // Until it votes again, the loss of another node would stop the Region.
    until(&format!("{to} votes again"), async || {
        let status = status(cluster).await?;
        let node = status["nodes"].as_array()?.iter().find(|node| node["node"] == to.node)?;
        (node["report"].is_object() && node["report"]["catchingUp"].is_null()).then_some(())
    })
    .await?;
    clients.await_writes(WRITES_BETWEEN, RECOVERY).await
}

/// A rolling upgrade needs ownership records, which a single Region of version 0.4.0 creates only
/// with its first change to an account.
async fn create_records(cluster: &Cluster) -> Result<()> {
    await_newest_format(cluster).await?;
    let leader = cluster.await_leader(1, None).await?;
    let caller = cluster.sts_client(leader).get_caller_identity().send().await?;
    let account = caller.account.context("the administrator has no account")?;
    cluster.run_at(leader, &["account", "attach-policy", &account, "FullAWSAccess"])?;
    until("the Region has an ownership record", async || {
        status(cluster).await?["identities"]["record"].is_object().then_some(())
    })
    .await
}

/// Lengthens the log until every node has written a snapshot.
async fn cause_snapshots(cluster: &Cluster) -> Result<()> {
    let kms = cluster.client(cluster.await_leader(1, None).await?);
    let key_id = create_key(&kms).await?;
    let change = kms.update_key_description().key_id(key_id).description("a longer log");
    for _ in 0..ROUNDS_MAX {
        let mut writers = JoinSet::new();
        for _ in 0..WRITERS {
            let change = change.clone();
            writers.spawn(async move {
                for _ in 0..CHANGES_PER_ROUND {
                    let _ = change.clone().send().await; // a later round makes up for a failure
                }
            });
        }
        writers.join_all().await;
        if cluster.nodes(1).into_iter().all(|place| has_snapshot(cluster, place)) {
            return Ok(());
        }
    }
    bail!("the nodes have written no snapshots")
}

fn has_snapshot(cluster: &Cluster, place: Place) -> bool {
    let files = std::fs::read_dir(cluster.data(place).join("snapshots"));
    files
        .into_iter()
        .flatten()
        .flatten()
        .any(|file| file.file_name().to_string_lossy().starts_with("snapshot-"))
}

/// Waits until the Region uses the newest format that its nodes read, and returns it.
async fn await_newest_format(cluster: &Cluster) -> Result<u64> {
    until("the Region uses the newest format of its nodes", async || {
        let status = status(cluster).await?;
        let nodes = status["nodes"].as_array()?;
        let newest = nodes.iter().filter_map(|node| node["report"]["format"].as_u64()).max()?;
        (status["format"] == newest).then_some(newest)
    })
    .await
}

/// Returns the Region's status as its leader reports it.
async fn status(cluster: &Cluster) -> Option<Value> {
    let leader = cluster.await_leader(1, None).await.ok()?;
    let json =
        cluster.run_at(leader, &["status", "--json", "--region", leader.region_name()]).ok()?;
    serde_json::from_str::<Vec<Value>>(&json).ok()?.pop()
}

/// Creates a key with a tag, an alias and a grant.
async fn make_key(
    kms: &Client,
    spec: KeySpec,
    usage: KeyUsageType,
    number: usize,
) -> Result<String> {
    let tag = Tag::builder().tag_key("number").tag_value(number.to_string()).build()?;
    let made = kms
        .create_key()
        .key_spec(spec)
        .key_usage(usage)
        .tags(tag)
        .send()
        .await
        .context("creating a key")?;
    let metadata = made.key_metadata.context("the response describes no key")?;
    let key_id = metadata.key_id;
    let alias = format!("alias/released-{number}");
    kms.create_alias()
        .alias_name(alias)
        .target_key_id(&key_id)
        .send()
        .await
        .context("creating an alias")?;
    let account = metadata.aws_account_id.context("the key has no account")?;
    let grantee = format!("arn:aws:iam::{account}:root");
    let grant = kms
        .create_grant()
        .key_id(&key_id)
        .grantee_principal(grantee)
        .operations(GrantOperation::DescribeKey);
    grant.send().await.context("creating a grant")?;
    Ok(key_id)
}

/// Returns all properties of a key, as a node reports them.
async fn describe(kms: &Client, key_id: &str) -> Result<String> {
    let key = retry_until_known(async || kms.describe_key().key_id(key_id).send().await)
        .await?
        .map(|it| it.key_metadata);
    let policy = retry_until_known(async || kms.get_key_policy().key_id(key_id).send().await)
        .await?
        .map(|it| it.policy);
    let tags = retry_until_known(async || kms.list_resource_tags().key_id(key_id).send().await)
        .await?
        .map(|it| it.tags);
    let aliases = retry_until_known(async || kms.list_aliases().key_id(key_id).send().await)
        .await?
        .map(|it| it.aliases);
    let grants = retry_until_known(async || kms.list_grants().key_id(key_id).send().await)
        .await?
        .map(|it| it.grants);
    Ok(format!("{key:?} {policy:?} {tags:?} {aliases:?} {grants:?}"))
}
