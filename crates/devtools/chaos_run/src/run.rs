//! A run from its arguments to its report: the scenario, the cluster, and the checks.

use anyhow::{Context, Result, ensure};
use futures::future::LocalBoxFuture;
use meridian_dev::{DevArguments, inherited_upstream};
use meridian_model::Region;
use meridian_reports::checks::{self, Check, Doubt};
use meridian_reports::report::{Findings, Report};
use tokio_util::sync::CancellationToken;

use crate::arguments::RunArguments;
use crate::built_in::scenario_text;
use crate::cluster::{Access, LOCAL_NODES, LocalCluster};
use crate::course::Course;
use crate::probes::{Log, Probes};
use crate::scenario::{Action, Scenario, Shape, WITNESS};
use crate::verdict::Circumstances;
use crate::{Show, steps, verdict};

struct Run<'a> {
    arguments: &'a RunArguments,
    /// The scenario as it is written.
    text: String,
    seed: u64,
    show: Show<'a>,
    interrupt: &'a CancellationToken,
}

/// A scenario on a cluster that is ready for it.
struct Stage<'a> {
    scenario: Scenario,
    access: Access,
    regions: Vec<Region>,
    /// True if the cluster fails over by itself.
    is_automatic: bool,
    /// A description of the cluster.
    cluster: &'a str,
}

/// Runs a scenario, and writes its report. After `interrupt`, the run ends soon, inconclusively.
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
    let scenario = arguments.scenario(&text)?;
    arguments.check_programs(&scenario)?;
    let run = Run { arguments, text, seed, show, interrupt };
    let report = match &arguments.endpoint {
        Some(url) => run.on_endpoint(url).await?,
        None => run.on_local_cluster(&scenario.own_regions()).await?,
    };
    report.write(&arguments.out)?;
    Ok(report)
}

impl Run<'_> {
    /// Returns the scenario for a cluster, and the Regions that are probed.
    fn fit(&self, shape: &Shape, is_automatic: bool) -> Result<(Scenario, Vec<Region>)> {
        let regions = shape.iter().filter(|(_, nodes)| *nodes != WITNESS);
        let regions: Vec<Region> = regions.map(|(region, _)| region.clone()).collect();
        let scenario = self.arguments.scenario_for(&self.text, &regions, is_automatic)?;
        let regions = scenario.fit(shape).with_context(|| self.arguments.scenario.clone())?;
        Report::prepare_folder(&self.arguments.out)?;
        Ok((scenario, regions))
    }

    async fn on_endpoint(&self, url: &str) -> Result<Report> {
        let RunArguments { ca, credentials_file, .. } = self.arguments;
        let access = Access::new(url, ca.as_deref(), credentials_file.as_deref())?;
        let (shape, is_automatic) = self.unless_interrupted(access.await_shape()).await?;
        let (scenario, regions) = self.fit(&shape, is_automatic)?;
        let is_other = |other: &String| other.trim_end_matches('/') != url.trim_end_matches('/');
        if let Some(other) = inherited_upstream().filter(is_other) {
            (self.show)(&format!(
                "Overriding AWS_ENDPOINT_URL. Requests for other services will reach {other} only \
                 if it is the gateway's upstream.\n"
            ));
        }
        self.execute(Stage { scenario, access, regions, is_automatic, cluster: url }).await
    }

    async fn on_local_cluster(&self, own: &[Region]) -> Result<Report> {
        let RunArguments { keys, failover, upstream, upstream_services, .. } = self.arguments;
        let upstream = upstream.clone().or_else(inherited_upstream);
        ensure!(
            upstream.is_some() || upstream_services.is_empty(),
            "--upstream-services needs the emulator's URL in --upstream or AWS_ENDPOINT_URL"
        );
        let mut shape: Shape = own.iter().map(|it| (it.clone(), LOCAL_NODES)).collect();
        if *failover {
            shape.extend(meridian_dev::witness_for(own).map(|name| (name, WITNESS)));
        }
        let (scenario, regions) = self.fit(&shape, *failover)?;
        let cluster = format!("{} Regions of {LOCAL_NODES} nodes in one process", regions.len());
        (self.show)(&format!("Starting {cluster}.\n"));
        if let Some(url) = &upstream {
            (self.show)(&format!("Requests for other AWS services go to {url}.\n"));
        }
        let local = LocalCluster::start(DevArguments {
            regions: regions.clone(),
            identity_home: scenario.identity_home(&regions),
            failover: *failover,
            seed: keys.clone(),
            upstream,
            upstream_services: upstream_services.clone(),
            ..LocalCluster::defaults()?
        })
        .await?;
        let report = async {
            let (access, is_automatic) = (Access::new(&local.url, None, None)?, *failover);
            self.execute(Stage { scenario, access, regions, is_automatic, cluster: &cluster }).await
        };
        let report = report.await;
        local.shut_down().await?;
        report
    }

    async fn execute(&self, stage: Stage<'_>) -> Result<Report> {
        let Self { arguments, seed, show, interrupt, .. } = *self;
        let Stage { mut scenario, access, regions, is_automatic, cluster } = stage;
        show(&format!(
            "{}, {} s, --random-seed {seed}. {}\n",
            arguments.scenario,
            scenario.duration.as_secs(),
            meridian_reports::render::printable(&scenario.description)
        ));
        let is_skipped =
            |action: &Action| *action == Action::Restart && arguments.command.is_empty();
        let skips_restart = scenario.steps.iter().any(|step| is_skipped(&step.action));
        scenario.steps.retain(|step| !is_skipped(&step.action));
        let (scenario, access, regions, log) = (&scenario, &access, &regions[..], &Log::new(show));
        let course =
            Course { arguments, scenario, access, regions, log, seed, is_automatic, interrupt };
        let mut probes = Probes::new(access, regions, log)?;
        let observed = async {
            let prepared = self.unless_interrupted(Box::pin(probes.prepare())).await;
            prepared.context("preparing the probes")?;
            Box::pin(course.run(&mut probes)).await
        };
        let observed = observed.await;
        probes.clean_up().await;
        let (mut findings, mut circumstances) = observed?;
        cluster.clone_into(&mut findings.cluster);
        circumstances.skips_restart = skips_restart;
        if interrupt.is_cancelled() {
            let doubt = Doubt::new("the run was interrupted", "Run the test again.");
            findings.checks = vec![Check::new("The run is complete", "", []).with_doubts([doubt])];
        } else {
            judge(&mut findings, scenario, &circumstances);
        }
        Ok(Report::new(&arguments.scenario, &scenario.description, seed.to_string(), findings))
    }

    async fn unless_interrupted<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        self.interrupt.run_until_cancelled(work).await.context("the run was interrupted")?
    }
}

fn judge(findings: &mut Findings, scenario: &Scenario, circumstances: &Circumstances) {
    const BUSY: &str = "That was Meridian's own limit, not your application's. Run the test again \
                        when the machine is less busy.";
    verdict::judge(findings, scenario, circumstances);
    let times = scenario.limits.check_times(&findings.rto());
    let Findings { checks, steps, history, rpo, application, .. } = findings;
    let has_application = application.is_some();
    checks.push(steps::check(steps, has_application));
    checks.push(steps::check_losses(steps, rpo));
    checks.push(checks::one_primary(&history.claims, &steps::forced_periods(steps)));
    checks.extend(checks::of_history(history));
    // A slow cluster says nothing about an application.
    let weigh = |check: Check| if has_application { check.only_doubting(BUSY) } else { check };
    checks.extend(times.into_iter().map(weigh));
    checks.extend(scenario.limits.check_losses(rpo));
}
