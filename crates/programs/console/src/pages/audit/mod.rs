//! The audit trail: a search, its download, and single records.

mod download;
mod list;
mod query;
mod record;

use crate::client::Failure;
use crate::context::RequestContext;
use crate::page::Outcome;

pub(super) async fn page(context: &RequestContext, rest: &[&str]) -> Outcome {
    match rest {
        [] => Ok(list::page(context).await.into()),
        [id] => Ok(record::page(context, id).await?.into()),
        _ => Err(Failure::no_such_page()),
    }
}
