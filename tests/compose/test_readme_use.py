"""The cluster of README.md, with the default project, image and ports of the compose file."""

import os
import pathlib
import re
import shutil
import subprocess

import pytest

from local_cluster import is_ready
from paths import ROOT
from processes import wait_until
from readme_uses import Shell, Use, used_ports

PORTS = [7600] + [7600 + 10 * region + node for region in (1, 2, 3) for node in (1, 2, 3)]
IMAGE = "meridian:dev"


def docker(*arguments):
    return subprocess.check_output(["docker", *arguments], text=True, timeout=60).strip()


@pytest.fixture
def shell(tmp_path):
    """A shell in a copy of the compose files. Leaves the developer's cluster and image alone."""
    volumes = docker("volume", "ls", "--quiet", "--filter=label=com.docker.compose.project=meridian")
    if volumes or used_ports(PORTS):
        pytest.skip("the compose project `meridian` exists, or its ports are in use")
    shutil.copytree(ROOT / "deploy", tmp_path / "deploy")
    shutil.copy(ROOT / ".env", tmp_path)
    shell = Shell(tmp_path)
    # The place of the engine and of its plugins belongs to the machine.
    shell.environment["DOCKER_CONFIG"] = str(pathlib.Path.home() / ".docker")
    shell.environment |= {
        name: text for name, text in os.environ.items() if name.startswith("DOCKER_")
    }
    compose = os.environ.get("MERIDIAN_COMPOSE", "docker compose")
    shell.functions.append(f'docker() {{ [ "$1" = compose ] && command {compose} "${{@:2}}"; }}')
    former = docker("images", "--quiet", IMAGE)
    # The step `source-image` tests how docker-compose builds a missing image.
    docker("tag", os.environ.get("MERIDIAN_IMAGE", IMAGE), IMAGE)
    yield shell
    if former:
        docker("tag", former, IMAGE)
    else:
        docker("rmi", IMAGE)


def shows_the_lines(use, output):
    print(output)
    return not use.missing_lines(output)


def test_a_cluster_with_docker_compose(shell):
    use = Use.named("Run a cluster with docker-compose")
    image, start, status = use.blocks("sh")[0].splitlines()
    # The fixture provides the image that this command would build.
    assert image.partition("#")[0].split() == ["cargo", "image", "--profile", "dev"]
    [remove] = re.findall(r"`(docker compose down .*?)`", use.text)
    encryption = Use.named("Encrypt here, decrypt there")
    try:
        shell.run(start)
        wait_until(lambda: all(map(is_ready, PORTS)), "the gateway and nine nodes", 180)
        wait_until(lambda: shows_the_lines(use, shell.run(status)), "the status of the README")
        assert shows_the_lines(encryption, shell.run(encryption.blocks("sh")[0]))
    except BaseException:
        print(shell.run("docker compose logs --no-color --tail 40"))
        raise
    finally:
        shell.run(remove)
