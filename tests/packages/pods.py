"""Stands in for a kubelet: runs the containers of accepted manifests with Docker."""

import base64
import contextlib
import copy
import json
import os
import pathlib
import re
import shutil
import subprocess
from collections.abc import Iterator

from botocore.client import BaseClient

from control_plane import ControlPlane, Json
from processes import wait_until
from support import Container, attempt, client, container, run

RESTRICTED = ["--read-only", "--cap-drop=ALL", "--security-opt=no-new-privileges"]
# OpenShift gives a pod that names no user one from the namespace's range, with the group root.
ASSIGNED_USER = "1000680000:0"
PASSPHRASE_SECRET = "meridian-passphrase"
PASSPHRASE = "the passphrase of this test"


def docker_arguments(
    plane: ControlPlane, spec: Json, image: str, pod: str, volumes: dict[str, str]
) -> list[str]:
    """Translates a container of a pod."""
    fields = {"metadata.name": pod, "metadata.namespace": plane.namespace}
    variables = {
        it["name"]: it.get("value") or fields[it["valueFrom"]["fieldRef"]["fieldPath"]]
        for it in spec["env"]
    }
    program, *arguments = spec.get("command", ["/meridian"]) + spec["args"]
    return [
        *RESTRICTED,
        *(f"--env={name}={value}" for name, value in variables.items()),
        *(f"--mount={volumes[it['name']]},target={it['mountPath']}" for it in spec["volumeMounts"]),
        f"--entrypoint={program}",
        image,
        *(re.sub(r"\$\((\w+)\)", lambda name: variables[name[1]], it) for it in arguments),
    ]


def user_of(pod_spec: Json) -> str:
    ids = pod_spec["securityContext"]
    user = f"{ids['runAsUser']}:{ids['runAsGroup']}" if "runAsUser" in ids else ASSIGNED_USER
    return f"--user={user}"


def mounted(folder: pathlib.Path, files: dict[str, bytes]) -> str:
    folder.mkdir(exist_ok=True)
    folder.chmod(0o755)
    for name, content in files.items():
        (folder / name).write_bytes(content)
        (folder / name).chmod(0o644)
    return f"type=bind,readonly,source={folder}"


def writable(folder: pathlib.Path) -> str:
    """As with a kubelet, the user of the pod may write to the volume, but does not own it."""
    (folder / "lost+found").mkdir(0o700, parents=True, exist_ok=True)
    folder.chmod(0o2777)
    return f"type=bind,source={folder}"


def secrets(plane: ControlPlane) -> dict[str, dict[str, bytes]]:
    """Returns the Secrets of the deployment, without those that the operator has created."""
    chosen = "--selector=app.kubernetes.io/managed-by=meridian"
    return {it["metadata"]["name"]: decoded(it) for it in plane.get("secrets", chosen)["items"]}


def decoded(secret: Json) -> dict[str, bytes]:
    return {name: base64.b64decode(text) for name, text in secret["data"].items()}


def create_passphrase(plane: ControlPlane) -> None:
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": PASSPHRASE_SECRET}}
    text = json.dumps(secret | {"stringData": {"passphrase": PASSPHRASE}})
    plane.namespaced("apply", "--filename=-", text=text)


def volumes_of(plane: ControlPlane, name: str, pod: Json) -> dict[str, str]:
    """Returns Docker's mounts for the volumes of the pod `name`."""
    folder, volumes = plane.folder / name, pod["spec"]["volumes"]
    return {it["name"]: mount(plane, folder / it["name"], pod, it) for it in volumes}


def mount(plane: ControlPlane, folder: pathlib.Path, pod: Json, volume: Json) -> str:
    if claim := volume.get("persistentVolumeClaim"):
        return writable(claimed_folder(plane, claim["claimName"]))
    folder.parent.mkdir(exist_ok=True)
    if secret := volume.get("secret"):
        files = decoded(plane.get("secret", secret["secretName"]))
        items = secret.get("items") or [{"key": key, "path": key} for key in files]
        return mounted(folder, {it["path"]: files[it["key"]] for it in items})
    if fields := volume.get("downwardAPI"):
        names = {it["path"]: it["fieldRef"]["fieldPath"].split("'")[1] for it in fields["items"]}
        annotations = pod["metadata"]["annotations"]
        return mounted(folder, {path: annotations[name].encode() for path, name in names.items()})
    shutil.rmtree(folder, ignore_errors=True)  # An emptyDir ends with its pod.
    return writable(folder)


def claimed_folder(plane: ControlPlane, claim: str) -> pathlib.Path:
    """A claim that is created again gets an empty volume."""
    query = ["get", "pvc", claim, "--ignore-not-found", "--output=jsonpath={.metadata.uid}"]
    return plane.folder / wait_until(lambda: plane.namespaced(*query), claim)


def prepare_pod(plane: ControlPlane, image: str, name: str, pod: Json) -> list[str]:
    """Runs the init container, and returns Docker's arguments for the main one."""
    volumes = volumes_of(plane, name, pod)
    (first,), (main,) = pod["spec"]["initContainers"], pod["spec"]["containers"]
    unpack = docker_arguments(plane, first, image, name, volumes)
    run("docker", "run", "--rm", "--network=none", user_of(pod["spec"]), *unpack)
    return [user_of(pod["spec"]), *docker_arguments(plane, main, image, name, volumes)]


def run_job(
    plane: ControlPlane, image: str, *command: str, name: str = "meridian-init"
) -> subprocess.CompletedProcess[str]:
    template = plane.get("job", name)["spec"]["template"]
    pod = template["spec"]
    token = plane.namespaced("create", "token", pod["serviceAccountName"])
    files = {"token": token.encode(), "ca.crt": plane.ca.read_bytes()}
    files["namespace"] = plane.namespace.encode()
    account = mounted(plane.folder / "account", files)
    spec = pod["containers"][0] | ({"args": list(command)} if command else {})
    volumes = volumes_of(plane, name, template) | {"deployment": "type=tmpfs"}
    return attempt(
        "docker",
        "run",
        "--rm",
        "--network=host",
        "--no-healthcheck",
        user_of(pod),
        f"--mount={account},target=/var/run/secrets/kubernetes.io/serviceaccount",
        "--env=KUBERNETES_SERVICE_HOST=127.0.0.1",
        f"--env=KUBERNETES_SERVICE_PORT={plane.port}",
        *docker_arguments(plane, spec, image, "init", volumes),
    )


@contextlib.contextmanager
def pod_network() -> Iterator[str]:
    name = f"meridian-test-pods-{os.getpid()}"
    run("docker", "network", "create", name)
    try:
        yield name
    finally:
        run("docker", "network", "rm", name)


def start_pod(
    stack: contextlib.ExitStack, plane: ControlPlane, image: str, network: str, name: str, pod: Json
) -> Container:
    region = name.removeprefix("meridian-").rpartition("-")[0]
    hosts = [f"{name}.meridian-nodes", f"meridian-{region}.{plane.namespace}.svc"]
    hosts.append(f"{hosts[0]}.svc.{region}.test")  # As seen from other Kubernetes clusters.
    aliases = [f"--network-alias={host}" for host in hosts]
    arguments = prepare_pod(plane, image, name, pod)
    return stack.enter_context(container(f"--network={network}", *aliases, *arguments))


def start_pods(
    stack: contextlib.ExitStack, plane: ControlPlane, image: str, network: str, region: str
) -> Container:
    """Starts the pods of a Region or the witness from its template. Returns the last one."""
    spec = plane.get(f"statefulset/meridian-{region}")["spec"]
    for index in range(spec["replicas"]):
        name = f"meridian-{region}-{spec['ordinals']['start'] + index}"
        data = {"name": "data", "persistentVolumeClaim": {"claimName": f"data-{name}"}}
        pod = copy.deepcopy(spec["template"])
        pod["spec"]["volumes"].append(data)
        node = start_pod(stack, plane, image, network, name, pod)
    return node


def await_probes(plane: ControlPlane, region: str, node: Container) -> Container:
    """A new Region is ready only once all other Regions are running."""
    (main,) = plane.get(f"statefulset/meridian-{region}")["spec"]["template"]["spec"]["containers"]
    ports = {it["name"]: it["containerPort"] for it in main["ports"]}
    host = run("docker", "inspect", "--format={{.Config.Hostname}}", node.name)
    for kind in ("startup", "liveness", "readiness"):
        probe = main[f"{kind}Probe"]["httpGet"]
        url = f"--url=http://{host}:{ports[probe['port']]}{probe['path']}"
        node.await_success("/meridian", "health", url)
    return node


def start_regions(
    stack: contextlib.ExitStack, plane: ControlPlane, image: str, network: str, *regions: str
) -> list[Container]:
    """Returns a pod of each Region once its probes succeed."""
    nodes = {it: start_pods(stack, plane, image, network, it) for it in regions}
    return [await_probes(plane, region, node) for region, node in nodes.items()]


class Kubelet:
    """Runs a container for each pod of a StatefulSet, for as long as that pod exists."""

    def __init__(self, plane: ControlPlane, image: str, network: str) -> None:
        self.plane, self.image, self.network = plane, image, network
        self.containers: dict[str, Container] = {}
        self.stacks: dict[str, contextlib.ExitStack] = {}

    def follow_pods(self) -> None:
        pods = {it["metadata"]["uid"]: it for it in self.plane.get("pods")["items"]}
        for uid in self.stacks.keys() - pods.keys():
            self.stacks.pop(uid).close()
        for uid in pods.keys() - self.stacks.keys():
            stack = self.stacks[uid] = contextlib.ExitStack()
            name, pod = pods[uid]["metadata"]["name"], pods[uid]
            self.containers[name] = start_pod(
                stack, self.plane, self.image, self.network, name, pod
            )

    def run_in_place_of_node(self, job: Json) -> subprocess.CompletedProcess[str]:
        """Runs a job once no other pod uses its claim. A real one is retried until then."""
        pod = job["spec"]["template"]
        volumes = pod["spec"]["volumes"]
        (claim,) = [it["persistentVolumeClaim"] for it in volumes if it["name"] == "data"]
        wait_until(lambda: claim["claimName"] not in str(self.plane.get("pods")), claim)
        self.follow_pods()
        arguments = prepare_pod(self.plane, self.image, job["metadata"]["name"], pod)
        return attempt("docker", "run", "--rm", f"--network={self.network}", *arguments)

    def close(self) -> None:
        while self.stacks:
            self.stacks.popitem()[1].close()


def client_of(
    plane: ControlPlane, pod: Container, region: str, credentials: bytes | None = None
) -> BaseClient:
    """By default, the client is the administrator in the Secrets."""
    admin = secrets(plane)["meridian-admin"]
    ca = plane.folder / "api-ca.pem"
    ca.write_bytes(admin["api-ca.pem"])
    access_key = (credentials or admin["credentials"]).decode()
    return client(f"https://{pod.address()}", region, access_key, ca)


def is_protected(node: Container) -> bool:
    done = attempt("docker", "exec", node.name, "/meridian", "status", "--json")
    return bool(done.stdout) and json.loads(done.stdout)[0].get("failover", {}).get("isProtected")


def start_gateway(
    stack: contextlib.ExitStack,
    plane: ControlPlane,
    image: str,
    network: str,
    dns_name: str = "meridian-gateways",
) -> Container:
    """Starts one pod, and returns it when it can use all Regions."""
    pod = plane.get("deployment/meridian-gateway")["spec"]["template"]["spec"]
    files = secrets(plane)[pod["volumes"][0]["secret"]["secretName"]]
    volumes = {"secret": mounted(plane.folder / "gateway", files)}
    (main,) = pod["containers"]
    service = f"meridian.{plane.namespace}.svc"
    aliases = [f"--network-alias={it}" for it in (dns_name, service)]
    arguments = [user_of(pod), *docker_arguments(plane, main, image, "gateway", volumes)]
    gateway = stack.enter_context(container(f"--network={network}", *aliases, *arguments))
    probes = [main[f"{kind}Probe"]["httpGet"]["path"] for kind in ("liveness", "readiness")]
    for path in [*probes, "/readyz"]:
        url = f"--url=https://{service}:7600{path}"
        gateway.await_success("/meridian", "health", url, "--ca=/secret/api-ca.pem")
    return gateway
