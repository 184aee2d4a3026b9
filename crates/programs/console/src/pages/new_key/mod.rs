//! The creation of a key, in two steps. The address of the second one has the choices of the first.

mod choices;
mod draft;
pub(super) mod input;
mod kinds;
mod review;

use draft::Draft;
use kinds::Source;
use maud::{Markup, html};
use meridian_model::DescribeCustomKeyStoresRequest;
use meridian_policy::AccountScope;

use super::key::policy::principals::Directory;
use crate::client::{Failure, Kind};
use crate::page::Outcome;
use crate::visit::{Permissions, Values, Visit};

/// The parameter with the step. An address that has it also has choices.
const STEP: &str = "step";
const REVIEW: &str = "review";

/// The facts that both steps need.
struct Context {
    scope: AccountScope,
    sources: Vec<Source>,
    /// The reason why the key stores are not among the sources.
    store_failure: Option<Failure>,
    permissions: Permissions,
}

impl Context {
    async fn load(visit: &Visit, alias: Option<String>) -> Result<Self, Failure> {
        let region = visit.region().clone();
        let account = visit.caller()?.account;
        let partition = region.aws_partition();
        let arn = |resource: &str| format!("arn:{partition}:kms:{region}:{account}:{resource}");
        let alias = alias.as_deref().map(arn);
        let mut wanted = vec![("kms:CreateKey", "*")];
        wanted.extend(alias.as_deref().map(|arn| ("kms:CreateAlias", arn)));
        let (stores, permissions) = tokio::join!(
            visit.read(DescribeCustomKeyStoresRequest::default()),
            visit.permissions(&wanted),
        );
        Ok(Self {
            scope: AccountScope { partition, region, account },
            sources: Source::all(stores.as_ref().map_or(&[], |it| &it.custom_key_stores)),
            store_failure: stores.err(),
            permissions,
        })
    }
}

pub(super) async fn page(visit: &Visit) -> Outcome {
    if visit.query(STEP) != Some(REVIEW) {
        let (context, directory) = tokio::join!(Context::load(visit, None), Directory::load(visit));
        return Ok(choices::page(visit, &context?, &directory).into());
    }
    let choices = choices_of(visit);
    let context = Context::load(visit, input::alias_name(&choices, "alias").ok()).await?;
    match Draft::of(&choices, &context.scope, &context.sources) {
        Ok(draft) => Ok(review::page(visit, &context, &draft).into()),
        Err(mistake) => Err(Failure::new(Kind::Refused, mistake.message)),
    }
}

/// Returns the choices in the address.
fn choices_of(visit: &Visit) -> Values {
    let mut values = Values::default();
    for (name, value) in &visit.parameters {
        values.add(name, value);
    }
    values
}

fn heading(visit: &Visit, sentence: &str) -> Markup {
    html! {
        div.heading { div {
            p.muted.small { a href=(visit.link(&["keys"])) { "Keys" } " / New" }
            h1 { "Create key" }
            p.muted { (sentence) }
        } }
    }
}
