//! The page Faults: a map on which nodes, Regions and links fail, and the effect on requests.

mod example_keys;
pub(super) mod examples;
mod forms;
mod traffic;
mod traffic_charts;

use std::collections::BTreeMap;
use std::time::Duration;

pub(crate) use examples::Examples;
use http::Method;
use maud::{Markup, html};
use meridian_faults::api::{FAULTS, FaultList};
use meridian_faults::{Fault, FaultKind, Nodes};
use meridian_model::Region;
use serde_json::Value;

use super::cluster::map;
use super::cluster::problems::Problems;
use super::cluster::survey::Survey;
use super::recovery::{self, fail_back, promotion};
use crate::client::Failure;
use crate::context::RequestContext;
use crate::forms::Action;
use crate::page::{self, Outcome};
use crate::ui::{self, Card, Width, format};

pub(super) async fn page(context: &RequestContext, examples: &Examples) -> Outcome {
    let (survey, faults) = tokio::join!(Survey::load(context), load(context));
    let survey = survey?;
    examples.takeovers.observe(&survey);
    let problems = Problems::of(context, &survey);
    let promote = promotion::action(context, &survey).await;
    let fail_back = fail_back::action(context, &survey);
    let add = forms::add(context, examples);
    let end = forms::end(context);
    let start = examples.start(context);
    let stop = examples.stop(context);
    let active = faults.as_ref().map_or(&[][..], |list| &list.faults);
    let remarks = remarks(active.iter().map(|listed| &listed.fault));
    let sentence = "Choose a Region, a node or a link on the map, and watch what happens.";
    let markup = html! {
        (ui::heading("Faults", sentence, page::updated(context)))
        (problems.worst(context))
        (Card::new("Regions and links", Width::Seven).with(map::render(context, &survey, &remarks)))
        (Card::new("Active faults", Width::Five)
            .links(html! { @if active.len() > 1 { (end.link("End all")) } })
            .of(&faults, |list| active_faults(context, list, &end)))
        (traffic_charts::cards(context, &examples.traffic, &start, &stop))
        (recovery::roles_card(&survey, &promote, &fail_back))
    };
    let actions = [add, end, start, stop, promote, fail_back];
    Ok(problems.page("Faults", markup).actions(actions).into())
}

async fn load(context: &RequestContext) -> Result<FaultList, Failure> {
    let listing = context.client.send_to_host(Method::GET, FAULTS, &Value::Null);
    serde_json::from_value(context.in_time("the gateway", listing).await?)
        .map_err(|_| Failure::unreadable())
}

/// Returns the word on the map for each Region that has a fault of its own.
fn remarks<'a>(faults: impl Iterator<Item = &'a Fault>) -> BTreeMap<Region, Markup> {
    let remark = |fault: &Fault| {
        let mut targets = fault.targets();
        let target = targets.next().filter(|_| targets.next().is_none())?;
        let word = match fault.kind {
            FaultKind::Stop => "stopped",
            FaultKind::Freeze => "frozen",
            FaultKind::Partition => "cut off",
            FaultKind::Delay => "delayed",
            FaultKind::Error
            | FaultKind::Throttle
            | FaultKind::Hang
            | FaultKind::LoseResponse
            | FaultKind::Reset
            | FaultKind::LateGrants => "disturbed",
        };
        let node =
            if let Nodes::One(node) = target.nodes { format!("#{node} ") } else { String::new() };
        Some((target.region.clone(), html! { tspan.bad.toned { (node) (word) } }))
    };
    faults.filter_map(remark).collect()
}

fn active_faults(context: &RequestContext, list: &FaultList, end: &Action) -> Markup {
    if list.faults.is_empty() {
        let command =
            forms::command(context, &["add", "stop", "--target", context.region().as_str()]);
        return ui::empty(
            "cut",
            "No faults are active. Choose a target on the map.",
            "",
            &[command],
        );
    }
    let head = html! {
        th { "Fault" } th.number { "Hits" } th.number { "Ends in" } th { span.unseen { "Actions" } }
    };
    let rows = html! {
        @for listed in &list.faults {
            @let remaining = Duration::from_secs(listed.remaining_ms.div_ceil(1_000));
            tr data-key=(listed.id) {
                td.wrap { (forms::describe(&listed.fault)) }
                td.number { (format::number(format::real(listed.hits))) }
                td.number { (format::duration(remaining)) }
                td.actions { (end.link_for("End", &[("id", &listed.id)])) }
            }
        }
    };
    html! {
        (ui::table("Active faults", head, rows))
        footer { "Hits are the requests and messages that a fault has affected." }
    }
}
