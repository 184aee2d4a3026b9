//! Executes the steps of a scenario at their times.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use futures::StreamExt as _;
use meridian_faults::api::Failover;
use meridian_faults::{Fault, FaultClient, FaultError};
use meridian_reports::checks::{Check, Doubt};
use meridian_reports::history::Span;
use meridian_reports::report::{Loss, Promotion, StepKind, StepRun};
use meridian_system::error_text::with_causes;
use meridian_system::plural::counted;
use meridian_system::time_text::millis;
use tokio::sync::{Mutex, MutexGuard, mpsc, oneshot};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::application::Restarts;
use crate::probes::Log;
use crate::programs::{Group, Output, failure, shown};
use crate::scenario::{Action, Scenario, ScenarioStep};
use crate::takeovers;

/// Time for which a step is repeated if the cluster is not ready for it, and that a command gets
/// after the end of the scenario.
const RETRY_WINDOW: Duration = Duration::from_secs(15);
/// Time that a former primary may need to learn of a promotion, once it can be reached.
const LEARNING: Duration = Duration::from_secs(10);
const TAKEOVER_POLL: Duration = Duration::from_millis(250);

/// The steps of one run.
pub(crate) struct Steps<'a> {
    gateway: &'a FaultClient,
    log: &'a Log<'a>,
    group: Group,
    seed: u64,
    restarts: mpsc::Sender<oneshot::Sender<()>>,
    /// The steps that have begun, each with the ID of its fault.
    begun: RefCell<Vec<(StepRun, Option<String>)>>,
    /// Held until a step has taken effect, so that the next one cannot overtake it.
    turn: Mutex<()>,
    /// Held until the gateway has answered a request that changes the cluster.
    request: Mutex<()>,
}

impl<'a> Steps<'a> {
    pub(crate) fn new(
        gateway: &'a FaultClient,
        log: &'a Log<'a>,
        group: Group,
        seed: u64,
    ) -> (Self, Restarts) {
        let (turn, request, begun) = Default::default();
        let (restarts, requested) = mpsc::channel(1);
        (Self { gateway, log, group, seed, restarts, begun, turn, request }, requested)
    }

    /// Returns when the steps can be abandoned after `end`. A request that is abandoned still takes
    /// effect, and without its answer nothing could undo it.
    pub(crate) async fn may_stop(&self, end: &CancellationToken) {
        end.cancelled().await;
        drop(self.request.lock().await);
    }

    /// Returns when the duration has passed, and all steps have ended.
    pub(crate) async fn run(&self, scenario: &Scenario) {
        let start = Instant::now();
        let end = start + scenario.duration;
        let (sender, due) = futures::channel::mpsc::unbounded();
        let schedule = async move {
            for step in &scenario.steps {
                sleep_until(start + step.at).await;
                let _is_received = sender.unbounded_send((step, self.turn.lock().await));
            }
        };
        let execution = due
            .for_each_concurrent(None, |(step, turn)| self.execute(step, turn, end + RETRY_WINDOW));
        tokio::join!(schedule, execution, sleep_until(end));
    }

    /// Returns the roles that the scenario would have returned, after an interruption.
    pub(crate) async fn undo(&self, scenario: &Scenario) {
        let begun = self.begun.borrow().len();
        let (done, skipped) = scenario.steps.split_at(begun);
        let is_promotion =
            |it: &ScenarioStep| matches!(it.action, Action::Failover(Failover::Promote { .. }));
        if !done.iter().any(is_promotion) {
            return;
        }
        for step in skipped {
            let Action::Failover(failover @ Failover::FailBack { to }) = &step.action else {
                continue;
            };
            self.log.show("undoing the promotion");
            if let Err(problem) = self.fail_over(failover).await {
                self.log.show(&format!(
                    "{problem}; run `meridian region fail-back --to {to}` on a node"
                ));
            }
        }
    }

    async fn execute(&self, step: &ScenarioStep, turn: MutexGuard<'_, ()>, deadline: Instant) {
        self.log.begin_step();
        let (kind, name) = match &step.action {
            Action::Fault(fault) => (StepKind::Fault, fault.to_string()),
            Action::Failover(failover) => (StepKind::Failover, failover.to_string()),
            Action::Command(words) => (StepKind::Command, shown(words, usize::MAX)),
            Action::Restart => (StepKind::Restart, "restart the application".to_owned()),
        };
        let number = self.begun.borrow().len();
        self.begun.borrow_mut().push((StepRun::begin(kind, name.clone(), self.log.now()), None));
        let result = match &step.action {
            Action::Fault(fault) => self.cause(fault, number, turn).await,
            Action::Failover(failover) => self.fail_over(failover).await,
            Action::Command(words) => {
                drop(turn);
                self.command(words, &name, deadline).await
            }
            Action::Restart => {
                drop(turn);
                self.restart(&name).await;
                Ok(String::new())
            }
        };
        let (run, _) = &mut self.begun.borrow_mut()[number];
        run.to_ms = millis(self.log.now());
        if let Action::Failover(Failover::Promote { region, from }) = &step.action {
            run.promotion = Some(Promotion { from: from.to_string(), to: region.to_string() });
        }
        match result {
            Ok(result) => run.result = result,
            Err(problem) => {
                self.log.show(&format!("FAILED: {name}: {problem}"));
                run.problem = Some(problem);
            }
        }
    }

    async fn cause(
        &self,
        fault: &Fault,
        number: usize,
        turn: MutexGuard<'_, ()>,
    ) -> Result<String, String> {
        let seed = fault.seed.or(Some(self.seed.wrapping_add(number as u64)));
        let fault = Fault { seed, ..fault.clone() };
        let added = self.with_retries(async || self.gateway.add(&fault).await).await?;
        let name = added.fault.to_string();
        self.log.show(&format!("{name}, for {}", fault.duration));
        let remaining = Duration::from_millis(added.remaining_ms);
        let began = (self.log.now() + remaining).saturating_sub(fault.duration.0);
        let run = StepRun::begin(StepKind::Fault, name.clone(), began);
        self.begun.borrow_mut()[number] = (StepRun { fault: Some(fault), ..run }, Some(added.id));
        drop(turn);
        sleep(remaining).await;
        self.log.show(&format!("`{name}` has ended"));
        Ok(String::new())
    }

    async fn fail_over(&self, failover: &Failover) -> Result<String, String> {
        let attempts = Cell::new(0);
        let attempt = async || {
            attempts.set(attempts.get() + 1);
            self.gateway.fail_over(failover).await
        };
        let mut result = self.with_retries(attempt).await?;
        if attempts.get() > 1 {
            result.push_str(", not counting earlier attempts"); // each can have moved some keys
        }
        self.log.show(&format!("{failover}: {result}"));
        Ok(result)
    }

    async fn command(
        &self,
        words: &[String],
        name: &str,
        deadline: Instant,
    ) -> Result<String, String> {
        self.log.show(name);
        let output = Output::default();
        let ending =
            timeout_at(deadline, async { self.group.spawn(words, &output)?.wait().await }).await;
        match ending.map_or(Some("did not finish".to_owned()), failure) {
            None => Ok(output.last_line()),
            Some(problem) => Err(output.explain(&format!("it {problem}"))),
        }
    }

    async fn restart(&self, name: &str) {
        self.log.show(name);
        let (request, stopped) = oneshot::channel();
        if self.restarts.send(request).await.is_ok() {
            let _always_dropped = stopped.await;
        }
    }

    /// Shows each automatic takeover when it happens. Never returns.
    pub(crate) async fn show_takeovers(&self) {
        let mut shown = 0;
        loop {
            sleep(TAKEOVER_POLL).await;
            for takeover in self.takeovers().iter().skip(shown) {
                self.log.show(&format!("{}: {}", takeover.name, takeover.result));
                shown += 1;
            }
        }
    }

    /// Returns the automatic takeovers so far.
    pub(crate) fn takeovers(&self) -> Vec<StepRun> {
        let begun = self.begun.borrow();
        let failovers = begun.iter().filter(|(run, _)| run.kind == StepKind::Failover);
        let span = |(run, _): &(StepRun, _)| {
            let is_running = run.result.is_empty() && run.problem.is_none();
            (run.from_ms, if is_running { u64::MAX } else { run.to_ms })
        };
        let failovers: Vec<_> = failovers.map(span).collect();
        let mut found = takeovers::find(&self.log.history().claims, &failovers);
        // The old primary's last change comes a moment before the step that has silenced it.
        for takeover in &mut found {
            let silence = takeover.from_ms..takeover.to_ms;
            let cause = begun.iter().map(|(run, _)| run.from_ms).find(|it| silence.contains(it));
            takeover.from_ms = cause.unwrap_or(takeover.from_ms);
        }
        found
    }

    /// Clears the faults of this run. Returns the steps with their hits.
    pub(crate) async fn finish(&self) -> Vec<StepRun> {
        let mut runs = Vec::new();
        let begun = self.begun.borrow().clone();
        for (mut run, id) in begun {
            if run.to_ms == run.from_ms {
                run.to_ms = millis(self.log.now()); // interrupted
            }
            if let Some(id) = id {
                match self.gateway.clear(Some(&id)).await {
                    Ok(list) => {
                        run.hits = list.ended.iter().find(|it| it.id == id).map(|it| it.hits);
                    }
                    Err(error) => run.problem = Some(with_causes(&error)),
                }
            }
            runs.push(run);
        }
        runs
    }

    async fn with_retries<T>(
        &self,
        request: impl AsyncFn() -> Result<T, FaultError>,
    ) -> Result<T, String> {
        let deadline = Instant::now() + RETRY_WINDOW;
        loop {
            let under_way = self.request.lock().await;
            let answer = request().await;
            drop(under_way);
            match answer {
                Err(FaultError::NotNow(_)) if Instant::now() < deadline => {
                    sleep(Duration::from_millis(250)).await;
                }
                result => return result.map_err(|error| with_causes(&error)),
            }
        }
    }
}

/// Checks that all steps were executed, and that each fault had an effect. Only the failure of the
/// user's own command says something about an application.
pub(crate) fn check(runs: &[StepRun], has_application: bool) -> Check {
    let finding = |run: &StepRun| match (&run.problem, run.hits) {
        (Some(problem), _) => Some(format!("the step `{}` failed: {problem}", run.name)),
        (None, Some(0)) => Some(format!("the fault `{}` had no effect", run.name)),
        (None, Some(1..) | None) => None,
    };
    let (decisive, others): (Vec<_>, Vec<_>) =
        runs.iter().partition(|run| !has_application || run.kind == StepKind::Command);
    let doubt = |finding| Doubt::new(finding, "Check the scenario's steps, and run it again.");
    let hits: u64 = runs.iter().filter_map(|run| run.hits).sum();
    let evidence = format!("steps: {}, hits: {hits}", runs.len());
    Check::new("Every step has an effect", evidence, decisive.into_iter().filter_map(finding))
        .with_doubts(others.into_iter().filter_map(finding).map(doubt))
}

/// Checks that no change was lost, unless a step can have forced a promotion.
pub(crate) fn check_losses(runs: &[StepRun], rpo: &[Loss]) -> Check {
    let lost: usize = rpo.iter().map(|loss| loss.lost).sum();
    let is_forced = runs.iter().any(|run| run.promotion.is_some() || run.kind == StepKind::Command);
    let violation = (lost > 0 && !is_forced).then(|| {
        format!("the cluster lost {} without a forced promotion", counted(lost, "change"))
    });
    Check::new("Only a forced promotion loses changes", format!("{lost} lost"), violation)
}

/// Returns the periods in which a former primary may not know that it was replaced: from a step
/// that can promote, until the faults of that time have ended.
pub(crate) fn forced_periods(runs: &[StepRun]) -> Vec<Span> {
    let period = |step: &StepRun| {
        let overlapping = runs.iter().filter(|it| it.from_ms <= step.to_ms);
        let end_ms = overlapping.map(|it| it.to_ms).max().unwrap_or(step.to_ms);
        Span {
            from: Duration::from_millis(step.from_ms),
            to: Duration::from_millis(end_ms) + LEARNING,
        }
    };
    runs.iter().filter(|run| run.kind.can_force()).map(period).collect()
}
