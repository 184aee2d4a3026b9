//! The metrics of external key stores as CloudWatch has them (AWS KMS Developer Guide, "Monitoring
//! with Amazon CloudWatch").

use std::time::Duration;

use meridian_model::{AccountId, Timestamp};
use meridian_state::records::key_stores::Backend;

use crate::metrics::{Observed, SECONDS_PER_DAY};
use crate::registry::Client;

/// Events of one key store that wait until they are taken: half a minute at the highest rate.
pub(crate) const RECENT_MAX: usize = 60_000;

const KEY_SPEC: (&str, &str) = ("KeySpec", "SYMMETRIC_DEFAULT");

/// One value of a metric in the namespace `AWS/KMS`.
#[derive(Clone, Debug, PartialEq)]
pub struct Measurement {
    /// The owner of the key store.
    pub account: AccountId,
    /// The name of the metric.
    pub name: &'static str,
    /// Its dimensions.
    pub dimensions: Vec<(&'static str, String)>,
    /// Its unit.
    pub unit: &'static str,
    /// The value.
    pub value: f64,
}

/// Something that has happened in a request for an operation of KMS.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Event {
    Throttled,
    /// A request to the proxy: its operation, type and name of its error, and its time.
    Call(&'static str, (&'static str, &'static str), Option<Duration>),
}

impl Observed {
    fn measurement(
        &self,
        name: &'static str,
        dimensions: &[(&'static str, &str)],
        unit: &'static str,
        value: f64,
    ) -> Measurement {
        let others = dimensions.iter().map(|(name, value)| (*name, (*value).to_owned()));
        let dimensions =
            [("CustomKeyStoreId", self.record.id.to_string())].into_iter().chain(others);
        Measurement {
            account: self.record.account,
            name,
            dimensions: dimensions.collect(),
            unit,
            value,
        }
    }

    /// Returns the values for the requests since the last call.
    pub(crate) fn take_measurements(&self) -> Vec<Measurement> {
        let events = std::mem::take(&mut *self.metrics.recent.lock());
        let is_external = matches!(self.record.backend, Backend::Xks(_));
        let mut all = Vec::new();
        for (operation, event) in events.into_iter().filter(|_| is_external) {
            let of_kms = [("KmsOperation", operation), KEY_SPEC];
            let Event::Call(api, (kind, exception), took) = event else {
                all.push(self.measurement("ExternalKeyStoreThrottle", &of_kms, "Count", 1.0));
                continue;
            };
            let call = [&of_kms[..], &[("XksOperation", api)]].concat();
            let outcome =
                [&call[..], &[("ErrorType", kind), ("ExceptionName", exception)]].concat();
            all.push(self.measurement("XksProxyErrors", &outcome, "Count", 1.0));
            all.push(self.measurement("XksProxyErrors", &[("ErrorType", kind)], "Count", 1.0));
            let milliseconds = took.map(|took| took.as_secs_f64() * 1000.0);
            all.extend(
                milliseconds
                    .map(|it| self.measurement("XksProxyLatency", &call, "Milliseconds", it)),
            );
        }
        all
    }

    /// Returns the values that describe the key store now.
    #[allow(clippy::cast_precision_loss)]
    pub(crate) fn measure_health(&self, now: Timestamp) -> Vec<Measurement> {
        let Backend::Xks(backend) = &self.record.backend else { return Vec::new() };
        let age = now.since(backend.credential.since).as_secs_f64() / SECONDS_PER_DAY;
        let mut all = vec![self.measurement("XksProxyCredentialAge", &[], "None", age)];
        if let Some(Client::Xks(client)) = self.open.as_ref().map(|open| &open.client) {
            for (name, days) in client.certificate_days() {
                let dimensions = [("CertificateName", name.as_str())];
                all.push(self.measurement(
                    "XksProxyCertificateDaysToExpire",
                    &dimensions,
                    "None",
                    days,
                ));
            }
            for (state, count) in client.manager_states() {
                let dimensions = [("XksExternalKeyManagerState", state)];
                all.push(self.measurement(
                    "XksExternalKeyManagerStates",
                    &dimensions,
                    "Count",
                    count as f64,
                ));
            }
        }
        all
    }
}
