#!/bin/sh
# Generates the manifests in deploy/kubernetes from the Helm chart. An argument names another
# output directory, and further ones are options for Helm, such as -f values.yaml. The
# kustomization.yaml files aren't generated.
set -eu

here=$(dirname "$0")
output=${1:-$here/../kubernetes}
[ $# -eq 0 ] || shift

# Renders the chart with the given options. Removes the annotations that only Helm reads.
render() {
    rendered=$(helm template "$here/meridian" --namespace=meridian --kube-version=1.31.0 \
        --set=passphraseSecret=meridian-passphrase "$@")
    printf '%s\n' "$rendered" | awk '
        /^# Source: / || /^$/ || /^    helm\.sh\// { next }
        /^  annotations:$/ { heading = $0; next }
        heading && /^    / { print heading }
        { heading = ""; print }'
}

# Writes a header and the output of a command to a file, unless the command fails.
generate() {
    file=$output/$1
    shift
    body=$("$@")
    mkdir -p "$(dirname "$file")"
    {
        echo "# Generated from deploy/helm/meridian by deploy/helm/generate-manifests.sh."
        echo "# docs/operation/kubernetes.md explains how to use and adapt these manifests."
        printf '%s\n' "$body"
    } >"$file"
}

# Lists one Region, so that the file works without kustomize, which adds the other one.
cluster() {
    cat <<END
apiVersion: v1
kind: Namespace
metadata:
  name: meridian
  labels:
    pod-security.kubernetes.io/enforce: restricted
    pod-security.kubernetes.io/warn: restricted
END
    render "$@" --set='regions={us-east-1}' --set=gateway.enabled=false
}

generate cluster.yaml cluster "$@"
generate gateway.yaml render "$@" -s templates/gateway.yaml
generate us-east-1/region.yaml render "$@" --set=region=us-east-1
generate witness/witness.yaml render "$@" --set=region=witness,failover=witness
