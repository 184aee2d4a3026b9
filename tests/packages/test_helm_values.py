"""What the chart's values do to its pods and network policies. Needs only `helm template`."""

import json
import pathlib
from collections.abc import Callable

import pytest
import yaml

from control_plane import Json
from helm import OPENSHIFT, RECOVERY_KEY, Refused, template
from support import ROOT, US, require, run

RELEASES = ["region=", f"region={US},restore.recoveryKeySecret=key", "region=witness"]
SECTIONS = {
    "meridian-init": "init",
    "meridian-renew": "init",
    "meridian-gateway": "gateway",
    f"meridian-{US}": "nodes",
    f"restore-{US}": "nodes",
    "meridian-witness": "witness",
}
ZONE = "topology.kubernetes.io/zone"
WEBHOOKS = "MERIDIAN_NOTIFICATIONS__ALLOWED_URLS"
AUDIT = "MERIDIAN_AUDIT__S3"
POD_IDENTITY = {("169.254.170.23/32", 80), ("fd00:ec2::23/128", 80)}
INSTANCE_ROLE = {("169.254.169.254/32", 80), ("fd00:ec2::254/128", 80)}
BUCKET = {"endpoint": "https://s3.eu-west-1.amazonaws.com", "name": "kms"}
WITH_CAS = {
    "extraVolumes": [{"name": "cas", "configMap": {"name": "cas"}}],
    "extraVolumeMounts": [{"name": "cas", "mountPath": "/etc/ssl/certs"}],
}

Render = Callable[..., list[Json]]


@pytest.fixture
def render(tmp_path: pathlib.Path) -> Render:
    """By default, returns the objects of every kind of release."""

    def objects(values: Json, *flags: str, releases: list[str] = RELEASES) -> list[Json]:
        file = tmp_path / "values.yaml"
        file.write_text(json.dumps({"failover": "witness"} | values))
        renewing = [it + ",init.renewCertificates=true" * (it == "region=") for it in releases]
        return [it for release in renewing for it in template(release, f"--values={file}", *flags)]

    return objects


def of_kind(objects: list[Json], *kinds: str) -> dict[str, Json]:
    return {it["metadata"]["name"]: it for it in objects if it["kind"] in kinds}


def pods(objects: list[Json]) -> dict[str, Json]:
    owners = of_kind(objects, "Job", "Deployment", "StatefulSet")
    assert owners.keys() == SECTIONS.keys()
    return {name: it["spec"]["template"] for name, it in owners.items()}


def test_every_pod_gets_the_values_of_its_section(render: Render) -> None:
    def values_of(section: str) -> Json:
        # Without quotes, YAML would take these for other types, comments or more fields.
        texts = {"on": "true", "123": "0x10", "text": f"{section}: #1\n\n---\n{{a}} 'b' \"c\""}
        return {
            "serviceAccount": {"create": True, "annotations": texts},
            "podLabels": {"on": "1e3", "section": section},
            "podAnnotations": texts,
            "extraVolumes": [{"name": "no", "configMap": {"name": section}}],
            "extraVolumeMounts": [{"name": "no", "mountPath": f"/{section}: #1"}],
        }

    values = {section: values_of(section) for section in SECTIONS.values()}
    objects = render(values | {"backup": {"recoveryKey": RECOVERY_KEY}})
    accounts = of_kind(objects, "ServiceAccount")
    assert len(accounts) == sum(it["kind"] == "ServiceAccount" for it in objects)
    for name, pod in pods(objects).items():
        section, spec, metadata = SECTIONS[name], pod["spec"], pod["metadata"]
        given = values[section]
        assert given["podLabels"].items() <= metadata["labels"].items()
        assert given["podAnnotations"].items() <= metadata["annotations"].items()
        assert ("meridian-recovery-key" in metadata["annotations"]) == (section == "nodes")
        assert given["extraVolumes"][0] in spec["volumes"]
        assert given["extraVolumeMounts"][0] in spec["containers"][0]["volumeMounts"]
        annotations = accounts[spec["serviceAccountName"]]["metadata"]["annotations"]
        assert given["serviceAccount"]["annotations"].items() <= annotations.items()
        assert spec["automountServiceAccountToken"] == (section == "init")
    for name, owner in of_kind(objects, "Deployment", "StatefulSet").items():
        assert "section" not in owner["spec"]["selector"]["matchLabels"], f"{name} can't upgrade"


def test_existing_accounts_are_used_but_not_created(render: Render) -> None:
    values = {it: {"serviceAccount": {"create": False, "name": it}} for it in SECTIONS.values()}
    objects = render(values)
    assert not of_kind(objects, "ServiceAccount")
    assert {
        name: it["spec"]["serviceAccountName"] for name, it in pods(objects).items()
    } == SECTIONS
    (subject,) = of_kind(objects, "RoleBinding")["meridian-init"]["subjects"]
    assert subject["name"] == "init"


def test_the_plain_manifests_keep_annotations(tmp_path: pathlib.Path) -> None:
    require("helm")
    values = "nodes.serviceAccount.create=true,nodes.serviceAccount.annotations.role=kms"
    run(ROOT / "deploy/helm/generate-manifests.sh", tmp_path, f"--set={values}")
    objects = [it for it in yaml.safe_load_all((tmp_path / "cluster.yaml").read_text()) if it]
    account = of_kind(objects, "ServiceAccount")["meridian-nodes"]
    assert account["metadata"]["annotations"] == {"role": "kms"}


def test_the_defaults_do_not_depend_on_the_values_file(render: Render) -> None:
    """`helm upgrade --reuse-values` has none of these if an older chart installed the release."""
    names = ["serviceAccount", "podLabels", "podAnnotations", "extraVolumes", "extraVolumeMounts"]
    missing = [f"{section}.{name}" for section in set(SECTIONS.values()) for name in names]
    missing += ["podSecurityContext", "networkPolicy.webhooks"]
    missing += [f"{it}.topologySpreadConstraints" for it in ("nodes", "gateway")]
    assert render({}, *(f"--set={it}=null" for it in missing)) == render({})


@pytest.mark.parametrize(
    ("values", "flags", "ids"),
    [
        ({}, [], {"runAsUser": 65532, "runAsGroup": 65532, "fsGroup": 65532}),
        ({}, [OPENSHIFT], {}),
        ({"runAsUser": 1000680000}, [OPENSHIFT], {"runAsUser": 1000680000}),
        ({"runAsGroup": 0}, [], {"runAsUser": 65532, "runAsGroup": 0, "fsGroup": 65532}),
    ],
)
def test_security_contexts(render: Render, values: Json, flags: list[str], ids: Json) -> None:
    """Without IDs, this is what OpenShift's constraint restricted-v2 requires."""
    restricted = {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}}
    for pod in pods(render({"podSecurityContext": values}, *flags)).values():
        spec = pod["spec"]
        spec["securityContext"].pop("fsGroupChangePolicy", None)
        assert spec["securityContext"] == restricted | ids
        for container in spec["containers"] + spec.get("initContainers", []):
            assert container["securityContext"] == {
                "allowPrivilegeEscalation": False,
                "readOnlyRootFilesystem": True,
                "capabilities": {"drop": ["ALL"]},
            }
        # Root owns a Secret's files, so any other user reads them through the pod's fsGroup.
        assert {it["secret"]["defaultMode"] for it in spec["volumes"] if "secret" in it} == {0o440}


def test_pods_prefer_different_zones_without_needing_any(render: Render) -> None:
    own = {"affinity": {"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": []}}}
    found = pods(render({"nodes": own, "gateway": own}))
    for pod in (found[f"meridian-{US}"], found["meridian-gateway"]):
        selector = {"matchLabels": pod["metadata"]["labels"]}
        term = {"weight": 100, "podAffinityTerm": {"topologyKey": ZONE, "labelSelector": selector}}
        apart = {"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [term]}}
        assert pod["spec"]["affinity"] == own["affinity"] | apart
        # With a second one for zones, the scheduler would ignore both on unlabeled machines.
        (machines,) = pod["spec"]["topologySpreadConstraints"]
        assert machines["topologyKey"] == "kubernetes.io/hostname"
        assert machines["whenUnsatisfiable"] == "ScheduleAnyway"


def test_own_constraints_count_the_right_pods(render: Render) -> None:
    zones = {"topologyKey": ZONE, "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule"}
    racks = zones | {"topologyKey": "rack", "labelSelector": {"matchLabels": {"team": "kms"}}}
    own = {"topologySpreadConstraints": [zones, racks]}
    found = pods(render({"nodes": own, "gateway": own}))
    for pod in (found[f"meridian-{US}"], found["meridian-gateway"]):
        selector = {"labelSelector": {"matchLabels": pod["metadata"]["labels"]}}
        assert pod["spec"]["topologySpreadConstraints"] == [zones | selector, racks]
        assert "affinity" not in pod["spec"]


def destinations(policy: Json) -> set[tuple[str | None, int | None]]:
    """Returns pairs of a network or namespace, and a port. None stands for all."""

    def name(peer: Json) -> str:
        if selector := peer.get("namespaceSelector"):
            return selector["matchLabels"]["kubernetes.io/metadata.name"]
        return peer["ipBlock"]["cidr"] if "ipBlock" in peer else "pods"

    return {
        (peer and name(peer), port and port["port"])
        for rule in policy["spec"]["egress"]
        for peer in rule.get("to", [None])
        for port in rule.get("ports", [None])
    }


def opened_by(render: Render, values: Json) -> set[tuple[str | None, int | None]]:
    """Returns where a Region's nodes and its restore job may connect, besides peers and DNS."""
    objects = render(values, releases=RELEASES[1:2])
    policies = of_kind(objects, "NetworkPolicy")
    owners = of_kind(objects, "Job", "StatefulSet")
    assert policies.keys() == owners.keys()
    for name, owner in owners.items():
        labels = owner["spec"]["template"]["metadata"]["labels"]
        assert policies[name]["spec"]["podSelector"] == {"matchLabels": labels}
    of_nodes, of_job = map(destinations, policies.values())
    always = {("pods", 7700), (None, 53), ("openshift-dns", 5353)}
    assert of_nodes == of_job
    assert always <= of_nodes
    return of_nodes - always


def variables(**values: str) -> Json:
    return {"nodes": {"env": [{"name": name, "value": it} for name, it in values.items()]}}


@pytest.mark.parametrize(
    ("name", "value", "expected"),
    [
        (WEBHOOKS, '["https://a.example.test/x:1", "http://b.example.test"]', [443, 80]),
        (WEBHOOKS, "[https://a.example.test:8443,http://192.0.2.1:9093/x]", [8443, 9093]),
        (WEBHOOKS, '["https://[2001:db8::1]:8443/x", "http://[2001:db8::2]"]', [8443, 80]),
        (WEBHOOKS, '["$(URL)"]', [443]),
        (WEBHOOKS, '["http://alerts.watch.svc/x"]', [80, "watch"]),
        (WEBHOOKS, '["http://alerts-0.alerts.watch.svc.cluster.local.:81"]', [81, "watch"]),
        (WEBHOOKS, '["http://alerts.watch:9093"]', [9093, "watch"]),
        (f"{AUDIT}__ENDPOINT", "http://minio:9000", [9000, "meridian"]),
        (f"{AUDIT}__ENDPOINT", '"https://s3.example.test:9000/"', [9000]),
        (AUDIT, '{endpoint="https://s3.example.test:9000",bucket="audit"}', [9000]),
        ("MERIDIAN_BACKUP__S3__ENDPOINT", "https://s3.example.test", [443]),
        ("AWS_ENDPOINT_URL_STS", "https://a.example.test:1,https://b.example.test:2", [1, 2]),
        ("HTTPS_PROXY", "http://ann:1234@proxy.example.test:3128", [3128]),
        ("https_proxy", "proxy.example.test:3128", [3128]),
    ],
)
def test_nodes_reach_the_servers_in_their_settings(
    render: Render, name: str, value: str, expected: list[int | str]
) -> None:
    """A number is a port on all hosts, and a name is a namespace with all ports."""
    pairs = {(None, it) if isinstance(it, int) else (it, None) for it in expected}
    assert opened_by(render, variables(**{name: value})) == pairs


def test_a_hidden_url_gets_the_https_port(render: Render) -> None:
    hidden = {"name": WEBHOOKS, "valueFrom": {"secretKeyRef": {"name": "hooks", "key": "urls"}}}
    assert opened_by(render, {"nodes": {"env": [hidden]}}) == {(None, 443)}


def test_nothing_else_is_opened(render: Render) -> None:
    values = variables(**{WEBHOOKS: "[]", "OTHER": "https://example.test"})
    policies = of_kind(render(values), "NetworkPolicy")
    assert {name: destinations(it) for name, it in policies.items()} == {
        "meridian": {("pods", 7700), (None, 53), ("openshift-dns", 5353)},
        "meridian-gateway": {("pods", 7600), (None, 53), ("openshift-dns", 5353)},
    }
    values = variables(**{WEBHOOKS: "[https://example.test]"})
    assert not of_kind(render(values | {"networkPolicy": {"enabled": False}}), "NetworkPolicy")


def test_lists_of_addresses_narrow_the_rules(render: Render) -> None:
    values = variables(**{WEBHOOKS: "[https://example.test:8443]"})
    values["backup"] = {"bucket": BUCKET | {"credentialsSecret": "bucket"}}
    values["networkPolicy"] = {
        "bucket": [{"ipBlock": {"cidr": "192.0.2.0/24"}}],
        "webhooks": [{"ipBlock": {"cidr": "198.51.100.0/24"}}],
    }
    assert opened_by(render, values) == {("192.0.2.0/24", 443), ("198.51.100.0/24", 8443)}


def test_a_service_account_replaces_the_buckets_secret(render: Render) -> None:
    account = {"serviceAccount": {"create": True}}
    values = {"backup": {"bucket": BUCKET}, "nodes": account | WITH_CAS}
    assert opened_by(render, values) == {(None, 443)} | POD_IDENTITY
    spec = pods(render(values))[f"meridian-{US}"]["spec"]
    names = {it["name"].partition("BACKUP__S3__")[2] for it in spec["containers"][0]["env"]}
    assert names == {"", "ENDPOINT", "REGION", "BUCKET", "PREFIX", "METADATA_CREDENTIALS"}
    assert "bucket" not in [it["name"] for it in spec["volumes"]]
    with pytest.raises(Refused, match="no CAs"):
        render(values | {"nodes": account})


def test_the_machines_role_is_reachable_on_request(render: Render) -> None:
    values = variables(**{f"{AUDIT}__METADATA_CREDENTIALS": "true"})
    assert opened_by(render, values) == POD_IDENTITY | INSTANCE_ROLE
