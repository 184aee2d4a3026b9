//! The metrics of the overview, with one request for each Region.

use futures::future::join_all;
use http::Method;
use meridian_faults::api::{UNSERVED, Unserved};
use meridian_model::{Region, Timestamp};
use serde_json::Value;

use crate::client::Failure;
use crate::context::{Known, RequestContext};
use crate::metrics::{self, Metric, Range};
use crate::ui::chart::{Points, Series, Span};
use crate::ui::{self, format};

/// The operations whose share of the requests is shown.
pub(super) const OPERATIONS: [&str; 5] =
    ["Decrypt", "Encrypt", "GenerateDataKey", "Sign", "GenerateMac"];

/// The metrics of the caller's account in one Region.
#[derive(Clone, Debug)]
pub(super) struct Usage {
    /// The times of the points.
    span: Span,
    /// The number of requests in each step.
    pub(super) requests: Points,
    /// The same per second.
    pub(super) rate: Points,
    pub(super) errors: Points,
    pub(super) p99: Points,
    pub(super) median: Points,
    /// The number of requests in all steps, for each of [`OPERATIONS`].
    pub(super) by_operation: Vec<f64>,
    term: Points,
    /// The age of the oldest message that waits for each other Region.
    lags: Vec<(Region, Points)>,
}

impl Usage {
    async fn load(
        context: &RequestContext,
        region: &Region,
        span: Span,
        peers: &[Region],
    ) -> Result<Self, Failure> {
        let metric = |name, statistic| Metric::new("Meridian", name, statistic);
        let mut wanted = vec![
            metric("Requests", "Sum"),
            metric("Errors", "Sum"),
            metric("Latency", "p99"),
            metric("Latency", "p50"),
            metric("Term", "Maximum"),
        ];
        wanted.extend(OPERATIONS.map(|name| metric("Requests", "Sum").with("Operation", name)));
        let lag = |peer| metric("ReplicationLag", "Maximum").with("PeerRegion", peer);
        wanted.extend(peers.iter().map(lag));
        let mut loaded = metrics::load(context, region, span, &wanted).await?.into_iter();
        let mut next = || loaded.next().unwrap_or_default();
        let [requests, errors, p99, median, term] = std::array::from_fn(|_| next());
        Ok(Self {
            span,
            rate: metrics::per_second(&requests, span, context.now()),
            requests,
            errors,
            p99,
            median,
            term,
            by_operation: OPERATIONS.map(|_| total(&next())).into(),
            lags: peers.iter().map(|peer| (peer.clone(), next())).collect(),
        })
    }

    /// Moves old points to their places in a later span. The steps since then are gaps.
    fn moved_to(mut self, span: Span) -> Self {
        let old = self.span;
        let own = [&mut self.requests, &mut self.rate, &mut self.errors, &mut self.p99];
        let all = own.into_iter().chain([&mut self.median, &mut self.term]);
        for points in all.chain(self.lags.iter_mut().map(|(_, points)| points)) {
            let point = |index| *points.get(old.index_of(span.at(index))?)?;
            *points = (0..span.steps).map(point).collect();
        }
        Self { span, ..self }
    }
}

/// The metrics of some Regions.
#[derive(Clone, Debug)]
pub(super) struct Usages {
    pub(super) span: Span,
    pub(super) regions: Vec<(Region, Result<Known<Usage>, Failure>)>,
    /// The requests in each step that reached no node; `None` if no gateway has counted them.
    pub(super) unserved: Option<Points>,
}

impl Usages {
    /// Loads the metrics of all Regions, with the lag from that of the page.
    pub(super) async fn of_cluster(context: &RequestContext, range: Range) -> Self {
        let regions = context.regions();
        let peers: Vec<Region> =
            regions.iter().filter(|it| *it != context.region()).cloned().collect();
        Self::load(context, range, &regions, &peers).await
    }

    /// Loads the metrics of the Region of the page.
    pub(super) async fn of_region(context: &RequestContext, range: Range) -> Self {
        Self::load(context, range, std::slice::from_ref(context.region()), &[]).await
    }

    async fn load(
        context: &RequestContext,
        range: Range,
        regions: &[Region],
        peers: &[Region],
    ) -> Self {
        let span = range.span;
        let loads = regions.iter().map(|region| async move {
            let peers = if region == context.region() { peers } else { &[] };
            let answer = Usage::load(context, region, span, peers).await;
            let name = format!("usage {region} {} {}", range.name, peers.len());
            let known = context.or_last(region, name, answer);
            (region.clone(), known.map(|it| Known { value: it.value.moved_to(span), ..it }))
        });
        let (regions, unserved) = tokio::join!(join_all(loads), unserved(context, span, regions));
        Self { span, regions, unserved }
    }

    /// Returns the Regions that have been down in this span: they don't answer now, or they have
    /// had no leader for a whole step.
    pub(super) fn with_outage(&self) -> impl Iterator<Item = &Region> {
        let was_down =
            |known: &Known<Usage>| known.old_since.is_some() || has_gap(&known.value.term);
        let regions = self.regions.iter();
        regions.filter(move |(_, known)| known.as_ref().map_or(true, was_down)).map(|it| &it.0)
    }

    /// Returns the last metrics of each Region that has ever answered.
    pub(super) fn known(&self) -> impl Iterator<Item = (&Region, &Usage)> {
        self.regions.iter().filter_map(|(region, it)| Some((region, &it.as_ref().ok()?.value)))
    }

    /// Returns the metrics of the Regions that have answered now.
    pub(super) fn fresh(&self) -> impl Iterator<Item = (&Region, &Usage)> {
        self.regions.iter().filter_map(|(region, known)| {
            Some((region, &known.as_ref().ok().filter(|it| it.old_since.is_none())?.value))
        })
    }

    /// Returns the reason why no Region has metrics.
    pub(super) fn failure(&self) -> Option<&Failure> {
        self.regions.first()?.1.as_ref().err().filter(|_| self.known().next().is_none())
    }

    /// Combines the points of all Regions in each step.
    pub(super) fn combined(&self, of: fn(&Usage) -> &Points, with: fn(f64, f64) -> f64) -> Points {
        let step = |index| self.known().filter_map(|(_, it)| *of(it).get(index)?).reduce(with);
        (0..self.span.steps as usize).map(step).collect()
    }

    /// Returns the requests per second of each Region.
    pub(super) fn rates(&self, context: &RequestContext) -> Result<Vec<Series>, Failure> {
        let all = self.regions.iter().map(|(region, known)| {
            let points = known.as_ref().map(|known| known.value.rate.clone());
            series(context, region, points.unwrap_or_else(|_| vec![None; self.span.steps as usize]))
        });
        self.failure().cloned().map_or_else(|| Ok(all.collect()), Err)
    }

    /// Returns the lag from the Region of the page to each other one.
    pub(super) fn lags(&self, context: &RequestContext) -> Result<Vec<Series>, Failure> {
        let own = self.regions.iter().find(|(region, _)| region == context.region());
        let (_, known) = own.ok_or_else(|| Failure::silent(context.region()))?;
        let lags = &known.as_ref().map_err(Failure::clone)?.value.lags;
        Ok(lags.iter().map(|(peer, points)| series(context, peer, points.clone())).collect())
    }

    /// Returns a mark for each step in which the term of a Region has risen.
    pub(super) fn elections(&self) -> Vec<(Timestamp, String)> {
        let marks = self.known().flat_map(|(region, usage)| {
            let mark = move |index| (self.span.at(index), format!("election in {region}"));
            rises(&usage.term).into_iter().map(mark)
        });
        marks.collect()
    }
}

/// Asks the gateway of a test cluster for the requests to these Regions that reached no node.
async fn unserved(context: &RequestContext, span: Span, regions: &[Region]) -> Option<Points> {
    if !context.settings().has_faults {
        return None;
    }
    let asking = context.client.send_to_host(Method::GET, UNSERVED, &Value::Null);
    let answer = context.in_time("the gateway", asking).await.ok()?;
    let Unserved { now_ms, minutes } = serde_json::from_value(answer).ok()?;
    let mut points: Points = vec![None; span.steps as usize];
    for (minute, _, count) in minutes.into_iter().filter(|it| regions.contains(&it.1)) {
        // The Regions may have a virtual clock, so only the age of the minute counts.
        let middle_ms =
            (context.now().as_millis() + minute * 60_000 + 30_000).saturating_sub(now_ms);
        if let Some(index) = span.index_of(Timestamp::from_millis(middle_ms)) {
            *points[index].get_or_insert(0.0) += format::real(count);
        }
    }
    Some(points)
}

/// Returns whether a step between two values has none.
fn has_gap(points: &[Option<f64>]) -> bool {
    points.split(Option::is_none).filter(|values| !values.is_empty()).count() > 1
}

fn series(context: &RequestContext, region: &Region, points: Points) -> Series {
    Series { name: region.to_string(), class: ui::region_class(&context.regions(), region), points }
}

/// Returns the steps whose value is above the last one before them.
fn rises(points: &[Option<f64>]) -> Vec<u32> {
    let known: Vec<(u32, f64)> =
        (0..).zip(points).filter_map(|(at, it)| Some((at, (*it)?))).collect();
    known.windows(2).filter(|pair| pair[1].1 > pair[0].1).map(|pair| pair[1].0).collect()
}

/// Returns the newest value. The last step has only begun, and may have none yet.
pub(super) fn current(points: &[Option<f64>]) -> Option<f64> {
    points.iter().rev().take(2).find_map(|point| *point)
}

pub(super) fn total(points: &[Option<f64>]) -> f64 {
    points.iter().flatten().fold(0.0, |sum, value| sum + value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_pause_between_values_is_a_gap() {
        assert!(has_gap(&[Some(1.0), None, Some(1.0)]));
        assert!(!has_gap(&[None, Some(1.0), Some(1.0), None]));
    }

    #[test]
    fn an_election_is_found_across_a_gap() {
        assert_eq!(rises(&[None, Some(4.0), Some(4.0), None, Some(6.0), Some(6.0)]), [4]);
    }
}
