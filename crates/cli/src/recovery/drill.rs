//! `meridian backup drill`

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Result;
use meridian_admin::{AdminClient, NodeAddress};
use meridian_api_types::admin::calls;
use meridian_backup::StoreError;
use meridian_backup::chain::ReplayError;
use meridian_model::{Clock, Timestamp};
use meridian_node::config::NodeConfig;
use meridian_recovery::{BackupChoice, BackupRequest, Drill, Preview, RecoveryError};
use meridian_system::plural::counted;
use meridian_system::time_text::parse_duration;
use meridian_system::{SystemClock, TemporaryFolder};
use serde::Serialize;

use super::{SourceArguments, backups, text};
use crate::output::{Output, progress};

#[derive(Debug, clap::Args)]
pub(crate) struct DrillArguments {
    /// Backup file, or - for standard input. Omit it to test the continuous backup and the newest
    /// scheduled one.
    file: Option<PathBuf>,
    /// Node configuration file, used to find the backups and the root key. The backup must pass the
    /// same checks as a real restore to this node.
    #[arg(long, value_name = "FILE", required_unless_present = "file")]
    config: Option<PathBuf>,
    /// Name of the only scheduled backup to test.
    #[arg(long, conflicts_with = "file")]
    name: Option<String>,
    /// Fail if the backup is older than this, such as 2h.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    max_age: Option<Duration>,
    /// Check the backup without starting a node.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    source: SourceArguments,
}

/// The result of a drill.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Report {
    #[serde(flatten)]
    preview: Preview,
    material_versions: usize,
    age_seconds: u64,
    #[serde(skip)]
    age: Duration,
    /// `None` after a dry run.
    #[serde(flatten)]
    node: Option<NodeReport>,
    /// The continuous backup, if the rest is about a scheduled one.
    #[serde(skip_serializing_if = "Option::is_none")]
    continuous: Option<Box<Report>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct NodeReport {
    decrypted: usize,
    /// The samples whose decryption key policies have refused.
    refused: usize,
    seconds_until_ready: f64,
}

impl Report {
    fn text(&self) -> String {
        let mut text = text::source(&self.preview);
        let _ = writeln!(
            text,
            "Key material:  all versions can be decrypted ({})",
            self.material_versions
        );
        if let Some(NodeReport { decrypted, refused, seconds_until_ready }) = &self.node {
            let _ = writeln!(
                text,
                "Decrypted:     {}; {refused} denied by key policies\n\
                 Duration:      {seconds_until_ready:.1} s until the node was serving requests",
                counted(decrypted, "message")
            );
        }
        let _ = writeln!(text, "Age of data:   {} min", self.age_seconds / 60);
        if let Some(continuous) = &self.continuous {
            text = format!("Scheduled backup\n{text}\nContinuous backup\n{}", continuous.text());
        }
        text
    }

    /// Returns why the drill has failed although the backup could be restored.
    fn failure(&self, age_max: Option<Duration>) -> Option<&'static str> {
        if self.preview.chain.as_ref().is_some_and(|chain| chain.is_cut_short) {
            return Some("the end of the continuous backup can't be restored");
        }
        if age_max.is_some_and(|max| self.age > max) {
            return Some("the backup is older than --max-age");
        }
        self.continuous.as_ref()?.failure(age_max)
    }
}

pub(super) async fn run(arguments: &DrillArguments) -> Result<Output> {
    let config = arguments.config.as_deref().map(NodeConfig::load).transpose()?;
    let folder = TemporaryFolder::make()?;
    let scheduled = match (&arguments.file, &config) {
        (None, Some(config)) => fetch(arguments, config, &folder.0).await?,
        (Some(_), _) | (None, None) => None,
    };
    let (file, keys) =
        arguments.source.begin(arguments.file.as_deref().or(scheduled.as_deref()))?;
    let test = |choice| {
        Box::pin(test(arguments, config.as_ref(), arguments.source.request(choice, &keys)))
    };
    let has_file = file.is_some();
    let mut report =
        test(file.map(Box::new).map_or(BackupChoice::Continuous(None), BackupChoice::File)).await?;
    let mut absence = String::new();
    if has_file && arguments.file.is_none() && arguments.name.is_none() {
        match test(BackupChoice::Continuous(None)).await {
            Ok(continuous) => report.continuous = Some(Box::new(continuous)),
            // The scheduled backups may be those of 0.4.0.
            Err(error) if is_absent(&error) => absence = "There is no continuous backup.\n".into(),
            Err(error) => return Err(error.context("the continuous backup")),
        }
    }
    let output = Output::new(&report, report.text() + &absence)?;
    Ok(match report.failure(arguments.max_age) {
        Some(failure) => output.with_error(failure),
        None => output,
    })
}

fn is_absent(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(RecoveryError::Chain(ReplayError::Absent(_))))
}

async fn test(
    arguments: &DrillArguments,
    config: Option<&NodeConfig>,
    request: BackupRequest<'_>,
) -> Result<Report> {
    let (started, now) = (Instant::now(), SystemClock.now());
    let drill = Drill::plan(config, request).await?;
    let mut age = now.since(Timestamp::from_millis(drill.preview().complete_until_ms));
    // The continuous backup of an idle Region ends long ago, and still lacks nothing.
    if let Some(config) = config.filter(|_| drill.preview().chain.is_some()) {
        age = age.min(time_at_risk(config).await.unwrap_or(age));
    }
    let mut report = Report {
        preview: drill.preview().clone(),
        material_versions: drill.material_versions(),
        age_seconds: age.as_secs(),
        age,
        node: None,
        continuous: None,
    };
    if !arguments.dry_run {
        progress("Starting a temporary node");
        let folder = TemporaryFolder::make()?;
        let done = drill.run(&folder.0).await?;
        report.node = Some(NodeReport {
            decrypted: done.decrypted,
            refused: done.refused,
            seconds_until_ready: (done.ready_at - started).as_secs_f64(),
        });
    }
    Ok(report)
}

/// Returns the age of the oldest change that no backup has, if the node is running and knows it.
async fn time_at_risk(config: &NodeConfig) -> Option<Duration> {
    let client = AdminClient::new(NodeAddress::Socket(config.admin_socket()));
    let status = client.call(None, calls::GetStatus).await.ok()?;
    Some(Duration::from_millis(status.recovery.continuous?.at_risk_ms))
}

/// Copies a scheduled backup into `folder`, and returns its file. `None` if there is none.
async fn fetch(
    arguments: &DrillArguments,
    config: &NodeConfig,
    folder: &Path,
) -> Result<Option<PathBuf>> {
    if config.backup.store().is_none() && arguments.name.is_none() {
        return Ok(None);
    }
    let store = backups::store(config)?;
    let region = &config.node.region;
    let name = match store.choose(region, arguments.name.as_deref()).await {
        Err(StoreError::Empty) => return Ok(None),
        Err(StoreError::Emptier { newest, .. }) if arguments.source.allow_fewer_keys => {
            store.choose(region, Some(&newest)).await?
        }
        chosen => chosen?,
    };
    let file = folder.join(&name.text);
    backups::fetch(config, &name, &file).await?;
    Ok(Some(file))
}
