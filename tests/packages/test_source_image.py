"""`docker compose up` compiles its image. The base image has the Rust of this machine."""

import os
import pathlib
import shlex
import subprocess

import debian_systems
from aws_clients import client
from local_cluster import is_ready
from processes import wait_until
from support import EU, ROOT, US, container, encrypt_here_decrypt_there, run

# With the crates that this machine has downloaded, the build needs no network.
SETTINGS = ["ENV CARGO_HOME=/cargo CARGO_NET_OFFLINE=true", "ENV PATH=/rust/bin:/usr/bin:/bin"]


def make_base_image(tag: str) -> None:
    home = pathlib.Path(os.environ.get("CARGO_HOME", pathlib.Path.home() / ".cargo"))
    with (
        debian_systems.imported(debian_systems.own_release(), ["gcc", "libc6-dev"]) as system,
        container(system, "sleep", "600") as base,
    ):
        base.shell("mkdir -p /cargo/registry /rust")
        rust = pathlib.Path(run("rustc", "--print=sysroot"))
        copied = [(rust / it, "/rust") for it in ("bin", "lib")]
        copied += [(home / "registry" / it, "/cargo/registry") for it in ("index", "cache")]
        copied += [(it, "/cargo") for it in home.glob("config.toml")]
        for source, target in copied:
            run("docker", "cp", source, f"{base.name}:{target}")
        run("docker", "commit", *(f"--change={it}" for it in SETTINGS), base.name, tag)


def test_up_needs_no_image_of_meridian() -> None:
    name = f"meridian-source-{os.getpid()}"
    ports = [
        f"_{it}_{node}" for it in ("US_EAST_1", "US_WEST_2", "EU_WEST_1") for node in (1, 2, 3)
    ]
    environment = os.environ | {f"MERIDIAN_PORT{it}": "0" for it in ["", *ports]}
    environment |= {
        "COMPOSE_PROJECT_NAME": name,
        "MERIDIAN_IMAGE": f"{name}:built",
        "MERIDIAN_RUST_IMAGE": f"{name}:rust",
        "MERIDIAN_PROFILE": "dev",
    }

    def compose(*arguments: str) -> str:
        command = [*shlex.split(os.environ["MERIDIAN_COMPOSE"]), *arguments]
        return subprocess.check_output(command, cwd=ROOT, env=environment, text=True, timeout=3600)

    make_base_image(f"{name}:rust")
    try:
        compose("up", "--detach")
        address = compose("port", "gateway", "7600").strip()
        wait_until(lambda: is_ready(int(address.rpartition(":")[2])), "the gateway", 180)
        encrypt_here_decrypt_there(*(client(f"http://{address}", it) for it in (US, EU)))
    finally:
        compose("down", "--volumes")
        subprocess.run(["docker", "rmi", f"{name}:built", f"{name}:rust"], check=False)
