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
use crate::page::Outcome;
use crate::visit::Visit;

/// Returns the page of a request.
pub(crate) async fn route(visit: &Visit, examples: &Examples) -> Outcome {
    let segments: Vec<&str> = visit.segments.iter().map(String::as_str).collect();
    let page: BoxFuture<'_, Outcome> = match segments[..] {
        [] => overview::page(visit, examples).boxed(),
        ["regions"] => cluster::regions(visit).boxed(),
        ["replication"] => cluster::replication(visit).boxed(),
        ["recovery"] => recovery::page(visit).boxed(),
        ["faults"] if visit.settings().has_faults => faults::page(visit, examples).boxed(),
        _ if !visit.has_api() => return Err(Failure::no_such_page()),
        ["search"] => search::page(visit).boxed(),
        ["keys"] => keys::page(visit).boxed(),
        ["keys", "new"] => new_key::page(visit).boxed(),
        ["keys", id, ref rest @ ..] => key::page(visit, id, rest).boxed(),
        ["aliases"] => aliases::page(visit).boxed(),
        ["key-stores", ref rest @ ..] => key_stores::page(visit, rest).boxed(),
        ["access"] => access::page(visit).boxed(),
        ["identities", ref rest @ ..] => identities::page(visit, rest).boxed(),
        ["audit", ref rest @ ..] => audit::page(visit, rest).boxed(),
        ["metrics"] => metrics::page(visit).boxed(),
        ["alarms", ref rest @ ..] => alarms::page(visit, rest).boxed(),
        ["events", ref rest @ ..] => events::page(visit, rest).boxed(),
        ["quotas"] => quotas::page(visit).boxed(),
        _ => return Err(Failure::no_such_page()),
    };
    page.await
}
