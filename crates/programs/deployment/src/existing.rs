//! Checks before `deployment init` adds files to a folder that has nodes already.
//!
//! Always true: no second authority, root key or home of identities is created beside those that
//! the existing nodes use.

use std::path::Path;

use figment::Figment;
use figment::providers::{Format, Toml};
use meridian_model::Region;

use crate::error::{DeploymentError, Result};
use crate::folder::folders;

/// Checks the folder of a deployment for a run with these Regions, of which the first one is the
/// home of identities.
pub(crate) fn check(directory: &Path, regions: &[Region]) -> Result<()> {
    let authority = directory.join("ca");
    let (mut home, mut has_new_region) = (None, false);
    for region in regions {
        let Some(configuration) = any_configuration(&directory.join(region.as_str()))? else {
            has_new_region = true;
            continue;
        };
        let originals =
            [authority.join("ca.pem"), authority.join(region.as_str()).join("root.key")];
        if let Some(missing) = originals.into_iter().find(|file| !file.exists()) {
            return Err(DeploymentError::OriginalMissing { region: region.clone(), missing });
        }
        home = home.or(configuration.extract_inner::<Region>("node.identity_home_region").ok());
    }
    match home {
        // A home that is not among the Regions was lost, and another one has taken over.
        Some(home) if has_new_region && regions.iter().skip(1).any(|it| *it == home) => {
            Err(DeploymentError::HomeNotFirst(home))
        }
        Some(_) | None => Ok(()),
    }
}

/// Returns the configuration of one node in the folder of a Region.
fn any_configuration(folder: &Path) -> Result<Option<Figment>> {
    if !folder.is_dir() {
        return Ok(None);
    }
    let mut files = folders(folder)?.into_iter().map(|node| node.join("meridian.toml"));
    Ok(files.find(|file| file.is_file()).map(|file| Figment::from(Toml::file_exact(file))))
}
