"""The Helm chart with a real API server, StatefulSet controller and garbage collector. There is no
kubelet: the tests run the containers of the accepted manifests with Docker."""

import contextlib
import json
import pathlib
import re
from collections.abc import Iterator

import pytest
import yaml
from botocore.client import BaseClient
from botocore.exceptions import ClientError

from control_plane import ControlPlane
from helm import CHART, RECOVERY_KEY, Helm, Refused, create_claim, template
from pods import (
    PASSPHRASE,
    client_of,
    is_protected,
    mounted,
    pod_network,
    secrets,
    start_gateway,
    start_pods,
    start_regions,
)
from processes import wait_until
from support import (
    EU,
    ROOT,
    US,
    assert_decrypts,
    encrypt_here_decrypt_there,
    require,
    run,
)

THIRD = "us-west-2"
RELEASES = ["meridian", US, EU, "witness"]
OTHER_HOSTS = "multiCluster.nodeHost=n{node}.{region}.test"
BUCKET = (
    "backup.bucket.endpoint=https://s3.eu-west-1.amazonaws.com,backup.bucket.name=kms,"
    "backup.bucket.credentialsSecret=bucket"
)


@pytest.fixture(scope="module")
def plane(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ControlPlane]:
    plane = ControlPlane(tmp_path_factory.mktemp("plane"))
    with plane.running(), plane.controlling("statefulset", "garbagecollector"):
        yield plane


@pytest.fixture(scope="module")
def helm(plane: ControlPlane, image: str) -> Helm:
    """Two Regions and a witness. Each test leaves them installed."""
    helm = Helm(plane.with_new_namespace("kms"), image, {"failover": "witness"})
    notes = [helm.apply(release) for release in RELEASES]
    assert "NEW CA" in notes[0]
    wait_until(lambda: len(identities(helm.plane, "pods")) == 7, "the pods")
    return helm


def identities(plane: ControlPlane, kind: str) -> dict[str, str]:
    """The UIDs of the objects that aren't being deleted."""
    found = [it["metadata"] for it in plane.get(kind)["items"]]
    return {it["name"]: it["uid"] for it in found if "deletionTimestamp" not in it}


@pytest.mark.parametrize("region", ["", US, "witness"])
def test_lint(region: str) -> None:
    require("helm")
    values = f"--set=failover=witness,region={region},passphraseSecret=seal"
    run("helm", "lint", "--strict", CHART, values)


@pytest.mark.parametrize(
    ("value", "flags"), [(None, []), ("manual", ["--failover=false"]), ("regions", ["--failover"])]
)
def test_only_a_chosen_failover_overrides_the_default(value: str | None, flags: list[str]) -> None:
    require("helm")
    chosen = f",failover={value}" if value else ""
    values = f"--set=regions={{{US},{EU},{THIRD}}},passphraseSecret=seal{chosen}"
    rendered = run("helm", "template", CHART, "--kube-version=1.31.0", values)
    assert re.findall(r"- (--failover\S*)", rendered) == flags


@pytest.mark.parametrize(
    ("values", "reason"),
    [
        ("nodesPerRegoin=3", "nodesPerRegoin"),
        ("nodes.storage.clasName=fast", "clasName"),
        ("passphraseSecret=", "Root keys must be sealed"),
        (f"passphraseSecret=,region={US}", "Root keys must be sealed"),
        ("dangerTestDeployment=true", "not both"),
        ("nodesPerRegion=2", "nodesPerRegion"),
        (f"regions={{{US},{US}}}", "regions"),
        (f"region={THIRD}", f"regions lists only {US}, {EU}"),
        ("region=witness", "failover"),
        ("failover=regions", "regions"),
        (f"failover=witness,regions={{{US}}}", "regions"),
        ("nodes.env[0].name=MERIDIAN_NODE__DATA_DIR", "nodes.env.0.name"),
        (f"region={US},init.renewCertificates=true", "only in the shared release"),
        ("backup.bucket.name=kms", "endpoint"),
        (f"{BUCKET},backup.bucket.credentialsSecret=", "credentialsSecret, or a nodes.service"),
        ("nodes.serviceAccount.annotations.role=kms", "needs nodes.serviceAccount.create"),
        ("nodes.serviceAccount.name=meridian-init", "creates that account for init"),
        ("init.serviceAccount.create=false", "needs its own service account"),
        (r"nodes.podLabels.app\.kubernetes\.io/instance=shop", "podLabels"),
        ("nodes.extraVolumes[0].name=recovery", "extraVolumes"),
        ("podSecurityContext.runAsUsr=1", "runAsUsr"),
        ("backup.bucket.endpoint=https://s3.test", "name"),
        (f"{BUCKET},backup.bucket.endpoint=https://s3.test/kms", "endpoint"),
        (f"{BUCKET},backup.existingClaim=backups", "not both"),
        (f"backup.regions={{{THIRD}}}", f"backup.regions lists {THIRD}"),
        ("backup.recoveryKey=meridian-recovery-key-1-00", "the file recovery.pub"),
        (f"backup.recoveryKey={RECOVERY_KEY[:33]}", "the file recovery.pub"),
        ("restore.recoveryKeySecret=key", "only in a Region's release"),
        (f"region={US},restore.arguments={{--new-cluster}}", "needs restore.recoveryKeySecret"),
        ("multiCluster.nodeHost=node.test", "nodeHost"),
        (OTHER_HOSTS, "networks"),
        ("multiCluster.networks={10.0.0.0/8}", "networks"),
        # Kubernetes may drop a misspelled field, and the rest of these rules matches everything.
        ("networkPolicy.clients[0].namespaceSelector.team=shop", "team"),
        ("networkPolicy.clients[0].podSelector.matchLabel.app=shop", "matchLabel"),
        ("networkPolicy.clients[0].podSelector.matchExpressions[0].team=shop", "team"),
        ("networkPolicy.clients[0].ipBlock.exclude={10.0.0.0/8}", "exclude"),
        ("networkPolicy.egress[0].to[0].namespaceSelector.team=shop", "team"),
        ("networkPolicy.egress[0].ports[0].number=443", "number"),
    ],
)
def test_impossible_values_are_refused(values: str, reason: str) -> None:
    with pytest.raises(Refused, match=reason):
        template(values)


def test_two_regions_keep_their_keys_when_they_are_reinstalled(helm: Helm, image: str) -> None:
    plane = helm.plane
    with pod_network() as network, contextlib.ExitStack() as stack:
        _, *started = start_regions(stack, plane, image, network, "witness", US, EU)
        nodes = dict(zip((US, EU), started, strict=True))
        for node in nodes.values():
            node.await_success("/meridian", "status")
        ciphertext = encrypt_here_decrypt_there(*(client_of(plane, nodes[it], it) for it in nodes))
        wait_until(lambda: all(map(is_protected, nodes.values())), "automatic failover", 120)
        trusted = mounted(plane.folder / "client", secrets(plane)["meridian-admin"])
        options = ["--rm", f"--network={network}", f"--mount={trusted},target=/client"]
        service = f"--url=https://meridian-{EU}.{plane.namespace}.svc:7600/healthz"
        run("docker", "run", *options, image, "health", service, "--ca=/client/api-ca.pem")
        gateway = start_gateway(stack, plane, image, network)
        assert_decrypts(client_of(plane, gateway, EU), ciphertext)

    before = secrets(plane), identities(plane, "pvc")
    assert len(before[1]) == 8, "seven pods, and the backups"
    helm.run("uninstall", *RELEASES)
    wait_until(lambda: not identities(plane, "pods"), "the garbage collector")
    assert list(identities(plane, "services")) == ["meridian-nodes"]
    assert "NEW CA" not in "".join(helm.apply(release) for release in RELEASES)
    wait_until(lambda: len(identities(plane, "pods")) == 7, "the pods")
    assert (secrets(plane), identities(plane, "pvc")) == before

    # New containers with the same volumes.
    with pod_network() as network, contextlib.ExitStack() as stack:
        (node,) = start_regions(stack, plane, image, network, EU)
        assert_decrypts(client_of(plane, node, EU), ciphertext)


def test_upgrades_and_rollbacks_keep_pods_and_secrets(helm: Helm) -> None:
    plane = helm.plane
    before = secrets(plane), identities(plane, "pods"), identities(plane, "pvc")
    helm.apply("meridian", "image.tag=next")
    assert "restart-nodes.sh" in helm.apply(US, "image.tag=next")
    for name in ("job/meridian-init", "deployment/meridian-gateway", f"sts/meridian-{US}"):
        (main,) = plane.get(name)["spec"]["template"]["spec"]["containers"]
        assert main["image"] == "meridian:next"
    wait_until(lambda: plane.get(f"sts/meridian-{US}")["status"]["observedGeneration"] > 1, US)
    for release in ("meridian", US):
        helm.run("rollback", release)
    assert (secrets(plane), identities(plane, "pods"), identities(plane, "pvc")) == before
    assert not identities(plane, "rolebindings"), "the job's access to Secrets outlives it"


@pytest.mark.parametrize(
    ("release", "values", "reason"),
    [
        (US, "nodesPerRegion=1", "nodesPerRegion must stay 3"),
        ("meridian", "nodesPerRegion=5", "nodesPerRegion must stay 3"),
        ("meridian", f"regions={{{US},{THIRD}}}", f"must still list {EU}"),
        ("meridian", f"regions={{{EU},{US}}}", f"must begin with {US}"),
        (US, "passphraseSecret=absent", "no such Secret"),
        (US, "passphraseSecret=", "must stay set"),
        (US, "nodes.serviceAccount.create=true", "account meridian-nodes doesn't exist"),
        (US, "backup.recoveryKey=", "must stay set"),
        (US, "backup.existingClaim=absent", "no such claim"),
        (US, f"backup.existingClaim=data-meridian-{US}-1", "ReadWriteMany"),
        (US, f"backup.existingClaim=,{BUCKET}", "no such Secret with the key `credentials`"),
        (US, "restore.recoveryKeySecret=absent", "no such Secret with the key `recovery.key`"),
        (US, "region=", f'installed with region="{US}"'),
        ("meridian", "region=witness", 'installed with region=""'),
        ("second", "region=", 'current value is "meridian"'),
        ("second", f"region={US}", f'current value is "{US}"'),
        (EU, f"{OTHER_HOSTS},gateway.enabled=false,networkPolicy.enabled=false", "can't change"),
    ],
)
def test_harmful_changes_are_refused(helm: Helm, release: str, values: str, reason: str) -> None:
    with pytest.raises(Refused, match=reason):
        helm.apply(release, values)


def test_a_new_deployment_must_survive_its_namespace(plane: ControlPlane, image: str) -> None:
    helm = Helm(plane.with_new_namespace("unprotected"), image, {})
    storage = {"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "provisioner": "test"}
    plane.kubectl(
        "create", "--filename=-", text=json.dumps(storage | {"metadata": {"name": "own"}})
    )
    create_claim(helm.plane, "deleted", storageClassName="own")
    spread = f"{OTHER_HOSTS},multiCluster.createKeys=true"
    spread += ",gateway.enabled=false,networkPolicy.enabled=false,backup.existingClaim="
    for values, reason in (
        ("backup.existingClaim=", "no backup would be stored outside"),
        (f"{spread},regions={{{US}}}", "no backup would be stored outside"),
        (f"{spread},backup.regions={{{EU}}}", "no backup would be stored outside"),
        ("backup.recoveryKey=", "the only key that opens your backups"),
        ("backup.existingClaim=deleted", "reclaim policy Retain"),
    ):
        with pytest.raises(Refused, match=reason):
            helm.apply("meridian", values)
    assert secrets(helm.plane) == {}


def test_the_backup_values_reach_the_nodes() -> None:
    def settings(values: str) -> dict[str, object]:
        (nodes,) = [it for it in template(f"region={US},{values}") if it["kind"] == "StatefulSet"]
        variables = nodes["spec"]["template"]["spec"]["containers"][0]["env"]
        names = {it["name"].partition("BACKUP__")[2]: it["value"] for it in variables}
        return {name: json.loads(value) for name, value in names.items() if name}

    # `helm upgrade --reuse-values` has neither section if an older chart has installed the release.
    assert settings("backup=null,restore=null") == {}
    assert settings(f"backup.regions={{{US},{EU}}}") == {"REGIONS": [EU]}
    own_key = f"backup.recoveryKey={RECOVERY_KEY.strip()}"
    assert settings(own_key)["WITH_ROOT_KEY"] is True
    assert settings(f"{own_key},backup.withRootKey=false")["WITH_ROOT_KEY"] is False
    assert (settings(BUCKET)["S3__BUCKET"], settings(BUCKET)["S3__REGION"]) == ("kms", EU)


def test_lost_secrets_are_not_replaced(helm: Helm) -> None:
    plane = helm.plane
    before = secrets(plane)
    label = "--selector=app.kubernetes.io/managed-by=meridian"
    copy = plane.namespaced("get", "secrets", label, "--output=yaml")
    plane.namespaced("delete", "secret/meridian-ca")
    with pytest.raises(Refused, match="the Secret meridian-ca is missing"):
        helm.apply("meridian")
    plane.namespaced("delete", "secrets", label)
    with pytest.raises(Refused, match="no Secret has the root key"):
        helm.apply("meridian")
    assert secrets(plane) == {}
    plane.namespaced("create", "--filename=-", text=copy)
    assert secrets(plane) == before


def test_a_new_region_and_new_certificates_keep_the_root_keys(plane: ControlPlane, image: str):
    """Also checks that the API server accepts every optional value."""
    pod = {"nodeSelector": {"pool": "kms"}, "tolerations": [{"operator": "Exists"}]}
    extras = {
        "serviceAccount": {"create": True, "annotations": {"role": "kms"}},
        "podLabels": {"team": "kms"},
        "podAnnotations": {"scrape": "true"},
        "extraVolumes": [{"name": "scratch", "emptyDir": {}}],
        "extraVolumeMounts": [{"name": "scratch", "mountPath": "/scratch"}],
    }
    term = {"matchExpressions": [{"key": "pool", "operator": "Exists"}]}
    nodes = {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}
    server = pod | {"affinity": {"nodeAffinity": nodes}, "priorityClassName": "kms"}
    server["env"] = [
        {"name": "MERIDIAN_NOTIFICATIONS__ALLOWED_URLS", "value": "[http://hooks:8080]"},
        {"name": "MERIDIAN_LOG__FORMAT", "value": "text"},
    ]
    stateful = server | extras | {"storage": {"size": "1Gi", "className": "fast"}}
    service = {"type": "LoadBalancer", "annotations": {"internal": "true"}}
    peers = [{"ipBlock": {"cidr": "192.0.2.0/24"}}]
    values = {
        "image": {"repository": "registry.test:5000/meridian", "pullSecrets": ["registry"]},
        "init": pod | extras,
        "nodes": stateful,
        "witness": stateful,
        "gateway": server | extras | {"hosts": ["kms.test"], "service": service},
        "networkPolicy": {"clients": peers, "egress": [{"to": peers, "ports": [{"port": 443}]}]},
    }
    plane.kubectl("create", "priorityclass", "kms")
    helm = Helm(plane.with_new_namespace("growing"), image, values)
    helm.apply("meridian")
    before = secrets(helm.plane)
    assert b"kms.test" in before["meridian-gateway"]["api.names"]

    changes = [f"regions={{{US},{EU},{THIRD}}}", "failover=witness"]
    with pytest.raises(Refused, match=f"The Secret meridian-{THIRD} doesn't exist"):
        helm.apply(THIRD, *changes)
    helm.apply("meridian", *changes, "init.renewCertificates=true")
    for release in (THIRD, "witness"):
        helm.apply(release, *changes)
    after = secrets(helm.plane)
    changed = after[f"meridian-{US}"].items() - before[f"meridian-{US}"].items()
    assert {re.split(r"__|\.", it)[1] for it, _ in changed} == {"api", "node", "region", "meridian"}
    assert THIRD.encode() in after[f"meridian-{US}"]["node-1__meridian.toml"]
    for key in ("ca.key", f"{US}__root.key", f"{EU}__root.key"):
        assert after["meridian-ca"][key] == before["meridian-ca"][key]
    for name in (f"sts/meridian-{THIRD}", "sts/meridian-witness", "deployment/meridian-gateway"):
        spec = helm.plane.get(name)["spec"]["template"]["spec"]
        assert spec["containers"][0]["env"][-2:] == server["env"]
        spec["affinity"].pop("podAntiAffinity", None)  # The preference for different zones.
        assert all(spec[field] == server[field] for field in server.keys() - {"env"})
        assert spec["imagePullSecrets"] == [{"name": "registry"}]


def test_a_passphrase_seals_an_existing_deployment(plane: ControlPlane, image: str) -> None:
    """Also upgrades a Region that has no backups."""
    values = {"regions": [US], "nodesPerRegion": 1, "backup": None}
    helm = Helm(plane.with_new_namespace("plaintext"), image, values)
    for release in ("meridian", US):
        helm.apply(release, "passphraseSecret=", "dangerTestDeployment=true")
        helm.apply(release, "passphraseSecret=")
    with pod_network() as network, contextlib.ExitStack() as stack:
        kms = client_of(helm.plane, *start_regions(stack, helm.plane, image, network, US), US)
        key = wait_until(lambda: created_key(kms), "the administrator")
        ciphertext = kms.encrypt(KeyId=key, Plaintext=b"kept")["CiphertextBlob"]

    with pytest.raises(Refused, match="isn't sealed yet"):
        helm.apply(US)
    for release in ("meridian", US):
        helm.apply(release)
    for name, key in (("meridian-ca", f"{US}__root.key"), (f"meridian-{US}", "node-1__root.key")):
        assert list(json.loads(secrets(helm.plane)[name][key])["slots"]) == ["passphrase"]
    with pod_network() as network, contextlib.ExitStack() as stack:
        kms = client_of(helm.plane, *start_regions(stack, helm.plane, image, network, US), US)
        assert kms.decrypt(CiphertextBlob=ciphertext)["Plaintext"] == b"kept"


def test_the_manual_adds_a_second_slot(
    plane: ControlPlane, image: str, unpacked: pathlib.Path
) -> None:
    helm = Helm(plane.with_new_namespace("meridian"), image, {"regions": [US], "nodesPerRegion": 1})
    helm.apply("meridian")
    folder = helm.plane.folder
    (folder / "meridian-passphrase").write_text(PASSPHRASE)
    page = (ROOT / "docs/operation/kubernetes.md").read_text()
    script = page.partition("### Add a second slot")[2].partition("```sh")[2].partition("```")[0]
    programs = f"""
        kubectl() {{ command kubectl {plane.kubeconfig} "$@"; }}
        meridian() {{ {unpacked}/bin/meridian "$@"; }}
    """
    run("bash", "-ec", f"{programs}\ncd {folder}\nHOME=$PWD\n{script}")
    helm.apply("meridian")
    for name, key in (("meridian-ca", f"{US}__root.key"), (f"meridian-{US}", "node-1__root.key")):
        assert list(json.loads(secrets(helm.plane)[name][key])["slots"]) == ["passphrase", "shamir"]


def created_key(kms: BaseClient) -> str | None:
    with contextlib.suppress(ClientError):
        return kms.create_key()["KeyMetadata"]["KeyId"]
    return None


def test_regions_in_separate_clusters(plane: ControlPlane, image: str) -> None:
    """Uses the manual's values. A namespace stands in for each Kubernetes cluster."""
    page = (ROOT / "docs/operation/kubernetes.md").read_text()
    (text,) = re.findall(r"```yaml\n(multiCluster:.*?)```", page, re.DOTALL)
    text = text.replace(".meridian.svc.", ".svc.").replace(".example", ".test")
    values = yaml.safe_load(text) | {"nodesPerRegion": 1, "backup": {"recoveryKey": RECOVERY_KEY}}
    values["gateway"] = {"hosts": [f"meridian.{EU}.svc"]}  # Here, the namespaces' names differ.
    us, eu = (Helm(plane.with_new_namespace(it), image, values) for it in (US, EU))
    assert "NEW CA" in us.apply("meridian", "multiCluster.createKeys=true")
    assert "no keys" in eu.apply("meridian")
    assert secrets(eu.plane) == {}
    with pytest.raises(Refused, match="Copy it from the Kubernetes cluster"):
        eu.apply(EU)

    for name in (EU, "gateway"):
        secret = us.plane.get("secret", f"meridian-{name}")
        secret["metadata"]["namespace"] = EU
        eu.plane.namespaced("create", "--filename=-", text=json.dumps(secret))
    with pytest.raises(Refused, match="the Secret meridian-ca is missing"):
        eu.apply("meridian", "multiCluster.createKeys=true")
    assert "Keep a copy" in us.apply("meridian"), "the job must run next to the CA"

    with pod_network() as network, contextlib.ExitStack() as stack:
        for helm, region in ((us, US), (eu, EU)):
            helm.apply(region)
            start_pods(stack, helm.plane, image, network, region)
        dns_name = values["multiCluster"]["gateways"][1]
        gateway = start_gateway(stack, eu.plane, image, network, dns_name)
        encrypt_here_decrypt_there(*(client_of(us.plane, gateway, it) for it in (US, EU)))
