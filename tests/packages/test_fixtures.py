"""The fixtures of the installed wheel, in a project outside the checkout."""

import os
import pathlib
import re
import shutil
import subprocess
import sys
import sysconfig

import pytest

import chaos_runs
from processes import wait_until
from support import ROOT, attempt, package, run


@pytest.fixture(scope="module")
def python(tmp_path_factory: pytest.TempPathFactory) -> pathlib.Path:
    """A new environment with the wheel, and with pytest and boto3 of this one."""
    folder = tmp_path_factory.mktemp("environment")
    run(sys.executable, "-m", "venv", "--without-pip", folder)
    (next(folder.glob("lib/*/site-packages")) / "clients.pth").write_text(
        sysconfig.get_path("purelib")
    )
    run(folder / "bin/python", "-m", "pip", "install", "--no-index", package("*.whl"))
    return folder / "bin/python"


def test_the_examples_of_the_manual(python: pathlib.Path, tmp_path: pathlib.Path) -> None:
    blocks = re.findall(
        r"```python\n(.*?)```", (ROOT / "docs/guides/testing.md").read_text(), re.DOTALL
    )
    # test_containers.py runs this example, which needs the image instead of the wheel.
    blocks = [block for block in blocks if "testcontainers" not in block]
    (tmp_path / "test_examples.py").write_text("\n".join(blocks))
    shutil.copy(ROOT / "config/seed.toml", tmp_path)
    # Settings of a developer's shell, which must have no effect.
    environment = {
        "AWS_PROFILE": "missing",
        "AWS_SESSION_TOKEN": "old",
        "AWS_ENDPOINT_URL_KMS": "http://127.0.0.1:1",
        "MERIDIAN_DEV_SEED": "missing.toml",
        "AWS_EC2_METADATA_DISABLED": "true",
    }
    done = subprocess.run(
        [python, "-m", "pytest", "--strict-markers"],
        cwd=tmp_path,
        env=environment,
        capture_output=True,
        text=True,
        timeout=300,
        check=False,
    )
    assert done.returncode == 0 and "4 passed" in done.stdout, done.stdout + done.stderr


def test_the_examples_for_failover_tests(python: pathlib.Path, tmp_path: pathlib.Path) -> None:
    documents = python.parents[1] / "share/doc/meridian"
    assert (documents / "deploy/docker-compose.yml").exists()
    shutil.copytree(documents / "examples", tmp_path / "examples")
    assert "7 passed" in run(python, "-m", "pytest", tmp_path / "examples")
    scenario = """
        duration = "4s"
        regions = ["us-east-1", "eu-west-1"]
        steps = [{ at = "1s", fault = { kind = "stop", target = "us-east-1", for = "2s" } }]
    """
    # The first import compiles the SDK. On a busy machine, that outlasts the wait for a request.
    imports = "import sys; sys.path.append(sys.argv[1]); import failover_encryption_sdk"
    run(python, "-c", imports, tmp_path / "examples")
    application = [python, "examples/failover_encryption_sdk.py"]
    program = python.with_name("meridian")
    report = chaos_runs.run(tmp_path, scenario, application=application, program=program)
    assert report["violations"] == []
    assert "trying the next Region" in report["application"]["output"]


def test_a_cluster_ends_with_a_killed_test(python: pathlib.Path) -> None:
    script = """if True:
        import os, meridian_kms
        with meridian_kms.Cluster() as cluster:
            assert os.path.isdir(cluster.data_dir)
            print(cluster.data_dir, flush=True)
            os.kill(os.getpid(), 9)
    """
    done = attempt(python, "-c", script)
    assert done.returncode == -9, done.stderr
    wait_until(lambda: not os.path.exists(done.stdout.strip()), "the removal of the data")
