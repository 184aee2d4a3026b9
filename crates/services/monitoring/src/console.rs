//! The operations of the console that need only the state of the Region.

use meridian_aws_protocol::documents::Time;
use meridian_model::{ErrorCode, ServiceError};
use meridian_state::records::monitoring::{Body, Edit, Kind, MonitoringChange, sign_out_name};

use crate::Result;
use crate::input::{Input, invalid};
use crate::operations::Context;
use crate::resources::arn;
use crate::scope::{Reply, TagFacts};
use crate::shapes::{Backlog, Backlogs};

/// The most sign-outs of expired sessions that one change removes.
const EXPIRED_PER_CHANGE: usize = 100;

/// Stands in the table for the operations that the service of the node executes.
pub(crate) fn of_node(_: &Context<'_>, _: &mut Input) -> Result<Reply> {
    Err(ServiceError::new(ErrorCode::UnknownOperation, "This operation needs a node."))
}

/// Ends the session of the console that has signed the request.
pub(crate) fn sign_out(context: &Context<'_>, _: &mut Input) -> Result<Reply> {
    let session = context.console.ok_or_else(|| invalid("Only the console can sign out."))?;
    let (state, account) = (context.state, context.account);
    let name = sign_out_name(session.expires_at, &session.id);
    let now = sign_out_name(context.now, "");
    let expired = state.definitions(account, Kind::SignOut, "").take_while(|row| row.name < now);
    let mut edits: Vec<Edit> = expired
        .take(EXPIRED_PER_CHANGE)
        .map(|row| Edit::Delete(account, Kind::SignOut, row.name.clone()))
        .collect();
    if name > now && state.definition(account, Kind::SignOut, &name).is_none() {
        edits.push(Edit::Put(context.new_definition(&name, Body::SignOut)));
    }
    Ok(Reply::change(MonitoringChange { edits, ..MonitoringChange::default() }, ()))
}

/// Lists the subscriptions for which messages wait in the state. Those about API calls wait in the
/// audit trails instead.
pub(crate) fn describe_deliveries(context: &Context<'_>, _: &mut Input) -> Result<Reply> {
    let action = "sns:ListSubscriptions";
    context.host.allow(action, "*", TagFacts::default())?;
    let (state, account) = (context.state, context.account);
    let visible = state
        .backlogs(account)
        .filter(|(name, _)| context.may_list_with(action, Kind::Subscription, name));
    let waiting = visible.map(|(name, total)| {
        let oldest = state.deliveries(account, name, 0).next();
        Backlog {
            subscription_arn: arn(state, account, Kind::Subscription, name),
            messages: total.rows,
            bytes: total.bytes,
            oldest_time: oldest.map(|row| Time(row.notification.at)),
        }
    });
    Ok(Reply::done(Backlogs { deliveries: waiting.collect() }))
}
