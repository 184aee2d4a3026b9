//! `GetMetricData`. A long range is computed in slices, so that memory does not grow with it.

use std::ops::Range;

use meridian_aws_protocol::documents::Time;
use serde::{Deserialize, Serialize};

use crate::Result;
use crate::input::{Input, invalid};
use crate::metrics::api::{kept_minutes, read_minutes};
use crate::metrics::queries::{Queries, Returned};
use crate::metrics::reader::{self, Wanted, Window};
use crate::metrics::series::start_of;
use crate::operations::Context;
use crate::scope::Reply;
use crate::shapes::cloudwatch::{MessageData, MetricData, MetricDataResult, Query};

const QUERIES_MAX: usize = 500;
const POINTS_PER_PAGE: u32 = 100_800;
/// Periods of all queries in one slice.
const PERIODS_PER_SLICE: u64 = 250_000;
/// Points that the expressions of one slice may compute.
const COMPUTED_MAX: usize = 3_000_000;

/// The place where a page begins.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Position {
    /// The minutes that earlier slices have not covered.
    rest: Range<u64>,
    /// The line and the minute of the first point in the next slice.
    first: Option<(usize, u64)>,
}

pub(crate) fn get(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let queries = input.structures("MetricDataQueries", QUERIES_MAX, Query::read)?;
    if queries.is_empty() {
        return Err(invalid("The parameter MetricDataQueries must not be empty."));
    }
    let mut queries = Queries::new(queries, context.account, context.settings)?;
    let minutes = read_minutes(input)?;
    let order = input.choice("ScanBy", &["TimestampDescending", "TimestampAscending"])?;
    let is_ascending = order == Some("TimestampAscending");
    let limit = input.integer("MaxDatapoints", 1..=u32::MAX)?.unwrap_or(POINTS_PER_PAGE);
    // The time zone matters only for the times in dynamic labels, which aren't supported.
    input.structure("LabelOptions", |options| options.text("Timezone", 0..=16))?;
    let position = context.pages.position(input, "NextToken")?;
    context.allow("*")?;
    let warnings = queries.run_searches(context)?;

    let kept = kept_minutes(context, &minutes, queries.periods().max().unwrap_or(1));
    let Position { rest, first } = position.unwrap_or(Position { rest: kept.clone(), first: None });
    let length = PERIODS_PER_SLICE / queries.len() as u64 * queries.periods().min().unwrap_or(1);
    let (slice, later) = split(&rest, length, is_ascending);
    let window = Window {
        slice: slice.start.min(minutes.end)..slice.end.min(minutes.end),
        minutes,
        is_part: kept.end.saturating_sub(kept.start) > length,
    };
    let wanted: Vec<Wanted> = queries.wanted(&window).collect();
    let values =
        reader::read(context.metrics, context.state, context.now, &wanted, context.budget)?;
    let lines = queries.evaluate(context.state, &window, &values, COMPUTED_MAX, context.budget)?;

    let mut points = ordered(&lines, is_ascending, first);
    let page: Vec<_> = points.by_ref().take(limit.min(POINTS_PER_PAGE) as usize).collect();
    let next = match points.next() {
        Some((line, minute, _)) => Some(Position { rest, first: Some((line, minute)) }),
        None => (!later.is_empty()).then_some(Position { rest: later.clone(), first: None }),
    };
    let is_partial = |index: usize| {
        !later.is_empty() || next.as_ref().and_then(|it| it.first).is_some_and(|it| it.0 <= index)
    };
    let dropped = reader::incompleteness(&values);
    let lacks_values = |line: &Returned<'_>| match line.query.expression {
        Some(_) => dropped.is_some(),
        None => values[line.line.metric].complete_from.is_some(),
    };
    let labels = queries.labels(&lines, context)?;
    let results = lines.iter().zip(labels).enumerate().map(|(index, (line, label))| {
        let own = &page
            [page.partition_point(|it| it.0 < index)..page.partition_point(|it| it.0 <= index)];
        result(line.query, label, own, is_partial(index) || lacks_values(line))
    });
    // Clients would take a line that an earlier page has completed for a new one.
    let completed = first.filter(|_| later.is_empty()).map_or(0, |(line, _)| line);
    let dropped =
        dropped.clone().map(|value| MessageData { code: "DroppedValues".to_owned(), value });
    Ok(Reply::done(MetricData {
        metric_data_results: results.skip(completed).collect(),
        next_token: next.as_ref().map(|next| context.pages.token(next)),
        messages: warnings.into_iter().chain(queries.uncounted()).chain(dropped).collect(),
    }))
}

/// Returns the next slice of at most `length` minutes, and the minutes that remain.
fn split(rest: &Range<u64>, length: u64, is_ascending: bool) -> (Range<u64>, Range<u64>) {
    if is_ascending {
        let middle = rest.start.saturating_add(length).min(rest.end);
        (rest.start..middle, middle..rest.end)
    } else {
        let middle = rest.end.saturating_sub(length).max(rest.start);
        (middle..rest.end, rest.start..middle)
    }
}

/// Returns line, minute and value of all points from `first` on, in the order of the response.
fn ordered(
    lines: &[Returned<'_>],
    is_ascending: bool,
    first: Option<(usize, u64)>,
) -> impl Iterator<Item = (usize, u64, f64)> {
    let rank = move |line: usize, minute: u64| (line, if is_ascending { minute } else { !minute });
    let points = lines.iter().enumerate().flat_map(move |(index, Returned { line, .. })| {
        let mut points: Vec<_> =
            line.points.iter().map(|(at, value)| (index, *at, *value)).collect();
        points.sort_by_key(|(_, minute, _)| rank(index, *minute));
        points
    });
    points
        .skip_while(move |it| first.is_some_and(|first| rank(it.0, it.1) < rank(first.0, first.1)))
}

fn result(
    query: &Query,
    label: String,
    points: &[(usize, u64, f64)],
    is_partial: bool,
) -> MetricDataResult {
    MetricDataResult {
        id: query.id.clone(),
        label,
        timestamps: points.iter().map(|(_, at, _)| Time(start_of(*at))).collect(),
        values: points.iter().map(|(.., value)| *value).collect(),
        status_code: if is_partial { "PartialData" } else { "Complete" }.to_owned(),
    }
}
