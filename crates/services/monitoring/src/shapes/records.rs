//! CloudTrail and the Tagging API.

use meridian_aws_protocol::documents::Time;

use super::Tag;

shapes! {
    EventResource { resource_type: String, resource_name: String }
    Event {
        event_id: String,
        event_name: String,
        read_only: String,
        access_key_id: Option<String>,
        event_time: Time,
        event_source: String,
        username: Option<String>,
        resources: Vec<EventResource>,
        cloud_trail_event: String,
    }
    EventList { events: Vec<Event>, next_token: Option<String> }
    TaggedResource {
        #[serde(rename = "ResourceARN")]
        resource_arn: Option<String>,
        tags: Vec<Tag>,
    }
    ResourceList { pagination_token: String, resource_tag_mapping_list: Vec<TaggedResource> }
    TagKeyList { pagination_token: String, tag_keys: Vec<String> }
    TagValueList { pagination_token: String, tag_values: Vec<String> }
}
