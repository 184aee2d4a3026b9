//! The names of the files that are generated in each kind of folder.
//!
//! Always true: before a file is written, its name is known not to belong to a file of the user's.

use std::path::Path;

use meridian_system::private_files::ownership::{check_names_are_free, list_as_generated};

use crate::backups::BUCKET_CREDENTIALS;
use crate::error::Result;
use crate::failover::WITNESS_FILE;
use crate::members::CONFIGURATION;
use crate::region_files::{PENDING_ROOT_KEY, SEALED_REGION_KEY};
use crate::settings::RECORD;

/// A kind of folder.
#[derive(Clone, Copy)]
pub(crate) struct Generated {
    names: &'static [&'static str],
    /// Any of these paths shows that Meridian has filled the folder. Its list of generated files
    /// may be missing: Kubernetes Secrets don't keep it, and neither does `cp FOLDER/*`.
    signs: &'static [&'static str],
}

impl Generated {
    pub(crate) const AUTHORITY: Self = Self {
        names: &[
            RECORD,
            "admin.id",
            "admin.secret",
            "api-ca.key",
            "api-ca.pem",
            "api.names",
            "ca.key",
            "ca.pem",
            "cluster.id",
            "former-ca.pem",
            "next-ca.key",
            "next-ca.pem",
            "recovery.key",
            "recovery.pub",
        ],
        signs: &["admin.id", RECORD],
    };
    pub(crate) const ADMINISTRATOR: Self = Self {
        names: &["api-ca.pem", "ca.pem", "credentials", "operator.key", "operator.pem"],
        signs: &["../ca/admin.id"],
    };
    pub(crate) const OPERATOR: Self = Self { names: &["operator.key", "operator.pem"], signs: &[] };
    pub(crate) const REGION: Self = Self {
        names: &["region.key", "region.pem", "root.key", PENDING_ROOT_KEY, SEALED_REGION_KEY],
        signs: &["region.pem"],
    };
    pub(crate) const NODE: Self = Self {
        names: &[
            CONFIGURATION,
            WITNESS_FILE,
            BUCKET_CREDENTIALS,
            "admin.secret",
            "api.key",
            "api.pem",
            "ca.pem",
            "node.key",
            "node.pem",
            "recovery.pub",
            "region.key",
            "region.pem",
            "root.key",
        ],
        signs: &[CONFIGURATION, WITNESS_FILE, "region.pem"],
    };
    pub(crate) const GATEWAY: Self =
        Self { names: &["api-ca.pem", "api.key", "api.names", "api.pem"], signs: &["api.names"] };

    /// Checks that no file of the user's is in the way.
    pub(crate) fn check(self, folder: &Path) -> Result<()> {
        if self.signs.iter().any(|sign| folder.join(sign).exists()) {
            return Ok(());
        }
        Ok(check_names_are_free(folder, self.names)?)
    }

    /// Checks the folder, creates it if it is missing, and hides the generated files from Git.
    pub(crate) fn prepare(self, folder: &Path) -> Result<()> {
        self.check(folder)?;
        Ok(list_as_generated(folder, self.names)?)
    }
}
