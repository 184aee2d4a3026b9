//! The course of a run: cluster, keys, probes with steps and application, final checks, report.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use futures::future::LocalBoxFuture;
use meridian_dev::{DevArguments, SharedService, inherited_upstream};
use meridian_model::Region;
use meridian_reports::checks::{self, Check};
use meridian_reports::report::{Findings, Report};
use meridian_reports::timeline::Source;
use meridian_system::shown_text::server_url;
use meridian_system::time_text::millis;
use tokio_util::sync::CancellationToken;

use crate::application::Application;
use crate::built_in::{automatic_text, scenario_text};
use crate::cluster::{Access, LOCAL_NODES, LocalCluster};
use crate::probes::{Log, Probes};
use crate::programs::{self, Group};
use crate::scenario::{Action, Scenario, Shape, WITNESS};
use crate::steps::{self, Steps};
use crate::{Show, verdict};

/// Time for which the steps wait for the first request of the application.
const APPLICATION_START: Duration = Duration::from_secs(30);

/// Time after which the gateway has reported a request.
const GATEWAY_LAG: Duration = Duration::from_millis(300);

/// Arguments of `meridian chaos run`.
#[derive(Debug, Args)]
pub struct RunArguments {
    /// Name of a built-in scenario (see `meridian chaos list`), or path to a TOML file.
    scenario: String,
    /// URL of a gateway that allows fault injection, such as http://127.0.0.1:7600. By default, a
    /// temporary cluster is started for the run.
    #[arg(long, value_name = "URL")]
    #[arg(value_parser = server_url)]
    endpoint: Option<String>,
    /// PEM file with the CA certificates to trust for HTTPS. Defaults to the system's CAs.
    #[arg(long, value_name = "FILE", requires = "endpoint")]
    ca: Option<PathBuf>,
    /// File in the same format as ~/.aws/credentials, containing an access key with full
    /// permissions. Defaults to the `test` access key.
    #[arg(long, value_name = "FILE", requires = "endpoint")]
    credentials_file: Option<PathBuf>,
    /// Create the keys and aliases in this seed file for your application, as `meridian dev
    /// --seed-file` does.
    #[arg(long = "seed-file", value_name = "FILE", conflicts_with = "endpoint")]
    keys: Option<PathBuf>,
    /// Turn on automatic failover, as `meridian dev --failover` does. `region-lost` and
    /// `region-hangs` then leave the takeover to the cluster instead of forcing a promotion.
    #[arg(long, conflicts_with = "endpoint")]
    failover: bool,
    /// Forward your application's requests for other AWS services to this emulator, such as moto or
    /// LocalStack. Defaults to AWS_ENDPOINT_URL. If you use --endpoint, set the upstream on that
    /// gateway instead.
    #[arg(long, value_name = "URL", conflicts_with = "endpoint")]
    #[arg(value_parser = server_url)]
    upstream: Option<String>,
    /// Comma-separated list of services that the emulator should handle instead of Meridian.
    #[arg(long, value_name = "SERVICES", value_enum, value_delimiter = ',', ignore_case = true)]
    #[arg(conflicts_with = "endpoint")]
    upstream_services: Vec<SharedService>,
    /// Random seed. Pass the seed from an earlier run to repeat its random choices. By default,
    /// each run gets a new seed.
    #[arg(long = "random-seed", value_name = "N")]
    seed: Option<u64>,
    /// Directory to write report.html, report.json, junit.xml and history.json to. Existing reports
    /// are overwritten.
    #[arg(long, value_name = "DIR", default_value = "chaos-report")]
    pub out: PathBuf,
    /// Command that runs your application. It receives the AWS_* environment variables, and a
    /// multi-Region key in MERIDIAN_KEY_ID. It is restarted whenever it exits, and stopped when the
    /// scenario is over.
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

struct Run<'a> {
    arguments: &'a RunArguments,
    scenario: Scenario,
    seed: u64,
    /// True if the cluster fails over by itself.
    is_automatic: bool,
    show: Show<'a>,
    interrupt: &'a CancellationToken,
}

/// Runs a scenario, and writes its report. After `interrupt`, the run ends soon and fails.
///
/// # Errors
/// If the scenario is not valid, or the run cannot begin.
pub fn run<'a>(
    arguments: &'a RunArguments,
    show: Show<'a>,
    interrupt: &'a CancellationToken,
) -> LocalBoxFuture<'a, Result<Report>> {
    Box::pin(run_scenario(arguments, show, interrupt))
}

async fn run_scenario(
    arguments: &RunArguments,
    show: Show<'_>,
    interrupt: &CancellationToken,
) -> Result<Report> {
    let random = || meridian_crypto::random::random_bytes().map(u32::from_be_bytes);
    let seed = arguments.seed.map_or_else(|| random().map(u64::from), Ok)?;
    let text = scenario_text(&arguments.scenario, seed)?;
    let scenario = Scenario::parse(&text).with_context(|| arguments.scenario.clone())?;
    let mut run = Run { arguments, scenario, seed, is_automatic: false, show, interrupt };
    run.check_programs()?;
    let report = match &arguments.endpoint {
        Some(url) => run.on_endpoint(url).await?,
        None => run.on_local_cluster().await?,
    };
    report.write(&arguments.out)?;
    Ok(report)
}

impl Run<'_> {
    fn check_programs(&self) -> Result<()> {
        if let Some(program) = self.arguments.command.first() {
            ensure!(
                programs::exists(program),
                "can't find an executable called {}",
                program.display()
            );
        }
        for step in &self.scenario.steps {
            if let Action::Command(words) = &step.action
                && !programs::exists(words[0].as_ref())
            {
                let name = &self.arguments.scenario;
                bail!("{name}: line {}: can't find an executable called {:?}", step.line, words[0]);
            }
        }
        Ok(())
    }

    /// Leaves the promotion of a built-in scenario to the cluster.
    fn adapt_to_automatic_failover(&mut self) -> Result<()> {
        self.is_automatic = true;
        if let Some(text) = automatic_text(&self.arguments.scenario) {
            self.scenario = Scenario::parse(text)?;
        }
        Ok(())
    }

    async fn on_endpoint(&mut self, url: &str) -> Result<Report> {
        let RunArguments { ca, credentials_file, scenario: name, out, .. } = self.arguments;
        let access = Access::new(url, ca.as_deref(), credentials_file.as_deref())?;
        let (shape, is_automatic) = self.unless_interrupted(access.await_shape()).await?;
        if is_automatic {
            self.adapt_to_automatic_failover()?;
        }
        let regions = self.scenario.fit(&shape).with_context(|| name.clone())?;
        Report::prepare_folder(out)?;
        let is_other = |other: &String| other.trim_end_matches('/') != url.trim_end_matches('/');
        if let Some(other) = inherited_upstream().filter(is_other) {
            (self.show)(&format!(
                "Overriding AWS_ENDPOINT_URL. Requests for other services will reach {other} only \
                 if it is the gateway's upstream.\n"
            ));
        }
        self.execute(&access, &regions, url).await
    }

    async fn on_local_cluster(&mut self) -> Result<Report> {
        let RunArguments { keys, failover, upstream, upstream_services, .. } = self.arguments;
        let upstream = upstream.clone().or_else(inherited_upstream);
        ensure!(
            upstream.is_some() || upstream_services.is_empty(),
            "--upstream-services needs the emulator's URL in --upstream or AWS_ENDPOINT_URL"
        );
        let own = self.scenario.own_regions();
        let mut shape: Shape = own.iter().map(|it| (it.clone(), LOCAL_NODES)).collect();
        if *failover {
            self.adapt_to_automatic_failover()?;
            shape.extend(meridian_dev::witness_for(&own).map(|name| (name, WITNESS)));
        }
        let regions = self.scenario.fit(&shape).with_context(|| self.arguments.scenario.clone())?;
        Report::prepare_folder(&self.arguments.out)?;
        let cluster = format!("{} Regions of {LOCAL_NODES} nodes in one process", regions.len());
        (self.show)(&format!("Starting {cluster}.\n"));
        if let Some(url) = &upstream {
            (self.show)(&format!("Requests for other AWS services go to {url}.\n"));
        }
        let local = LocalCluster::start(DevArguments {
            regions: regions.clone(),
            failover: *failover,
            seed: keys.clone(),
            upstream,
            upstream_services: upstream_services.clone(),
            ..LocalCluster::defaults()?
        })
        .await?;
        let report =
            async { self.execute(&Access::new(&local.url, None, None)?, &regions, &cluster).await };
        let report = report.await;
        local.shut_down().await?;
        report
    }

    async fn execute(&self, access: &Access, regions: &[Region], cluster: &str) -> Result<Report> {
        let Self { arguments, scenario, seed, show, .. } = self;
        show(&format!(
            "{}, {} s, --random-seed {seed}. {}\n",
            arguments.scenario,
            scenario.duration.as_secs(),
            meridian_reports::render::printable(&scenario.description)
        ));
        let log = Log::new(show);
        let mut probes = Probes::new(access, regions, &log)?;
        let findings = async {
            self.unless_interrupted(Box::pin(probes.prepare()))
                .await
                .context("preparing the probes")?;
            Box::pin(self.observe(access, regions, &log, &mut probes)).await
        };
        let findings = findings.await;
        probes.clean_up().await;
        let mut findings = findings?;
        (findings.history, findings.timeline) = log.take();
        findings.first_step = log.first_step.get();
        cluster.clone_into(&mut findings.cluster);
        Ok(self.judge(findings, log.blind_since.get()))
    }

    /// Runs probes, steps and application beside each other.
    async fn observe(
        &self,
        access: &Access,
        regions: &[Region],
        log: &Log<'_>,
        probes: &mut Probes<'_>,
    ) -> Result<Findings> {
        let variables = access.variables(regions, probes.key_id());
        let steps = Steps::new(&access.gateway, log, Group::start(variables.clone())?, self.seed);
        let command = &self.arguments.command;
        let group = (!command.is_empty()).then(|| Group::start(variables)).transpose()?;
        let mut application = group.map(|group| Application::new(command, group));
        let end = self.interrupt.child_token();
        access.gateway.traffic().await?;
        log.begin();
        let course = async {
            let all_steps = async {
                if command.is_empty() || await_application(log).await {
                    steps.run(&self.scenario).await;
                }
            };
            tokio::select! {
                biased;
                () = steps.may_stop(&end) => {}
                () = all_steps => {}
            }
            end.cancel();
            log.now()
        };
        let applications =
            futures::future::join_all(application.iter_mut().map(|it| it.run(log, &end)));
        let takeovers = async {
            if self.is_automatic {
                end.run_until_cancelled(steps.show_takeovers()).await;
            }
        };
        let (duration, ..) = tokio::join!(course, probes.run(&end), applications, takeovers);
        let mut runs = steps.finish().await;
        if self.is_automatic {
            runs.extend(steps.takeovers());
            runs.sort_by_key(|run| run.from_ms);
        }
        let mut findings = Findings {
            application: application.map(Application::finish),
            steps: runs,
            duration,
            regions: regions.iter().map(Region::to_string).collect(),
            ..Findings::default()
        };
        if self.interrupt.is_cancelled() && self.arguments.endpoint.is_some() {
            steps.undo(&self.scenario).await;
        }
        drop(steps); // kills what its commands have left
        let finishing = async {
            log.show("checking ciphertexts, revocations and changes");
            probes.finish(millis(duration)).await
        };
        let finished = if self.interrupt.is_cancelled() {
            None
        } else {
            self.interrupt.run_until_cancelled(finishing).await
        };
        let Some((agreement, rpo)) = finished else {
            let violation = "the run was interrupted".to_owned();
            findings.checks.push(Check::new("The run is complete", "", [violation]));
            return Ok(findings);
        };
        findings.checks.push(agreement);
        findings.rpo = rpo;
        Ok(findings)
    }

    fn judge(&self, mut findings: Findings, blind_since: Option<Duration>) -> Report {
        if !self.interrupt.is_cancelled() {
            verdict::judge(&mut findings, &self.scenario, blind_since);
            if self.arguments.upstream_services.iter().any(|it| it.issues_credentials()) {
                let remark = "credential requests went to the upstream emulator, so the faults \
                              didn't affect them";
                findings.remarks.push(remark.to_owned());
            }
            let Findings { checks, steps, history, rpo, .. } = &mut findings;
            checks.push(steps::check(steps));
            checks.push(steps::check_losses(steps, rpo));
            checks.push(checks::one_primary(&history.claims, &steps::forced_periods(steps)));
            checks.extend(checks::of_history(history));
            let limits = self.scenario.limits.check(&findings.rto(), &findings.rpo);
            findings.checks.extend(limits);
        }
        Report::new(
            &self.arguments.scenario,
            &self.scenario.description,
            self.seed.to_string(),
            findings,
        )
    }

    async fn unless_interrupted<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        self.interrupt.run_until_cancelled(work).await.context("the run was interrupted")?
    }
}

/// Waits for the first request of the application, so that its start is not part of the test.
/// Returns false if it has failed before that.
async fn await_application(log: &Log<'_>) -> bool {
    loop {
        let had_failed = log.has_application_failed.get();
        tokio::time::sleep(GATEWAY_LAG).await;
        if log.timeline().total(Source::Application).requests() > 0 {
            log.show("the application sends requests");
            return true;
        }
        if had_failed || log.now() > APPLICATION_START {
            log.show("the application didn't send any requests");
            return !had_failed;
        }
    }
}
