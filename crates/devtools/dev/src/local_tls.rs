//! TLS between a local cluster and its clients.
//!
//! The folder `tls` in the data folder contains an authority that clients can trust. It is kept, so
//! that they need to trust it only once. It is not the cluster CA, so that nodes never accept its
//! certificates. The certificate of the listeners is new at each start, and its private key is only
//! in memory.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result};
use meridian_deployment::certificates::{
    AUTHORITY_LEFT_MIN, expiries, is_issued_by, load_or_make_pem,
};
use meridian_model::{Clock, Timestamp};
use meridian_pki::tls::ClusterCa;
use meridian_system::SystemClock;
use meridian_system::private_files::ownership::{check_names_are_free, foreign, list_as_generated};
use rustls::ServerConfig;
use rustls::pki_types::ServerName;

const COMMON_NAME: &str = "Meridian local authority";
const FILES: [&str; 2] = ["ca.key", "ca.pem"];

/// TLS of the listeners of a local cluster.
pub(crate) struct LocalTls {
    /// Settings of the listeners.
    pub(crate) config: Arc<ServerConfig>,
    /// Absolute path of the authority's certificate, PEM.
    pub(crate) authority_file: PathBuf,
}

impl fmt::Debug for LocalTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LocalTls")
            .field("authority_file", &self.authority_file)
            .finish_non_exhaustive()
    }
}

impl LocalTls {
    /// Loads the authority from `data_dir`, or creates one, and issues a certificate for `hosts`.
    /// The caller must hold the lock of the folder.
    ///
    /// # Errors
    /// Names the file that cannot be read or written.
    pub(crate) fn load_or_make(data_dir: &Path, hosts: &[ServerName<'_>]) -> Result<Self> {
        let folder = data_dir.join("tls");
        if !is_issued_by(&folder.join("ca.pem"), COMMON_NAME) {
            check_names_are_free(&folder, &FILES)?;
        }
        list_as_generated(&folder, &FILES)?;
        let authority_file = std::path::absolute(folder.join("ca.pem"))?;
        let authority = load_or_make_authority(&folder, SystemClock.now())
            .with_context(|| format!("loading the CA in {}", authority_file.display()))?;
        let own = authority.issue_server(hosts)?;
        let (certificate, key) = (own.cert_pem.as_bytes(), own.key_pem.as_bytes());
        Ok(Self { config: meridian_server::tls::server_config(certificate, key)?, authority_file })
    }
}

/// Replaces an authority that would expire before a certificate that it issues now.
fn load_or_make_authority(folder: &Path, now: Timestamp) -> Result<ClusterCa> {
    let file = folder.join("ca.pem");
    if file.exists() {
        let expiry = expiries(&std::fs::read(&file)?)?.into_iter().min();
        let expiry = expiry.context("the file contains no certificate")?;
        if expiry.since(now) < AUTHORITY_LEFT_MIN {
            if !is_issued_by(&file, COMMON_NAME) {
                return Err(foreign(&file).into());
            }
            std::fs::remove_file(&file)?;
        }
    }
    let make = || Ok(ClusterCa::generate_named(COMMON_NAME)?.pem().clone());
    Ok(ClusterCa::from_pem(load_or_make_pem(folder, "ca", make)?)?)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use meridian_model::time::days;

    use super::*;

    #[test]
    fn the_authority_is_kept_until_it_expires_soon() {
        let temp = tempfile::tempdir().expect("a temporary folder");
        let now = SystemClock.now();
        let load = |now| {
            let authority = load_or_make_authority(temp.path(), now).expect("an authority");
            authority.pem().cert_pem.clone()
        };
        let first = load(now);
        assert_eq!(load(now.plus(days(17 * 365))), first);
        let second = load(now.plus(days(19 * 365)));
        assert_ne!(second, first);
        assert_eq!(load(now), second);
        let key = std::fs::metadata(temp.path().join("ca.key")).expect("the key");
        assert_eq!(key.permissions().mode() & 0o777, 0o600);
    }

    #[test]
    fn a_damaged_authority_is_named_and_kept() {
        let temp = tempfile::tempdir().expect("a temporary folder");
        let hosts = [ServerName::try_from("localhost").expect("a name")];
        let file = LocalTls::load_or_make(temp.path(), &hosts).expect("valid").authority_file;
        std::fs::write(&file, "damaged").expect("writable");
        let error = LocalTls::load_or_make(temp.path(), &hosts).expect_err("damaged");
        assert!(format!("{error:#}").contains(&file.display().to_string()), "{error:#}");
        assert_eq!(std::fs::read_to_string(&file).expect("kept"), "damaged");
    }
}
