//! The condition of nodes, links and Regions, judged from their status.

use std::time::Duration;

use maud::Markup;
use meridian_api_types::admin::{Lag, Member, RegionStatus, TakenOver};
use meridian_model::{Region, Timestamp};

use super::sentence;
use super::survey::{Seen, Survey};
use crate::ui::{self, Tone, format};

/// A longer silence is a loss of contact: a leader sends ten heartbeats per second.
const SILENCE_MS_MAX: u64 = 2_000;
/// A clock that differs by more is a problem.
const CLOCK_MS_MAX: u64 = 5_000;
/// A certificate that expires sooner is a problem.
const CERTIFICATE_TIME_MIN: Duration = Duration::from_hours(30 * 24);
/// A link lags if a message waits for this time.
const WAIT_OF_LAG: Duration = Duration::from_secs(1);

/// The worst thing about a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Defect {
    pub(crate) tone: Tone,
    /// For a cell of a table.
    pub(crate) label: &'static str,
    /// The words after the name of the node.
    pub(crate) predicate: String,
    pub(crate) remedy: String,
}

pub(crate) fn is_in_contact(member: &Member) -> bool {
    member.last_contact_ms.is_some_and(|silence| silence < SILENCE_MS_MAX)
}

/// Returns the worst thing about a node; `None` if it is healthy.
pub(crate) fn defect(status: &RegionStatus, member: &Member, now: Timestamp) -> Option<Defect> {
    let found = |tone, label, predicate: &str, remedy: &str| {
        Some(Defect { tone, label, predicate: predicate.into(), remedy: remedy.into() })
    };
    if !is_in_contact(member) {
        let time = member.last_contact_ms.map(|it| format::millis(format::real(it)));
        let predicate = time.map(|time| format!("has been out of contact for {time}"));
        let predicate = predicate.as_deref().unwrap_or("is out of contact");
        return found(Tone::Bad, "No contact", predicate, remedy_for_silence(status));
    }
    let report = member.report.as_ref()?;
    let expiry = report.certificate_expires_at_ms.map(Timestamp::from_millis);
    if report.has_diverged {
        let remedy = "It isn't serving requests. Keep its data, which may hold the only copy of \
                      some changes.";
        found(Tone::Bad, "Diverged", "differs from the other nodes", remedy)
    } else if report.is_short_of_disk {
        found(
            Tone::Bad,
            "Disk full",
            "has a full disk",
            "It refuses changes until you free up disk space.",
        )
    } else if report.has_failing_disk {
        found(
            Tone::Bad,
            "Disk failing",
            "has a failing disk",
            "Writes are failing or hanging. Check its log.",
        )
    } else if report.cannot_record {
        let remedy = "It refuses every request. Free up disk space, and check its log.";
        found(Tone::Bad, "No audit trail", "can't write its audit trail", remedy)
    } else if report.has_expired_certificate {
        let remedy = "Renew it, and reload the node.";
        found(Tone::Bad, "Certificate expired", "has an expired certificate", remedy)
    } else if report.is_sealed {
        let remedy = "It refuses every request until you run `meridian node unseal` there.";
        found(Tone::Warn, "Sealed", "is sealed", remedy)
    } else if let Some(reason) = &report.catching_up {
        found(Tone::Warn, "Catching up", "is catching up", &sentence(reason))
    } else if member.clock_ahead_ms.is_some_and(|it| it.unsigned_abs() > CLOCK_MS_MAX) {
        found(
            Tone::Warn,
            "Wrong clock",
            "has a wrong clock",
            "Check the time synchronization on its host.",
        )
    } else if let Some(at) = expiry.filter(|at| at.since(now) < CERTIFICATE_TIME_MIN) {
        let predicate = format!("has a certificate that expires on {}", format::date(at));
        found(Tone::Warn, "Certificate ends", &predicate, "Renew it, and reload the node.")
    } else {
        None
    }
}

fn remedy_for_silence(status: &RegionStatus) -> &'static str {
    let voters = || status.nodes.iter().filter(|member| member.is_voter);
    if voters().filter(|member| is_in_contact(member)).count() <= voters().count() / 2 + 1 {
        "The Region stops if it loses another node."
    } else {
        "Start it, or repair its network."
    }
}

/// One node, as pictures show it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Dot {
    pub(crate) node: u64,
    pub(crate) tone: Tone,
    pub(crate) is_leader: bool,
    pub(crate) is_in_contact: bool,
}

/// The state of one direction of a link, from the best to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Flow {
    Connected,
    /// Neither end has answered.
    Unknown,
    Lagging,
    Down,
}

impl Flow {
    pub(crate) const fn words(self) -> (Tone, &'static str) {
        match self {
            Self::Connected => (Tone::Good, "Connected"),
            Self::Unknown => (Tone::Plain, "Unknown"),
            Self::Lagging => (Tone::Warn, "Lags"),
            Self::Down => (Tone::Bad, "Down"),
        }
    }
}

/// One direction of a link, from the reports of both ends.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Direction {
    pub(crate) flow: Flow,
    /// The number of messages that the receiver has not confirmed.
    pub(crate) waiting: Option<u64>,
    /// The age of the oldest of them.
    pub(crate) wait: Option<Duration>,
    pub(crate) lag: Option<Lag>,
    pub(crate) round_trip_ms: Option<f64>,
    /// The reason why there is no session.
    pub(crate) problem: Option<String>,
}

impl Survey {
    /// Returns the nodes of a Region. If it has never answered, other Regions know them.
    pub(crate) fn dots(&self, seen: &Seen) -> Vec<Dot> {
        let lost = |node| Dot { node, tone: Tone::Bad, is_leader: false, is_in_contact: false };
        let Some(status) = seen.last() else {
            let link = self.regions.iter().find_map(|it| self.link(&it.region, &seen.region));
            return link.iter().flat_map(|link| &link.peer_nodes).copied().map(lost).collect();
        };
        let dot = |member: &Member| match seen.old_since() {
            Some(_) => lost(member.node),
            None => Dot {
                node: member.node,
                tone: defect(status, member, self.now).map_or(Tone::Good, |it| it.tone),
                is_leader: status.leader == Some(member.node),
                is_in_contact: is_in_contact(member),
            },
        };
        status.nodes.iter().map(dot).collect()
    }

    pub(crate) fn direction(&self, from: &Region, to: &Region) -> Direction {
        let sender = self.link(from, to);
        let incoming = self.link(to, from).map(|it| &it.incoming);
        let outgoing = sender.map(|link| &link.outgoing);
        let since = sender.and_then(|link| link.waiting_since_ms);
        let wait = since.map(|since| self.now.since(Timestamp::from_millis(since)));
        let flow = match outgoing.map(|it| it.connected).or(incoming.map(|it| it.connected)) {
            None => Flow::Unknown,
            Some(false) => Flow::Down,
            Some(true) if wait.is_some_and(|wait| wait >= WAIT_OF_LAG) => Flow::Lagging,
            Some(true) => Flow::Connected,
        };
        Direction {
            flow,
            waiting: sender.map(|link| link.outbox),
            wait,
            lag: incoming.map(|it| it.lag).filter(|lag| lag.samples > 0),
            round_trip_ms: outgoing.filter(|it| it.connected).and_then(|it| it.round_trip_ms),
            problem: outgoing
                .and_then(|it| it.problem.clone())
                .or_else(|| incoming?.problem.clone()),
        }
    }

    /// Returns whether a Region reaches none of the others, while these reach each other.
    pub(crate) fn is_cut_off(&self, region: &Region) -> bool {
        let others = || self.serving().filter(|status| status.region != *region);
        others().all(|other| self.direction(region, &other.region).flow == Flow::Down)
            && others().any(|other| other.links.iter().any(|link| link.outgoing.connected))
    }

    /// Returns whether a Region serves no requests, or is cut off.
    pub(crate) fn is_lost(&self, seen: &Seen) -> bool {
        seen.serving().is_none() || self.is_cut_off(&seen.region)
    }

    /// Returns the tone of a Region, and a few words for its state.
    pub(crate) fn condition(&self, seen: &Seen) -> (Tone, &'static str) {
        match seen.fresh() {
            None => (Tone::Bad, "No response"),
            Some(status) if status.leader.is_none() => (Tone::Bad, "No leader"),
            Some(status) if status.recovery.is_superseded => (Tone::Bad, "Superseded"),
            Some(status) if status.recovery.is_removed => (Tone::Bad, "Removed"),
            Some(status) if status.recovery.is_catching_up => (Tone::Bad, "Catching up"),
            Some(_) if self.is_cut_off(&seen.region) => (Tone::Bad, "Cut off"),
            Some(_) if self.dots(seen).iter().any(|dot| dot.tone != Tone::Good) => {
                (Tone::Warn, "Degraded")
            }
            Some(_) => (Tone::Good, "Serving"),
        }
    }

    /// Returns the state of a Region, with its icon.
    pub(crate) fn state(&self, seen: &Seen) -> Markup {
        let (tone, text) = self.condition(seen);
        ui::state(tone, text)
    }
}

/// Returns words such as `3 primary keys and the identities`.
pub(crate) fn roles(TakenOver { keys, identities }: TakenOver) -> String {
    match (keys, identities) {
        (0, true) => "the identities".to_owned(),
        (_, true) => format!("{} and the identities", format::count(keys, "primary key")),
        (_, false) => format::count(keys, "primary key"),
    }
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{NOW, healthy, region};
    use super::*;
    use crate::client::Failure;

    #[test]
    fn a_link_is_judged_by_the_end_that_answers() {
        let mut survey = healthy(3);
        let flow = |survey: &Survey, from, to| survey.direction(&region(from), &region(to)).flow;
        survey.status_mut(0).links[0].waiting_since_ms = Some(NOW.as_millis() - 1_000);
        assert_eq!([flow(&survey, 0, 1), flow(&survey, 1, 0)], [Flow::Lagging, Flow::Connected]);
        survey.lose(0);
        assert_eq!([flow(&survey, 0, 1), flow(&survey, 1, 0)], [Flow::Down; 2]);
        survey.lose(1);
        assert_eq!(flow(&survey, 0, 1), Flow::Unknown);
    }

    #[test]
    fn only_a_region_outside_of_a_connected_group_is_cut_off() {
        for (count, expected) in [(1, false), (2, false), (3, true)] {
            let mut survey = healthy(count);
            survey.cut_off(0);
            assert_eq!(survey.is_cut_off(&region(0)), expected);
            assert!((1..count).all(|other| !survey.is_cut_off(&region(other))));
        }
    }

    #[test]
    fn others_know_the_nodes_of_a_region_that_has_never_answered() {
        let mut survey = healthy(2);
        survey.regions[0].answer = Err(Failure::silent("it"));
        let tones: Vec<Tone> = survey.dots(&survey.regions[0]).iter().map(|it| it.tone).collect();
        assert_eq!(tones, [Tone::Bad; 3]);
    }
}
