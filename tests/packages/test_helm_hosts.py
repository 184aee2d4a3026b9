"""The chart inside another chart, and on an API server that looks like OpenShift's."""

import contextlib
import json
import shutil
from collections.abc import Iterator

import pytest

from control_plane import ControlPlane, Json
from helm import BACKUP, CHART, SEALED, Helm, Refused
from pods import ASSIGNED_USER, client_of, pod_network, secrets, start_gateway, start_regions
from processes import wait_until
from support import EU, US, encrypt_here_decrypt_there, run


@pytest.fixture(scope="module")
def plane(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ControlPlane]:
    plane = ControlPlane(tmp_path_factory.mktemp("plane"))
    with plane.running(), plane.controlling("statefulset"):
        yield plane


def test_a_parent_chart_installs_everything_in_one_release(plane: ControlPlane, image: str) -> None:
    helm = Helm(plane.with_new_namespace("parent"), image, {})
    parent = helm.plane.folder / "parent"
    shutil.copytree(CHART, parent / "charts/meridian")
    common = SEALED | {"enabled": True, "backup": BACKUP | {"existingClaim": "of-parent"}}
    common["nodes"] = {"serviceAccount": {"create": True}}
    values = {"shared": common, US: common | {"region": US}, EU: common | {"region": EU}}
    dependency = {"name": "meridian", "version": "*"}
    aliases = [dependency | {"alias": it, "condition": f"{it}.enabled"} for it in values]
    chart = {"apiVersion": "v2", "name": "meridian", "version": "1.0.0", "dependencies": aliases}
    (parent / "Chart.yaml").write_text(json.dumps(chart))
    (parent / "values.yaml").write_text(json.dumps(values | {"global": {"team": "shop"}}))
    (parent / "templates").mkdir()
    (parent / "templates/_own.tpl").write_text('{{ define "meridian.image" }}shop{{ end }}')
    claim = helm.plane.get("pvc/backups") | {"metadata": {"name": "of-parent"}, "status": {}}
    (parent / "templates/claim.yaml").write_text(json.dumps(claim))

    helm.run("install", "shop", parent)
    before = secrets(helm.plane)
    helm.run("upgrade", "shop", parent)
    assert secrets(helm.plane) == before
    for name in (f"sts/meridian-{US}", f"sts/meridian-{EU}", "deployment/meridian-gateway"):
        (main,) = helm.plane.get(name)["spec"]["template"]["spec"]["containers"]
        assert main["image"].startswith("meridian:")
    with pytest.raises(Refused, match=f'installed with region="{EU}"'):
        helm.run("upgrade", "shop", parent, f"--set={EU}.region={US}")


@contextlib.contextmanager
def openshift_api(plane: ControlPlane) -> Iterator[None]:
    """Adds the API group by which the chart recognizes OpenShift. Nothing enforces its rules."""
    group, plural = "security.openshift.io", "securitycontextconstraints"
    schema = {"openAPIV3Schema": {"type": "object"}}
    definition = {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural}.{group}"},
        "spec": {
            "group": group,
            "scope": "Cluster",
            "names": {"plural": plural, "kind": "SecurityContextConstraints"},
            "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
        },
    }
    plane.kubectl("create", "--filename=-", text=json.dumps(definition))
    try:
        wait_until(lambda: group in plane.kubectl("api-versions"), group)
        yield
    finally:
        plane.kubectl("delete", "--filename=-", text=json.dumps(definition))


def test_pods_work_as_the_user_that_openshift_assigns(plane: ControlPlane, image: str) -> None:
    helm = Helm(plane.with_new_namespace("assigned"), image, {"nodesPerRegion": 1})
    with openshift_api(plane):
        for release in ("meridian", US, EU):
            helm.apply(release)
    with pod_network() as network, contextlib.ExitStack() as stack:
        nodes = start_regions(stack, helm.plane, image, network, US, EU)
        gateway = start_gateway(stack, helm.plane, image, network)
        for pod in (*nodes, gateway):
            assert run("docker", "inspect", "--format={{.Config.User}}", pod.name) == ASSIGNED_USER
        encrypt_here_decrypt_there(*(client_of(helm.plane, gateway, it) for it in (US, EU)))
        nodes[0].await_success("/meridian", "status")


def test_running_nodes_keep_the_user_that_owns_their_files(plane: ControlPlane, image: str) -> None:
    helm = Helm(plane.with_new_namespace("exempted"), image, {"regions": [US]})

    def nodes() -> Json:
        return helm.plane.get(f"sts/meridian-{US}")

    for release in ("meridian", US):
        helm.apply(release, "podSecurityContext.runAsUser=65532")
    wait_until(lambda: nodes()["status"]["replicas"], "the pods")
    with openshift_api(plane):
        helm.apply(US)
    assert nodes()["spec"]["template"]["spec"]["securityContext"]["runAsUser"] == 65532
