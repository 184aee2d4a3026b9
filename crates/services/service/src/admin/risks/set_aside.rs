//! The risk of identity changes that a promotion has set aside.

use meridian_model::AccountId;
use meridian_state::RegionState;

/// The status names this many accounts.
const ACCOUNTS_NAMED: usize = 5;

/// The changes about which nobody has decided yet.
#[derive(Debug, Default)]
pub(in crate::admin) struct SetAside {
    changes: usize,
    /// `None` stands for all accounts in organizations.
    accounts: Vec<Option<AccountId>>,
}

impl SetAside {
    pub(in crate::admin) fn of(state: &RegionState) -> Self {
        let accounts = state.accounts_with_set_aside_rows().collect();
        Self { changes: state.set_aside().len(), accounts }
    }

    pub(super) fn risk(&self) -> Option<String> {
        let changes = match self.changes {
            0 => return None,
            1 => "1 identity change was".to_owned(),
            count => format!("{count} identity changes were"),
        };
        let named: Vec<String> =
            self.accounts.iter().flatten().take(ACCOUNTS_NAMED).map(AccountId::to_string).collect();
        let accounts = match self.accounts.len() {
            _ if self.accounts.contains(&None) => "the affected accounts".to_owned(),
            1 => format!("account {}", named[0]),
            ..=ACCOUNTS_NAMED => format!("accounts {}", named.join(", ")),
            count => format!("{count} accounts"),
        };
        Some(format!(
            "{changes} set aside when the identity home moved. Until you decide, callers in \
             {accounts} get only the access that both versions allow. Run `meridian region \
             set-aside`"
        ))
    }
}
