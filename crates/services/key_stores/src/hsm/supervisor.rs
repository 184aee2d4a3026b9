//! Keeps an agent logged in to one token, and replaces it after every failure. A new process loads
//! the module again, which is how it finds a token that has returned.

use std::sync::Arc;
use std::time::Duration;

use meridian_hsm_agent::protocol::{AgentCall, Fault};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::config::HsmSection;
use crate::hsm::agent::Agent;
use crate::hsm::{HsmCluster, Passwords};
use crate::metrics::StoreMetrics;

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(3);

/// The agent of a token, or the reason why there is none; `None` before the first login has ended.
pub(super) type Status = Option<Result<Arc<Agent>, Fault>>;

pub(super) struct Supervisor {
    pub(super) cluster: Arc<HsmCluster>,
    pub(super) hsm: HsmSection,
    pub(super) passwords: Arc<Passwords>,
    pub(super) metrics: Arc<StoreMetrics>,
    pub(super) status: watch::Sender<Status>,
}

impl Supervisor {
    /// Ends if the token refuses the password, because more attempts would lock the user out.
    pub(super) async fn run(self) {
        let mut pause = PAUSE_MIN;
        loop {
            let started = Instant::now();
            let fault = match self.passwords.log_in(&self.cluster, &self.hsm, false).await {
                Ok((agent, _)) => self.watch(Arc::new(agent)).await,
                Err(fault) => fault,
            };
            self.metrics.agent_failures.inc();
            let former = self.status.send_replace(Some(Err(fault.clone())));
            if former.and_then(Result::err).as_ref() != Some(&fault) {
                self.cluster.log(&self.hsm, &fault);
            }
            if fault == Fault::WrongPassword {
                return;
            }
            pause =
                if started.elapsed() > PAUSE_MAX { PAUSE_MIN } else { PAUSE_MAX.min(pause * 2) };
            sleep(pause).await;
        }
    }

    /// Offers the agent to requests until it fails.
    async fn watch(&self, agent: Arc<Agent>) -> Fault {
        self.status.send_replace(Some(Ok(Arc::clone(&agent))));
        tracing::info!(
            cluster = self.cluster.section.id,
            token = self.hsm.token,
            "an HSM is active"
        );
        loop {
            if let Ok(fault) = timeout(CHECK_INTERVAL, agent.ended()).await {
                return fault;
            }
            match agent.call(&AgentCall::Check).await {
                Ok(_) | Err(Fault::NoSession) => {}
                Err(fault) => return fault,
            }
        }
    }
}
