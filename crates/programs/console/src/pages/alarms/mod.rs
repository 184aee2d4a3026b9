//! The alarms of CloudWatch.

mod alarm;
mod chart;
mod details;
mod form;
mod list;
mod presets;

use crate::client::Failure;
use crate::listing;
use crate::page::{Outcome, Reply};
use crate::visit::{ACTION, Link, Visit};

const PUT: &str = "cloudwatch:PutMetricAlarm";

pub(super) async fn page(visit: &Visit, rest: &[&str]) -> Outcome {
    match (rest, visit.query("preset")) {
        // As parameters of the form, these do not stay in the address after it is closed.
        ([], Some(preset)) => {
            let subject = visit.query("key").or(visit.query("store")).unwrap_or_default();
            Ok(Reply::Redirect(creation(visit).with("_preset", preset).with("_subject", subject)))
        }
        ([], None) => Ok(list::page(visit).await.into()),
        ([name], _) => Ok(details::page(visit, listing::name_in(visit, name)).await?.into()),
        _ => Err(Failure::no_such_page()),
    }
}

/// Returns the address of the form for a new alarm.
pub(super) fn creation(visit: &Visit) -> Link {
    visit.link(&["alarms"]).with(ACTION, "create")
}

/// Returns the reason why the caller cannot create alarms.
pub(super) async fn refusal_to_create(visit: &Visit) -> Option<String> {
    visit.permissions(&[(PUT, &arn(visit, "*"))]).await.missing(PUT)
}

fn arn(visit: &Visit, name: &str) -> String {
    listing::arn(visit, "cloudwatch", &format!("alarm:{name}"))
}

fn link(visit: &Visit, name: &str) -> Link {
    listing::link_to(visit, &["alarms"], name)
}
