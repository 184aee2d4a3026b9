"""Stands in for a kubelet: runs the containers of accepted manifests with Docker."""

import base64
import contextlib
import json
import os
import pathlib
import re
import subprocess
from collections.abc import Iterator

from control_plane import ControlPlane, Json
from support import Container, attempt, container, run

RESTRICTED = ["--read-only", "--cap-drop=ALL", "--security-opt=no-new-privileges"]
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
    """Returns the Secrets of the deployment, without the operator's passphrase."""
    chosen = f"--field-selector=type=Opaque,metadata.name!={PASSPHRASE_SECRET}"
    return {it["metadata"]["name"]: decoded(it) for it in plane.get("secrets", chosen)["items"]}


def decoded(secret: Json) -> dict[str, bytes]:
    return {name: base64.b64decode(text) for name, text in secret["data"].items()}


def create_passphrase(plane: ControlPlane) -> None:
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": PASSPHRASE_SECRET}}
    text = json.dumps(secret | {"stringData": {"passphrase": PASSPHRASE}})
    plane.namespaced("apply", "--filename=-", text=text)


def passphrase_volume(plane: ControlPlane, pod: Json) -> dict[str, str]:
    names = [it["secret"]["secretName"] for it in pod["volumes"] if it["name"] == "passphrase"]
    if not names:
        return {}
    content = decoded(plane.get("secret", names[0]))
    return {"passphrase": mounted(plane.folder / "passphrase", content)}


def run_job(
    plane: ControlPlane, image: str, *command: str, name: str = "meridian-init"
) -> subprocess.CompletedProcess[str]:
    pod = plane.get("job", name)["spec"]["template"]["spec"]
    token = plane.namespaced("create", "token", pod["serviceAccountName"])
    files = {"token": token.encode(), "ca.crt": plane.ca.read_bytes()}
    files["namespace"] = plane.namespace.encode()
    account = mounted(plane.folder / "account", files)
    spec = pod["containers"][0] | ({"args": list(command)} if command else {})
    volumes = {"deployment": "type=tmpfs"} | passphrase_volume(plane, pod)
    return attempt(
        "docker",
        "run",
        "--rm",
        "--network=host",
        "--no-healthcheck",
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


def start_pods(
    stack: contextlib.ExitStack, plane: ControlPlane, image: str, network: str, region: str
) -> Container:
    """Starts the pods of a Region or the witness. Returns the last one once its probes succeed."""
    spec = plane.get(f"statefulset/meridian-{region}")["spec"]
    pod = spec["template"]["spec"]
    secret = mounted(
        plane.folder / region, secrets(plane)[pod["volumes"][0]["secret"]["secretName"]]
    )
    (main,) = pod["containers"]
    for index in range(spec["replicas"]):
        name = f"meridian-{region}-{spec['ordinals']['start'] + index}"
        volumes = {it: writable(plane.folder / name / it) for it in ("config", "data")}
        volumes |= {"secret": secret} | passphrase_volume(plane, pod)
        run(
            "docker",
            "run",
            "--rm",
            "--network=none",
            *docker_arguments(plane, pod["initContainers"][0], image, name, volumes),
        )
        hosts = [f"{name}.{spec['serviceName']}", f"meridian-{region}.{plane.namespace}.svc"]
        hosts.append(f"{hosts[0]}.svc.{region}.test")  # As seen from other Kubernetes clusters.
        aliases = [f"--network-alias={host}" for host in hosts]
        arguments = docker_arguments(plane, main, image, name, volumes)
        node = stack.enter_context(container(f"--network={network}", *aliases, *arguments))
    ports = {it["name"]: it["containerPort"] for it in main["ports"]}
    for kind in ("startup", "liveness", "readiness"):
        probe = main[f"{kind}Probe"]["httpGet"]
        node.await_success(
            "/meridian", "health", f"--url=http://{hosts[0]}:{ports[probe['port']]}{probe['path']}"
        )
    return node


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
    arguments = docker_arguments(plane, main, image, "gateway", volumes)
    gateway = stack.enter_context(container(f"--network={network}", *aliases, *arguments))
    probes = [main[f"{kind}Probe"]["httpGet"]["path"] for kind in ("liveness", "readiness")]
    for path in [*probes, "/readyz"]:
        url = f"--url=https://{service}:7600{path}"
        gateway.await_success("/meridian", "health", url, "--ca=/secret/api-ca.pem")
    return gateway
