#!/usr/bin/env bash
# Passes compiler output from one clone to the next on the same machine, so that Cargo only builds
# what has changed. Test results, tools and the Python environment are never kept.
#
# Cargo recognizes changes by modification times, which a clone doesn't preserve. The cache
# therefore has a copy of the sources, and each identical file gets its former time back.
set -euo pipefail
cd "$(dirname "$0")/.."

cache=${XDG_CACHE_HOME:-$HOME/.cache}/meridian/build
# Cargo notices changes of dependencies, profiles and lint levels. But Clippy remembers its settings
# by their absolute path, so it would miss a change in another clone.
mapfile -t settings < <(git ls-files .cargo '*clippy.toml')
inputs=$({ rustc -vV && grep ^rust-version Cargo.toml && cat "${settings[@]}"; } | sha256sum)
kept=$cache/${inputs:0:16}
host=$(rustc --print host-tuple)
# Code that uses these variables contains the path of its clone, so each clone must compile it.
path_variables='CARGO_(MANIFEST_|BIN_EXE_|TARGET_TMPDIR)'

restore() {
    [[ -d $kept && ! -e target ]] || return 0
    echo "continuing from the build in $kept"
    git ls-files -z | while IFS= read -r -d '' file; do
        if cmp --silent "$file" "$kept/sources/$file"; then
            touch --reference="$kept/sources/$file" "$file"
        else
            touch --no-create --no-dereference "$file"
        fi
    done
    if cp -a "$kept/target" target; then
        find target -path '*/.fingerprint/*' -type f -exec touch -a --date=@0 {} +
    else
        rm -r target
    fi
    sync --file-system . # otherwise the first tests share the disk with this copy
}

# Removes the restored units that this clone hasn't used, such as those of replaced dependencies.
# Cargo reads the fingerprint of each unit that it uses, which changes the file's access time. On a
# file system without access times this removes too much, which only slows down the next build.
remove_unused() {
    local unit
    for unit in target/{.,hsm-agent}/{.,"$host"}/debug/.fingerprint/*; do
        [[ -d $unit && -z $(find "$unit" -type f -newerat @0 -print -quit) ]] || continue
        rm -rf "$unit" "${unit%/.fingerprint/*}"/{deps,build,examples}/*-"${unit##*-}"*
    done
}

save() {
    remove_unused
    rm -rf "$cache"
    mkdir -p "$cache"
    local copy
    copy=$(mktemp -d -p "$cache")
    mkdir "$copy/sources" "$copy/target"
    git grep -z --files-without-match -E "$path_variables" |
        xargs -0 cp -a --parents --target-directory="$copy/sources"
    cp -a target/CACHEDIR.TAG target/debug target/hsm-agent "target/$host" "$copy/target"
    mv -T "$copy" "$kept"
}

case ${1-} in
    restore) restore ;;
    save) save ;;
    *) echo "usage: $0 restore|save" >&2 && exit 2 ;;
esac
