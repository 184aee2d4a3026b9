//! The form with all settings of an alarm.

use serde_json::{Value, json};

use super::alarm::{ACTIONS, Alarm, COMPARISONS, MISSING_DATA};
use crate::client::Call;
use crate::forms::{Action, Done, Field, Plan};
use crate::listing::{self, NAME_TAKEN, text};
use crate::metrics::Metric;
use crate::pages::events::topics::Choices;
use crate::pages::metrics::series;
use crate::visit::{Mistake, Values, Visit};

const STATISTICS: [&str; 5] = ["Sum", "Average", "Minimum", "Maximum", "SampleCount"];

pub(super) fn create(visit: &Visit, topics: &Choices) -> Action {
    let metric = series::in_url(visit, "_").unwrap_or(Metric::new("Meridian", "Errors", "Sum"));
    let mut draft = series::members(&metric);
    draft["Statistic"] = metric.statistic.into();
    draft["Period"] = 300.into();
    let plan = |visit: &Visit, values: &Values| {
        let mut parameters = parameters(values, &Alarm::default())?;
        parameters["AlarmName"] = values.text("AlarmName").trim().into();
        Ok(creation(visit, parameters))
    };
    Action::new(visit, "create", "Create alarm", plan)
        .fields([Field::text("AlarmName", "Name").required().for_errors(&[NAME_TAKEN])])
        .fields(fields(&Alarm(draft), topics))
}

pub(super) fn edit(visit: &Visit, alarm: &Alarm, topics: &Choices) -> Action {
    let former = alarm.clone();
    let plan = move |visit: &Visit, values: &Values| {
        let call = Call::cloudwatch("PutMetricAlarm", parameters(values, &former)?);
        Ok(Plan::call(visit, call, "The alarm is changed."))
    };
    Action::new(visit, "edit", "Edit alarm", plan)
        .fields(fields(alarm, topics))
        .asking_after_changes()
        .submit("Save")
}

/// Returns the plan that creates an alarm, unless one has its name.
pub(super) fn creation(visit: &Visit, parameters: Value) -> Plan {
    let name = text(&parameters, "AlarmName");
    let lookup = Call::cloudwatch("DescribeAlarms", json!({"AlarmNames": [name]}));
    let done = Done::at(super::link(visit, name), "The alarm is created.");
    let client = visit.client.clone();
    let call = Call::cloudwatch("PutMetricAlarm", parameters);
    Plan::new(vec![client.command(&call)], async move {
        listing::refuse_if_taken(&client, &lookup, "/MetricAlarms/0").await?;
        client.send(&call).await.map(|_| done)
    })
}

/// Returns the values of the chosen boxes; `null` if there are none.
pub(super) fn chosen(values: &Values, name: &str) -> Value {
    let all: Vec<&str> = values.all(name).collect();
    json!(Some(all).filter(|all| !all.is_empty()))
}

fn fields(alarm: &Alarm, topics: &Choices) -> Vec<Field> {
    let description = text(&alarm.0, "AlarmDescription");
    let mut fields = vec![Field::lines("AlarmDescription", "Description", 2).value(description)];
    fields.extend(value_fields(alarm));
    fields.extend(condition_fields(alarm));
    fields.push(Field::title("Topics to notify"));
    fields.extend(ACTIONS.map(|(name, label)| topics.boxes(name, label, &alarm.topics(name))));
    fields
}

fn value_fields(alarm: &Alarm) -> Vec<Field> {
    let kinds = [
        ["metric", "One metric", "A statistic of one series"],
        ["queries", "An expression", "A calculation with up to ten metrics"],
    ];
    let kind = if alarm.queries().is_empty() { "metric" } else { "queries" };
    let metric = alarm.metric().unwrap_or(Metric::new("", "", "Sum"));
    let of_metric = [
        Field::text("Namespace", "Namespace").value(&metric.namespace).required(),
        Field::text("MetricName", "Metric").value(&metric.name).required(),
        Field::lines("Dimensions", "Dimensions", 2)
            .value(series::pairs(&metric).join("\n"))
            .hint("One `Name=Value` in each line: exactly those that the metric has."),
        Field::text("Statistic", "Statistic").value(&metric.statistic).required().hint(
            "`Sum`, `Average`, `Minimum`, `Maximum`, `SampleCount`, or a percentile like `p99`.",
        ),
        Field::text("Period", "Period in seconds")
            .value(alarm.period().as_secs())
            .required()
            .hint("A multiple of 60."),
    ];
    let queries = alarm.0.get("Metrics").map(|it| format!("{it:#}")).unwrap_or_default();
    let queries = Field::lines("Metrics", "Queries", 10).value(queries).hint(
        "The parameter `Metrics` of PutMetricAlarm, as JSON. Exactly one query returns data.",
    );
    let mut fields = vec![Field::radios("kind", "Value to watch", kinds).value(kind)];
    fields.extend(of_metric.map(|field| field.only_if("kind", &["metric"])));
    fields.push(queries.required().only_if("kind", &["queries"]));
    fields
}

fn condition_fields(alarm: &Alarm) -> [Field; 6] {
    let number = |name: &str| alarm.0[name].as_f64().map(|it| it.to_string()).unwrap_or_default();
    let list = |name: &'static str, label, options: [(&str, &str); 4]| {
        Field::select(name, label, options).value(alarm.0[name].as_str().unwrap_or(options[0].0))
    };
    [
        Field::title("Condition"),
        list("ComparisonOperator", "A period is bad if the value is", COMPARISONS),
        Field::text("Threshold", "Threshold")
            .value(number("Threshold"))
            .required()
            .hint("In the unit of the metric, such as seconds or milliseconds."),
        Field::text("EvaluationPeriods", "Periods to look at").value(alarm.periods().1).required(),
        Field::text("DatapointsToAlarm", "Bad periods that cause the alarm")
            .value(number("DatapointsToAlarm"))
            .hint("If this is empty, all must be bad."),
        list("TreatMissingData", "A period without data", MISSING_DATA),
    ]
}

/// Returns the parameters of `PutMetricAlarm`. That replaces all settings, so those without a
/// field are taken from the former alarm.
fn parameters(values: &Values, former: &Alarm) -> Result<Value, Mistake> {
    let mut parameters = if values.text("kind") == "queries" {
        let queries = serde_json::from_str::<Vec<Value>>(values.text("Metrics"));
        let mistake = |error| Mistake::new("Metrics", format!("This is no list in JSON: {error}."));
        json!({"Metrics": queries.map_err(mistake)?})
    } else {
        of_metric(values, former)?
    };
    for name in ["AlarmName", "ActionsEnabled", "EvaluateLowSampleCountPercentile"] {
        parameters[name] = former.0[name].clone();
    }
    for name in ["AlarmDescription", "ComparisonOperator", "TreatMissingData"] {
        parameters[name] = values.optional(name).into();
    }
    for name in ["EvaluationPeriods", "DatapointsToAlarm"] {
        parameters[name] = values.number::<u32>(name)?.into();
    }
    for (name, _) in ACTIONS {
        parameters[name] = chosen(values, name);
    }
    parameters["Threshold"] = values.number::<f64>("Threshold")?.into();
    Ok(parameters)
}

fn of_metric(values: &Values, former: &Alarm) -> Result<Value, Mistake> {
    let [namespace, name, statistic] =
        ["Namespace", "MetricName", "Statistic"].map(|name| values.text(name).trim());
    let mut metric = Metric::new(namespace, name, statistic);
    for line in values.lines("Dimensions") {
        let mistake = || Mistake::new("Dimensions", "Each line must have the form Name=Value.");
        let (name, value) = line.split_once('=').ok_or_else(mistake)?;
        metric = metric.with(name.trim(), value.trim());
    }
    let is_plain = STATISTICS.contains(&statistic);
    if !is_plain && !statistic.starts_with('p') {
        return Err(Mistake::new("Statistic", "This is not a statistic."));
    }
    let mut parameters = series::members(&metric);
    parameters[if is_plain { "Statistic" } else { "ExtendedStatistic" }] = statistic.into();
    parameters["Period"] = values.number::<u32>("Period")?.into();
    // With the unit of another metric, the alarm would never have data.
    if former.0["MetricName"] == name {
        parameters["Unit"] = former.0["Unit"].clone();
    }
    Ok(parameters)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(fields: &[(&str, &str)]) -> Result<Value, String> {
        let mut values = Values::default();
        for (name, value) in fields {
            values.add(name, value);
        }
        let former = Alarm(json!({"ActionsEnabled": false, "MetricName": "M", "Unit": "Count"}));
        parameters(&values, &former).map_err(|mistake| mistake.field)
    }

    #[test]
    fn settings_without_a_field_stay() {
        let same = of(&[("MetricName", "M"), ("Statistic", "p99")]).unwrap();
        assert_eq!([&same["Unit"], &same["ExtendedStatistic"]], ["Count", "p99"]);
        assert_eq!(same["ActionsEnabled"], false);
        assert!(of(&[("MetricName", "N"), ("Statistic", "Sum")]).unwrap()["Unit"].is_null());
    }

    #[test]
    fn mistakes_name_their_field() {
        assert_eq!(of(&[("Dimensions", "KeyId")]), Err("Dimensions".into()));
        assert_eq!(of(&[("Statistic", "Median")]), Err("Statistic".into()));
        assert_eq!(of(&[("kind", "queries"), ("Metrics", "{}")]), Err("Metrics".into()));
    }
}
