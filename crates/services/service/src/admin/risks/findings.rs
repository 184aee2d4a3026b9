//! Risks that restores, promotions and the settings of other Regions leave behind.

use std::collections::BTreeMap;
use std::fmt::Display;

use meridian_api_types::admin::{Member, PlanStatus};
use meridian_audit::ANCHOR_FILE;
use meridian_consensus::OtherGroup;
use meridian_model::AccountId;
use meridian_model::{NodeId, Region};
use meridian_state::operator::advice::{
    Advice, Disputed, NoHome, NoPrimary, TwoHomes, UnknownReplicas,
};
use meridian_state::records::groups::{GroupId, UnfinishedRemoval};

use crate::admin::node_list;
use crate::admin::risks::{LateDeletions, SetAside};
use crate::exclusion::Exclusion;

/// The facts from which these risks follow.
#[derive(Debug, Default)]
pub(in crate::admin) struct Findings {
    pub(in crate::admin) successor: Option<GroupId>,
    pub(in crate::admin) is_restored: bool,
    pub(in crate::admin) nodes_of_other_groups: BTreeMap<NodeId, OtherGroup>,
    pub(in crate::admin) missing_changes: usize,
    /// The oldest of those entries. Each restore begins its entries with the period that it lacks.
    pub(in crate::admin) first_missing_change: Option<String>,
    pub(in crate::admin) set_aside: SetAside,
    pub(in crate::admin) advice: Advice,
    pub(in crate::admin) late_deletions: LateDeletions,
    /// The Regions whose key sets must arrive before the primaries here accept changes.
    pub(in crate::admin) awaits_sets_from: Vec<Region>,
    /// Why this Region, which was restored, hasn't been admitted automatically.
    pub(in crate::admin) admission_obstacle: Option<String>,
    /// The Regions whose revocations haven't arrived since this one started.
    pub(in crate::admin) behind: Vec<Region>,
    /// True while this Region refuses clients because of that.
    pub(in crate::admin) is_catching_up: bool,
    /// True if only an admission or an operator's word can end that.
    pub(in crate::admin) is_held: bool,
    pub(in crate::admin) weaker_regions: BTreeMap<Region, String>,
    /// The nodes whose file has a recovery key that the Region does not know.
    pub(in crate::admin) other_recovery_key: Vec<NodeId>,
    /// The nodes whose settings differ from the leader's, with the names of the settings.
    pub(in crate::admin) other_settings: BTreeMap<NodeId, String>,
    /// The same for other Regions.
    pub(in crate::admin) other_region_settings: BTreeMap<Region, String>,
    /// One sentence for each setting of this node that has no effect.
    pub(in crate::admin) overruled_settings: Vec<String>,
    pub(in crate::admin) suspended_accounts: Vec<AccountId>,
    pub(in crate::admin) exclusion: Exclusion,
    pub(in crate::admin) unfinished_removal: Option<UnfinishedRemoval>,
    pub(in crate::admin) awaits_session_key_from: Option<Region>,
    pub(in crate::admin) blocked_links: Vec<Region>,
    /// The Regions with which a link has stayed down for another reason.
    pub(in crate::admin) links_down: Vec<Region>,
    /// The Regions that have seen data of this one which it no longer has.
    pub(in crate::admin) data_losses: Vec<Region>,
    /// The reason why the plan of the Region would not work now.
    pub(in crate::admin) no_takeover: Option<String>,
    pub(in crate::admin) plan: Option<PlanStatus>,
}

impl Findings {
    pub(super) fn superseded(&self) -> Option<String> {
        let is_later_restore = self.successor?.incarnation.0 > 0;
        let cause = match (is_later_restore, self.is_restored) {
            (false, _) => "the Region has started without its data",
            (true, false) => {
                "the Region was restored or recovered, and they don't have the resulting data"
            }
            (true, true) => "the Region was restored or recovered again, on another node",
        };
        Some(format!(
            "these nodes aren't serving requests, because {cause}. First find out which nodes have \
             the keys that you need. If these nodes do, stop the others and run `meridian region \
             resume`. If other nodes do, stop these, run `meridian node reset --force` on each, \
             and start them. If none do, stop one node, run `meridian node reset --force \
             --restart` on the others, run `meridian node restore --replace-data` on the stopped \
             node, and start it"
        ))
    }

    pub(super) fn outdated_nodes(&self) -> Option<String> {
        let nodes = self.nodes_with(OtherGroup::Restore);
        nodes.filter(|_| self.successor.is_none()).map(|nodes| {
            format!(
                "the data on {nodes} predates the last restore or recovery, or comes from a \
                 different one. It may include keys that the serving nodes don't have, so check \
                 that first. Then stop each affected node, run `meridian node reset --force` on \
                 it, and start it again"
            )
        })
    }

    pub(super) fn foreign_nodes(&self) -> Option<String> {
        let nodes = self.nodes_with(OtherGroup::Unrelated)?;
        Some(format!(
            "this node and {nodes} have data from different deployments or Raft groups, and refuse \
             each other. Find out which node has the wrong data directory, keep that directory, \
             and start the node on its own directory or an empty one"
        ))
    }

    fn nodes_with(&self, wanted: OtherGroup) -> Option<String> {
        let found = self.nodes_of_other_groups.iter().filter(|(_, group)| **group == wanted);
        node_list(found.map(|(node, _)| *node))
    }

    pub(super) fn missing_changes(&self) -> Option<String> {
        let first = self.first_missing_change.as_ref()?;
        let others = match self.missing_changes {
            0 | 1 => String::new(),
            count => format!(" `meridian region lost-changes` lists {} more.", count - 1),
        };
        Some(format!(
            "{first}.{others} Redo the changes that you need, and run `meridian region acknowledge`"
        ))
    }

    pub(super) fn two_primaries(&self) -> Option<String> {
        let (keys, region) = names(self.advice.two_primaries.as_ref()?);
        Some(format!(
            "{keys}: {region} has a newer copy, which this Region cannot verify; run `meridian \
             region promote --region REGION --key-id KEY` with --operator in the primary Region \
             that {region} names. If that Region shows this risk too, run the command in {region} \
             instead. You can also recover this Region and admit it"
        ))
    }

    pub(super) fn no_primary(&self) -> Option<String> {
        let (keys, region) = match self.advice.no_primary.as_ref()? {
            NoPrimary::Missing(keys) => names(keys),
            NoPrimary::Removed(region) => {
                return Some(format!(
                    "some keys have their primary in {region}, which is not in the cluster; run \
                     `meridian region promote --region REGION --from {region}`. To keep a replica \
                     that is pending deletion, call CancelKeyDeletion first, and delete any that \
                     never got all its key material"
                ));
            }
        };
        Some(format!(
            "{keys}: the primary key does not exist in {region}; run `meridian region promote \
             --region REGION --key-id KEY`, or delete the replica if it never got all its key \
             material. To keep a replica that is pending deletion, call CancelKeyDeletion first"
        ))
    }

    pub(super) fn two_homes(&self) -> Option<String> {
        let dispute = self.advice.two_homes.as_ref()?;
        let (TwoHomes::OtherHistory(region) | TwoHomes::OtherHome(region)) = dispute;
        if matches!(dispute, TwoHomes::OtherHistory(_)) {
            return Some(format!(
                "this Region and {region} have conflicting identities, so each may allow access \
                 that was revoked in the other; run `meridian region promote --region REGION \
                 --identities` in the Region whose copy you want to keep, which is usually one \
                 that wasn't rolled back or recovered, and then `meridian region lost-changes` in \
                 the other"
            ));
        }
        Some(format!(
            "this Region and {region} disagree about the identity home, so IAM changes don't reach \
             both; run `meridian region promote --region REGION --identities` with --operator in \
             the Region whose identities you want to keep. If neither has any, correct \
             identity_home_region"
        ))
    }

    pub(super) fn no_home(&self) -> Option<String> {
        let cause = match self.advice.no_home.as_ref()? {
            NoHome::Gone => "the identity home was restored or removed".to_owned(),
            NoHome::MayBeBehind(region) => format!("{region} may have newer ones"),
            NoHome::Unconfirmed(region) => {
                return Some(format!(
                    "identities cannot be changed until {region} has confirmed the identity home; \
                     upgrade and start {region}. If it is lost, run `meridian region promote \
                     --region REGION --identities` here, with this Region's name"
                ));
            }
        };
        Some(format!(
            "identities cannot be changed, because {cause}; run `meridian region admit` after a \
             restore, or `meridian region promote --region REGION --identities` if a Region is lost"
        ))
    }

    pub(super) fn removed_region(&self) -> Option<String> {
        let regions: Vec<String> =
            self.exclusion.removed_by().iter().map(Region::to_string).collect();
        let effect = if self.exclusion.is_region_removed() {
            "so it isn't serving requests"
        } else {
            "so it may accept access keys that were deleted there"
        };
        (!regions.is_empty()).then(|| {
            format!(
                "this Region was removed from the cluster in {}, {effect}. Stop its nodes, or see \
                 \"Removing a Region\" in the manual if that was a mistake or this is a new Region \
                 with an old name",
                regions.join(", ")
            )
        })
    }

    /// Only the operator knows for sure which Region has that name elsewhere. This one may never
    /// have met the removed Region, or its reports may be old.
    pub(super) fn unfinished_removal(&self) -> Option<String> {
        let UnfinishedRemoval { region, pending_in } = self.unfinished_removal.as_ref()?;
        let places: Vec<&str> = pending_in.iter().map(Region::as_str).collect();
        Some(format!(
            "{region} has left the cluster, but may still receive new access keys and issue valid \
             session tokens; run `meridian region remove {region}` in {}. Skip any Region where \
             you have since added a new Region with that name, and see \"Using the name again\" in \
             the manual",
            places.join(", ")
        ))
    }

    pub(super) fn missing_session_key(&self) -> Option<String> {
        let home = self.awaits_session_key_from.as_ref()?;
        Some(format!(
            "the session keys were revoked, so this Region can't issue temporary credentials until \
             it gets a new key from the identity home; check the status of {home}"
        ))
    }

    pub(super) fn other_settings(&self) -> Option<String> {
        let nodes = self.other_settings.iter().map(|(node, names)| (format!("node {node}"), names));
        Some(format!(
            "the settings on {} differ from the leader's; give all nodes the same settings, reload \
             them, and restart them if the reload asks you to",
            with_details(nodes)?
        ))
    }

    pub(super) fn other_region_settings(&self) -> Option<String> {
        Some(format!(
            "the settings in {} differ from this Region's; give all Regions the same settings, \
             reload their nodes, and restart them if the reload asks you to",
            with_details(&self.other_region_settings)?
        ))
    }

    pub(super) fn overruled_settings(&self, node: NodeId) -> Option<String> {
        (!self.overruled_settings.is_empty())
            .then(|| format!("on node {node}, {}", self.overruled_settings.join("; ")))
    }

    pub(super) fn suspended_accounts(&self) -> Option<String> {
        let accounts: Vec<String> =
            self.suspended_accounts.iter().map(AccountId::to_string).collect();
        (!accounts.is_empty()).then(|| {
            format!(
                "the alarms and rules of {} are suspended and can't fire; once you have fixed the \
                 cause, clear [notifications] suspended_accounts on all nodes and reload them",
                accounts.join(", ")
            )
        })
    }

    pub(super) fn weaker_regions(&self) -> Option<String> {
        Some(format!(
            "multi-Region keys have less protection in {}; run the same `meridian approval` \
             commands there, and use the same settings",
            with_details(&self.weaker_regions)?
        ))
    }

    pub(super) fn other_recovery_key(&self) -> Option<String> {
        node_list(self.other_recovery_key.iter().copied()).map(|nodes| {
            format!(
                "the key file on {nodes} contains a recovery key that the Region hasn't stored; \
                 correct the file, or choose a key with `meridian backup set-recovery-key`"
            )
        })
    }

    /// A data loss blocks links, but is still a risk while the other Region is down.
    pub(super) fn broken_exchange(&self) -> Option<String> {
        let findings = self.blocked_links().into_iter().chain(self.data_loss());
        findings.reduce(|links, loss| format!("{links}; {loss}"))
    }

    fn blocked_links(&self) -> Option<String> {
        let regions: Vec<&str> = self.blocked_links.iter().map(Region::as_str).collect();
        (!regions.is_empty() && self.successor.is_none()).then(|| {
            format!(
                "multi-Region keys and revocations won't be exchanged with {} until you repair the \
                 link",
                regions.join(", ")
            )
        })
    }

    pub(super) fn not_caught_up(&self) -> Option<String> {
        let regions: Vec<&str> = self.behind.iter().map(Region::as_str).collect();
        let effect = if self.is_catching_up {
            "so it isn't serving requests yet"
        } else {
            "so it may allow access that was revoked there. Make sure that the link connects"
        };
        let is_stopped = self.successor.is_some() || self.exclusion.is_region_removed();
        (!regions.is_empty() && !is_stopped).then(|| {
            format!(
                "this Region hasn't caught up with {} since it started, {effect}",
                regions.join(", ")
            )
        })
    }

    pub(super) fn links_down(&self) -> Option<String> {
        let regions: Vec<&str> = self.links_down.iter().map(Region::as_str).collect();
        let is_serving = self.successor.is_none() && !self.exclusion.is_region_removed();
        (!regions.is_empty() && is_serving).then(|| {
            format!(
                "the link with {} is down, so key changes and revocations aren't being exchanged; \
                 start the nodes there, or repair the network",
                regions.join(", ")
            )
        })
    }

    fn data_loss(&self) -> Option<String> {
        let regions: Vec<&str> = self.data_losses.iter().map(Region::as_str).collect();
        (!regions.is_empty() && self.successor.is_none()).then(|| {
            format!(
                "this Region has lost data that it exchanged with {}, so it may accept access keys \
                 that were revoked. If its disks were rolled back, stop all its nodes, run \
                 `meridian node recover` on one, reset the others, start them all, and run \
                 `meridian region admit`. If it has changed multi-Region keys since the rollback, \
                 promote them in another Region first, or old settings may replace newer ones",
                regions.join(", ")
            )
        })
    }

    pub(super) fn no_takeover(&self) -> Option<String> {
        let blocker = self.no_takeover.as_ref()?;
        Some(format!("the standby would not take over if this Region were lost: {blocker}"))
    }

    /// A witness has no status of its own, and takes no operator commands.
    pub(super) fn witness_audit_gap(&self) -> Option<String> {
        let PlanStatus { terms, witness, .. } = self.plan.as_ref()?;
        let has_gap = |member: &&Member| {
            member.report.as_ref().is_some_and(|report| report.audit_gap.is_some())
        };
        let members = witness.as_ref()?.nodes.iter().filter(has_gap);
        let nodes = node_list(members.map(|member| NodeId(member.node)))?;
        Some(format!(
            "audit files on {nodes} of {} were deleted, moved or damaged. Run `meridian audit \
             verify --audit-trail DIRECTORY` there and remove the cause. Then stop the node, \
             delete {ANCHOR_FILE} from its data directory, and start it",
            terms.witness
        ))
    }

    pub(super) fn witness_missing_files(&self) -> Option<String> {
        let PlanStatus { terms, witness, .. } = self.plan.as_ref()?;
        let (node, files) = witness.as_ref()?.nodes.iter().find_map(|member| {
            let files = &member.report.as_ref()?.missing_files;
            (!files.is_empty()).then(|| (member.node, files.join(", ")))
        })?;
        Some(format!(
            "node {node} of {} could not restart, because these files are gone: {}. Put them back \
             before you stop it",
            terms.witness,
            files.replace(char::is_control, " ")
        ))
    }

    pub(super) fn unknown_replicas(&self) -> Option<String> {
        let (keys, region) = match self.advice.unknown_replicas.as_ref()? {
            UnknownReplicas::Unserved(keys) => names(keys),
            UnknownReplicas::Outside(region) => {
                return Some(format!(
                    "some keys have a replica in {region}, which is not in the cluster, so their \
                     rotations and deletions are on hold; run `meridian region remove {region}` if \
                     it is gone or stolen, and otherwise add it to [[peer_regions]]"
                ));
            }
        };
        Some(format!(
            "{keys}: this replica isn't receiving new key material from {region}. If this persists \
             while all links are up, call ReplicateKey on the primary key again, for this Region. \
             The primary key must be enabled for that, so first cancel its deletion, import its \
             key material or call EnableKey if necessary"
        ))
    }
}

/// Returns the first key with the number of the others, and its other Region.
fn names(Disputed { key_id, region, more }: &Disputed) -> (String, &Region) {
    let keys = match more {
        0 => key_id.to_string(),
        more => format!("{key_id} and {more} more keys"),
    };
    (keys, region)
}

/// Returns a text such as `a (one), b (two)`; `None` if there are no items.
fn with_details(items: impl IntoIterator<Item = (impl Display, impl Display)>) -> Option<String> {
    let items = items.into_iter().map(|(name, details)| format!("{name} ({details})"));
    items.reduce(|all, next| format!("{all}, {next}"))
}
