//! The folder `gateway` of a deployment: a certificate for clients, and the authority of the nodes.

use std::path::{Path, PathBuf};

use meridian_pki::tls::CertifiedPem;
use meridian_system::private_files::ownership::foreign;
use meridian_system::private_files::{read_bytes, read_text, replace, replace_keeping_old};
use rustls::pki_types::ServerName;

use crate::api_authority::{ApiAuthority, LOCAL_HOSTS, has_certified, trusted_file};
use crate::error::{DeploymentError, Result};
use crate::generated::Generated;

/// The file with the hosts of the certificate, for its renewal.
const NAMES: &str = "api.names";

pub(crate) fn folder(directory: &Path) -> PathBuf {
    directory.join("gateway")
}

/// Returns the hosts for which the certificate is valid.
pub(crate) fn hosts(names: &[String]) -> Result<Vec<ServerName<'static>>> {
    let parse = |name: &str| {
        ServerName::try_from(name.to_owned())
            .map_err(|_| DeploymentError::InvalidApiName(name.to_owned()))
    };
    names.iter().map(String::as_str).chain(LOCAL_HOSTS).map(parse).collect()
}

/// Checks that a certificate for these names wouldn't replace one of the operator's own.
pub(crate) fn check(directory: &Path, names: &[String]) -> Result<()> {
    let folder = folder(directory);
    let certificate = folder.join("api.pem");
    if certificate.exists() && !has_certified(&folder) && !has_names(&folder, names) {
        return Err(foreign(&certificate).into());
    }
    Generated::GATEWAY.check(&folder)
}

fn has_names(folder: &Path, names: &[String]) -> bool {
    read_text(&folder.join(NAMES)).is_ok_and(|stored| stored == names.join("\n"))
}

/// Creates the folder, unless it has a certificate for these names.
pub(crate) fn write(directory: &Path, names: &[String]) -> Result<()> {
    let folder = folder(directory);
    Generated::GATEWAY.prepare(&folder)?;
    if has_names(&folder, names) {
        return Ok(());
    }
    let certified = ApiAuthority::load_or_make(directory, &[])?.issue_for(&hosts(names)?)?;
    replace(&folder.join("api-ca.pem"), &read_bytes(&trusted_file(directory))?)?;
    replace(&folder.join("api.key"), certified.key_pem.as_bytes())?;
    replace(&folder.join("api.pem"), certified.cert_pem.as_bytes())?;
    Ok(replace(&folder.join(NAMES), names.join("\n").as_bytes())?)
}

/// Makes gateways trust the current API CA, in case it was replaced. They keep trusting the
/// previous one, because the nodes switch to their new certificates one at a time.
pub(crate) fn trust_current_authority(directory: &Path) -> Result<()> {
    let file = folder(directory).join("api-ca.pem");
    let current = read_text(&trusted_file(directory))?;
    let trusted = if file.exists() { read_text(&file)? } else { String::new() };
    if !trusted.contains(&current) {
        replace_keeping_old(&file, format!("{current}{trusted}").as_bytes())?;
    }
    Ok(())
}

/// Issues another certificate for the stored names.
pub(crate) fn issue_again(directory: &Path) -> Result<CertifiedPem> {
    let stored = read_text(&folder(directory).join(NAMES))?;
    let names: Vec<String> = stored.split_whitespace().map(str::to_owned).collect();
    ApiAuthority::load_or_make(directory, &[])?.issue_for(&hosts(&names)?)
}
