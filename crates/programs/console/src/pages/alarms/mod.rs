//! The alarms of CloudWatch.

mod alarm;
mod chart;
mod details;
mod form;
mod list;
mod presets;

use crate::client::Failure;
use crate::context::{ACTION, Link, RequestContext};
use crate::listing;
use crate::page::{Outcome, Reply};

const PUT: &str = "cloudwatch:PutMetricAlarm";

pub(super) async fn page(context: &RequestContext, rest: &[&str]) -> Outcome {
    match (rest, context.query("preset")) {
        // As parameters of the form, these do not stay in the address after it is closed.
        ([], Some(preset)) => {
            let subject = context.query("key").or(context.query("store")).unwrap_or_default();
            Ok(Reply::Redirect(creation(context).with("_preset", preset).with("_subject", subject)))
        }
        ([], None) => Ok(list::page(context).await.into()),
        ([name], _) => Ok(details::page(context, listing::name_in(context, name)).await?.into()),
        _ => Err(Failure::no_such_page()),
    }
}

/// Returns the address of the form for a new alarm.
pub(super) fn creation(context: &RequestContext) -> Link {
    context.link(&["alarms"]).with(ACTION, "create")
}

/// Returns the reason why the caller cannot create alarms.
pub(super) async fn refusal_to_create(context: &RequestContext) -> Option<String> {
    context.permissions(&[(PUT, &arn(context, "*"))]).await.missing(PUT)
}

fn arn(context: &RequestContext, name: &str) -> String {
    listing::arn(context, "cloudwatch", &format!("alarm:{name}"))
}

fn link(context: &RequestContext, name: &str) -> Link {
    listing::link_to(context, &["alarms"], name)
}
