//! The pages, by the first segment of their path.

mod access;
mod alarms;
mod aliases;
mod audit;
mod cluster;
mod events;
mod faults;
mod identities;
mod key;
mod key_stores;
mod keys;
mod metrics;
mod new_key;
mod overview;
mod quotas;
mod recovery;
mod search;

pub(crate) use faults::Examples;
use futures::FutureExt as _;
use futures::future::BoxFuture;

use crate::client::Failure;
use crate::context::RequestContext;
use crate::page::Outcome;

/// Returns the page of a request.
pub(crate) async fn route(context: &RequestContext, examples: &Examples) -> Outcome {
    let segments: Vec<&str> = context.segments.iter().map(String::as_str).collect();
    let page: BoxFuture<'_, Outcome> = match segments[..] {
        [] => overview::page(context, examples).boxed(),
        ["regions"] => cluster::regions(context).boxed(),
        ["replication"] => cluster::replication(context).boxed(),
        ["recovery"] => recovery::page(context).boxed(),
        ["faults"] if context.settings().has_faults => faults::page(context, examples).boxed(),
        _ if !context.has_api() => return Err(Failure::no_such_page()),
        ["search"] => search::page(context).boxed(),
        ["keys"] => keys::page(context).boxed(),
        ["keys", "new"] => new_key::page(context).boxed(),
        ["keys", id, ref rest @ ..] => key::page(context, id, rest).boxed(),
        ["aliases"] => aliases::page(context).boxed(),
        ["key-stores", ref rest @ ..] => key_stores::page(context, rest).boxed(),
        ["access"] => access::page(context).boxed(),
        ["identities", ref rest @ ..] => identities::page(context, rest).boxed(),
        ["audit", ref rest @ ..] => audit::page(context, rest).boxed(),
        ["metrics"] => metrics::page(context).boxed(),
        ["alarms", ref rest @ ..] => alarms::page(context, rest).boxed(),
        ["events", ref rest @ ..] => events::page(context, rest).boxed(),
        ["quotas"] => quotas::page(context).boxed(),
        _ => return Err(Failure::no_such_page()),
    };
    page.await
}
