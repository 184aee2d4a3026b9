"""Runs Helm with the chart, and the jobs that Helm waits for."""

import contextlib
import datetime
import json
import subprocess
from collections.abc import Sequence

import yaml

from control_plane import ControlPlane, Json
from pods import PASSPHRASE_SECRET, create_passphrase, run_job
from processes import running, wait_until
from support import ROOT, attempt, require

CHART = ROOT / "deploy/helm/meridian"
SEALED = {"passphraseSecret": PASSPHRASE_SECRET}


class Refused(Exception):
    """Helm failed. The message is its output, followed by that of its jobs."""


def template(values: str) -> list[Json]:
    require("helm")
    settings = [f"--set=passphraseSecret={PASSPHRASE_SECRET}", f"--set={values}"]
    done = attempt("helm", "template", CHART, "--namespace=meridian", *settings)
    if done.returncode != 0:
        raise Refused(done.stderr)
    return [it for it in yaml.safe_load_all(done.stdout) if it]


class Helm:
    """The releases in one namespace. They share a values file, as the manual recommends."""

    def __init__(self, plane: ControlPlane, image: str, values: Json) -> None:
        require("helm")
        self.plane, self.image = plane, image
        self.values = plane.folder / "values.yaml"
        self.values.write_text(json.dumps(SEALED | values))
        create_passphrase(plane)

    def apply(self, release: str, *values: str, flags: Sequence[str] = ()) -> str:
        """Installs or upgrades a release. Unless it's "meridian", its name is its `region`."""
        region = [] if release == "meridian" else [f"region={release}"]
        options = [f"--set={it}" for it in (*region, *values)] + list(flags)
        return self.run("upgrade", "--install", release, CHART, f"--values={self.values}", *options)

    def run(self, *arguments: object) -> str:
        plane = self.plane
        log = plane.folder / "helm.log"
        log.write_text("")
        command = ["helm", plane.kubeconfig, f"--namespace={plane.namespace}", *arguments]
        failures: list[str] = []
        with running(log, *command) as helm:
            wait_until(lambda: self.has_exited(helm, failures), command, 120)
        output = log.read_text()
        if helm.returncode != 0:
            raise Refused(output + "".join(failures))
        assert "warning" not in output.lower(), output
        return output

    def has_exited(self, helm: subprocess.Popen[bytes], failures: list[str]) -> bool:
        """Meanwhile runs new jobs, and collects the errors of those that fail."""
        with contextlib.suppress(subprocess.TimeoutExpired):
            helm.wait(0.5)
            return True
        for job in self.plane.get("jobs")["items"]:
            if not job["status"]:
                name = job["metadata"]["name"]
                done = run_job(self.plane, self.image, name=name)
                failures.append(done.stderr)
                patch = f"--patch={json.dumps({'status': job_status(done.returncode == 0)})}"
                self.plane.namespaced("patch", "job", name, "--subresource=status", patch)
        return False


def job_status(succeeded: bool) -> Json:
    now = datetime.datetime.now(datetime.UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    kinds = ("SuccessCriteriaMet", "Complete") if succeeded else ("FailureTarget", "Failed")
    status = {"startTime": now, "conditions": [{"type": it, "status": "True"} for it in kinds]}
    return status | ({"succeeded": 1, "completionTime": now} if succeeded else {"failed": 1})
