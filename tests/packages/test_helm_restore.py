"""The installation and the restores in docs/operation/kubernetes.md, word for word."""

import contextlib
import pathlib
import re
import shutil
import subprocess
import textwrap
from collections.abc import Iterator

import pytest
from botocore.client import BaseClient

from control_plane import ControlPlane, Json
from helm import Refused, run_with_jobs
from own_deployment import eventually
from pods import Kubelet, await_probes, client_of, mounted, pod_network, run_job, secrets
from processes import wait_until
from support import (
    EU,
    ROOT,
    US,
    Container,
    assert_decrypts,
    container,
    encrypt_here_decrypt_there,
    require,
)
from tls_files import certificate

CONTROLLERS = ["statefulset", "garbagecollector", "namespace", "pvc-protection"]
BUCKET_HOST = "bucket.test"
ACCESS_KEY = "the-access-key"


class Operator:
    """Has a directory, which is also the home directory, and follows the manual there."""

    def __init__(self, kubelet: Kubelet, program: pathlib.Path) -> None:
        self.kubelet, self.plane, self.program = kubelet, kubelet.plane, program
        self.folder = self.plane.folder / "operator"
        self.folder.mkdir()
        (self.folder / "deploy").symlink_to(ROOT / "deploy")
        key = f"aws_access_key_id = {ACCESS_KEY}\naws_secret_access_key = {ACCESS_KEY}\n"
        (self.folder / "s3.credentials").write_text(f"[default]\n{key}")

    def follow(self, script: str) -> None:
        script = script.replace("s3.eu-west-1.amazonaws.com", f"{BUCKET_HOST}:9000")
        trusted = self.plane.folder / "bucket.pem"
        script = script.replace("/etc/ssl/certs/ca-certificates.crt", str(trusted))
        start = f"cd {self.folder}; HOME=$PWD PATH={self.program.parent}:$PATH\n"
        start += f"export KUBECONFIG={self.plane.folder}/kubeconfig\n"
        # `set -e` ignores a failure before `&&`.
        command = ["bash", "-ec", start + script.replace("&&\n", "\n")]
        run_with_jobs(self.plane, [*command], self.run_job)

    def run_job(self, job: Json) -> subprocess.CompletedProcess[str]:
        if job["metadata"]["name"] == "meridian-init":
            return run_job(self.plane, self.kubelet.image)
        return self.kubelet.run_in_place_of_node(job)

    def await_pods(self) -> None:
        wait_until(lambda: len(self.plane.get("pods")["items"]) == 6, "the pods")
        self.kubelet.follow_pods()

    def node(self, region: str, number: int = 1) -> Container:
        """Returns a pod once it's ready."""
        self.await_pods()
        pod = self.kubelet.containers[f"meridian-{region}-{number}"]
        return await_probes(self.plane, region, pod)


def examples(heading: str) -> list[str]:
    page = (ROOT / "docs/operation/kubernetes.md").read_text()
    section = page.split(f"# {heading}\n")[1].split("\n##")[0]
    return [textwrap.dedent(it) for it in re.findall(r"```sh\n(.*?)```", section, re.DOTALL)]


@contextlib.contextmanager
def bucket(folder: pathlib.Path, image: str, network: str) -> Iterator[None]:
    """Runs MinIO, which is a static binary, in Meridian's image."""
    program = pathlib.Path(shutil.which("minio") or "").resolve()
    public = certificate(folder / "bucket.pem", BUCKET_HOST)
    private = public.with_suffix(".key")
    files = {"public.crt": public.read_bytes(), "private.key": private.read_bytes()}
    (folder / "objects/kms-backups").mkdir(parents=True)
    (folder / "objects/kms-backups").chmod(0o777)
    (folder / "objects").chmod(0o777)
    (folder / "certificates/CAs").mkdir(parents=True)
    with container(
        f"--network={network}",
        f"--network-alias={BUCKET_HOST}",
        f"--mount=type=bind,readonly,source={program},target=/minio",
        f"--mount={mounted(folder / 'certificates', files)},target=/certificates",
        f"--mount=type=bind,source={folder}/objects,target=/objects",
        f"--env=MINIO_ROOT_USER={ACCESS_KEY}",
        f"--env=MINIO_ROOT_PASSWORD={ACCESS_KEY}",
        "--env=MINIO_UPDATE=off",
        "--env=HOME=/tmp",
        "--no-healthcheck",
        "--entrypoint=/minio",
        image,
        *["server", "--certs-dir=/certificates", "/objects"],
    ) as minio:
        url = f"--url=https://{BUCKET_HOST}:9000/minio/health/cluster"
        minio.await_success("/meridian", "health", url, "--ca=/certificates/public.crt")
        yield


@pytest.fixture
def operator(tmp_path: pathlib.Path, image: str, unpacked: pathlib.Path) -> Iterator[Operator]:
    require("helm", "minio")
    plane = ControlPlane(tmp_path)
    with (
        plane.running(),
        plane.controlling(*CONTROLLERS),
        pod_network() as network,
        bucket(tmp_path, image, network),
        contextlib.closing(Kubelet(plane, image, network)) as kubelet,
    ):
        yield Operator(kubelet, unpacked / "bin/meridian")


def test_keys_survive_the_loss_of_volumes_and_of_the_namespace(operator: Operator) -> None:
    plane = operator.plane
    keys, values, namespace, releases, *_ = examples("Install")
    operator.follow(keys + values + namespace + releases)
    credentials = secrets(plane)["meridian-admin"]["credentials"]

    def kms(region: str, number: int = 1) -> BaseClient:
        return client_of(plane, operator.node(region, number), region, credentials)

    def encrypt_with_new_key(region: str) -> bytes:
        client = kms(region)
        key = eventually(client.create_key)["KeyMetadata"]["KeyId"]
        return client.encrypt(KeyId=key, Plaintext=b"hello")["CiphertextBlob"]

    shared = encrypt_here_decrypt_there(kms(US), kms(EU))
    (restore_region,) = examples("Restore a Region")
    # A restore of a healthy Region changes nothing, although its node 1 is stopped for it.
    with pytest.raises(Refused, match="has data"):
        operator.follow(restore_region)
    operator.follow("\n".join(restore_region.splitlines()[-2:]))

    first = encrypt_with_new_key(US)
    operator.kubelet.close()
    of_region = f"--selector=app.kubernetes.io/instance={US}"
    plane.namespaced("delete", "pvc,pods", of_region)
    operator.await_pods()
    operator.follow(restore_region)
    assert_decrypts(kms(US, 3), first)
    encrypt_here_decrypt_there(kms(US), kms(EU))  # Needs the automatic admission.

    second, in_europe = encrypt_with_new_key(US), encrypt_with_new_key(EU)
    operator.kubelet.close()
    plane.kubectl("delete", "namespace", plane.namespace)
    (operator.folder / "meridian-passphrase").write_text("the old passphrase is lost as well")
    restore_namespace, admit = examples("Restore a deleted namespace")
    operator.follow(namespace + restore_namespace)
    assert secrets(plane)["meridian-admin"]["credentials"] != credentials
    operator.await_pods()
    # No pod is ready before the admission. The command fails until both Regions have a leader.
    first_pod = operator.kubelet.containers[f"meridian-{US}-1"]
    first_pod.await_success(*admit.partition(" -- ")[2].split())
    for region, ciphertexts in ((US, [shared, first, second]), (EU, [shared, in_europe])):
        for ciphertext in ciphertexts:
            assert_decrypts(kms(region, 2), ciphertext)
    encrypt_here_decrypt_there(kms(US), kms(EU))
