//! The audit trail: a search, its download, and single records.

mod download;
mod list;
mod query;
mod record;

use crate::client::Failure;
use crate::page::Outcome;
use crate::visit::Visit;

pub(super) async fn page(visit: &Visit, rest: &[&str]) -> Outcome {
    match rest {
        [] => Ok(list::page(visit).await.into()),
        [id] => Ok(record::page(visit, id).await?.into()),
        _ => Err(Failure::no_such_page()),
    }
}
