//! Passes the events in the Region's outbox to the rules of their accounts.

use std::sync::Arc;

use meridian_model::ServiceError;
use meridian_monitoring::Plan;
use meridian_monitoring::events::{Event, Router};
use meridian_state::records::monitoring::Kind;
use meridian_state::{Op, OutboxRow, RegionState};
use meridian_system::workload::Lane;

use crate::changes::commit::Rejected;
use crate::monitoring::Monitoring;
use crate::monitoring::changes::storage_time;
use crate::monitoring::tallies::ANY_SUBSCRIPTION;

impl Monitoring {
    /// Adds the notifications for the next row of the outbox to `plan`.
    ///
    /// The outbox is one queue for all accounts, so this work never pauses. Its account pays for it
    /// with the requests that could cause further events.
    pub(crate) async fn route_event(
        &self,
        state: &Arc<RegionState>,
        row: &OutboxRow,
        mut plan: Plan,
    ) -> Result<Plan, ServiceError> {
        plan.change.published_through = Some(row.sequence);
        let has_rules = |event: &Event| state.definition_count(event.account, Kind::Rule) > 0;
        let Some(event) = Event::of_outbox(state, row).filter(has_rules) else { return Ok(plan) };
        if self.is_suspended(event.account) {
            self.count_dropped(event.account, ANY_SUBSCRIPTION, 1, "the account is suspended");
            return Ok(plan);
        }
        let payer = self.node.workload().claim(event.account, Lane::Requests, "events");
        let local = Arc::clone(&self.local);
        let state = Arc::clone(state);
        let claim = self.node.workload().region_claim(Lane::Deliveries, "events");
        let routing = claim.run(move |budget| {
            payer.measure(|| {
                let before = storage_time(&state, &plan);
                Router::new(&local.rules, &state, event.account, budget)?.route(&event, &mut plan);
                payer.charge(storage_time(&state, &plan).saturating_sub(before));
                Ok(plan)
            })
        });
        routing.await
    }

    /// Removes the routed events from the outbox, and queues their notifications.
    pub(crate) async fn commit_events(&self, plan: Plan) -> Result<(), Rejected> {
        let Some(through) = plan.change.published_through else { return Ok(()) };
        if plan.change.notifications.is_empty() && plan.dropped.is_empty() {
            let to = self.node.group().name().region.clone();
            return self.node.commit(Op::AcknowledgeOutbox { to, through }).await.map(drop);
        }
        self.commit_plan(&self.node.workload().region_claim(Lane::Deliveries, "events"), plan).await
    }
}
