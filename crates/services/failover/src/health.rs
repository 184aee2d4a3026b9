//! Whether a party of a plan can commit, sign and serve. An answer alone doesn't show that.
//!
//! An owner that can't do so stops its heartbeats. A standby or a witness appends its health to
//! each answer.

use std::time::Duration;

use meridian_api_types::admin::WitnessStatus;
use meridian_consensus::Group;
use meridian_model::{Region, Timestamp};
use meridian_pki::Notary;
use meridian_state::RegionState;
use serde::{Deserialize, Serialize};

const DISK_FULL: &str = "its disk is full";
const DISK_FAILING: &str = "its disk is failing";
const SEALED: &str = "it is sealed";
const CERTIFICATE_REFUSED: &str = "its certificate has expired, or comes from another CA";
/// Signatures are valid for five minutes. This leaves one of them for the client's own clock.
const CLOCK_DIFFERENCE_MAX: Duration = Duration::from_mins(4);
/// Limits for what another party can put into the status.
const TEXT_CHARACTERS_MAX: usize = 300;
const NODES_MAX: usize = 9;

/// The health of a standby, with regard to one plan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[allow(clippy::struct_excessive_bools)] // independent facts, sent as JSON fields
pub(crate) struct StandbyHealth {
    /// The reason why the standby itself couldn't take over.
    pub(crate) obstacle: Option<String>,
    /// The reason why the standby would get no valid decision from the witness.
    pub(crate) witness_obstacle: Option<String>,
    /// True if the witness would refuse a takeover in the standby's pairing.
    pub(crate) is_pairing_closed: bool,
    /// True if the standby's own plan lets it acknowledge no shared change without the owner.
    pub(crate) needs_owner: bool,
    /// True if a takeover would leave out the identities, also because the owner isn't their home.
    pub(crate) skips_identities: bool,
    /// True if the standby knows that it has lost data.
    pub(crate) has_lost_data: bool,
    /// True if any of its certificates has expired. Only clients know whether they need one that is
    /// far up in a chain, so that is no obstacle.
    pub(crate) has_expired_certificate: bool,
    /// The last of the owner's messages that the standby has applied.
    pub(crate) applied: Option<u64>,
    /// The time in the standby's Region.
    pub(crate) time_ms: Option<u64>,
}

impl StandbyHealth {
    /// Returns the health as the owner sees it. The standby had acknowledged the messages up to
    /// `acknowledged` before it was asked.
    pub(crate) fn checked(self, acknowledged: Option<u64>, now: Timestamp) -> Self {
        let is_behind = self.applied.zip(acknowledged).is_some_and(|(has, had)| has < had);
        Self {
            obstacle: self.obstacle.as_deref().map(printable).or_else(|| self.wrong_clock(now)),
            witness_obstacle: self.witness_obstacle.as_deref().map(printable),
            has_lost_data: self.has_lost_data || is_behind,
            ..self
        }
    }

    fn wrong_clock(&self, now: Timestamp) -> Option<String> {
        let difference = Duration::from_millis(self.time_ms?.abs_diff(now.as_millis()));
        let minutes = difference.as_secs() / 60;
        (difference > CLOCK_DIFFERENCE_MAX).then(|| {
            format!(
                "its clock differs from this Region's by {minutes} minutes, so it may refuse the \
                 clients' signatures; correct the wrong clock"
            )
        })
    }
}

/// The health of a witness.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct WitnessHealth {
    status: WitnessStatus,
    /// The certificate with which it would sign a decision, PEM.
    certificate: Option<String>,
    /// The last message that the standby has acknowledged, according to the owner of the plan.
    pub(crate) acknowledged: Option<u64>,
}

impl WitnessHealth {
    /// Returns the health of this node's group. Only a group that has no status of its own
    /// `shows_nodes`.
    pub(crate) fn of(
        group: &Group,
        notary: &Notary,
        shows_nodes: bool,
        acknowledged: Option<u64>,
    ) -> Self {
        let identity = notary.identity.as_ref();
        let status = WitnessStatus {
            obstacle: witness_obstacle(group).map(str::to_owned),
            leader: group.name().node.0,
            nodes: if shows_nodes { crate::members(&group.status()) } else { Vec::new() },
        };
        let certificate = identity.map(|own| String::from_utf8_lossy(&own.certificate).into());
        Self { status, certificate, acknowledged }
    }

    /// Returns the health as the owner of `notary` sees it, which would have to verify a decision.
    pub(crate) fn checked(self, witness: &Region, notary: &Notary) -> WitnessStatus {
        let Self { mut status, certificate, .. } = self;
        let is_refused = |pem: &str| notary.authority.verifier_of(witness, pem.as_bytes()).is_err();
        let unsigned =
            certificate.map_or(Some(SEALED), |pem| is_refused(&pem).then_some(CERTIFICATE_REFUSED));
        status.obstacle = status.obstacle.as_deref().or(unsigned).map(printable);
        status.nodes.truncate(NODES_MAX);
        for node in &mut status.nodes {
            node.address = printable(&node.address);
            if let Some(report) = &mut node.report {
                report.version = printable(&report.version);
                report.catching_up = report.catching_up.as_deref().map(printable);
            }
        }
        status
    }
}

/// Returns the reason why the leader of a Region can't commit, sign or serve. A leader hands over
/// for the same reasons if another node is fit, so one node can't cause a takeover.
pub(crate) fn leader_obstacle(group: &Group) -> Option<&'static str> {
    group.own_report().unfit_to_lead().or_else(|| disk_obstacle(group))
}

/// A Region with such a conflict would refuse IAM changes as the identity home.
pub(crate) fn identity_conflict(state: &RegionState) -> Option<String> {
    let other = state.regions_with_other_history().next()?;
    Some(format!("its identities conflict with those in {other}"))
}

/// A witness serves no clients, so it only has to commit and sign.
fn witness_obstacle(group: &Group) -> Option<&'static str> {
    let expired = group.own_report().facts.cannot_sign.then_some(CERTIFICATE_REFUSED);
    expired.or_else(|| disk_obstacle(group))
}

fn disk_obstacle(group: &Group) -> Option<&'static str> {
    let full = (!group.has_space()).then_some(DISK_FULL);
    full.or_else(|| group.needs_failing_disk().then_some(DISK_FAILING))
}

fn printable(text: &str) -> String {
    text.chars().filter(|character| !character.is_control()).take(TEXT_CHARACTERS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp::from_millis(600_000);

    #[test]
    fn a_standby_whose_clock_is_minutes_off_cannot_serve_the_same_clients() {
        for (time_ms, is_obstacle) in
            [(None, false), (Some(660_000), false), (Some(900_000), true), (Some(300_000), true)]
        {
            let health = StandbyHealth { time_ms, ..StandbyHealth::default() };
            assert_eq!(health.checked(None, NOW).obstacle.is_some(), is_obstacle, "{time_ms:?}");
        }
    }

    #[test]
    fn a_standby_that_lacks_an_acknowledged_message_has_lost_data() {
        for (applied, acknowledged, expected) in [
            (Some(4), Some(5), true),
            (Some(5), Some(5), false),
            (Some(6), Some(5), false),
            (Some(4), None, false),
            (None, Some(5), false),
        ] {
            let health = StandbyHealth { applied, ..StandbyHealth::default() };
            assert_eq!(health.checked(acknowledged, NOW).has_lost_data, expected);
        }
    }

    #[test]
    fn another_party_cannot_write_lines_into_the_status() {
        let obstacle = Some(format!("full\n\x1b[2J{}", "x".repeat(1_000)));
        let shown =
            StandbyHealth { obstacle, ..StandbyHealth::default() }.checked(None, NOW).obstacle;
        assert_eq!(shown, Some(format!("full[2J{}", "x".repeat(293))));
    }
}
