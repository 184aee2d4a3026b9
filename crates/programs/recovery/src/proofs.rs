//! The proofs with which a restored Region is admitted without an operator. They can be made only
//! now, while the recovery key is at hand.

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_backup::chain::End;
use meridian_crypto::backup::RecoveryKey;
use meridian_model::Region;
use meridian_node::config::NodeConfig;
use meridian_replication::call_offline;
use meridian_service::{challenge_in, challenge_request};
use meridian_state::RegionState;
use meridian_state::records::groups::GroupId;
use meridian_state::records::restore_proofs::{
    AdmissionPath, ProvenRestore, RestoreClaim, RestoreProof,
};

use crate::plan::Plan;
use crate::{BackupChoice, BackupRequest};

/// Long enough for an election in the other Region.
const ANSWER_TIME: Duration = Duration::from_secs(3);
/// Another Region chooses the text of its refusal.
const REFUSAL_CHARACTERS_MAX: usize = 200;

/// The reason why an operator has to admit the new group. It follows the word "because".
pub(crate) type Reason = &'static str;

pub(crate) const RECOVERED: Reason = "it was recovered from a node, and not restored";
const INCOMPLETE: Reason = "the restore didn't use the whole continuous backup";

/// Returns the recovery keys if the operator has asked for a plain restore.
pub(crate) fn keys_for_proofs<'a>(
    request: &BackupRequest<'a>,
) -> Result<&'a [RecoveryKey], Reason> {
    match request.choice {
        _ if request.is_new_cluster => Err("it was restored with --new-cluster"),
        BackupChoice::File(_) | BackupChoice::Continuous(_) => Err(INCOMPLETE),
        BackupChoice::Newest => Ok(&request.keys.recovery_keys),
    }
}

/// A restore of everything that the continuous backup has, into the same cluster.
pub(crate) struct PlainRestore<'a> {
    recovery_keys: &'a [RecoveryKey],
    /// The group that wrote the backup.
    former: GroupId,
    end: End,
}

impl<'a> PlainRestore<'a> {
    pub(crate) fn of(plan: &Plan, recovery_keys: &'a [RecoveryKey]) -> Result<Self, Reason> {
        if !plan.preview.left_out_regions.is_empty() {
            return Err("the restore left a Region out");
        }
        let (end, former) = plan.chain_end.zip(plan.former_group()).ok_or(INCOMPLETE)?;
        Ok(Self { recovery_keys, former, end })
    }

    /// Answers a challenge of each other Region for the group that begins with `state`. If one is
    /// missing, all Regions wait for an operator, because that Region may have newer data.
    pub(crate) async fn prove(&self, config: &NodeConfig, state: &RegionState) -> AdmissionPath {
        let claim = RestoreClaim { former: self.former, group: state.group().unwrap_or_default() };
        let mut proofs = BTreeMap::new();
        for peer in state.last_restore().iter().flat_map(|restore| &restore.awaited) {
            match self.prove_to(peer, config, claim).await {
                Ok(proof) => drop(proofs.insert(peer.clone(), proof)),
                Err(cause) => {
                    let shown = cause.chars().filter(|character| !character.is_control());
                    let cause: String = shown.take(REFUSAL_CHARACTERS_MAX).collect();
                    let reason = format!("{peer} didn't confirm the restore ({cause})");
                    return AdmissionPath::Manual(reason);
                }
            }
        }
        let End { lineage, moment } = self.end;
        let lineage = (lineage.rank, lineage.history);
        AdmissionPath::Automatic(ProvenRestore { lineage, log_index: moment.index, proofs })
    }

    async fn prove_to(
        &self,
        peer: &Region,
        config: &NodeConfig,
        claim: RestoreClaim,
    ) -> Result<RestoreProof, String> {
        let tls = config.peer_tls().map_err(|error| error.to_string())?;
        let cluster_id = config.cluster_id().map_err(|error| error.to_string())?;
        let (nodes, request) = (config.addresses_in(peer), challenge_request(claim));
        let response = call_offline(&tls, &cluster_id, (peer, &nodes), request, ANSWER_TIME).await;
        let response = response.map_err(|error| error.to_string())?;
        let challenge = challenge_in(&response, peer).map_err(|error| error.message.clone())?;
        let text = claim.text(&config.node.region, peer);
        let answer = self.recovery_keys.iter().find_map(|key| key.answer(&challenge, &text).ok());
        Ok(RestoreProof { claim, answer: answer.ok_or("it has another recovery key")? })
    }
}
