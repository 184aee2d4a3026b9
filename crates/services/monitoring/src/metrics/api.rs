//! `ListMetrics`, `GetMetricStatistics` and `PutMetricData`.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use meridian_aws_protocol::documents::{Entries, Time};

use crate::Result;
use crate::input::{Input, contradiction, invalid, unsupported};
use crate::metrics::catalog;
use crate::metrics::cell::{Cell, Statistic};
use crate::metrics::queries::{read_dimensions, read_period, read_unit, statistic};
use crate::metrics::reader::{self, Wanted, Window, expiration_series};
use crate::metrics::series::{
    ACTIVE_MINUTES, KEPT_MINUTES, Sample, Series, SeriesId, minute_of, start_of,
};
use crate::operations::Context;
use crate::scope::Reply;
use crate::shapes::cloudwatch::{Datapoint, Datapoints, Dimension, Metric, MetricList};

const METRICS_PER_PAGE: u32 = 500;
const POINTS_MAX: u64 = 1_440;
/// Minutes by which a value of `PutMetricData` may lie in the future.
const FUTURE_MINUTES: u64 = 120;

/// Takes `StartTime` and `EndTime`, and returns the minutes between them.
pub(super) fn read_minutes(input: &mut Input) -> Result<Range<u64>> {
    let start = input.required("StartTime", Input::time)?;
    let end = input.required("EndTime", Input::time)?;
    if start >= end {
        return Err(invalid("The parameter StartTime must be less than parameter EndTime."));
    }
    Ok(minute_of(start)..end.as_millis().div_ceil(60_000))
}

/// Returns those of the minutes in which a period with values can begin.
pub(super) fn kept_minutes(context: &Context<'_>, minutes: &Range<u64>, period: u64) -> Range<u64> {
    let now = minute_of(context.now);
    minutes.start.max(now.saturating_sub(KEPT_MINUTES + period))
        ..minutes.end.min(now + FUTURE_MINUTES + 1)
}

pub(crate) fn list(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let namespace = input.text("Namespace", 1..=255)?;
    let name = input.text("MetricName", 1..=255)?;
    let dimensions = input.structures("Dimensions", 10, |filter| {
        Ok((filter.required_text("Name", 1..=255)?, filter.text("Value", 1..=1024)?))
    })?;
    let is_recent = input.choice("RecentlyActive", &["PT3H"])?.is_some();
    // No account is linked with another one.
    let has_owners = input.flag("IncludeLinkedAccounts")? == Some(true);
    let own = SeriesId::first_of(Some(context.account));
    let first: SeriesId = context.pages.position(input, "NextToken")?.unwrap_or(own);
    context.allow("*")?;

    let now = minute_of(context.now);
    let oldest = now.saturating_sub(if is_recent { ACTIVE_MINUTES } else { KEPT_MINUTES });
    let is_wanted = |series: &Series, last_minute: u64| {
        let has = |(name, wanted): &(String, Option<String>)| {
            series
                .dimensions
                .get(name)
                .is_some_and(|value| wanted.as_ref().is_none_or(|it| it == value))
        };
        last_minute >= oldest
            && namespace.as_ref().is_none_or(|it| *it == series.namespace)
            && name.as_ref().is_none_or(|it| *it == series.name)
            && dimensions.iter().all(has)
    };
    let found = known_series(
        context,
        namespace.as_deref(),
        Some(first),
        METRICS_PER_PAGE as usize + 1,
        is_wanted,
    );
    let (page, token) = context.pages.cut(found.range(first..), METRICS_PER_PAGE, |(id, _)| **id);
    Ok(Reply::done(MetricList {
        metrics: page.iter().map(|(_, series)| describe(series)).collect(),
        next_token: token,
        owning_accounts: has_owners.then(|| vec![context.account.to_string(); page.len()]),
    }))
}

/// Returns the first wanted series that the caller can see from `first` on, and at least `limit`
/// if there are that many. `is_wanted` runs under the store's lock, so it must be cheap.
pub(super) fn known_series(
    context: &Context<'_>,
    namespace: Option<&str>,
    first: Option<SeriesId>,
    limit: usize,
    is_wanted: impl Fn(&Series, u64) -> bool,
) -> BTreeMap<SeriesId, Arc<Series>> {
    let own = SeriesId::first_of(Some(context.account));
    let first = first.unwrap_or(own);
    // A search for other metrics must not cost more with each key that expires.
    let wants_expiries = namespace.is_none_or(|name| name == super::series::KMS);
    let expiries = context.budget.limit(context.state.expiries()).take_while(|_| wants_expiries);
    let mut found: BTreeMap<SeriesId, Arc<Series>> = expiries
        .filter_map(|(_, key_id)| context.state.key(key_id))
        .filter(|key| key.account == context.account)
        .map(|key| expiration_series(key.account, key.key_id))
        .filter(|series| is_wanted(series, minute_of(context.now)))
        .map(|series| (series.id(), Arc::new(series)))
        .collect();
    let cluster =
        context.settings.shows_cluster_to(context.account).then(|| SeriesId::first_of(None));
    // The token is not trusted to name the owner.
    for start in [own].into_iter().chain(cluster).filter(|start| start.owner >= first.owner) {
        found.extend(context.metrics.list(start.max(first), limit, &is_wanted));
    }
    found
}

pub(super) fn describe(series: &Series) -> Metric {
    let Series { namespace, name, dimensions, .. } = series.clone();
    let dimensions = dimensions.into_iter().map(|(name, value)| Dimension { name, value });
    Metric { namespace, metric_name: name, dimensions: dimensions.collect() }
}

pub(crate) fn get_statistics(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let metric = Metric::read(input)?;
    let minutes = read_minutes(input)?;
    let period = u64::from(input.required("Period", read_period)? / 60);
    let plain = read_statistics(input, "Statistics", false)?;
    let extended = read_statistics(input, "ExtendedStatistics", true)?;
    let unit = read_unit(input)?;
    if plain.is_empty() && extended.is_empty() {
        return Err(contradiction("Must specify either Statistics or ExtendedStatistics."));
    }
    // The minute in which the range ends may be begun only.
    let requested = (minutes.end - minutes.start - 1).div_ceil(period);
    if requested > POINTS_MAX {
        return Err(contradiction(format!(
            "You have requested up to {requested} datapoints, which exceeds the limit of \
             {POINTS_MAX}. Increase Period, or decrease the time range."
        )));
    }
    context.allow("*")?;
    let series = metric.series(context.account, context.settings);
    if let Some(reason) = catalog::uncounted(&series) {
        return Err(invalid(reason));
    }
    let kept = kept_minutes(context, &minutes, period);
    let wanted = Wanted { series, window: Window::whole(minutes), period };
    let mut all =
        reader::read(context.metrics, context.state, context.now, &[wanted], context.budget)?;
    // The response can't say that it is incomplete, and a missing value would pass for zero.
    if let Some(reason) = reader::incompleteness(&all) {
        return Err(invalid(format!(
            "{reason} Choose a later StartTime, or use GetMetricData to get the remaining values."
        )));
    }
    let values = all.remove(0);
    let has_unit = unit.as_ref().is_none_or(|unit| *unit == values.unit);
    // The store removes old values only once it trusts the clock.
    let cells = values.cells.iter().filter(|(minute, _)| has_unit && kept.contains(minute));
    let points = cells.map(|(minute, cell)| {
        let of = |(name, statistic): &(String, Statistic)| {
            Some((name.clone(), cell.statistic(*statistic)?))
        };
        Datapoint {
            timestamp: Time(start_of(*minute)),
            unit: values.unit.clone(),
            statistics: plain.iter().filter_map(of).collect(),
            extended_statistics: (!extended.is_empty())
                .then(|| Entries(extended.iter().filter_map(of).collect())),
        }
    });
    Ok(Reply::done(Datapoints { label: metric.metric_name, datapoints: points.collect() }))
}

fn read_statistics(
    input: &mut Input,
    name: &str,
    are_percentiles: bool,
) -> Result<Vec<(String, Statistic)>> {
    let read = |text: String| {
        let parsed = statistic(&text)?;
        if matches!(parsed, Statistic::Percentile(_)) != are_percentiles {
            return Err(invalid(format!("The parameter {name} cannot have {text}.")));
        }
        Ok((text, parsed))
    };
    input.texts(name, 10, 1..=64)?.into_iter().map(read).collect()
}

pub(crate) fn put(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    context.allow("*")?;
    if !context.settings.is_for_development {
        return Err(unsupported("Outside of `meridian dev`, PutMetricData"));
    }
    let namespace = input.required_text("Namespace", 1..=255)?;
    if namespace.starts_with("AWS/") {
        return Err(invalid("The value AWS/ for parameter Namespace is invalid."));
    }
    let samples =
        input.structures("MetricData", 1_000, |datum| read_datum(context, &namespace, datum))?;
    check_units(context, &samples)?;
    Ok(Reply::Record(samples))
}

/// CloudWatch keeps the units of a series apart. The store can't, and would add them up.
fn check_units(context: &Context<'_>, samples: &[Sample]) -> Result<()> {
    let mut units = BTreeMap::new();
    for Sample { series, .. } in samples {
        let id = series.id();
        let unit = units.entry(id).or_insert_with(|| {
            context.metrics.series(id).map_or(series.unit.clone(), |known| known.unit.clone())
        });
        if *unit != series.unit {
            return Err(invalid(format!(
                "The metric {} already has the unit {unit}, and Meridian keeps only one unit for \
                 each metric and set of dimensions.",
                series.name
            )));
        }
    }
    Ok(())
}

fn read_datum(context: &Context<'_>, namespace: &str, input: &mut Input) -> Result<Sample> {
    let name = input.required_text("MetricName", 1..=255)?;
    let series = Series {
        dimensions: read_dimensions(input)?.into_iter().map(|it| (it.name, it.value)).collect(),
        unit: read_unit(input)?.unwrap_or_else(|| "None".to_owned()),
        ..Series::new(Some(context.account), namespace, &name, &[])
    };
    let minute = minute_of(input.time("Timestamp")?.unwrap_or(context.now));
    if minute < minute_of(context.days_ago(14)) || minute > minute_of(context.now) + FUTURE_MINUTES
    {
        return Err(invalid(
            "A Timestamp must be within the past two weeks or the next two hours.",
        ));
    }
    // Values are always kept by the minute.
    input.integer("StorageResolution", 1..=60)?;
    Ok(Sample { is_optional: series.is_detail(), series, minute, cell: read_cell(input)? })
}

fn read_cell(input: &mut Input) -> Result<Cell> {
    let one = input.number("Value")?.map(Cell::of);
    let summary = input.structure("StatisticValues", |set| {
        let mut number = |name| set.required(name, Input::number);
        Ok(Cell::summary(
            number("SampleCount")?,
            number("Sum")?,
            number("Minimum")?,
            number("Maximum")?,
        ))
    })?;
    let (values, counts) = (input.numbers("Values", 150)?, input.numbers("Counts", 150)?);
    if !counts.is_empty() && counts.len() != values.len() {
        return Err(invalid("The parameters Values and Counts must be of the same size."));
    }
    let counts = counts.into_iter().chain(std::iter::repeat(1.0));
    let cells = values.into_iter().zip(counts).map(|(value, count)| Cell::repeated(value, count));
    let several = cells.reduce(|mut all, cell| {
        all.merge(&cell);
        all
    });
    match (one, summary, several) {
        (Some(cell), None, None) | (None, Some(cell), None) | (None, None, Some(cell))
            if cell.count > 0.0 =>
        {
            Ok(cell)
        }
        _ => Err(contradiction(
            "A datum needs one of Value, Values and StatisticValues, with a count above 0.",
        )),
    }
}
