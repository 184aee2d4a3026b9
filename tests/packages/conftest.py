"""The packages in MERIDIAN_PACKAGES, by default those of `cargo packages`, and a clean system."""

import os
import pathlib
import platform
from collections.abc import Iterator

import pytest

from support import PACKAGES, package, require, run


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """The clean system is built once."""
    for item in items:
        item.add_marker(
            pytest.mark.xdist_group("debian" if "debian" in item.fixturenames else "other")
        )


@pytest.fixture(scope="session")
def unpacked(tmp_path_factory: pytest.TempPathFactory) -> pathlib.Path:
    folder = tmp_path_factory.mktemp("archive")
    run("tar", "-xf", package("*.tar.gz"), "-C", folder, "--strip-components=1")
    return folder


@pytest.fixture(scope="session")
def image() -> str:
    if not any(PACKAGES.glob("*image*")):
        pytest.skip("no Docker engine answers")
    return run("docker", "load", "--input", package("*image*")).split()[-1]


@pytest.fixture(scope="session")
def debian(image: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """An image of a minimal Debian, from the package sources of this machine."""
    require("mmdebstrap")
    file = tmp_path_factory.mktemp("debian") / "root.tar"
    apt = pathlib.Path("/etc/apt")
    sources = [*apt.glob("sources.list"), *apt.glob("sources.list.d/debian.sources")]
    release = platform.freedesktop_os_release()["VERSION_CODENAME"]
    run(
        "mmdebstrap",
        "--variant=essential",
        "--include=passwd,systemd,python3-venv",
        release,
        file,
        *sources,
    )
    tag = f"meridian-test-debian:{os.getpid()}"
    run("docker", "import", file, tag)
    file.unlink()
    yield tag
    run("docker", "rmi", tag)
