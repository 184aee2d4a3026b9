"""Runs Helm with the chart, and the jobs that Helm waits for."""

import contextlib
import datetime
import json
import pathlib
import subprocess
from collections.abc import Callable, Sequence

import yaml

from control_plane import ControlPlane, Json
from pods import PASSPHRASE_SECRET, create_passphrase, run_job
from processes import running, wait_until
from support import ROOT, attempt, require

CHART = ROOT / "deploy/helm/meridian"
SEALED = {"passphraseSecret": PASSPHRASE_SECRET}
# Nobody has the private half of this key.
RECOVERY_KEY = (pathlib.Path(__file__).parent / "recovery.pub").read_text()
BACKUP = {"existingClaim": "backups", "recoveryKey": RECOVERY_KEY}
OPENSHIFT = "--api-versions=security.openshift.io/v1"

JobRunner = Callable[[Json], subprocess.CompletedProcess[str]]


class Refused(Exception):
    """Helm failed. The message is its output, followed by that of its jobs."""


def template(values: str, *flags: str) -> list[Json]:
    require("helm")
    settings = [f"--set=passphraseSecret={PASSPHRASE_SECRET}", f"--set={values}"]
    done = attempt("helm", "template", CHART, "--namespace=meridian", *settings, *flags)
    if done.returncode != 0:
        raise Refused(done.stderr)
    return [it for it in yaml.safe_load_all(done.stdout) if it]


class Helm:
    """The releases in one namespace. They share a values file, as the manual recommends."""

    def __init__(self, plane: ControlPlane, image: str, values: Json) -> None:
        require("helm")
        self.plane, self.image = plane, image
        self.values = plane.folder / "values.yaml"
        self.values.write_text(json.dumps(SEALED | {"backup": BACKUP} | values))
        create_passphrase(plane)
        create_claim(plane, BACKUP["existingClaim"])

    def apply(self, release: str, *values: str, flags: Sequence[str] = ()) -> str:
        """Installs or upgrades a release. Unless it's "meridian", its name is its `region`."""
        region = [] if release == "meridian" else [f"region={release}"]
        options = [f"--set={it}" for it in (*region, *values)] + list(flags)
        return self.run("upgrade", "--install", release, CHART, f"--values={self.values}", *options)

    def run(self, *arguments: object) -> str:
        plane = self.plane
        command = ["helm", plane.kubeconfig, f"--namespace={plane.namespace}", *arguments]
        return run_with_jobs(
            plane, command, lambda job: run_job(plane, self.image, name=job["metadata"]["name"])
        )


def create_claim(plane: ControlPlane, name: str, **settings: object) -> None:
    spec = {"accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Gi"}}}
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}}
    plane.namespaced("apply", "--filename=-", text=json.dumps(claim | {"spec": spec | settings}))


def run_with_jobs(plane: ControlPlane, command: list[object], execute: JobRunner) -> str:
    """Runs a command that calls Helm, and meanwhile has `execute` run each new job."""
    log = plane.folder / "helm.log"
    log.write_text("")
    failures: list[str] = []

    def has_exited() -> bool:
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(0.5)
            return True
        for job in plane.get("jobs")["items"]:
            if not job["status"]:
                done = execute(job)
                print(done.stdout, done.stderr)
                failures.append(done.stderr)
                patch = f"--patch={json.dumps({'status': job_status(done.returncode == 0)})}"
                name = job["metadata"]["name"]
                plane.namespaced("patch", "job", name, "--subresource=status", patch)
        return False

    with running(log, *command) as process:
        wait_until(has_exited, command, 300)
    output = log.read_text()
    if process.returncode != 0:
        raise Refused(output + "".join(failures))
    assert "warning" not in output.lower(), output
    return output


def job_status(succeeded: bool) -> Json:
    now = datetime.datetime.now(datetime.UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    kinds = ("SuccessCriteriaMet", "Complete") if succeeded else ("FailureTarget", "Failed")
    status = {"startTime": now, "conditions": [{"type": it, "status": "True"} for it in kinds]}
    return status | ({"succeeded": 1, "completionTime": now} if succeeded else {"failed": 1})
