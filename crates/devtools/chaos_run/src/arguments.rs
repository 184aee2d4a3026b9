//! The command line of a run, and the scenario that results from it.

use std::ffi::OsString;
use std::path::PathBuf;

use anyhow::{Context, Error, Result, anyhow, bail, ensure};
use clap::Args;
use meridian_dev::SharedService;
use meridian_model::Region;
use meridian_system::shown_text::server_url;

use crate::built_in::{automatic_text, is_built_in, relocated};
use crate::jobs::Job;
use crate::programs;
use crate::scenario::{Action, Scenario, check_regions};

/// Arguments of `meridian chaos run`.
#[derive(Debug, Args)]
pub struct RunArguments {
    /// Name of a built-in scenario (see `meridian chaos list`), or path to a TOML file.
    pub(crate) scenario: String,
    /// URL or shell command that does one real job in your application. It is called up to ten
    /// times a second, and alone decides how long the application was down and how much failed.
    #[arg(long, value_name = "URL|COMMAND")]
    probe: Option<String>,
    /// Shell command to run after the test, for example to read back everything that was written.
    /// The test fails if the command does.
    #[arg(long, value_name = "COMMAND")]
    check: Option<String>,
    /// Comma-separated list of Regions. Your application starts in the first one. Defaults to the
    /// scenario's Regions, or to us-east-1, us-west-2 and eu-west-1.
    #[arg(long, value_delimiter = ',')]
    regions: Vec<Region>,
    /// Region that fails in a built-in scenario. Defaults to the first one.
    #[arg(long, value_name = "REGION")]
    lose: Option<Region>,
    /// URL of a gateway that allows fault injection, such as http://127.0.0.1:7600. By default, a
    /// temporary cluster is started for the run.
    #[arg(long, value_name = "URL")]
    #[arg(value_parser = server_url)]
    pub(crate) endpoint: Option<String>,
    /// PEM file with the CA certificates to trust for HTTPS. Defaults to the system's CAs.
    #[arg(long, value_name = "FILE", requires = "endpoint")]
    pub(crate) ca: Option<PathBuf>,
    /// File in the same format as ~/.aws/credentials, containing an access key with full
    /// permissions. Defaults to the `test` access key.
    #[arg(long, value_name = "FILE", requires = "endpoint")]
    pub(crate) credentials_file: Option<PathBuf>,
    /// Create the keys, aliases, roles and grants in this seed file for your application, as
    /// `meridian dev --seed-file` does.
    #[arg(long = "seed-file", value_name = "FILE", conflicts_with = "endpoint")]
    pub(crate) keys: Option<PathBuf>,
    /// Turn on automatic failover, as `meridian dev --failover` does. `region-lost` and
    /// `region-hangs` then leave the takeover to the cluster instead of forcing a promotion.
    #[arg(long, conflicts_with = "endpoint")]
    pub(crate) failover: bool,
    /// Forward your application's requests for other AWS services to this emulator, such as moto or
    /// LocalStack. Defaults to AWS_ENDPOINT_URL. If you use --endpoint, set the upstream on that
    /// gateway instead.
    #[arg(long, value_name = "URL", conflicts_with = "endpoint")]
    #[arg(value_parser = server_url)]
    pub(crate) upstream: Option<String>,
    /// Comma-separated list of services that the emulator should handle instead of Meridian.
    #[arg(long, value_name = "SERVICES", value_enum, value_delimiter = ',', ignore_case = true)]
    #[arg(conflicts_with = "endpoint")]
    pub(crate) upstream_services: Vec<SharedService>,
    /// Random seed. Pass the seed from an earlier run to repeat its random choices. By default,
    /// each run gets a new seed.
    #[arg(long = "random-seed", value_name = "N")]
    pub(crate) seed: Option<u64>,
    /// Directory to write report.html, report.json, junit.xml and history.json to. Existing reports
    /// are overwritten.
    #[arg(long, value_name = "DIR", default_value = "chaos-report")]
    pub out: PathBuf,
    /// Command that runs your application. It receives the AWS_* environment variables, and a
    /// multi-Region key in MERIDIAN_KEY_ID. It is restarted whenever it exits, and stopped when the
    /// scenario is over.
    #[arg(last = true, value_name = "COMMAND")]
    pub(crate) command: Vec<OsString>,
}

impl RunArguments {
    /// Returns the scenario in `text`, with the settings of the command line.
    pub(crate) fn scenario(&self, text: &str) -> Result<Scenario> {
        let mut scenario = Scenario::parse(text).with_context(|| self.scenario.clone())?;
        if !self.regions.is_empty() {
            check_regions(1, &self.regions).map_err(|it| anyhow!("--regions: {}", it.mistake))?;
            scenario.regions = Some((1, self.regions.clone()));
        }
        ensure!(
            self.lose.is_none() || is_built_in(&self.scenario),
            "--lose is for built-in scenarios; in a file, each step names its own Region"
        );
        // Not clap's task, because its errors would quote a password in a URL.
        let job = |text: Option<&str>| text.map(str::parse).transpose().map_err(Error::msg);
        scenario.probe = job(self.probe.as_deref()).context("--probe")?.or(scenario.probe);
        scenario.check = job(self.check.as_deref()).context("--check")?.or(scenario.check);
        Ok(scenario)
    }

    /// Like [`Self::scenario`], for a cluster with these Regions. `is_automatic` leaves the
    /// promotion of a built-in scenario to the cluster.
    pub(crate) fn scenario_for(
        &self,
        text: &str,
        available: &[Region],
        is_automatic: bool,
    ) -> Result<Scenario> {
        let regions = if self.regions.is_empty() { available } else { &self.regions };
        let require = |option: &str, region: &Region, known: &[Region]| {
            let names: Vec<&str> = known.iter().map(Region::as_str).collect();
            ensure!(
                known.contains(region),
                "{option}: {region} is not one of {}",
                names.join(", ")
            );
            Ok(())
        };
        regions.iter().try_for_each(|region| require("--regions", region, available))?;
        self.lose.iter().try_for_each(|region| require("--lose", region, regions))?;
        if !is_built_in(&self.scenario) {
            return self.scenario(text);
        }
        let lost = self.lose.as_ref().or(regions.first()).context("the cluster has no Region")?;
        let text = automatic_text(&self.scenario).filter(|_| is_automatic).unwrap_or(text);
        self.scenario(&relocated(text, regions, lost))
    }

    pub(crate) fn check_programs(&self, scenario: &Scenario) -> Result<()> {
        if let Some(program) = self.command.first() {
            let name = program.display();
            ensure!(programs::exists(program), "can't find an executable called {name}");
        }
        for step in &scenario.steps {
            if let Action::Command(words) = &step.action
                && !programs::exists(words[0].as_ref())
            {
                let name = &self.scenario;
                bail!("{name}: line {}: can't find an executable called {:?}", step.line, words[0]);
            }
        }
        scenario.probe.iter().try_for_each(Job::check_program).context("the probe")?;
        scenario.check.iter().try_for_each(Job::check_program).context("the check")
    }
}
