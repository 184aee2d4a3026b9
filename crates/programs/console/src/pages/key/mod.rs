//! The pages of one key.

mod activity;
mod aliases;
mod deletion;
mod grants;
mod header;
mod material;
pub(super) mod policy;
mod regions;
mod summary;
mod tags;

use futures::FutureExt as _;
use futures::future::BoxFuture;
pub(super) use header::Key;

use crate::client::Failure;
use crate::page::Outcome;
use crate::visit::Visit;

pub(super) async fn page(visit: &Visit, id: &str, rest: &[&str]) -> Outcome {
    let key = &Key::load(visit, id).await?;
    let page: BoxFuture<'_, Outcome> = match rest {
        [] => summary::page(visit, key).boxed(),
        ["policy"] => policy::page(visit, key).boxed(),
        ["grants"] => grants::page(visit, key).boxed(),
        ["aliases"] => aliases::page(visit, key).boxed(),
        ["tags"] => tags::page(visit, key).boxed(),
        ["material"] => material::page(visit, key).boxed(),
        ["regions"] => regions::page(visit, key).boxed(),
        ["activity"] => activity::page(visit, key).boxed(),
        ["delete"] => deletion::page(visit, key).boxed(),
        _ => return Err(Failure::no_such_page()),
    };
    page.await
}
