"""The image with the HSM agent, with tokens of SoftHSM in a mounted folder."""

import os
import pathlib
import subprocess

from key_store_support import check_operations, client, connect, toml
from local_cluster import is_ready
from processes import wait_until
from soft_hsms import SoftHsms, hsm_key, needs_softhsm


def docker(*arguments: str) -> str:
    return subprocess.run(
        ["docker", *arguments], check=True, stdout=subprocess.PIPE, text=True
    ).stdout.strip()


@needs_softhsm
def test_a_node_in_the_image_uses_tokens(tmp_path: pathlib.Path) -> None:
    hsms = SoftHsms(tmp_path)
    (tmp_path / "key-stores.toml").write_text(f"key_stores.hsm_clusters = [{toml(hsms.section())}]")
    container = docker(
        "run",
        "--detach",
        "--read-only",
        "--cap-drop=ALL",
        f"--user={os.getuid()}",
        "--publish=127.0.0.1::7600",
        f"--volume={tmp_path}:{tmp_path}",
        f"--workdir={tmp_path}",
        os.environ["MERIDIAN_IMAGE"] + "-hsm",
        "dev",
        "--regions=us-east-1",
        "--nodes-per-region=1",
        "--listen=0.0.0.0:7600",
        "--danger-allow-remote",
        "--key-stores=key-stores.toml",
    )
    try:
        port = int(docker("port", container, "7600").rpartition(":")[2])
        wait_until(lambda: is_ready(port), "the node")
        kms = client(f"http://127.0.0.1:{port}")
        store = hsms.create_store(kms)
        assert connect(kms, store) == "CONNECTED"
        check_operations(kms, hsm_key(kms, store))
    finally:
        print(docker("logs", container))
        docker("rm", "--force", container)
