//! The labels of results (Amazon CloudWatch User Guide, "Using dynamic labels").

use std::borrow::Cow;
use std::collections::BTreeSet;

use crate::Result;
use crate::metrics::queries::{Queries, Returned, is_found};
use crate::operations::Context;

/// The memory of a result in the response, and of each byte of its label with escapes and copies.
const RESULT_BYTES: usize = 8_000;
const LABEL_FACTOR: usize = 32;

impl Queries {
    /// Returns the label of each line.
    pub(crate) fn labels(
        &self,
        lines: &[Returned<'_>],
        context: &Context<'_>,
    ) -> Result<Vec<String>> {
        context.budget.allocate(lines.len() * RESULT_BYTES)?;
        lines.iter().map(|line| self.label(line, context)).collect()
    }

    fn label(&self, returned: &Returned<'_>, context: &Context<'_>) -> Result<String> {
        let Returned { query, line, is_in_list } = returned;
        let default = if query.expression.is_some() && !is_in_list {
            query.id.clone()
        } else {
            self.default_label(line.metric)
        };
        let template: Cow<'_, str> = match (&query.label, is_in_list) {
            (Some(label), true) if !label.contains("${") => format!("{label} ${{LABEL}}").into(),
            (Some(label), _) => label.into(),
            (None, true) if !is_found(&self.metrics[line.metric].0) => {
                format!("{} ${{LABEL}}", query.id).into()
            }
            (None, _) => "${LABEL}".into(),
        };
        let mut label = String::new();
        for part in template.split_inclusive('}') {
            let filled = part.rsplit_once("${").and_then(|(text, variable)| {
                let value = match variable.strip_suffix('}')? {
                    "LABEL" => default.clone(),
                    other => self.property(context, line.metric, other)?,
                };
                Some(format!("{text}{value}"))
            });
            let part = filled.as_deref().unwrap_or(part);
            context.budget.allocate(part.len() * LABEL_FACTOR)?;
            label.push_str(part);
        }
        Ok(label)
    }

    /// Returns the value of a variable such as `PROP('Dim.KeyId')`; `None` if it is unknown.
    fn property(&self, context: &Context<'_>, metric: usize, variable: &str) -> Option<String> {
        let (_, series, _, stat) = &self.metrics[metric];
        let quoted = variable.strip_prefix("PROP(")?.strip_suffix(')')?;
        Some(match quoted.trim_matches(['\'', '"']) {
            "AccountId" => self.account.to_string(),
            "MetricName" => series.name.clone(),
            "Namespace" => series.namespace.clone(),
            "Period" => stat.period.to_string(),
            "Region" => context.state.region().to_string(),
            "Stat" => stat.stat.clone(),
            other => series
                .dimensions
                .get(other.strip_prefix("Dim.")?)
                .map_or("--", String::as_str)
                .to_owned(),
        })
    }

    /// Returns the metric's name, with whatever tells it from the others that have this name.
    fn default_label(&self, metric: usize) -> String {
        let (_, series, _, stat) = &self.metrics[metric];
        let mut namespace = None;
        let mut dimensions = BTreeSet::new();
        let mut statistic = None;
        for (_, other, _, other_stat) in
            self.metrics.iter().filter(|(_, other, ..)| other.name == series.name)
        {
            if other.namespace != series.namespace {
                namespace = Some(&series.namespace);
            }
            if other_stat.stat != stat.stat {
                statistic = Some(&stat.stat);
            }
            let own = series.dimensions.iter();
            dimensions
                .extend(own.filter(|(name, value)| other.dimensions.get(*name) != Some(value)));
        }
        let values = dimensions.into_iter().map(|(_, value)| value);
        let words = namespace.into_iter().chain(values).chain([&series.name]).chain(statistic);
        words.map(String::as_str).collect::<Vec<_>>().join(" ")
    }
}
