#!/bin/sh
# Cargo for maturin, which has no option for an existing binary. Instead of a second build, it
# reports the binary that all other packages contain.
set -eu
if [ "$1" = rustc ]; then
    printf '%s\n' "$PREBUILT_MESSAGE"
else
    CARGO=$REAL_CARGO exec "$REAL_CARGO" "$@"
fi
