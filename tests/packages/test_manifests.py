"""deploy/kubernetes with a real API server. test_helm.py runs the pods, which are the same.

With UPDATE_DOCS=1, the first test generates the manifests from the chart again.
"""

import json
import os
import pathlib
import re
import shutil
from collections.abc import Iterator

import pytest
import yaml

from control_plane import ControlPlane, Json
from helm import BACKUP, CHART, Helm, template
from pods import create_passphrase, run_job, secrets
from support import EU, ROOT, US, require, run

MANIFESTS = ROOT / "deploy/kubernetes"
BUCKET = {"endpoint": "https://s3.test", "name": "kms", "credentialsSecret": "bucket"}
APPLY = ["apply", "--validate=strict", "--warnings-as-errors"]


@pytest.fixture(scope="module")
def plane(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ControlPlane]:
    plane = ControlPlane(tmp_path_factory.mktemp("plane"))
    with plane.running():
        plane.kubectl(
            *APPLY, "-f", MANIFESTS / "cluster.yaml", "-f", MANIFESTS / US / "region.yaml"
        )
        plane.kubectl("delete", "--namespace=meridian", "job/meridian-init")
        plane.kubectl(*APPLY, "--kustomize", MANIFESTS)
        plane.kubectl("delete", "--namespace=meridian", "job/meridian-init")
        plane.kubectl(*APPLY, "--kustomize", with_witness(plane.folder / "manifests"))
        yield plane


def with_witness(copy: pathlib.Path) -> pathlib.Path:
    """Copies the manifests, and turns on automatic failover as the manual says."""
    file = shutil.copytree(MANIFESTS, copy) / "kustomization.yaml"
    file.write_text(file.read_text().replace("# components:", "components:"))
    return copy


def test_the_manifests_are_generated_from_the_chart(tmp_path: pathlib.Path) -> None:
    require("helm")
    script = ROOT / "deploy/helm/generate-manifests.sh"
    if "UPDATE_DOCS" in os.environ:
        run(script)
    run(script, tmp_path)
    files = [file.relative_to(tmp_path) for file in tmp_path.rglob("*.yaml")]
    assert len(files) == 4
    for file in files:
        assert (MANIFESTS / file).read_text() == (tmp_path / file).read_text(), (
            f"{file} is outdated: run this test with UPDATE_DOCS=1"
        )


def by_name(objects: list[Json]) -> dict[tuple[str, str], Json]:
    """Leaves out the Namespace, and the annotations and labels that aren't in a pod template."""
    return {
        (it["kind"], it["metadata"]["name"]): it | {"metadata": it["metadata"]["namespace"]}
        for it in objects
        if it["kind"] != "Namespace"
    }


@pytest.mark.parametrize(
    "values",
    [{}, {"backup": BACKUP}, {"backup": {"bucket": BUCKET}}],
    ids=["default", "with a claim", "with a bucket"],
)
def test_kustomize_and_helm_create_the_same_objects(tmp_path: pathlib.Path, values: Json) -> None:
    require("kubectl", "helm")
    manifests, file = with_witness(tmp_path / "manifests"), tmp_path / "values.yaml"
    file.write_text(json.dumps(values))
    run(ROOT / "deploy/helm/generate-manifests.sh", manifests, "-f", file)
    rendered = run("kubectl", "kustomize", manifests)
    releases = [
        template(f"failover=witness,region={it}", f"--values={file}")
        for it in ("", US, EU, "witness")
    ]
    objects = [it for release in releases for it in release]
    kustomized = by_name(list(yaml.safe_load_all(rendered)))
    # kustomize adds an immutable label, which the chart keeps only where it already exists.
    (claim,) = kustomized["StatefulSet", f"meridian-{EU}"]["spec"]["volumeClaimTemplates"]
    del claim["metadata"]["labels"]
    assert kustomized == by_name(objects)
    assert len(by_name(objects)) == len(objects), "two releases have the same object"


def test_the_immutable_fields_are_those_of_existing_installations(plane: ControlPlane) -> None:
    for name, size in ((US, "20Gi"), (EU, "20Gi"), ("witness", "2Gi")):
        spec = plane.get("statefulset", f"meridian-{name}")["spec"]
        labels = {"app.kubernetes.io/name": "meridian", "app.kubernetes.io/instance": name}
        assert spec["selector"] == {"matchLabels": labels}
        assert (spec["serviceName"], spec["podManagementPolicy"]) == ("meridian-nodes", "Parallel")
        (claim,) = spec["volumeClaimTemplates"]
        assert claim["metadata"]["name"] == "data"
        added = {"app.kubernetes.io/instance": EU} if name == EU else None
        assert claim["metadata"].get("labels") == added
        assert claim["spec"] == {
            "accessModes": ["ReadWriteOnce"],
            "resources": {"requests": {"storage": size}},
            "volumeMode": "Filesystem",
        }
    selector = plane.get("deployment/meridian-gateway")["spec"]["selector"]
    assert selector == {"matchLabels": {"app.kubernetes.io/name": "meridian-gateway"}}


def test_the_witness_does_not_change_the_job_that_renews_certificates(plane, tmp_path):
    file = with_witness(tmp_path / "manifests") / "cluster.yaml"
    job = "kind: Job\nmetadata:\n  name: meridian-"
    file.write_text(file.read_text().replace(f"{job}init", f"{job}renew"))
    rendered = plane.kubectl("kustomize", file.parent)
    assert "name: meridian-renew" in rendered
    assert "--failover" not in rendered


@pytest.fixture(scope="module")
def initialized(plane: ControlPlane, image: str) -> ControlPlane:
    create_passphrase(plane)
    done = run_job(plane, image)
    assert done.returncode == 0, done.stderr
    return plane


def test_selectors_and_versions_match(plane: ControlPlane, unpacked: pathlib.Path) -> None:
    plane.kubectl(*APPLY, "--dry-run=server", "-f", MANIFESTS / "kms-plugin/pod.yaml")
    for region in (US, EU):
        name = f"meridian-{region}"
        spec = plane.get("statefulset", name)["spec"]
        assert spec["updateStrategy"] == {"type": "OnDelete"}
        pod = spec["template"]
        labels = pod["metadata"]["labels"]
        assert region in labels.values()
        assert plane.get("service", name)["spec"]["selector"] == labels
        assert plane.get("pdb", name)["spec"]["selector"]["matchLabels"] == labels
        assert pod["spec"]["topologySpreadConstraints"][0]["labelSelector"]["matchLabels"] == labels
        assert plane.get("service/meridian-nodes")["spec"]["selector"].items() < labels.items()
        assert (
            plane.get("networkpolicy/meridian")["spec"]["podSelector"]["matchLabels"].items()
            < labels.items()
        )
    labels = plane.get("statefulset/meridian-witness")["spec"]["template"]["metadata"]["labels"]
    assert plane.get("service/meridian-nodes")["spec"]["selector"].items() < labels.items()
    policy = plane.get("networkpolicy/meridian")["spec"]
    assert policy["podSelector"]["matchLabels"].items() < labels.items()
    labels = plane.get("deployment/meridian-gateway")["spec"]["template"]["metadata"]["labels"]
    for service in ("meridian", "meridian-gateways"):
        assert plane.get("service", service)["spec"]["selector"] == labels
    text = "".join(file.read_text() for file in MANIFESTS.rglob("*.yaml"))
    version = run(unpacked / "bin/meridian", "--version").split()[1]
    assert set(re.findall(r"(?:image: meridian:|newTag: )([\d.]+)", text)) == {version}
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    assert chart["version"] == chart["appVersion"] == version


def test_the_job_never_replaces_root_keys(initialized: ControlPlane, image: str) -> None:
    plane = initialized
    before = secrets(plane)
    assert run_job(plane, image).returncode == 0
    assert "no Secrets were changed" in run_job(plane, image, "deployment", "init").stderr
    copy = plane.kubectl("get", "--namespace=meridian", "secret/meridian-ca", "--output=yaml")
    plane.kubectl("delete", "--filename=-", text=copy)
    assert "restore it from your copy" in run_job(plane, image).stderr
    plane.kubectl("create", "--filename=-", text=copy)
    assert secrets(plane) == before

    renewal = ["deployment", "renew-certificates", "--directory=/deployment"]
    renewal.append("--passphrase-file=/seal/passphrase")
    assert run_job(plane, image, *renewal).returncode == 0
    changed = secrets(plane)[f"meridian-{US}"].items() - before[f"meridian-{US}"].items()
    assert {re.split(r"__|\.", name)[1] for name, _ in changed} == {"api", "node", "region"}


def test_helm_takes_over_an_installation(initialized: ControlPlane, image: str) -> None:
    """Comes last, because the hooks remove the job's service account."""
    plane = initialized
    before = secrets(plane), plane.get(f"sts/meridian-{EU}")["metadata"]["uid"]
    plane.namespaced("delete", "job/meridian-init")
    helm = Helm(plane, image, {"failover": "witness", "backup": None})
    flags = ["--take-ownership"]
    if not run("helm", "version", "--short").startswith("v3."):
        flags.append("--server-side=false")
    for release in ("meridian", EU):
        helm.apply(release, flags=flags)
    helm.apply(EU, "image.tag=next")
    assert (secrets(plane), plane.get(f"sts/meridian-{EU}")["metadata"]["uid"]) == before
