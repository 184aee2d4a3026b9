//! Calls the user's probe for as long as a run lasts.

use std::collections::BTreeMap;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use meridian_reports::application::Period;
use meridian_reports::probe::{Call, ProbeRun};
use meridian_system::time_text::millis;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use super::pace::{PROBE_INTERVAL, Pace};
use super::{Job, UNREACHABLE};
use crate::probes::Log;
use crate::programs::{Group, Output};

/// The number of different reasons for failed calls that are counted.
const PROBLEMS_MAX: usize = 64;

/// Calls a job again and again, until `end`.
pub(crate) async fn probe(
    job: &Job,
    group: Group,
    log: &Log<'_>,
    end: &CancellationToken,
) -> ProbeRun {
    // The application is still starting, so these calls don't count.
    let mut failure = None;
    while log.first_job.get().is_none() && !end.is_cancelled() {
        match timed_call(job, &group, log, end).await {
            (call, None) if call.period.has_ended => log.first_job.set(Some(log.now())),
            (_, problem) => failure = problem.or(failure),
        }
        end.run_until_cancelled(sleep(PROBE_INTERVAL)).await;
    }
    let mut pace = Pace::new(matches!(job, Job::Url(_)));
    let mut under_way = FuturesUnordered::new();
    let (mut calls, mut problems) = (Vec::new(), BTreeMap::<String, u64>::new());
    let mut next_start = Instant::now();
    loop {
        let may_start = !end.is_cancelled() && under_way.len() < pace.concurrency;
        tokio::select! {
            biased;
            Some((call, problem)) = under_way.next() => {
                pace.note(&call);
                calls.push(call);
                count(&mut problems, problem);
            }
            () = sleep_until(next_start), if may_start => {
                next_start = Instant::now() + pace.interval();
                under_way.push(timed_call(job, &group, log, end));
            }
            else => break,
        }
    }
    if !calls.is_empty() {
        // Every restart causes some failures to connect.
        let rank = |(problem, count): &(String, u64)| (!problem.starts_with(UNREACHABLE), *count);
        failure = problems.into_iter().max_by_key(rank).map(|(problem, _)| problem);
    }
    ProbeRun::new(job.to_string(), calls, failure, millis(log.now()))
}

/// Returns a call with the reason for its failure.
async fn timed_call(
    job: &Job,
    group: &Group,
    log: &Log<'_>,
    end: &CancellationToken,
) -> (Call, Option<String>) {
    let from_ms = millis(log.now());
    let result = end.run_until_cancelled(job.call(group, &Output::default())).await;
    let period = Period { from_ms, to_ms: millis(log.now()), has_ended: result.is_some() };
    (
        Call { period, has_succeeded: result.as_ref().map(Result::is_ok) },
        result.and_then(Result::err),
    )
}

fn count(problems: &mut BTreeMap<String, u64>, problem: Option<String>) {
    if let Some(problem) = problem
        && (problems.len() < PROBLEMS_MAX || problems.contains_key(&problem))
    {
        *problems.entry(problem).or_default() += 1;
    }
}
