//! Wrong clocks. Each node gets its time from libfaketime, which reads it from a file that can
//! change while the node runs.
//!
//! The monotonic clock stays right, as on a machine whose clock is set.
//!
//! Always true: a key is deleted after its waiting period in true time, which is the time of this
//! program.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, anyhow, ensure};
use aws_sdk_kms::Client;
use aws_sdk_kms::config::Credentials;
use aws_sdk_kms::primitives::{DateTime, DateTimeFormat};
use aws_sdk_kms::types::KeyState;
use aws_smithy_async::time::TimeSource;
use meridian_fuzz_support::Seed;
use tokio::time::sleep;

use crate::clients::retry_until_known;
use crate::cluster::{Cluster, Place};
use crate::waiting::until;

const DAY: Duration = Duration::from_hours(24);
/// A jump of a clock. Longer than the waiting period of the keys.
const JUMP: Duration = Duration::from_hours(24 * 31);
/// The shortest waiting period that AWS KMS allows.
const WINDOW_DAYS: i32 = 7;
/// Maximum error of a deletion date. The request takes time, and so does the agreement of the nodes
/// on the time.
const DATE_TOLERANCE: Duration = Duration::from_mins(2);
/// Time for which one clock is wrong. Longer than nodes need to agree on the time.
const HOLD: Duration = Duration::from_secs(2);
/// Interval in which a fast clock advances by a day.
const FAST_STEP: Duration = Duration::from_millis(50);
/// Time in which a leader checks several times for keys to delete.
const DUE_WORK: Duration = Duration::from_secs(3);

/// A fault of a clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// The clock is a month ahead.
    Ahead,
    /// The clock is a month behind.
    Back,
    /// The clock has stopped.
    Still,
    /// The clock runs more than a million times too fast.
    Fast,
}

const FAULTS: [Fault; 4] = [Fault::Ahead, Fault::Back, Fault::Still, Fault::Fast];

/// A key whose deletion is pending.
#[derive(Debug)]
struct ScheduledDeletion {
    key_id: String,
    /// The true time at which the waiting period started.
    scheduled_at: SystemTime,
}

/// The clocks of a Region, with the keys and the session that wrong clocks must not affect.
#[derive(Debug)]
pub(crate) struct Clocks {
    folder: PathBuf,
    /// Temporary credentials that were issued before any clock was wrong.
    session: Option<Credentials>,
    doomed: Vec<ScheduledDeletion>,
    strikes: usize,
    violations: Vec<String>,
}

/// Returns the path of libfaketime, if `cargo chaos` has unpacked it or it is installed.
#[must_use]
pub(crate) fn library() -> Option<PathBuf> {
    if let Some(unpacked) = std::env::var_os("FAKETIME_LIBRARY") {
        return Some(unpacked.into());
    }
    let installed = |folder: PathBuf| {
        Some(folder.join("faketime/libfaketimeMT.so.1")).filter(|path| path.exists())
    };
    let by_machine =
        std::fs::read_dir("/usr/lib").into_iter().flatten().flatten().map(|entry| entry.path());
    by_machine
        .chain(["/usr/lib", "/usr/lib64", "/usr/local/lib"].map(PathBuf::from))
        .find_map(installed)
}

impl Clocks {
    /// Prepares a cluster that is not started yet, so that its nodes start with changeable clocks.
    /// `binary` must be linked dynamically.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub(crate) fn install(
        cluster: &mut Cluster,
        folder: &Path,
        library: &Path,
        binary: &Path,
    ) -> Result<Self> {
        let clocks = Self {
            folder: folder.to_owned(),
            session: None,
            doomed: Vec::new(),
            strikes: 0,
            violations: Vec::new(),
        };
        for place in cluster.network.places().to_vec() {
            clocks.set(place, "+0")?;
            cluster.set_program(place, Some(binary.to_owned()));
            let variables = [
                ("LD_PRELOAD", library.display().to_string()),
                ("FAKETIME_TIMESTAMP_FILE", clocks.file(place).display().to_string()),
                ("FAKETIME_NO_CACHE", "1".to_owned()),
                ("FAKETIME_DONT_FAKE_MONOTONIC", "1".to_owned()),
                ("FAKETIME_FMT", "%s".to_owned()),
            ];
            for (name, value) in variables {
                cluster.set_variable(place, name, value);
            }
        }
        Ok(clocks)
    }

    /// Makes the clock of one node wrong, with each fault in turn. In half of the cases the node is
    /// the leader already, otherwise it becomes the leader.
    ///
    /// # Errors
    /// If a fault has no effect, or the leadership does not move.
    pub(crate) async fn strike(&mut self, cluster: &mut Cluster, seed: &mut Seed) -> Result<()> {
        if self.session.is_none() {
            self.session = Some(new_session(cluster, cluster.await_leader(1, None).await?).await?);
        }
        for (number, fault) in FAULTS.into_iter().enumerate() {
            let leader = cluster.await_leader(1, None).await?;
            let followers: Vec<Place> =
                cluster.nodes(1).into_iter().filter(|place| *place != leader).collect();
            let leads_already = (number + self.strikes).is_multiple_of(2);
            let place = if leads_already { leader } else { *seed.pick(&followers) };
            self.hold(cluster, place, fault)
                .await
                .with_context(|| format!("{place} with {fault:?}"))?;
        }
        self.strikes += 1;
        self.check_deletions(cluster).await
    }

    async fn hold(&mut self, cluster: &Cluster, place: Place, fault: Fault) -> Result<()> {
        let stands_at = SystemTime::now();
        match fault {
            Fault::Ahead => self.set_ahead(place, JUMP)?,
            Fault::Back => self.set(place, &format!("-{}", JUMP.as_secs()))?,
            Fault::Still => self.set(place, &since_epoch(stands_at).as_secs().to_string())?,
            Fault::Fast => self.set_ahead(place, DAY)?,
        }
        cluster.move_leadership(place).await?;
        self.schedule_deletion(cluster, place).await?;
        self.use_sessions(cluster, place).await?;
        let steps = u32::try_from(HOLD.as_millis() / FAST_STEP.as_millis())?;
        for step in 1..=steps {
            if fault == Fault::Fast {
                self.set_ahead(place, DAY * step)?;
            }
            sleep(FAST_STEP).await;
        }
        let shown = read_clock(cluster, place).await?;
        let now = SystemTime::now();
        let is_wrong = match fault {
            Fault::Ahead | Fault::Fast => shown > now + JUMP / 2,
            Fault::Back => shown < now - JUMP / 2,
            Fault::Still => shown <= stands_at,
        };
        ensure!(
            is_wrong,
            "the fault had no effect: the clock showed {:?} at {:?}",
            since_epoch(shown),
            since_epoch(now)
        );
        self.set(place, "+0")
    }

    /// Sets all clocks ahead together, so that all waiting periods seem to be over, and cancels the
    /// deletions.
    ///
    /// # Errors
    /// If the Region does not hold deletions back.
    pub(crate) async fn set_all_ahead(&mut self, cluster: &Cluster) -> Result<Vec<String>> {
        let nodes = cluster.nodes(1);
        let held_back = || {
            let lines = nodes
                .iter()
                .map(|place| cluster.log_lines(*place, HELD_BACK).map(|lines| lines.len()));
            lines.sum::<Result<usize>>()
        };
        let before = held_back()?;
        nodes.iter().try_for_each(|place| self.set_ahead(*place, JUMP))?;
        until("a node logs that deletions are held back", async || {
            held_back().ok().filter(|count| *count > before)
        })
        .await?;
        sleep(DUE_WORK).await;
        for (doomed, place) in self.doomed.iter().zip(nodes.iter().cycle()) {
            let key_id = &doomed.key_id;
            let kms = cluster.client_with_clock(*place, ClockAhead(JUMP));
            let cancelled =
                retry_until_known(async || kms.cancel_key_deletion().key_id(key_id).send().await)
                    .await?;
            let violation = |code| {
                format!(
                    "the deletion of {key_id} could not be cancelled after all clocks jumped: \
                     {code}"
                )
            };
            self.violations.extend(cancelled.err().map(violation));
        }
        Ok(std::mem::take(&mut self.violations))
    }

    async fn schedule_deletion(&mut self, cluster: &Cluster, place: Place) -> Result<()> {
        let kms = cluster.client(place);
        let made = retry_until_known(async || kms.create_key().send().await)
            .await?
            .map_err(|code| anyhow!("{place} does not create a key: {code}"))?;
        let key_id = made.key_metadata.context("the response describes no key")?.key_id;
        let scheduled_at = SystemTime::now();
        let request =
            kms.schedule_key_deletion().key_id(&key_id).pending_window_in_days(WINDOW_DAYS);
        // If the first response is lost, the repeated request is refused, because the deletion is
        // already scheduled.
        let _ = retry_until_known(async || request.clone().send().await).await?;
        self.doomed.push(ScheduledDeletion { key_id, scheduled_at });
        Ok(())
    }

    /// Uses the old session and a new one on the node whose clock is wrong. The clients of the run
    /// check on every node that signatures stay valid.
    async fn use_sessions(&mut self, cluster: &Cluster, place: Place) -> Result<()> {
        let new = new_session(cluster, place).await?;
        for (session, age) in self.session.iter().map(|old| (old, "old")).chain([(&new, "new")]) {
            let kms = cluster.session_client(place, session.clone());
            let answered =
                retry_until_known(async || kms.list_keys().limit(1).send().await).await?;
            let violation = |code| {
                format!("{place} refuses the {age} session while its clock is wrong: {code}")
            };
            self.violations.extend(answered.err().map(violation));
        }
        Ok(())
    }

    /// Checks on every node that the deletion of each key is still pending, with the right date.
    async fn check_deletions(&mut self, cluster: &Cluster) -> Result<()> {
        for place in cluster.nodes(1) {
            let kms = cluster.client(place);
            for doomed in &self.doomed {
                let fault = doomed.fault(&kms).await?;
                let violation = |fault| {
                    format!(
                        "{place} reports {fault} for {}, whose deletion is pending",
                        doomed.key_id
                    )
                };
                self.violations.extend(fault.map(violation));
            }
        }
        Ok(())
    }

    fn set_ahead(&self, place: Place, by: Duration) -> Result<()> {
        self.set(place, &format!("+{}", by.as_secs()))
    }

    /// Sets the clock of a node. `time` is a difference in seconds, or the seconds since 1970 at
    /// which the clock stops.
    fn set(&self, place: Place, time: &str) -> Result<()> {
        let path = self.file(place);
        let next = self.folder.join("clock.part");
        std::fs::write(&next, time)
            .and_then(|()| std::fs::rename(&next, &path))
            .context("setting a clock")
    }

    fn file(&self, place: Place) -> PathBuf {
        self.folder.join(format!("clock-{}", place.node))
    }
}

impl ScheduledDeletion {
    /// Returns the fault if the key is not pending deletion with the right date.
    async fn fault(&self, kms: &Client) -> Result<Option<String>> {
        let described =
            match retry_until_known(async || kms.describe_key().key_id(&self.key_id).send().await)
                .await?
            {
                Ok(described) => described.key_metadata.context("the response describes no key")?,
                Err(code) => return Ok(Some(code)),
            };
        let is_right = described.key_state == Some(KeyState::PendingDeletion)
            && described.deletion_date.is_some_and(|date| self.is_due_at(date));
        Ok((!is_right)
            .then(|| format!("{:?} until {:?}", described.key_state, described.deletion_date)))
    }

    fn is_due_at(&self, date: DateTime) -> bool {
        let window = DAY * WINDOW_DAYS.unsigned_abs();
        let expected = since_epoch(self.scheduled_at + window).as_secs_f64();
        (date.as_secs_f64() - expected).abs() <= DATE_TOLERANCE.as_secs_f64()
    }
}

/// The clock of a client that is ahead of the true time.
#[derive(Debug)]
struct ClockAhead(Duration);

impl TimeSource for ClockAhead {
    fn now(&self) -> SystemTime {
        SystemTime::now() + self.0
    }
}

async fn new_session(cluster: &Cluster, place: Place) -> Result<Credentials> {
    let sts = cluster.sts_client(place);
    let made = retry_until_known(async || sts.get_session_token().send().await)
        .await?
        .map_err(|code| anyhow!("{place} does not issue a session: {code}"))?
        .credentials
        .context("the response contains no credentials")?;
    Ok(Credentials::new(
        made.access_key_id,
        made.secret_access_key,
        Some(made.session_token),
        None,
        "session",
    ))
}

/// Reads the clock of a node from the date of a line in its log. The node writes this line when it
/// reloads its configuration.
async fn read_clock(cluster: &Cluster, place: Place) -> Result<SystemTime> {
    let before = cluster.log_lines(place, RELOADED)?.len();
    cluster.run_at(place, &["node", "reload"])?;
    let what = format!("{place} logs that it has reloaded its configuration");
    let find = async || cluster.log_lines(place, RELOADED).ok()?.into_iter().nth(before);
    let line = until(&what, find).await?;
    let first_word = line.split_whitespace().next().context("the line is empty")?;
    let date = DateTime::from_str(first_word, DateTimeFormat::DateTime)
        .with_context(|| format!("the line does not start with a date: {line}"))?;
    Ok(UNIX_EPOCH + Duration::try_from_secs_f64(date.as_secs_f64())?)
}

fn since_epoch(time: SystemTime) -> Duration {
    time.duration_since(UNIX_EPOCH).expect("after 1970")
}

const HELD_BACK: &str = "deletions and expirations are paused";
const RELOADED: &str = "the configuration was reloaded";
