//! Example keys and traffic, for trying a failover.

use maud::html;

use super::example_keys;
use super::traffic::{self, Traffic};
use crate::context::RequestContext;
use crate::forms::{Action, Done, Plan};
use crate::pages::overview::Takeovers;
use crate::ui::{self, format};

/// The things that one console keeps to show a failover. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Examples {
    pub(super) traffic: Traffic,
    pub(in crate::pages) takeovers: Takeovers,
}

impl Examples {
    /// Returns the action that creates the missing example keys, and starts the traffic.
    pub(crate) fn start(&self, context: &RequestContext) -> Action {
        let traffic = self.traffic.clone();
        let action = Action::new(context, "examples", "Start the examples", move |context, _| {
            let client = context.client.clone();
            let regions = context.regions();
            let traffic = traffic.clone();
            let faults = context.link(&["faults"]);
            Ok(Plan::new(example_keys::commands(&client, &regions), async move {
                let key_id = example_keys::provide(&client, &regions).await?;
                traffic.start(client, regions, key_id);
                Ok(Done::at(
                    faults,
                    "The examples run. Now choose a Region on the map, and stop it.",
                ))
            }))
        });
        let text = format!(
            "This creates three keys, unless they exist. One of them, `{}`, gets a replica in \
             every Region. For {}, the console then uses it in each Region every second, and \
             changes its rotation period wherever its primary is.",
            example_keys::SHARED.alias,
            format::duration(traffic::DURATION),
        );
        let is_possible = context.is_for_development() && context.settings().has_faults;
        action
            .text(html! { p { (ui::prose(&text)) } })
            .submit("Start")
            .unless((!is_possible).then(|| "Only a cluster for development has them.".to_owned()))
            .even_without_leader()
    }

    pub(super) fn stop(&self, context: &RequestContext) -> Action {
        let traffic = self.traffic.clone();
        Action::new(context, "stop-traffic", "Stop the traffic", move |context, _| {
            let traffic = traffic.clone();
            let here = context.here();
            Ok(Plan::new(Vec::new(), async move {
                traffic.stop();
                Ok(Done::at(here, "The traffic has stopped."))
            }))
        })
        .text(html! { p { "The example keys stay." } })
        .even_without_leader()
    }
}
