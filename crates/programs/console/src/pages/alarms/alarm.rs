//! An alarm as `DescribeAlarms` returns it, and its settings in words.

use std::time::Duration;

use maud::Markup;
use serde_json::Value;

use crate::listing::{self, items, text};
use crate::metrics::Metric;
use crate::pages::metrics::series::{self, Scale};
use crate::ui::chart::Unit;
use crate::ui::{self, Tone, format};

/// The states, the most urgent one first.
pub(super) const STATES: [(&str, &str); 3] =
    [("ALARM", "In alarm"), ("INSUFFICIENT_DATA", "Not enough data"), ("OK", "OK")];
pub(super) const COMPARISONS: [(&str, &str); 4] = [
    ("GreaterThanThreshold", "above"),
    ("GreaterThanOrEqualToThreshold", "at least"),
    ("LessThanThreshold", "below"),
    ("LessThanOrEqualToThreshold", "at most"),
];
pub(super) const MISSING_DATA: [(&str, &str); 4] = [
    ("missing", "Does not count"),
    ("notBreaching", "Counts as good"),
    ("breaching", "Counts as bad"),
    ("ignore", "Keeps the present state"),
];
/// The members with the topics for each state.
pub(super) const ACTIONS: [(&str, &str); 3] = [
    ("AlarmActions", "In alarm"),
    ("OKActions", "Back to OK"),
    ("InsufficientDataActions", "Lack of data"),
];

#[derive(Clone, Debug, Default)]
pub(super) struct Alarm(pub(super) Value);

impl Alarm {
    pub(super) fn name(&self) -> &str {
        text(&self.0, "AlarmName")
    }

    pub(super) fn state(&self) -> &str {
        text(&self.0, "StateValue")
    }

    pub(super) fn badge(&self) -> Markup {
        let tone = match self.state() {
            "ALARM" => Tone::Bad,
            "OK" => Tone::Good,
            _ => Tone::Warn,
        };
        ui::badge(tone, listing::words(&STATES, self.state()))
    }

    pub(super) fn notifies(&self) -> bool {
        self.0["ActionsEnabled"] == true
    }

    /// Returns the ARNs in one of the members of [`ACTIONS`].
    pub(super) fn topics(&self, member: &str) -> Vec<&str> {
        items(&self.0, member).iter().filter_map(Value::as_str).collect()
    }

    /// Returns its metric, unless it has queries.
    pub(super) fn metric(&self) -> Option<Metric> {
        let statistic = self.0["Statistic"].as_str().or(self.0["ExtendedStatistic"].as_str())?;
        Some(Metric { statistic: statistic.to_owned(), ..series::described(&self.0) })
    }

    pub(super) fn queries(&self) -> &[Value] {
        items(&self.0, "Metrics")
    }

    pub(super) fn period(&self) -> Duration {
        let of_query = || self.queries().iter().find_map(|it| it["MetricStat"]["Period"].as_u64());
        Duration::from_secs(self.0["Period"].as_u64().or_else(of_query).unwrap_or(60))
    }

    /// Returns the number of periods that must be bad, and the number that is looked at.
    pub(super) fn periods(&self) -> (u64, u64) {
        let all = self.0["EvaluationPeriods"].as_u64().unwrap_or(1);
        (self.0["DatapointsToAlarm"].as_u64().unwrap_or(all), all)
    }

    pub(super) fn threshold(&self) -> f64 {
        self.0["Threshold"].as_f64().unwrap_or_default()
    }

    pub(super) fn scale(&self) -> Scale {
        self.metric().map_or(Scale::Plain(Unit::Number), |metric| Scale::of(&metric))
    }

    /// Returns the name of the value that it compares.
    pub(super) fn subject(&self) -> String {
        if let Some(metric) = self.metric() {
            return format!("{} of {}", metric.statistic, metric.name);
        }
        let returned = self.queries().iter().find(|query| query["ReturnData"] != false);
        let names = ["/Label", "/Expression", "/MetricStat/Metric/MetricName"];
        let name = names.iter().find_map(|path| returned?.pointer(path)?.as_str());
        name.unwrap_or_default().to_owned()
    }

    pub(super) fn condition(&self) -> String {
        let comparison = listing::words(&COMPARISONS, text(&self.0, "ComparisonOperator"));
        let threshold = self.scale().text(self.threshold());
        let period = format::duration(self.period());
        let time = match self.periods() {
            (_, 1) => format!("in {period}"),
            (bad, all) => format!("in {bad} of {all} periods of {period}"),
        };
        format!("{} is {comparison} {threshold} {time}", self.subject())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_condition_is_a_sentence() {
        let simple = Alarm(json!({
            "MetricName": "Latency", "ExtendedStatistic": "p99", "Period": 300,
            "ComparisonOperator": "GreaterThanThreshold", "Threshold": 20,
        }));
        assert_eq!(simple.condition(), "p99 of Latency is above 20 ms in 5 min");
        let computed = Alarm(json!({
            "Metrics": [
                {"ReturnData": false, "MetricStat": {"Period": 600}},
                {"Expression": "2*a"},
            ],
            "EvaluationPeriods": 5, "DatapointsToAlarm": 2,
            "ComparisonOperator": "LessThanThreshold", "Threshold": 1,
        }));
        assert_eq!(computed.condition(), "2*a is below 1 in 2 of 5 periods of 10 min");
    }
}
