"""The project has a name of its own, and a cluster from the project `deploy` can move into it."""

import os
import shlex
import subprocess

import pytest

from deployment import FILE, REGIONS, Deployment
from paths import ROOT


@pytest.mark.parametrize(
    ("folder", "options"), [(ROOT, []), (FILE.parent, []), (ROOT / "docs", ["--file", str(FILE)])]
)
def test_the_project_is_not_named_after_its_directory(folder, options):
    program = shlex.split(os.environ.get("MERIDIAN_COMPOSE", "docker compose"))
    environment = {name: text for name, text in os.environ.items() if not name.startswith("COMPOSE_")}
    # Version 1.29 names the project only in its debug output, and version 2 only in `config`.
    done = [
        subprocess.run(
            [*program, *options, *command], cwd=folder, env=environment, capture_output=True, text=True, check=False
        )
        for command in (["config"], ["--verbose", "ps"])
    ]
    output = "".join(it.stdout + it.stderr for it in done)
    assert "name: meridian\n" in output or "com.docker.compose.project=meridian" in output


def test_a_cluster_moves_with_its_keys():
    old, new = Deployment(), Deployment()
    old.project, new.project = f"{old.project}-old", f"{new.project}-new"
    script = [str(FILE.with_name("move-volumes.sh")), old.project, new.project]
    try:
        old.start()
        kms = old.kms(REGIONS[0])
        message = kms.encrypt(KeyId=kms.create_key()["KeyMetadata"]["KeyId"], Plaintext=b"kept")
        old.run(script)
        new.start()
        assert new.credentials == old.credentials
        assert new.kms(REGIONS[0]).decrypt(CiphertextBlob=message["CiphertextBlob"])["Plaintext"] == b"kept"
        assert old.docker("volume", "inspect", f"{old.project}_backups"), "it may be another project's"
    finally:
        old.stop()
        new.stop()
