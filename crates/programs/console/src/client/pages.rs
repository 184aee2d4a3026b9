//! Responses that are one page of a list.

use meridian_model::{
    AliasListEntry, CustomKeyStoresListEntry, DescribeCustomKeyStoresResponse, ListAliasesResponse,
};
use meridian_monitoring::shapes::{cloudwatch, events, quotas, sns};

use crate::client::iam;

/// One page of a list.
pub(crate) trait ListPage {
    type Item;

    /// Returns the items, and the marker of the next page.
    fn into_parts(self) -> (Vec<Self::Item>, Option<String>);
}

macro_rules! list_pages {
    ($($page:ty { $items:ident: $item:ty, $marker:ident })+) => {$(
        impl ListPage for $page {
            type Item = $item;

            fn into_parts(self) -> (Vec<$item>, Option<String>) {
                (self.$items, self.$marker)
            }
        }
    )+};
}

list_pages! {
    DescribeCustomKeyStoresResponse { custom_key_stores: CustomKeyStoresListEntry, next_marker }
    ListAliasesResponse { aliases: AliasListEntry, next_marker }
    cloudwatch::AlarmList { metric_alarms: cloudwatch::MetricAlarm, next_token }
    cloudwatch::MetricList { metrics: cloudwatch::Metric, next_token }
    events::RuleList { rules: events::Rule, next_token }
    iam::Identities { identities: iam::Identity, marker }
    iam::ManagedPolicies { policies: iam::ManagedPolicy, marker }
    quotas::QuotaChangeList { requested_quotas: quotas::QuotaChange, next_token }
    quotas::QuotaList { quotas: quotas::ServiceQuota, next_token }
    sns::SubscriptionList { subscriptions: sns::Subscription, next_token }
    sns::TopicList { topics: sns::Topic, next_token }
}

impl ListPage for iam::IdentityDetails {
    type Item = iam::Identity;

    fn into_parts(self) -> (Vec<iam::Identity>, Option<String>) {
        (
            [self.user_detail_list, self.group_detail_list, self.role_detail_list].concat(),
            self.marker,
        )
    }
}
