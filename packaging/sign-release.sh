#!/bin/sh
# Signs SHA256SUMS in a release's directory, and adds SHA256SUMS.sig and cosign.pub to it.
#
# KEY has any form that cosign accepts: a file, env://NAME or awskms:///alias/NAME. cosign asks for
# the password unless COSIGN_PASSWORD is set. Nothing goes to Sigstore's public log.
#
# This isn't a Cargo task, because Cargo passes its environment to every dependency's build script.
# Never build anything here, or run anything from the release.
set -eu

if [ $# -ne 2 ]; then
    echo "usage: $0 KEY DIRECTORY" >&2
    exit 2
fi
key=$1
release=$2
scratch=$(mktemp -d)
trap 'rm -r "$scratch"' EXIT

cosign sign-blob --key "$key" --use-signing-config=false --tlog-upload=false --yes \
    --bundle "$scratch/bundle.json" "$release/SHA256SUMS"
cosign public-key --key "$key" >"$scratch/cosign.pub"

# Publish a plain signature, because some versions of cosign trust a key inside a bundle instead of
# the user's (GHSA-fx35-mq7g-6g98). -I keeps Python from importing files in the current directory.
python3 -I -c '
import base64, json, sys
signature = json.load(sys.stdin).get("messageSignature") or sys.exit("signing needs cosign 3")
sys.stdout.buffer.write(base64.b64decode(signature["signature"]))
' <"$scratch/bundle.json" >"$scratch/SHA256SUMS.sig"

# The release gets the signature only if it passes the check that the manual gives to users.
openssl dgst -sha256 -verify "$scratch/cosign.pub" -signature "$scratch/SHA256SUMS.sig" \
    "$release/SHA256SUMS"
mv "$scratch/cosign.pub" "$scratch/SHA256SUMS.sig" "$release/"
