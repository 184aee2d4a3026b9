//! Files that take minutes to build and never change, kept outside the clone: released binaries and
//! compiled tools.
//!
//! Always true: a file in the cache is complete, because it gets there by renaming.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::workspace;

/// Returns the folder of the cache.
pub(crate) fn folder() -> PathBuf {
    folder_of(std::env::var_os("XDG_CACHE_HOME"), std::env::var_os("HOME"))
        .unwrap_or_else(|| workspace::target().join("cache"))
}

fn folder_of(cache_home: Option<OsString>, home: Option<OsString>) -> Option<PathBuf> {
    let absolute = |path: Option<OsString>| path.map(PathBuf::from).filter(|it| it.is_absolute());
    let all = absolute(cache_home).or_else(|| Some(absolute(home)?.join(".cache")))?;
    Some(all.join("meridian"))
}

/// Returns the path of the file `name`. If it is missing, `build` gets an empty folder, and returns
/// the file that it has built there.
pub(crate) fn file(name: &str, build: impl FnOnce(&Path) -> Result<PathBuf>) -> Result<PathBuf> {
    file_in(&folder(), name, build)
}

fn file_in(
    cache: &Path,
    name: &str,
    build: impl FnOnce(&Path) -> Result<PathBuf>,
) -> Result<PathBuf> {
    let file = cache.join(name);
    if file.exists() {
        return Ok(file);
    }
    let _lock = workspace::lock(&cache.join(format!("{name}.lock")))?;
    if file.exists() {
        return Ok(file); // built by the former holder of the lock
    }
    println!("building {} (once)", file.display());
    let scratch = cache.join(format!("{name}.building"));
    workspace::make_empty(&scratch)?;
    let kept = build(&scratch).and_then(|built| Ok(fs::rename(built, &file)?));
    fs::remove_dir_all(&scratch).with_context(|| format!("cannot remove {}", scratch.display()))?;
    kept.map(|()| file)
}

#[cfg(test)]
mod tests {
    use anyhow::bail;

    use super::*;

    #[test]
    fn the_folder_follows_the_variables() {
        let of = |cache: &str, home: &str| folder_of(Some(cache.into()), Some(home.into()));
        assert_eq!(of("/cache", "/home"), Some("/cache/meridian".into()));
        assert_eq!(of("", "/home"), Some("/home/.cache/meridian".into()));
        assert_eq!(of("relative", ""), None);
    }

    #[test]
    fn only_a_complete_file_is_kept() {
        let cache = tempfile::tempdir().unwrap();
        let build = |scratch: &Path| {
            fs::write(scratch.join("built"), "content")?;
            Ok(scratch.join("built"))
        };
        let failing = |scratch: &Path| build(scratch).and_then(|_| bail!("interrupted"));
        assert!(file_in(cache.path(), "tool", failing).is_err());
        assert!(!cache.path().join("tool").exists());

        let file = file_in(cache.path(), "tool", build).unwrap();
        assert_eq!(fs::read_to_string(&file).unwrap(), "content");
        assert_eq!(file_in(cache.path(), "tool", |_| bail!("built again")).unwrap(), file);
    }
}
