#!/bin/sh
# Moves a docker-compose cluster from the project `deploy` to the project `meridian`, with all its
# data. Other projects may be called `deploy` too, so this removes only what must be Meridian's.
set -eu

image=${MERIDIAN_IMAGE:-meridian:dev}
from=${1:-deploy}
to=${2:-meridian}
# Another project may use volumes with these names, so they are copied but not removed.
common="ca admin backups gateway-data"
own=
for region in us-east-1 us-west-2 eu-west-1; do
    for node in 1 2 3; do
        own="$own $region-node-$node-config $region-node-$node-data"
    done
done

fail() {
    echo "$*" >&2
    exit 1
}

exists() {
    docker volume inspect "$1" >/dev/null 2>&1
}

# The image has no shell, so the data goes through two containers that never start.
copy() {
    docker volume create --label "com.docker.compose.project=$to" \
        --label "com.docker.compose.volume=$1" "${to}_$1" >/dev/null
    source=$(docker create --volume "${from}_$1:/volume:ro" "$image")
    target=$(docker create --volume "${to}_$1:/volume" "$image")
    # Not a pipe, because that would hide a failure of the first command.
    docker cp "$source:/volume" - >"$archive"
    docker cp - "$target:/" <"$archive"
    docker rm "$source" "$target" >/dev/null
}

docker image inspect "$image" >/dev/null
for volume in $own; do
    exists "${from}_$volume" || fail "There is no volume ${from}_$volume, so there is no cluster to move."
done
for volume in $common $own; do
    if exists "${to}_$volume"; then
        fail "The volume ${to}_$volume exists. If you don't need the cluster in the project $to," \
            "remove it with \`docker compose down -v\`, and run this script again."
    fi
done

containers=
for container in $(docker ps --all --quiet --filter "label=com.docker.compose.project=$from"); do
    if [ "$(docker inspect --format '{{.Path}}' "$container")" = /meridian ]; then
        containers="$containers $container"
    fi
done
if [ -n "$containers" ]; then
    # shellcheck disable=SC2086
    docker stop $containers >/dev/null
    # shellcheck disable=SC2086
    docker rm $containers >/dev/null
fi

archive=$(mktemp)
trap 'rm -f "$archive"' EXIT
for volume in $common $own; do
    if exists "${from}_$volume"; then copy "$volume"; fi
done
for volume in $own; do
    docker volume rm "${from}_$volume" >/dev/null
done

echo "The cluster has moved. Start it with \`docker compose up -d\`."
echo "Unless another project uses them, remove these volumes with \`docker volume rm\`:"
for volume in $common; do
    if exists "${from}_$volume"; then echo "  ${from}_$volume"; fi
done
