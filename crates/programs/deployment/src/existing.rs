//! What `deployment init` must know before it adds files to a folder that has nodes already.
//!
//! Always true: no second authority, root key or home of identities is created beside those that
//! the existing nodes use.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use figment::Figment;
use figment::providers::Format;
use meridian_model::Region;
use serde::Deserialize;

use crate::error::{DeploymentError, Result};
use crate::folder::folders;
use crate::members::{CONFIGURATION, Members};
use crate::toml_file::Toml;

/// The settings that say which nodes a Region has.
#[derive(Deserialize)]
struct Listing {
    node: Node,
    members: Vec<Member>,
}

#[derive(Deserialize)]
struct Node {
    id: u64,
}

#[derive(Deserialize)]
struct Member {
    id: u64,
    address: String,
}

/// Checks the folder of a deployment for a run with these Regions, of which the first one is the
/// home of identities.
pub(crate) fn check(directory: &Path, regions: &[Region]) -> Result<()> {
    let authority = directory.join("ca");
    let (mut home, mut has_new_region) = (None, false);
    for region in regions {
        let Some(node) = node_folders(directory, region)?.into_iter().next() else {
            has_new_region = true;
            continue;
        };
        let originals =
            [authority.join("ca.pem"), authority.join(region.as_str()).join("root.key")];
        if let Some(missing) = originals.into_iter().find(|file| !file.exists()) {
            return Err(DeploymentError::OriginalMissing { region: region.clone(), missing });
        }
        let configuration = Figment::from(Toml::file_exact(node.join(CONFIGURATION)));
        home = home.or(configuration.extract_inner::<Region>("node.identity_home_region").ok());
    }
    if let Some(existing) = unlisted_cluster(directory, regions)? {
        return Err(DeploymentError::SecondCluster(existing));
    }
    match home {
        // A home that is not among the Regions was lost, and another one has taken over.
        Some(home) if has_new_region && regions.iter().skip(1).any(|it| *it == home) => {
            Err(DeploymentError::HomeNotFirst(home))
        }
        Some(_) | None => Ok(()),
    }
}

/// Returns a Region that has nodes, unless one of `regions` has. The new Regions would be linked
/// with none of the existing ones, and have an identity home of their own.
fn unlisted_cluster(directory: &Path, regions: &[Region]) -> Result<Option<Region>> {
    let existing = regions_with_nodes(directory)?;
    let is_linked = existing.iter().any(|region| regions.contains(region));
    Ok(existing.into_iter().next().filter(|_| !is_linked))
}

/// Returns the Regions that have a node's configuration.
pub(crate) fn regions_with_nodes(directory: &Path) -> Result<Vec<Region>> {
    let folders = if directory.is_dir() { folders(directory)? } else { Vec::new() };
    let mut existing = Vec::new();
    for region in
        folders.iter().filter_map(|folder| folder.file_name()?.to_str()?.parse::<Region>().ok())
    {
        if !node_folders(directory, &region)?.is_empty() {
            existing.push(region);
        }
    }
    Ok(existing)
}

/// Returns the folders of a Region that have a node's configuration.
pub(crate) fn node_folders(directory: &Path, region: &Region) -> Result<Vec<PathBuf>> {
    let folder = directory.join(region.as_str());
    let mut nodes = if folder.is_dir() { folders(&folder)? } else { Vec::new() };
    nodes.retain(|node| node.join(CONFIGURATION).is_file());
    Ok(nodes)
}

/// Returns the current nodes of a Region; `None` if the Region has no files yet.
pub(crate) fn members(directory: &Path, region: &Region) -> Result<Option<Members>> {
    let mut lists = BTreeMap::new();
    for folder in node_folders(directory, region)? {
        let file = folder.join(CONFIGURATION);
        let Listing { node, members } = Figment::from(Toml::file_exact(&file))
            .extract()
            .map_err(|error| DeploymentError::invalid_configuration(&file, &error))?;
        lists.insert(node.id, members.into_iter().map(|one| (one.id, one.address)).collect());
    }
    if lists.is_empty() {
        return Ok(None);
    }
    let unknown = || DeploymentError::UnknownMembers(directory.join(region.as_str()));
    agreed_list(&lists).cloned().map(Some).ok_or_else(unknown)
}

/// Returns the only list on which all nodes in it agree, given the list of each node.
///
/// A removed node keeps its folder and its old list, and a node that has never joined has a list
/// too. Both lists name nodes that have another one.
fn agreed_list(lists: &BTreeMap<u64, Members>) -> Option<&Members> {
    let is_agreed =
        |list: &&Members| list.keys().all(|node| lists.get(node).is_none_or(|own| own == *list));
    let mut agreed = lists.values().filter(is_agreed);
    let first = agreed.next()?;
    agreed.all(|other| other == first).then_some(first)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn agreed(lists: &[(u64, &[u64])]) -> Option<Vec<u64>> {
        let list = |nodes: &[u64]| nodes.iter().map(|node| (*node, format!("n{node}:1"))).collect();
        let lists = lists.iter().map(|(node, nodes)| (*node, list(nodes))).collect();
        agreed_list(&lists).map(|list| list.keys().copied().collect())
    }

    #[test]
    fn only_the_list_of_the_current_nodes_counts() {
        let removed = agreed(&[(1, &[1, 2, 3]), (2, &[2, 3]), (3, &[2, 3])]);
        let never_joined = agreed(&[(2, &[2, 3]), (3, &[2, 3]), (4, &[2, 3, 4])]);
        let without_folder = agreed(&[(2, &[2, 3])]);
        for list in [removed, never_joined, without_folder] {
            assert_eq!(list, Some(vec![2, 3]));
        }
        let half_updated = agreed(&[(1, &[1, 2]), (2, &[1, 2, 3]), (3, &[1, 2, 3])]);
        let two_groups = agreed(&[(1, &[1]), (2, &[2])]);
        assert_eq!((half_updated, two_groups), (None, None));
    }
}
