"""The two kinds of clusters that a program is tested with. Each has two Regions.

`each` sets the variables of the AWS clients for one cluster after the other.
"""

import contextlib
import os
import pathlib
import subprocess
import tempfile
import typing

from gateway_process import gateway, http
from key_store_support import toml
from local_cluster import free_ports
from own_regions import EU, US, linked
from processes import running, wait_until


class Target(typing.NamedTuple):
    """A running cluster."""

    url: str
    folder: pathlib.Path
    stop_first_region: typing.Callable[[], None]


def run(*command, fails=False, **options):
    """Returns the output of a program; with `fails`, its message."""
    done = subprocess.run(command, check=False, capture_output=True, text=True, **options)
    assert (done.returncode != 0) == fails, done.stdout + done.stderr
    return done.stderr if fails else done.stdout


@contextlib.contextmanager
def development(folder, key_stores):
    program = os.environ["MERIDIAN_BIN"]
    address = f"127.0.0.1:{free_ports(3)}"
    options = [f"--listen={address}", f"--regions={US},{EU}", f"--data-dir={folder}/data"]
    if key_stores:
        (folder / "stores.toml").write_text(f"key_stores = {toml(key_stores)}\n")
        options.append(f"--key-stores={folder}/stores.toml")
    stop = [program, "region", "stop", f"--region={US}", f"--socket={folder}/data/admin.sock"]
    with running(folder / "dev.log", program, "dev", *options):
        wait_until(lambda: http(f"http://{address}/readyz"), "the cluster", 90)
        os.environ.update(AWS_ACCESS_KEY_ID="test", AWS_SECRET_ACCESS_KEY="test")
        yield Target(f"http://{address}", folder, lambda: run(*stop))


@contextlib.contextmanager
def deployment(folder, key_stores):
    for name, backends in key_stores.items():
        os.environ[f"MERIDIAN_KEY_STORES__{name.upper()}"] = toml(backends)
    os.environ["MERIDIAN_API__TRUSTED_GATEWAYS"] = "[127.0.0.1]"
    os.environ["no_proxy"] = os.environ["NO_PROXY"] = "127.0.0.1,127.0.9.1,localhost"
    with (
        linked(folder, [US, EU], 1) as regions,
        gateway(folder, {it.region: [it.url()] for it in regions}) as url,
    ):
        wait_until(lambda: http(f"{url}/readyz")[0] == 200, "the gateway")
        names = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")
        os.environ.update(zip(names, regions[0].access_key, strict=True))
        yield Target(url, folder, lambda: regions[0].kill(1))


def each(test, **key_stores):
    """Runs `test` with `meridian dev`, and with a deployment behind the gateway."""
    for start in (development, deployment):
        print(start.__name__)
        # Not the current folder, whose path is too long for sockets.
        with (
            tempfile.TemporaryDirectory() as folder,
            start(pathlib.Path(folder), key_stores) as target,
        ):
            os.environ["AWS_ENDPOINT_URL"] = target.url
            with contextlib.chdir(folder):
                test(target)
