//! The problems of a cluster, each with its remedy.

use std::cmp::Reverse;
use std::time::Duration;

use maud::{Markup, html};
use meridian_api_types::admin::RegionStatus;
use meridian_model::{Region, Timestamp};

use super::health::{self, Flow, roles};
use super::survey::{Seen, Survey};
use super::{names, sentence};
use crate::context::{ACTION, DISMISS, Dismissed, RequestContext};
use crate::page::Page;
use crate::ui::{self, Tone, format};

/// The most problems in one card.
const SHOWN_MAX: usize = 6;
/// The time for which a lost change is a problem. It stays in the list afterwards.
const LOSS_TIME: Duration = Duration::from_hours(24);

/// The place to go for a problem.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Next {
    Nodes,
    Links,
    LostChanges,
    Recovery,
    /// The promotion of another Region instead of this one.
    Promote(Region),
    FailBack(Region),
}

impl Next {
    /// Returns the first segment of the page that the problem belongs to.
    const fn segment(&self) -> &'static str {
        match self {
            Self::Nodes => "regions",
            Self::Links | Self::LostChanges => "replication",
            Self::Recovery | Self::Promote(_) | Self::FailBack(_) => "recovery",
        }
    }

    fn link(&self, context: &RequestContext) -> Option<Markup> {
        let page = context.link(&[self.segment()]);
        // The page Faults has these forms too.
        let forms = if context.segments == ["faults"] { context.here() } else { page.clone() };
        let (link, text) = match self {
            Self::Promote(from) => (forms.with(ACTION, "promote").with("_from", from), "Promote"),
            Self::FailBack(to) => (forms.with(ACTION, "fail-back").with("_to", to), "Fail back"),
            Self::Nodes | Self::Links | Self::LostChanges | Self::Recovery
                if context.segments == [self.segment()] =>
            {
                return None;
            }
            Self::Nodes => (page, "Show nodes"),
            Self::Links => (page, "Show links"),
            Self::LostChanges => (page, "Show all"),
            Self::Recovery => (page, "Show recovery"),
        };
        Some(html! { a href=(link) { (text) } })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Problem {
    tone: Tone,
    message: String,
    remedy: String,
    next: Next,
    /// Its code, if it is only a warning about the past, which can be dismissed.
    code: Option<String>,
}

impl Problem {
    fn new(tone: Tone, message: String, remedy: impl Into<String>, next: Next) -> Self {
        Self { tone, message, remedy: remedy.into(), next, code: None }
    }
}

/// The problems of a cluster, the worst first.
#[derive(Clone, Debug)]
pub(crate) struct Problems(Vec<Problem>);

impl Problems {
    pub(crate) fn of(context: &RequestContext, survey: &Survey) -> Self {
        // Every cluster for development has risks, such as the lack of a backup.
        let mut problems = Self::find(survey, !context.is_for_development());
        problems
            .0
            .retain(|it| it.code.as_ref().is_none_or(|code| !context.dismissed.contains(code)));
        if let Some(problem) =
            of_connection(survey, context.region()).filter(|_| !context.has_api())
        {
            problems.0.insert(0, problem);
        }
        problems
    }

    fn find(survey: &Survey, with_risks: bool) -> Self {
        let mut found = Vec::new();
        for seen in &survey.regions {
            found.extend(loss(survey, seen));
            let Some(status) = seen.serving() else { continue };
            found.extend(of_nodes(status, survey.now));
            found.extend(lost_changes(status, survey.now));
            found.extend(risks(status).filter(|_| with_risks));
            if !survey.is_lost(seen) {
                found.extend(of_links(survey, &seen.region));
                found.extend(returned(survey, &seen.region));
            }
        }
        found.sort_by_key(|problem| Reverse(problem.tone));
        Self(found)
    }

    /// Returns the sentences below the title of a page.
    pub(crate) fn summary(&self, survey: &Survey) -> String {
        let regions = match (survey.serving().count(), survey.regions.len()) {
            (1, 1) => "The Region is serving requests.".to_owned(),
            (0, _) => "No Region reports that it is serving requests.".to_owned(),
            (serving, all) if serving == all => format!("All {all} Regions are serving requests."),
            (1, all) => format!("1 of {all} Regions is serving requests."),
            (serving, all) => format!("{serving} of {all} Regions are serving requests."),
        };
        match self.0.len() {
            0 => regions,
            1 => format!("{regions} 1 problem needs attention."),
            count => format!("{regions} {count} problems need attention."),
        }
    }

    /// Returns a card with the worst problems; nothing if there are none.
    pub(crate) fn worst(&self, context: &RequestContext) -> Markup {
        let shown = self.0.iter().take(SHOWN_MAX);
        let mut notices: Vec<Markup> = shown.map(|problem| notice(context, problem)).collect();
        if self.0.len() > SHOWN_MAX {
            let more = format!("And {} more.", self.0.len() - SHOWN_MAX);
            let places = "See the Regions, Replication and Recovery pages for the full list.";
            notices.push(ui::notice(Tone::Plain, &more, places, None));
        }
        ui::notices("Problems", &notices)
    }

    /// Returns a card with the problems of the present page, and the Regions that need a recovery.
    pub(crate) fn of_page(&self, context: &RequestContext) -> Markup {
        let is_shown = |problem: &&Problem| {
            context.segments == [problem.next.segment()]
                || problem.tone == Tone::Bad && problem.next.segment() == "recovery"
        };
        let notices = self.0.iter().filter(is_shown).map(|problem| notice(context, problem));
        ui::notices("Problems", &notices.collect::<Vec<_>>())
    }

    /// Returns a live page whose sidebar has the numbers of problems.
    pub(crate) fn page(&self, title: &str, content: Markup) -> Page {
        let count = |segment| self.0.iter().filter(|it| it.next.segment() == segment).count();
        let add = |page: Page, segment| page.problems(segment, count(segment));
        ["regions", "replication", "recovery"]
            .into_iter()
            .fold(Page::new(title, content).live(), add)
    }
}

fn notice(context: &RequestContext, problem: &Problem) -> Markup {
    let links = html! {
        @if let Some(link) = problem.next.link(context) { (link) }
        @if let Some(code) = &problem.code {
            form.dismiss method="post" action=(context.link(&[DISMISS])) {
                input type="hidden" name="_token" value=(context.form_token);
                input type="hidden" name="back" value=(context.here());
                button.link name=(DISMISS) value=(code) { "Dismiss" }
            }
        }
    };
    ui::notice(problem.tone, &problem.message, &problem.remedy, Some(links))
}

/// Returns the problem of an operator's console whose node, in the Region `own`, is silent.
fn of_connection(survey: &Survey, own: &Region) -> Option<Problem> {
    let is_blind = survey.regions.len() > 1 && survey.regions.iter().all(|it| it.fresh().is_none());
    let message = format!("This console gets no response from its node in {own}.");
    let remedy = "The console reaches the other Regions through that node, so they may still be \
                  healthy. Start `meridian console` on another node. To promote a Region, use a \
                  node in the Region that will take over.";
    is_blind.then(|| Problem::new(Tone::Bad, message, remedy, Next::Recovery))
}

/// Returns the problem of a Region that is lost, with the way to go on without it.
fn loss(survey: &Survey, seen: &Seen) -> Option<Problem> {
    let region = &seen.region;
    let (message, cause) = match (&seen.answer, seen.old_since()) {
        (Err(failure), _) => {
            (format!("{region} isn't reporting its status."), failure.message.clone())
        }
        (Ok(_), Some(at)) => {
            let time = format::clock_with_seconds(at);
            (format!("{region} has not responded since {time} UTC."), String::new())
        }
        (Ok(known), None) if known.value.leader.is_none() => {
            let cause = known.value.no_leader.as_deref().unwrap_or("start a majority of its nodes");
            (format!("{region} has no leader."), sentence(cause))
        }
        (Ok(known), None) if known.value.recovery.is_superseded => {
            let cause = "Other nodes have newer data for this Region.".to_owned();
            (format!("{region} isn't serving requests."), cause)
        }
        (Ok(known), None) if known.value.recovery.is_removed => {
            let cause = "The other Regions have removed it from the cluster.".to_owned();
            (format!("{region} isn't serving requests."), cause)
        }
        (Ok(known), None) if known.value.recovery.is_catching_up => {
            let cause = "It is waiting for the other Regions' revocations.".to_owned();
            (format!("{region} isn't serving requests."), cause)
        }
        (Ok(_), None) if survey.is_cut_off(region) => {
            (format!("{region} is cut off from the other Regions."), String::new())
        }
        (Ok(_), None) => return None,
    };
    let (remedy, next) = way_on(survey, region);
    Some(Problem::new(Tone::Bad, message, format!("{cause} {remedy}").trim(), next))
}

fn way_on(survey: &Survey, lost: &Region) -> (String, Next) {
    if let Some((taker, taken)) = survey.taken_from(lost).first() {
        return (format!("{taker} has taken over {}.", roles(*taken)), Next::Recovery);
    }
    let others = || survey.serving().filter(|status| status.region != *lost);
    if others().any(|other| survey.direction(lost, &other.region).flow != Flow::Down) {
        return ("Other Regions are still connected to it.".to_owned(), Next::Nodes);
    }
    if let Some(promise) = others().find_map(|standby| promise(standby, lost)) {
        return (promise, Next::Recovery);
    }
    if let Some(left) = survey.shared_by(lost) {
        let remedy = format!("Promote another Region to take over {}.", roles(left));
        return (remedy, Next::Promote(lost.clone()));
    }
    let remedy = others().next().map(|_| "It has nothing that another Region could take over.");
    (remedy.unwrap_or_default().to_owned(), Next::Nodes)
}

/// Returns a sentence if `standby` is about to take over from `lost`.
fn promise(standby: &RegionStatus, lost: &Region) -> Option<String> {
    let watch = standby.failover.as_ref()?.standby_for.iter().find(|it| it.region == *lost)?;
    let region = &standby.region;
    match (watch.state.as_str(), &watch.blocker) {
        ("taking over", _) => Some(format!("Its standby {region} is taking over.")),
        ("joined", None) => Some(format!("Its standby {region} will take over if this continues.")),
        (_, Some(_) | None) => None,
    }
}

/// Returns the problem of a Region that is back, and lacks its former roles.
fn returned(survey: &Survey, region: &Region) -> Option<Problem> {
    let (holder, taken) = *survey.taken_from(region).first()?;
    let message = format!("{holder} still has {} from {region}.", roles(taken));
    let remedy = format!(
        "{region} is serving requests again. Fail back to return them without losing any changes."
    );
    Some(Problem::new(Tone::Warn, message, remedy, Next::FailBack(region.clone())))
}

fn of_nodes(status: &RegionStatus, now: Timestamp) -> impl Iterator<Item = Problem> {
    status.nodes.iter().filter_map(move |member| {
        let defect = health::defect(status, member, now)?;
        let message = format!("Node {} of {} {}.", member.node, status.region, defect.predicate);
        Some(Problem::new(defect.tone, message, defect.remedy, Next::Nodes))
    })
}

/// Returns the problems of the links to Regions that are not lost.
fn of_links<'a>(survey: &'a Survey, from: &'a Region) -> impl Iterator<Item = Problem> {
    let peers = survey.regions.iter().filter(|to| to.region != *from && !survey.is_lost(to));
    peers.filter_map(move |Seen { region: to, .. }| {
        let direction = survey.direction(from, to);
        let link = format!("The link from {from} to {to}");
        let (tone, message) = match direction.flow {
            Flow::Connected | Flow::Unknown => return None,
            Flow::Down => (Tone::Bad, format!("{link} is down.")),
            Flow::Lagging => {
                (Tone::Warn, format!("{link} lags by {}.", format::duration(direction.wait?)))
            }
        };
        let cause = direction.problem.as_deref().map(sentence).unwrap_or_default();
        let waiting = match direction.waiting.unwrap_or_default() {
            0 => "No messages are waiting.".to_owned(),
            1 => "1 message is waiting.".to_owned(),
            count => format!("{} are waiting.", format::count(count, "message")),
        };
        Some(Problem::new(tone, message, format!("{cause} {waiting}").trim(), Next::Links))
    })
}

/// Returns the warning about lost changes: the newest one, whose it is, and why it was lost.
fn lost_changes(status: &RegionStatus, now: Timestamp) -> Option<Problem> {
    let newest = status.losses().first.into_iter().max_by_key(|lost| lost.at_ms)?;
    // The others are from restores, and have a risk of their own.
    let (at_ms, account, subject) = (newest.at_ms?, newest.account?, newest.subject?);
    let count = status.lost_changes.count + status.lost_identities.count;
    let region = &status.region;
    let message = format!(
        "A forced promotion discarded {} made in {region}.",
        format::count(count, "change")
    );
    let remedy = format!(
        "{region} accepted them, but they never reached the Region that replaced it. The latest \
         was in account {account}, to `{subject}`: {}. Redo the changes that you still need.",
        newest.what
    );
    let code = Some(Dismissed::code(&format!("lost changes {region} {count} {at_ms}")));
    let problem = Problem { code, ..Problem::new(Tone::Warn, message, remedy, Next::LostChanges) };
    (now.since(Timestamp::from_millis(at_ms)) < LOSS_TIME).then_some(problem)
}

fn risks(status: &RegionStatus) -> Option<Problem> {
    let first = status.risks.first()?;
    let region = &status.region;
    if !status.recovery.awaited.is_empty() {
        let message = format!("{region} is waiting for {}.", names(&status.recovery.awaited));
        let remedy = "It was restored. Run `meridian region admit`.";
        return Some(Problem::new(Tone::Warn, message, remedy, Next::Recovery));
    }
    let message = format!("{region} has {}.", format::count(status.risks.len(), "risk"));
    Some(Problem::new(Tone::Warn, message, sentence(first), Next::Recovery))
}

#[cfg(test)]
mod tests {
    use meridian_api_types::admin::TakenOver;

    use super::super::fixtures::{healthy, region};
    use super::*;

    fn found(survey: &Survey) -> Vec<(String, Next)> {
        let text = |it: Problem| (format!("{} {}", it.message, it.remedy), it.next);
        Problems::find(survey, true).0.into_iter().map(text).collect()
    }

    #[test]
    fn a_silent_node_endangers_its_region() {
        let mut survey = healthy(2);
        assert_eq!(found(&survey), []);
        survey.status_mut(1).nodes[2].last_contact_ms = Some(360_000);
        let text = "Node 3 of eu-west-2 has been out of contact for 6 min. The Region stops if it \
                    loses another node.";
        assert_eq!(found(&survey), [(text.to_owned(), Next::Nodes)]);
    }

    #[test]
    fn a_lost_region_is_one_problem_that_leads_through_promotion_and_fail_back() {
        let next = |survey: &Survey| found(survey).into_iter().map(|it| it.1).collect::<Vec<_>>();
        let take_over = |survey: &mut Survey| {
            let taken = TakenOver { keys: 2, identities: true };
            survey.status_mut(1).recovery.taken_over.insert(region(0), taken);
        };
        for damage in [Survey::lose, Survey::cut_off] {
            let mut survey = healthy(3);
            damage(&mut survey, 0);
            assert_eq!(next(&survey), [Next::Promote(region(0))]);
            take_over(&mut survey);
            assert_eq!(next(&survey), [Next::Recovery]);
        }
        let mut survey = healthy(3);
        take_over(&mut survey);
        assert_eq!(next(&survey), [Next::FailBack(region(0))]);
    }

    #[test]
    fn no_promotion_is_advised_for_a_region_that_only_the_console_does_not_reach() {
        let mut survey = healthy(3);
        survey.regions[0].answer = Err(crate::client::Failure::silent("it"));
        let text = "eu-west-1 isn't reporting its status. No response from it. Other Regions are \
                    still connected to it.";
        assert_eq!(found(&survey), [(text.to_owned(), Next::Nodes)]);
    }
}
