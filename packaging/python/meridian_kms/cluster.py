"""`meridian dev` as a child process."""

from __future__ import annotations

import contextlib
import datetime
import functools
import json
import math
import os
import re
import selectors
import subprocess
import tempfile
import time
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from meridian_kms import drills, program
from meridian_kms.faults import Faults
from meridian_kms.program import MeridianError

if TYPE_CHECKING:
    from typing import Self

    import boto3

_TIMEOUT_SECONDS = 120
_REPLICA_SETTINGS = ("Policy", "BypassPolicyLockoutSafetyCheck", "Description", "Tags")
_SERVER_URL = re.compile(r"https?://[\w.:\[\]-]+/?", re.ASCII)


class Cluster:
    """A context manager for a cluster in memory, on a free port and with a virtual clock.

    `seed` is a file of keys with fixed IDs and material. `options` are passed to `meridian dev`.
    With `failover`, the next Region takes over when one has been silent for 5 s.
    Requests for other AWS services go to the emulator at `upstream`, by default the one in
    `AWS_ENDPOINT_URL`. So do those for `upstream_services`, such as `["sns", "sts"]`.
    """

    def __init__(
        self,
        regions: str | Sequence[str] = "us-east-1",
        *,
        nodes_per_region: int = 1,
        seed: str | os.PathLike[str] | None = None,
        virtual_clock: bool = True,
        failover: bool = False,
        upstream: str | None = None,
        upstream_services: str | Sequence[str] = (),
        options: Sequence[str] = (),
    ) -> None:
        self.regions: list[str] = regions.split(",") if isinstance(regions, str) else list(regions)
        self._options: list[str] = [
            "--in-memory",
            "--json",
            "--stop-with-stdin",
            "--listen=127.0.0.1:0",
            f"--regions={','.join(self.regions)}",
            f"--nodes-per-region={nodes_per_region}",
            f"--clock={'virtual' if virtual_clock else 'system'}",
            *([] if seed is None else [f"--seed-file={os.fspath(seed)}"]),
            *(["--failover", "--failover-after=5s"] if failover else []),
            *_upstream_options(upstream, upstream_services, options),
            *options,
        ]
        self._ready: dict[str, Any] = {}
        self._cleanup: contextlib.ExitStack = contextlib.ExitStack()

    def __enter__(self) -> Self:
        if self._ready:
            raise MeridianError("the cluster is already running")
        with contextlib.ExitStack() as cleanup:
            log = cleanup.enter_context(tempfile.TemporaryFile("a+", errors="replace"))
            # In its own session, so that Ctrl-C in a debugger does not stop it.
            process = subprocess.Popen(
                [program.find(), "dev", *self._options],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                env=program.environment(),
                start_new_session=True,
            )
            cleanup.callback(_stop, process)
            line = _first_line(process)
            if not line:
                log.seek(0)
                raise MeridianError(f"the cluster did not start:\n{log.read()}")
            self._ready = json.loads(line)
            self._cleanup = cleanup.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._ready = {}
        self._cleanup.close()

    @property
    def endpoint_url(self) -> str:
        """The URL that serves KMS, IAM and STS of all Regions."""
        return self._fact("endpointUrl")

    @property
    def data_dir(self) -> str:
        """The directory containing the audit trails and the admin socket."""
        return self._fact("dataDir")

    @property
    def faults(self) -> Faults:
        """The faults of this cluster: `with cluster.faults.during("stop", target="us-east-1")`."""
        return Faults(self.endpoint_url)

    @property
    def environment(self) -> dict[str, str]:
        """The variables that make the AWS CLI and the SDKs use this cluster."""
        suffixes = ("", "_KMS", "_IAM", "_STS")
        return {
            **{f"AWS_ENDPOINT_URL{suffix}": self.endpoint_url for suffix in suffixes},
            "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS": "false",
            "AWS_ACCESS_KEY_ID": "test",
            "AWS_SECRET_ACCESS_KEY": "test",
            "AWS_REGION": self.regions[0],
            "AWS_DEFAULT_REGION": self.regions[0],
        }

    def client(self, service: str, region: str | None = None, **settings: Any) -> Any:
        """Returns a boto3 client that does not retry. `settings` are those of `boto3.client`."""
        from botocore.config import Config

        defaults = {
            "region_name": region or self.regions[0],
            "endpoint_url": self.endpoint_url,
            "aws_access_key_id": "test",
            "aws_secret_access_key": "test",
            "config": Config(retries={"total_max_attempts": 1}, proxies={}),
        }
        client = _session().client(service, **(defaults | settings))
        self._cleanup.callback(client.close)
        return client

    def kms(self, region: str | None = None, **settings: Any) -> Any:
        """Returns a KMS client for the root user of the account 000000000000."""
        return self.client("kms", region, **settings)

    def replicated_key(self, alias: str | None = None, **settings: Any) -> str:
        """Creates a multi-Region key that is usable in every Region, and returns its ID.

        `settings` are those of `create_key`. The replicas get the same policy, tags and alias.
        """
        primary = self.kms()
        key_id: str = primary.create_key(MultiRegion=True, **settings)["KeyMetadata"]["KeyId"]
        shared = {name: settings[name] for name in _REPLICA_SETTINGS if name in settings}
        for region in self.regions[1:]:
            primary.replicate_key(KeyId=key_id, ReplicaRegion=region, **shared)
        deadline = time.monotonic() + _TIMEOUT_SECONDS
        for region in self.regions:
            kms = self.kms(region)
            while kms.describe_key(KeyId=key_id)["KeyMetadata"]["KeyState"] == "Creating":
                if time.monotonic() > deadline:
                    raise MeridianError(f"the replica in {region} did not become usable")
                time.sleep(0.005)
            if alias is not None:
                kms.create_alias(AliasName=alias, TargetKeyId=key_id)
        return key_id

    def drill(
        self,
        scenario: drills.Word = "aws-outage",
        *,
        application: str | Sequence[drills.Word] = (),
        probe: drills.Job | None = None,
        check: drills.Job | None = None,
        lose: str | None = None,
        out: drills.Word | None = None,
    ) -> dict[str, Any]:
        """Runs `meridian chaos run` on this cluster. Raises `DrillError` unless the drill passes.

        `probe` and `check` are URLs, commands or functions. A function fails if it raises an
        exception, or returns `False` or a number other than 0. Returns the content of report.json.
        """
        arguments = [os.fspath(scenario), f"--endpoint={self.endpoint_url}"]
        arguments += [f"--lose={lose}"] if lose else []
        return drills.run(arguments, application, {"probe": probe, "check": check}, out)

    def advance_clock(
        self, step: datetime.timedelta = datetime.timedelta(), **parts: float
    ) -> None:
        """Moves the clock forward, and waits for the deletions and rotations that become due.

        `parts` are those of `timedelta`: `advance_clock(days=8)`.
        """
        step += datetime.timedelta(**parts)
        if step < datetime.timedelta():
            raise ValueError("the clock can only move forward")
        millis = math.ceil(step / datetime.timedelta(milliseconds=1))
        _run("clock", "advance", f"{millis}ms", f"--data-dir={self.data_dir}")

    def stop_region(self, region: str) -> None:
        """Stops a Region. Its requests then fail with HTTP status 503."""
        self._administer("stop", region)

    def start_region(self, region: str) -> None:
        """Starts a stopped Region with its former data, and waits until it serves requests."""
        self._administer("start", region)

    def _administer(self, command: str, region: str) -> None:
        _run("region", command, f"--region={region}", f"--socket={self.data_dir}/admin.sock")

    def _fact(self, name: str) -> str:
        if not self._ready:
            raise MeridianError("the cluster is not running; use it in a `with` statement")
        return self._ready[name]


def _upstream_options(
    url: str | None, services: str | Sequence[str], options: Sequence[str]
) -> list[str]:
    inherited = os.environ.get("AWS_ENDPOINT_URL", "")
    is_chosen = url is not None or any(it.partition("=")[0] == "--upstream" for it in options)
    if not is_chosen and _SERVER_URL.fullmatch(inherited):
        url = inherited
    names = services if isinstance(services, str) else ",".join(services)
    given = {"--upstream": url, "--upstream-services": names}
    return [f"{name}={value}" for name, value in given.items() if value]


@functools.cache
def _session() -> boto3.Session:
    """Imported late and shared, because boto3 takes longer to load than a cluster to start."""
    import boto3
    import botocore.session

    without_profile = {
        "profile": (None, None, None, None),
        "config_file": (None, None, os.devnull, None),
    }
    return boto3.Session(botocore_session=botocore.session.Session(without_profile))


def _first_line(process: subprocess.Popen[bytes]) -> bytes:
    with selectors.DefaultSelector() as selector:
        selector.register(process.stdout, selectors.EVENT_READ)
        return process.stdout.readline() if selector.select(_TIMEOUT_SECONDS) else b""


def _stop(process: subprocess.Popen[bytes]) -> None:
    with process:
        process.terminate()
        try:
            process.wait(_TIMEOUT_SECONDS)
        except subprocess.TimeoutExpired:
            process.kill()


def _run(*arguments: str) -> None:
    done = subprocess.run(
        [program.find(), *arguments],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        env=program.environment(),
        timeout=_TIMEOUT_SECONDS,
        check=False,
    )
    if done.returncode != 0:
        raise MeridianError(done.stderr.strip())
