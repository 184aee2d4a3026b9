//! The course of a run: the steps with the probes and the application, and then the final requests.

use std::time::Duration;

use anyhow::Result;
use futures::future::OptionFuture;
use meridian_faults::recovery::{Question, Recovery};
use meridian_model::Region;
use meridian_reports::report::{ApplicationRun, Findings};
use meridian_reports::timeline::Source;
use meridian_system::error_text::with_causes;
use meridian_system::time_text::{DurationArgument, millis};
use serde_json::json;
use tokio_util::sync::CancellationToken;

use crate::application::Application;
use crate::arguments::RunArguments;
use crate::cluster::Access;
use crate::jobs;
use crate::probes::{Log, Probes};
use crate::programs::Group;
use crate::scenario::Scenario;
use crate::steps::Steps;
use crate::verdict::Circumstances;

/// Time for which the steps wait for the application to work.
const APPLICATION_START: Duration = Duration::from_secs(30);
/// Time after which the gateway has reported a request.
const GATEWAY_LAG: Duration = Duration::from_millis(300);
/// Time for which a new grant needs its token in a scenario that is like AWS.
const GRANT_DELAY: &str = "2s";
const ALIASES_MAX: usize = 200;

pub(crate) struct Course<'a> {
    pub(crate) arguments: &'a RunArguments,
    pub(crate) scenario: &'a Scenario,
    pub(crate) access: &'a Access,
    pub(crate) regions: &'a [Region],
    pub(crate) log: &'a Log<'a>,
    pub(crate) seed: u64,
    /// True if the cluster fails over by itself.
    pub(crate) is_automatic: bool,
    pub(crate) interrupt: &'a CancellationToken,
}

impl Course<'_> {
    pub(crate) async fn run(&self, probes: &mut Probes<'_>) -> Result<(Findings, Circumstances)> {
        let mut circumstances = Circumstances::default();
        let late_grants = self.delay_grants().await?;
        let findings = self.observe(probes, &mut circumstances).await;
        if let Some(id) = late_grants {
            let _expires_anyway = self.access.gateway.clear(Some(&id)).await;
        }
        let mut findings = findings?;
        if !self.interrupt.is_cancelled() {
            let examining = self.examine(probes, &mut findings, &mut circumstances);
            self.interrupt.run_until_cancelled(examining).await.transpose()?;
        }
        findings.history = std::mem::take(&mut self.log.history());
        Ok((findings, circumstances))
    }

    /// Begins before the application, which may create its grants at its start.
    async fn delay_grants(&self) -> Result<Option<String>> {
        if !self.scenario.like_aws {
            return Ok(None);
        }
        let duration = DurationArgument(self.scenario.duration + APPLICATION_START);
        let fault = json!({"kind": "late-grants", "time": GRANT_DELAY, "for": duration});
        Ok(Some(self.access.gateway.add(&serde_json::from_value(fault)?).await?.id))
    }

    fn group(&self, probes: &Probes<'_>) -> Result<Group> {
        Group::start(self.access.variables(self.regions, probes.key_id()))
    }

    /// Runs the probes, the steps, and the application with its probe beside each other.
    async fn observe(
        &self,
        probes: &mut Probes<'_>,
        circumstances: &mut Circumstances,
    ) -> Result<Findings> {
        let Self { arguments, scenario, access, log, .. } = *self;
        let (steps, restarts) = Steps::new(&access.gateway, log, self.group(probes)?, self.seed);
        let command = &arguments.command;
        let group = (!command.is_empty()).then(|| self.group(probes)).transpose()?;
        let mut application = group.map(|group| Application::new(command, group));
        let job_group = scenario.probe.as_ref().map(|_| self.group(probes)).transpose()?;
        let end = self.interrupt.child_token();
        access.gateway.begin_recording().await?;
        log.begin();
        let probing =
            scenario.probe.as_ref().zip(job_group).map(|(job, it)| jobs::probe(job, it, log, &end));
        let takeovers = self.is_automatic.then(|| end.run_until_cancelled(steps.show_takeovers()));
        let ((start, duration), probe, ..) = tokio::join!(
            self.follow(&steps, &end),
            OptionFuture::from(probing),
            probes.run(&end),
            OptionFuture::from(application.as_mut().map(|it| it.run(log, restarts, &end))),
            OptionFuture::from(takeovers),
        );
        let mut runs = steps.finish().await;
        if self.is_automatic {
            runs.extend(steps.takeovers());
            runs.sort_by_key(|run| run.from_ms);
        }
        if self.interrupt.is_cancelled() && arguments.endpoint.is_some() {
            steps.undo(scenario).await;
        }
        circumstances.start_ms = millis(start);
        circumstances.blind_since = log.blind_since.get();
        circumstances.was_killed = application.as_ref().is_some_and(|it| it.was_killed);
        circumstances.has_upstream_credentials =
            arguments.upstream_services.iter().any(|it| it.issues_credentials());
        let timeline = std::mem::take(&mut *log.timeline());
        let runs_elsewhere = probe.is_some()
            || scenario.check.is_some()
            || timeline.total(Source::Application).requests() > 0;
        let elsewhere = runs_elsewhere.then(ApplicationRun::default);
        Ok(Findings {
            application: application.map(Application::finish).or(elsewhere),
            probe,
            steps: runs,
            duration,
            first_step: log.first_step.get(),
            regions: self.regions.iter().map(Region::to_string).collect(),
            timeline,
            ..Findings::default()
        })
    }

    /// Executes the steps, and cancels `end`. Returns when they began, and when the run ended.
    async fn follow(&self, steps: &Steps<'_>, end: &CancellationToken) -> (Duration, Duration) {
        let mut start = Duration::ZERO;
        let all_steps = async {
            if self.await_application().await {
                start = self.log.now();
                steps.run(self.scenario).await;
            }
        };
        tokio::select! {
            biased;
            () = steps.may_stop(end) => {}
            () = all_steps => {}
        }
        end.cancel();
        (start, self.log.now())
    }

    /// Waits until the application works, so that its start is not part of the test. Returns false
    /// if there is nothing to test.
    async fn await_application(&self) -> bool {
        let (log, has_probe) = (self.log, self.scenario.probe.is_some());
        if !has_probe && self.arguments.command.is_empty() {
            return true;
        }
        loop {
            let had_failed = log.has_application_failed.get();
            tokio::time::sleep(GATEWAY_LAG).await;
            let (works, sign) = if has_probe {
                (log.first_job.get().is_some(), "the probe succeeds")
            } else {
                let requests = log.timeline().total(Source::Application).requests();
                (requests > 0, "the application sends requests")
            };
            if works {
                log.show(sign);
                return true;
            }
            if had_failed || log.now() > APPLICATION_START {
                log.show("the application didn't start to work");
                return !had_failed && !has_probe;
            }
        }
    }

    /// Makes the final requests, once the faults are over.
    async fn examine(
        &self,
        probes: &mut Probes<'_>,
        findings: &mut Findings,
        circumstances: &mut Circumstances,
    ) -> Result<()> {
        self.log.show("checking ciphertexts, revocations and changes");
        let (agreement, rpo) = probes.finish(millis(findings.duration)).await;
        findings.checks.push(agreement);
        findings.rpo = rpo;
        if findings.application.is_none() {
            return Ok(());
        }
        self.log.show("trying the application's data in every Region");
        circumstances.recovery = Some(self.recover().await);
        let aliases: Vec<_> =
            findings.analysis(None).aliases().into_iter().map(String::from).collect();
        for alias in aliases.into_iter().take(ALIASES_MAX) {
            let targets = probes.alias_targets(&alias).await;
            circumstances.aliases.insert(alias, targets);
        }
        if let Some(job) = self.scenario.check.as_ref().filter(|_| !findings.steps.is_empty()) {
            self.log.show("running the check");
            findings.check = Some(job.check(self.group(probes)?).await);
        }
        Ok(())
    }

    /// Returns where the application's data can be opened.
    async fn recover(&self) -> Result<Recovery, String> {
        let question = Question {
            regions: self.regions.to_vec(),
            access_key_id: self.access.credentials.access_key_id.clone(),
            session_token: self.access.credentials.session_token.clone(),
        };
        self.access.gateway.recover(&question).await.map_err(|error| with_causes(&error))
    }
}
