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
use crate::context::RequestContext;
use crate::page::Outcome;

pub(super) async fn page(context: &RequestContext, id: &str, rest: &[&str]) -> Outcome {
    let key = &Key::load(context, id).await?;
    let page: BoxFuture<'_, Outcome> = match rest {
        [] => summary::page(context, key).boxed(),
        ["policy"] => policy::page(context, key).boxed(),
        ["grants"] => grants::page(context, key).boxed(),
        ["aliases"] => aliases::page(context, key).boxed(),
        ["tags"] => tags::page(context, key).boxed(),
        ["material"] => material::page(context, key).boxed(),
        ["regions"] => regions::page(context, key).boxed(),
        ["activity"] => activity::page(context, key).boxed(),
        ["delete"] => deletion::page(context, key).boxed(),
        _ => return Err(Failure::no_such_page()),
    };
    page.await
}
