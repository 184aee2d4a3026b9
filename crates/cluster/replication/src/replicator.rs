//! The links of one node. They run while the node leads its Region, until they are removed or the
//! node stops.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meridian_model::{KeyId, Region};
use meridian_pki::{
    Authority, Certificates, Notary, RegionIdentity, ReloadError, SignedPromotionError,
    signed_promotions,
};
use meridian_state::records::groups::GroupId;
use meridian_state::records::signed_promotions::SignedPromotion;
use tokio::sync::watch;

use crate::backup_calls::{BackupCaller, BackupHandler, BackupServer, HandlerSlot};
pub use crate::link::config::ReplicatorConfig;
use crate::link::context::{Credentials, LeaderHint, Link, LinkContext, WitnessNodes};
use crate::link::dialer::{InvalidAddress, PeerAddress, PeerNodes};
use crate::link::offers::PendingOffer;
use crate::link::status::{IncomingStatus, LinkStatus, OutgoingStatus};
use crate::local::{AskHandler, LocalRegion, MaterialResealer};
use crate::receive::receiver::LinkServer;
use crate::send::acquaintance::{self, Acquaintance};
use crate::send::ask::{self, AskError};
use crate::send::greeting::{self, Backlog, Greeting, NoGreeting};
use crate::send::membership::{self, Membership};
use crate::send::sender;
use crate::send::set_lag::{self, KeyLag};
use crate::wire;

/// The links of a node. Clones share the same links.
#[derive(Clone)]
pub struct Replicator {
    site: Arc<LinkContext>,
    /// Locked while links are added, removed or connected to new addresses.
    changing: Arc<tokio::sync::Mutex<()>>,
    backup_handler: HandlerSlot,
}

/// Result of a change of the configured Regions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeersChanged {
    /// Regions whose links were added.
    pub added: Vec<Region>,
    /// Regions whose links were removed.
    pub removed: Vec<Region>,
}

impl Replicator {
    /// Starts the links of a node. They send and receive only while the node leads its Region.
    ///
    /// # Errors
    /// [`InvalidAddress`] if a configured address is not valid.
    pub fn start(
        mut config: ReplicatorConfig,
        local: Arc<dyn LocalRegion>,
        keeper: Arc<dyn MaterialResealer>,
        ask_handler: Arc<dyn AskHandler>,
    ) -> Result<Self, InvalidAddress> {
        let peers = std::mem::take(&mut config.peers);
        let site = Arc::new(LinkContext::new(config, local, keeper, ask_handler));
        site.metrics.sites.add(&site);
        replace_links(&site, &peers)?;
        Ok(Self { site, changing: Arc::default(), backup_handler: Arc::default() })
    }

    /// Replaces the configured Regions by `peers`. An entry for this Region is ignored.
    ///
    /// Links to new Regions start. Links to Regions that are not in `peers` have ended when this
    /// returns. The other links continue, and use changed addresses from their next session on.
    ///
    /// # Errors
    /// [`InvalidAddress`] if an address is not valid. In this case, nothing has changed.
    pub async fn set_peers(
        &self,
        peers: BTreeMap<Region, Vec<PeerAddress>>,
    ) -> Result<PeersChanged, InvalidAddress> {
        let _changing = self.changing.lock().await;
        let before = self.site.links();
        replace_links(&self.site, &peers)?;
        let now = self.site.links();
        let removed: Vec<_> = before.iter().filter(|(peer, _)| !now.contains_key(*peer)).collect();
        for (_, link) in &removed {
            link.end().await;
        }
        let added = now.into_keys().filter(|peer| !before.contains_key(peer)).collect();
        Ok(PeersChanged {
            added,
            removed: removed.into_iter().map(|(peer, _)| peer.clone()).collect(),
        })
    }

    /// Uses `certificates` for all new connections and sessions. Existing ones keep the
    /// certificates that they started with. Also reloads the `PeerTls` that the links were
    /// started with, and thereby its clones.
    ///
    /// # Errors
    /// [`ReloadError`] if any of them cannot be used. In this case, nothing has changed.
    pub async fn reload(&self, certificates: &Certificates) -> Result<(), ReloadError> {
        let _changing = self.changing.lock().await;
        let identity = certificates.identity_of(self.site.region())?;
        self.site
            .tls
            .reload(&certificates.authority_pem, &certificates.node)
            .map_err(ReloadError::Node)?;
        let authority = Authority(certificates.authority_pem.clone());
        self.site.set_credentials(Credentials { identity, authority });
        self.site.links().values().for_each(|link| link.forget_connections());
        Ok(())
    }

    /// Sets the identity of the Region after its key was unsealed. Sessions can start from now on.
    pub async fn set_identity(&self, identity: RegionIdentity) {
        let _changing = self.changing.lock().await;
        let credentials = Credentials { identity: Some(identity), ..self.site.credentials() };
        self.site.set_credentials(credentials);
    }

    /// Returns the gRPC service, which must be added to the node's peer server.
    #[must_use]
    pub fn link_service(&self) -> wire::link_server::LinkServer<LinkServer> {
        wire::link_server::LinkServer::new(LinkServer { site: Arc::clone(&self.site) })
            .max_decoding_message_size(
                wire::ASK_BYTES_MAX + crate::link::dialer::ASK_OVERHEAD_BYTES,
            )
    }

    /// Returns the gRPC service for the backups of other Regions. It refuses all calls until
    /// [`Self::keep_backups`].
    #[must_use]
    pub fn backup_service(&self) -> wire::backups_server::BackupsServer<BackupServer> {
        BackupServer::service(Arc::clone(&self.site), Arc::clone(&self.backup_handler))
    }

    /// Makes `handler` answer the backup calls of other Regions.
    pub fn keep_backups(&self, handler: Box<dyn BackupHandler>) {
        self.backup_handler.get_or_init(|| handler);
    }

    /// Returns the current nodes of another Region, each with its newest address.
    #[must_use]
    pub fn nodes_of(&self, region: &Region) -> Vec<PeerAddress> {
        let Some(link) = self.site.link(region) else { return Vec::new() };
        let state = self.site.local.state();
        let members = state.peer_members(region).filter(|members| !members.is_empty());
        let is_member = |known: &&PeerAddress| {
            members.is_none_or(|members| members.contains_key(&known.node.0))
        };
        let nodes = self.site.nodes_of(&link);
        let current = nodes.addresses().iter().filter(is_member);
        let newest: BTreeMap<_, _> = current.map(|known| (known.node, known.clone())).collect();
        newest.into_values().collect()
    }

    /// Returns a client for backup calls to one node of another Region.
    ///
    /// # Errors
    /// If the address is not valid.
    pub fn backup_caller(
        &self,
        region: &Region,
        node: &PeerAddress,
    ) -> Result<BackupCaller, InvalidAddress> {
        BackupCaller::new(&self.site.tls, region, node, Arc::clone(&self.site.gate))
    }

    /// Sends a request to the leader of another Region, where the registered [`AskHandler`] handles
    /// it. Can be called on any node, not only on the leader.
    ///
    /// # Errors
    /// See [`AskError`].
    pub async fn ask(
        &self,
        region: &Region,
        question: Bytes,
        within: Duration,
    ) -> Result<Bytes, AskError> {
        ask::ask(&self.site, region, question, within).await
    }

    /// Returns whether a replica of `key_id` may be offered to `region` without asking it first.
    /// That needs a working link, because a reservation lasts until the other Region answers.
    #[must_use]
    pub fn may_offer_replica(&self, key_id: KeyId, region: &Region) -> bool {
        let overdue = self.site.timing.heartbeat * 3 / 2;
        let reported = self.site.link(region).and_then(|link| link.offers.recent_report(overdue));
        reported.is_some_and(|theirs| {
            self.site.local.state().may_offer_replica(key_id, region, &theirs)
        })
    }

    /// Keeps a client's request, which travels with an offer to [`AskHandler::accepts_offer`] in
    /// `region`. Returns `None` if the request has to be sent with [`Self::ask`].
    #[must_use]
    pub fn prepare_offer(&self, region: &Region, request: Bytes) -> Option<PendingOffer> {
        self.site.link(region)?.offers.hold(request)
    }

    /// Sends a short request to the leader of a Region or of a witness, as [`Self::ask`] does. A
    /// node that hangs does not delay it.
    ///
    /// # Errors
    /// See [`AskError`].
    pub async fn call(
        &self,
        party: &Region,
        question: &Bytes,
        within: Duration,
    ) -> Result<Bytes, AskError> {
        ask::call(&self.site, party, question, within).await
    }

    /// Replaces the groups that are only witnesses. They get calls, but no link.
    ///
    /// # Errors
    /// [`InvalidAddress`] if an address is not valid. In this case, nothing has changed.
    pub fn set_witnesses(
        &self,
        witnesses: &BTreeMap<Region, Vec<PeerAddress>>,
    ) -> Result<(), InvalidAddress> {
        let mut connected = BTreeMap::new();
        for (name, addresses) in witnesses {
            let nodes = PeerNodes::new(&self.site.tls, name, addresses)?;
            let witness = WitnessNodes { nodes, leader_hint: LeaderHint::default() };
            connected.insert(name.clone(), Arc::new(witness));
        }
        self.site.set_witnesses(connected);
        Ok(())
    }

    /// Returns the means to sign and verify plans and decisions, with the current certificates.
    #[must_use]
    pub fn notary(&self) -> Notary {
        self.site.notary()
    }

    /// Exchanges introductions with all nodes of another Region, and returns the first response of
    /// a leader for which `is_wanted` is true. Can be called on any node, and takes at most 1.5 s.
    ///
    /// # Errors
    /// If there is no such response.
    pub async fn greet(
        &self,
        region: &Region,
        is_wanted: impl Fn(&Greeting) -> bool + Send,
    ) -> Result<Greeting, NoGreeting> {
        let link = self.site.link(region).ok_or(NoGreeting::Refused)?;
        greeting::greet(&self.site, &link, false, is_wanted).await
    }

    /// Returns what another Region has for this one; `None` if its leader doesn't respond, or the
    /// two aren't linked. If this node leads, that Region sends its revocations and identities here
    /// before anything else. Takes at most 1.5 s.
    pub async fn ask_for_backlog(&self, region: &Region) -> Option<Backlog> {
        let link = self.site.link(region)?;
        greeting::greet(&self.site, &link, self.site.is_leader(), |_| true).await.ok()?.backlog
    }

    /// Asks all nodes of another Region whether this one is still in the cluster. Can be called on
    /// any node, and takes at most 1.5 s.
    pub async fn membership_in(&self, region: &Region) -> Membership {
        let Some(link) = self.site.link(region) else { return Membership::Unknown };
        membership::ask(&self.site, &link).await
    }

    /// Asks all nodes of another Region whether it has met this one. Can be called on any node,
    /// even one without data.
    pub async fn acquaintance_with(&self, region: &Region) -> Acquaintance {
        let Some(link) = self.site.link(region) else { return Acquaintance::NeverMet };
        acquaintance::ask(&self.site, &link).await
    }

    /// Returns the group of each node of another Region that responds, with or without a leader.
    pub async fn running_groups_of(&self, region: &Region) -> Vec<GroupId> {
        let Some(link) = self.site.link(region) else { return Vec::new() };
        acquaintance::running_groups(&self.site, &link).await
    }

    /// Returns the Regions that this node has links with.
    #[must_use]
    pub fn peers(&self) -> Vec<Region> {
        self.site.links().into_keys().collect()
    }

    /// Makes the link to `region` connect now, if it is waiting for its next attempt.
    pub fn wake(&self, region: &Region) {
        if let Some(link) = self.site.link(region) {
            link.wakeup.notify_one();
        }
    }

    /// Returns the name of the cluster, which is part of all signed texts.
    #[must_use]
    pub fn cluster_id(&self) -> &str {
        &self.site.cluster_id
    }

    /// Verifies the signature and the certificate of a signed promotion.
    ///
    /// # Errors
    /// [`SignedPromotionError`]
    pub fn check_signed_promotion(
        &self,
        promotion: &SignedPromotion,
    ) -> Result<(), SignedPromotionError> {
        signed_promotions::check(
            &self.site.credentials().authority,
            &self.site.cluster_id,
            promotion,
        )
    }

    /// Returns the certificates of the cluster CA, PEM.
    #[must_use]
    pub fn authority_pem(&self) -> String {
        self.site.credentials().authority.0.clone()
    }

    /// Returns the status of the links with every other Region, ordered by name.
    #[must_use]
    pub fn status(&self) -> Vec<LinkStatus> {
        let state = self.site.local.state();
        self.site
            .links()
            .iter()
            .map(|(peer, link)| link.status_watch.status(peer, &state))
            .collect()
    }

    /// Returns the replication lag of a key for every other Region, ordered by name. Reads all
    /// outboxes completely, so it is meant for operators only.
    ///
    /// Exact only on the leader: other nodes also count messages that are acknowledged but still in
    /// the outbox.
    #[must_use]
    pub fn key_lag(&self, key_id: KeyId) -> Vec<KeyLag> {
        let state = self.site.local.state();
        self.site.links().values().map(|link| set_lag::of_key(&state, link, key_id)).collect()
    }

    /// Returns a watch on the status of the link to `peer`; `None` if no such link is configured.
    #[must_use]
    pub fn watch_outgoing(&self, peer: &Region) -> Option<watch::Receiver<OutgoingStatus>> {
        self.site.link(peer).map(|link| link.status_watch.outgoing.subscribe())
    }

    /// Returns a watch on the status of the link from `peer`; `None` if no such link is configured.
    #[must_use]
    pub fn watch_incoming(&self, peer: &Region) -> Option<watch::Receiver<IncomingStatus>> {
        self.site.link(peer).map(|link| link.status_watch.incoming.subscribe())
    }

    /// Ends all sessions and waits for their tasks. Must be called before the shutdown of the peer
    /// server, which waits for open streams. No message is lost: unacknowledged messages are sent
    /// again.
    pub async fn shutdown(&self) {
        self.site.stop.cancel();
        let _changing = self.changing.lock().await;
        for link in self.site.links().values() {
            link.end().await;
        }
    }
}

/// Replaces the links by those to the Regions of `peers`, and starts the new ones. On an error,
/// nothing changes.
fn replace_links(
    site: &Arc<LinkContext>,
    peers: &BTreeMap<Region, Vec<PeerAddress>>,
) -> Result<(), InvalidAddress> {
    let others = peers.iter().filter(|(peer, _)| *peer != site.region());
    let nodes = others
        .map(|(peer, addresses)| Ok((peer.clone(), PeerNodes::new(&site.tls, peer, addresses)?)));
    let before = site.links();
    let mut links = BTreeMap::new();
    let mut new = Vec::new();
    for (peer, nodes) in nodes.collect::<Result<Vec<_>, InvalidAddress>>()? {
        let link = if let Some(link) = before.get(&peer) {
            link.set_configured(nodes.addresses());
            Arc::clone(link)
        } else {
            let link = Arc::new(Link::new(
                &site.metrics,
                &site.name,
                &peer,
                nodes,
                site.stop.child_token(),
            ));
            new.push(Arc::clone(&link));
            link
        };
        links.insert(peer, link);
    }
    site.set_links(links);
    for link in new {
        link.tasks.spawn(sender::run_while_leader(Arc::clone(site), Arc::clone(&link)));
    }
    Ok(())
}
