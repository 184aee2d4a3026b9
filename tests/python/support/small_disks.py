"""File systems in memory that a test can fill."""

import contextlib
import errno
import pathlib
import subprocess
from collections.abc import Iterator

import pytest


@contextlib.contextmanager
def small_disk(directory: pathlib.Path, mebibytes: int = 64) -> Iterator[None]:
    """Mounts a disk at a new directory. Skips the test if that isn't allowed."""
    directory.mkdir(mode=0o700, parents=True)
    mount = ["mount", "-t", "tmpfs", "-o", f"size={mebibytes}m,mode=700", "meridian-test", str(directory)]
    if subprocess.run(mount, capture_output=True, check=False).returncode != 0:
        pytest.skip("it needs to mount file systems")
    try:
        yield
    finally:
        subprocess.run(["umount", "--lazy", str(directory)], check=True)


@contextlib.contextmanager
def filled(directory: pathlib.Path) -> Iterator[None]:
    """Leaves no space on the disk of `directory` during the block."""
    ballast = directory / "ballast"
    with ballast.open("wb", buffering=0) as file:
        try:
            while file.write(bytes(1 << 16)):
                pass
        except OSError as error:
            if error.errno != errno.ENOSPC:
                raise
    yield
    ballast.unlink()
