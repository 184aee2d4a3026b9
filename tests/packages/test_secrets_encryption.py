"""A real API server encrypts its Secrets through the packaged `meridian kms-plugin`."""

import base64
import pathlib
import subprocess

import pytest
from meridian_kms import Cluster

from control_plane import ControlPlane
from plugin_process import running_plugin
from processes import wait_until
from support import EU, ROOT, US

KEY = "mrk-0123456789abcdef0123456789abcdef"


def stored(plane: ControlPlane) -> bytes:
    return subprocess.check_output(
        ["etcdctl", f"--endpoints={plane.etcd_url}", "get", "/registry/secrets/meridian/s"],
        timeout=60,
    )


def test_secrets_survive_a_rotation_and_a_lost_region(
    unpacked: pathlib.Path, tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("MERIDIAN_BIN", str(unpacked / "bin/meridian"))
    plane = ControlPlane(tmp_path)
    settings = (ROOT / "deploy/kubernetes/kms-plugin/encryption.yaml").read_text()
    (tmp_path / "encryption.yaml").write_text(settings.replace("/run/meridian", str(tmp_path)))
    option = f"--encryption-provider-config={tmp_path}/encryption.yaml"
    with (
        Cluster([US, EU], seed=ROOT / "config/seed.toml") as kms,
        running_plugin(
            tmp_path, kms.environment, f"--key-id={KEY}", f"--replica={EU}={kms.endpoint_url}"
        ) as plugin,
    ):
        with plane.running(option):
            plane.kubectl("create", "namespace", "meridian")
            plane.kubectl(
                "--namespace=meridian",
                "create",
                "secret",
                "generic",
                "s",
                "--from-literal=a=confidential",
            )
            assert b"k8s:enc:kms:v2:meridian:" in stored(plane)
            assert b"confidential" not in stored(plane)
        kms.kms().rotate_key_on_demand(KeyId=KEY)
        wait_until(lambda: kms.kms(EU).list_key_rotations(KeyId=KEY)["Rotations"], "the rotation")
        kms.stop_region(US)
        # A new API server has no keys in its memory.
        with plane.running(option):
            assert base64.b64decode(plane.get("secret", "s")["data"]["a"]) == b"confidential"
            assert plugin.key_id() not in stored(plane)
            plane.kubectl(
                "replace", "--filename=-", text=plane.kubectl("get", "secrets", "-A", "-o", "json")
            )
            assert plugin.key_id() in stored(plane)
            assert plane.passes("/healthz/kms-providers")
            kms.stop_region(EU)
            wait_until(lambda: not plane.passes("/healthz/kms-providers"), "a failing check", 90)
