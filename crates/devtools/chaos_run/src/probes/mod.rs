//! The clients of a run. They send a few requests per second of each kind to each Region.

mod client;
mod gateway;
mod identities;
mod keys;
mod log;
mod pace;
mod regional;
mod shared;

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result};
use futures::future::{join_all, try_join_all};
use meridian_faults::traffic::Work;
use meridian_model::{Clock, DescribeKeyRequest, Region};
use meridian_reports::checks::Check;
use meridian_reports::report::Loss;
use meridian_system::SystemClock;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::sync::CancellationToken;

use self::client::{Client, until};
use self::identities::{Revoker, Tagger};
use self::keys::Keys;
pub(crate) use self::log::Log;
use self::shared::{KEYS_PER_WRITER, Writer};
use crate::cluster::{Access, READY_LIMIT};

const CLEAN_UP_LIMIT: Duration = Duration::from_secs(10);
/// Additional time for each message that is decrypted at the end.
const TIME_PER_MESSAGE: Duration = Duration::from_millis(5);

/// The acknowledged changes of one kind.
#[derive(Default)]
struct Changes {
    acknowledged: usize,
    /// The times of those that are missing at the end.
    lost: Vec<Duration>,
}

/// All probes of a run.
pub(crate) struct Probes<'a> {
    access: &'a Access,
    regions: &'a [Region],
    log: &'a Log<'a>,
    /// One for each Region.
    clients: Vec<Client<'a>>,
    keys: Keys,
    /// The multi-Region key of the messages, and of the application.
    message_key: String,
    /// The multi-Region key that every Region is asked to change.
    contested_key: String,
    /// One key in each Region, whose description is changed.
    registers: Vec<String>,
    writers: Vec<Writer<'a>>,
    tagger: Tagger<'a>,
    revoker: Revoker<'a>,
}

impl<'a> Probes<'a> {
    pub(crate) fn new(access: &'a Access, regions: &'a [Region], log: &'a Log<'a>) -> Result<Self> {
        let client = |region| Client::new(access, &access.credentials, region, log);
        let clients = regions.iter().map(client).collect::<Result<Vec<_>>>()?;
        let prefix = format!("meridian-chaos-{}", SystemClock.now().as_millis());
        Ok(Self {
            access,
            regions,
            log,
            tagger: Tagger::new(clients[0].clone(), &prefix),
            revoker: Revoker::new(clients[0].clone(), &prefix),
            clients,
            keys: Keys::default(),
            message_key: String::new(),
            contested_key: String::new(),
            registers: Vec::new(),
            writers: Vec::new(),
        })
    }

    pub(crate) fn key_id(&self) -> &str {
        &self.message_key
    }

    /// Creates the keys and the user.
    pub(crate) async fn prepare(&mut self) -> Result<()> {
        let deadline = Instant::now() + READY_LIMIT;
        let created = timeout_at(deadline + CLEAN_UP_LIMIT, self.create_all(deadline)).await;
        created.context("the cluster isn't responding")?
    }

    async fn create_all(&mut self, deadline: Instant) -> Result<()> {
        self.revoker.prepare(deadline).await.context(
            "creating a user; the access key needs full permissions (see --credentials-file)",
        )?;
        let Self { keys, clients, .. } = self;
        self.message_key = keys.share(clients, deadline).await?;
        self.contested_key = keys.share(clients, deadline).await?;
        for client in &*clients {
            let own =
                try_join_all((0..KEYS_PER_WRITER).map(|_| keys.share(clients, deadline))).await?;
            self.writers.push(Writer::new(client.clone(), clients.clone(), &own));
            self.registers.push(keys.create(&mut client.without_hurry(), false).await?);
        }
        Ok(())
    }

    /// Sends requests until `end`.
    pub(crate) async fn run(&mut self, end: &CancellationToken) {
        let keys = &self.keys;
        let clients = &self.clients;
        let message_key = &self.message_key;
        let contested_key = &self.contested_key;
        let in_region = async |(client, register): (&Client<'a>, &String)| {
            let (register, ..) = tokio::join!(
                regional::change(client.clone(), keys, register.clone(), end),
                regional::encrypt(client.clone(), message_key, end),
                regional::revoke(client.clone(), keys, end),
                shared::claim(client.clone(), contested_key, end),
            );
            register
        };
        let (registers, ..) = tokio::join!(
            join_all(clients.iter().zip(&self.registers).map(in_region)),
            join_all(self.writers.iter_mut().map(|writer| writer.run(end))),
            shared::rotate(clients.clone(), message_key, end),
            self.tagger.run(end),
            self.revoker.run(end),
            gateway::watch(self.access, self.log, end),
        );
        self.registers = registers;
    }

    /// Waits until the Regions agree, and makes the final requests. Returns the check of the
    /// agreement, and the lost changes.
    pub(crate) async fn finish(&mut self, end_ms: u64) -> (Check, Vec<Loss>) {
        let deadline = Instant::now() + READY_LIMIT;
        let settled = self.settle(deadline, end_ms).await;
        self.revoker.finish(self.access, self.regions, deadline).await;
        let messages = u32::try_from(self.log.history().messages.len()).unwrap_or(u32::MAX);
        let deadline = deadline + TIME_PER_MESSAGE * messages;
        let is_alone = self.clients.len() == 1;
        join_all(self.clients.iter().map(|it| regional::decrypt_all(it, is_alone, deadline))).await;
        let evidence = format!("{} multi-Region keys", 1 + self.writers.len() * KEYS_PER_WRITER);
        let check =
            Check::new("The Regions agree at the end", evidence, settled.as_ref().err().cloned());
        (check, settled.unwrap_or_default())
    }

    async fn settle(&mut self, deadline: Instant, end_ms: u64) -> Result<Vec<Loss>, String> {
        let Self { clients, contested_key, .. } = self;
        until(deadline, async || shared::has_one_primary(clients, contested_key).await).await?;
        for (client, key_id) in clients.iter_mut().zip(&self.registers) {
            let read = until(deadline, async || regional::read(client, key_id).await).await;
            read.map_err(|failed| format!("{} failed to describe a key: {failed}", client.region))?;
        }
        let mut shared = Changes::default();
        for changes in try_join_all(self.writers.iter_mut().map(|it| it.finish(deadline))).await? {
            shared.acknowledged += changes.acknowledged;
            shared.lost.extend(changes.lost);
        }
        let all = [(Work::SharedChanges, shared), (Work::Iam, self.tagger.finish(deadline).await?)];
        Ok(all.map(|(work, it)| Loss::new(work, it.acknowledged, &it.lost, end_ms)).into())
    }

    /// Returns the key that an alias leads to in each Region that has it.
    pub(crate) async fn alias_targets(&mut self, alias: &str) -> BTreeMap<String, String> {
        let deadline = Instant::now() + CLEAN_UP_LIMIT;
        let mut targets = BTreeMap::new();
        for client in &mut self.clients {
            let request = DescribeKeyRequest { key_id: alias.to_owned(), ..Default::default() };
            let key = client.insist(request, deadline).await.ok().map(|it| it.key_metadata);
            targets.extend(key.map(|key| (client.region.to_string(), key.key_id)));
        }
        targets
    }

    /// Removes users and keys, as far as that is possible soon.
    pub(crate) async fn clean_up(&mut self) {
        let all = async {
            tokio::join!(
                self.keys.delete(&self.clients),
                self.tagger.clean_up(),
                self.revoker.clean_up()
            )
        };
        let _left_over = timeout(CLEAN_UP_LIMIT, all).await;
    }
}
