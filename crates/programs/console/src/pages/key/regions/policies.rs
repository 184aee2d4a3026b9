//! The differences between the policies of related keys.

use futures::future::join_all;
use maud::{Markup, html};
use meridian_model::{GetKeyPolicyRequest, Region};

use super::link_in;
use super::members::regions_of;
use crate::client::{Failure, Kind};
use crate::context::RequestContext;
use crate::pages::key::Key;
use crate::pages::key::policy::difference;
use crate::ui::{self, Card, Tone, Width};

/// Reads the policy of the key in a Region.
pub(crate) async fn read(
    context: &RequestContext,
    key: &Key,
    region: &Region,
) -> Result<String, Failure> {
    let request = GetKeyPolicyRequest { key_id: key.id.clone(), policy_name: None };
    Ok(context.read_in(region, request).await?.policy)
}

/// Returns the card that compares the policy with those of the other Regions, if there are any.
pub(super) async fn card(context: &RequestContext, key: &Key) -> Markup {
    let here = context.region();
    let mut others = regions_of(context, key);
    others.retain(|region| region != here);
    if others.is_empty() {
        return html! {};
    }
    let each = others.iter().map(|region| read(context, key, region));
    let (own, policies) = tokio::join!(read(context, key, here), join_all(each));
    Card::new("Policies", Width::Full).note(format!("compared with the one in {here}")).of(
        &own,
        |own| {
            html! {
                @for (region, policy) in others.iter().zip(&policies) {
                    (comparison(context, key, own, region, policy))
                }
            }
        },
    )
}

fn comparison(
    context: &RequestContext,
    key: &Key,
    own: &str,
    region: &Region,
    policy: &Result<String, Failure>,
) -> Markup {
    let is_silent = policy.as_ref().is_err_and(|it| it.kind == Kind::Unavailable);
    let link =
        link_in(context, region, &["keys", &key.id, "policy"], &format!("Policy in {region}"));
    html! {
        div.row.compared data-silent[is_silent] {
            b { (region) }
            @match policy {
                Ok(policy) if policy == own => (ui::state(Tone::Good, "Same policy")),
                Ok(_) => {
                    (ui::state(Tone::Warn, "Differs"))
                    span.muted { "− only in " (context.region()) ", + only in " (region) }
                },
                Err(failure) => span.muted { (failure.message) },
            }
            @if let Some(link) = link { span.push { (link) } }
        }
        @if let Some(policy) = policy.as_ref().ok().filter(|it| *it != own) {
            (difference(own, policy))
        }
    }
}
