//! Audit records about operators, at running and at stopped nodes.

use meridian_api_types::admin::Operator;
use meridian_audit::{
    AuditRecord, EventType, JsonText, SourceAddress, Trail, TrailError, UserIdentity, ids,
};
use meridian_model::{Region, ServiceError, Timestamp};

use crate::audit::{EVENT_SOURCE, operators_account};

/// Something that an operator has requested.
#[derive(Debug)]
pub struct OperatorEvent<'a> {
    /// The operator.
    pub operator: &'a Operator,
    /// The event name.
    pub name: &'static str,
    /// True if it changes nothing.
    pub read_only: bool,
    /// The parameters, without secrets.
    pub parameters: Option<&'a JsonText>,
    /// The reason for a refusal.
    pub error: Option<&'a ServiceError>,
}

impl OperatorEvent<'_> {
    /// Writes the record of the event.
    ///
    /// # Errors
    /// Those of the trail.
    pub async fn write(
        &self,
        trail: &Trail,
        region: &Region,
        at: Timestamp,
    ) -> Result<(), TrailError> {
        let Operator { name, source } = self.operator;
        let record = AuditRecord {
            identity: &UserIdentity { principal_id: Some(name), ..UserIdentity::default() },
            event_time: at,
            event_source: EVENT_SOURCE,
            event_name: self.name,
            region,
            source_address: source.map_or(SourceAddress::Name("admin.sock"), SourceAddress::Ip),
            user_agent: None,
            error: self.error.map(Into::into),
            request_parameters: self.parameters,
            response_elements: None,
            additional_event_data: None,
            request_id: None,
            event_id: ids::unique_id(),
            read_only: self.read_only,
            resources: None,
            event_type: EventType::AwsApiCall,
            recipient_account: operators_account(),
            service_event_details: None,
            tls: None,
            shared_event_id: None,
            vpc_endpoint_id: None,
        };
        trail.record(&record).await
    }
}
