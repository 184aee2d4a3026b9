//! Approvals and audit records of commands that run without a Region.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use meridian_audit::{JsonText, Trail, TrailConfig};
use meridian_model::{Clock, Region};
use meridian_node::config::NodeConfig;
use meridian_pki::SignedAction;
use meridian_service::{Operator, OperatorEvent};
use meridian_state::records::quorum::{Action, is_counted};
use meridian_system::{SystemClock, text_file};
use serde_json::{Value, json};

use crate::Refusal;
use crate::error::{Cause, RecoveryError, Result};

/// Proof that enough operators have approved an action.
#[derive(Debug)]
pub struct Approved {
    /// The parameters of the audit record.
    parameters: Value,
}

impl Approved {
    /// Checks that `files` have the approvals of `needed` operators of the cluster of `config`.
    pub(crate) fn check(
        files: &[PathBuf],
        action: &Action,
        needed: usize,
        region: &Region,
        config: &NodeConfig,
    ) -> Result<Self> {
        let authority = config.authority_pem().map_err(RecoveryError::configuration)?;
        let action = action.to_string();
        let mut operators = BTreeSet::new();
        let mut approvals = Vec::new();
        for file in files {
            let (operator, signed) = verify(file, &action, region, &authority)
                .map_err(|source| RecoveryError::Approval { file: file.clone(), source })?;
            operators.extend(Some(operator).filter(|name| is_counted(name, needed)));
            approvals.push(signed);
        }
        if operators.len() < needed {
            let (given, region) = (operators.len(), region.clone());
            return Err(Refusal::Approvals { given, needed, action, region }.into());
        }
        let parameters = json!({"action": action, "approvedBy": operators, "approvals": approvals});
        Ok(Self { parameters })
    }

    /// Adds a parameter to the audit record.
    pub(crate) fn with(mut self, name: &str, value: Value) -> Self {
        self.parameters[name] = value;
        self
    }

    /// Appends the record to a trail, before the action takes effect.
    pub(crate) async fn record(&self, trail: TrailConfig, name: &'static str) -> Result<()> {
        let region = trail.region.clone();
        let trail = Trail::open(trail).map_err(|error| RecoveryError::Audit(error.into()))?;
        let user = rustix::process::getuid().as_raw();
        let event = OperatorEvent {
            operator: &Operator { name: format!("uid/{user}"), source: None },
            name,
            read_only: false,
            parameters: Some(&JsonText::from_value(&self.parameters)),
            error: None,
        };
        let written = event.write(&trail, &region, SystemClock.now()).await;
        written.and(trail.close().await).map_err(|error| RecoveryError::Audit(error.into()))
    }
}

/// Returns the operator who has signed the approval in `file`, and the approval.
fn verify(
    file: &Path,
    action: &str,
    region: &Region,
    authority: &str,
) -> std::result::Result<(String, SignedAction), Cause> {
    let signed: SignedAction = serde_json::from_str(&text_file::read(file, 1)?)?;
    let operator = signed.verify(authority, region, SystemClock.now())?;
    if signed.action != action {
        return Err(format!("it approves {:?}, not {action}", signed.action).into());
    }
    Ok((operator, signed))
}
