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
use crate::context::{Permissions, RequestContext, Values};
use crate::page::Outcome;

/// The parameter with the step. An address that has it also has choices.
const STEP: &str = "step";
const REVIEW: &str = "review";

/// The facts that both steps need.
struct Wizard {
    scope: AccountScope,
    sources: Vec<Source>,
    /// The reason why the key stores are not among the sources.
    store_failure: Option<Failure>,
    permissions: Permissions,
}

impl Wizard {
    async fn load(context: &RequestContext, alias: Option<String>) -> Result<Self, Failure> {
        let region = context.region().clone();
        let account = context.caller()?.account;
        let partition = region.aws_partition();
        let arn = |resource: &str| format!("arn:{partition}:kms:{region}:{account}:{resource}");
        let alias = alias.as_deref().map(arn);
        let mut wanted = vec![("kms:CreateKey", "*")];
        wanted.extend(alias.as_deref().map(|arn| ("kms:CreateAlias", arn)));
        let (stores, permissions) = tokio::join!(
            context.read(DescribeCustomKeyStoresRequest::default()),
            context.permissions(&wanted),
        );
        Ok(Self {
            scope: AccountScope { partition, region, account },
            sources: Source::all(stores.as_ref().map_or(&[], |it| &it.custom_key_stores)),
            store_failure: stores.err(),
            permissions,
        })
    }
}

pub(super) async fn page(context: &RequestContext) -> Outcome {
    if context.query(STEP) != Some(REVIEW) {
        let (wizard, directory) =
            tokio::join!(Wizard::load(context, None), Directory::load(context));
        return Ok(choices::page(context, &wizard?, &directory).into());
    }
    let choices = choices_of(context);
    let wizard = Wizard::load(context, input::alias_name(&choices, "alias").ok()).await?;
    match Draft::of(&choices, &wizard.scope, &wizard.sources) {
        Ok(draft) => Ok(review::page(context, &wizard, &draft).into()),
        Err(field_error) => Err(Failure::new(Kind::Refused, field_error.message)),
    }
}

/// Returns the choices in the address.
fn choices_of(context: &RequestContext) -> Values {
    let mut values = Values::default();
    for (name, value) in &context.parameters {
        values.add(name, value);
    }
    values
}

fn heading(context: &RequestContext, sentence: &str) -> Markup {
    html! {
        div.heading { div {
            p.muted.small { a href=(context.link(&["keys"])) { "Keys" } " / New" }
            h1 { "Create key" }
            p.muted { (sentence) }
        } }
    }
}
