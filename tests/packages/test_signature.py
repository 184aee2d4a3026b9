"""The manual's commands accept signed packages, and reject changed ones."""

import os
import pathlib
import re
import shutil
import subprocess

import pytest
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec

from support import ROOT, package


@pytest.fixture
def download(tmp_path):
    """A directory with one package, the signed checksums and the public key."""
    if "MERIDIAN_SIGNATURE" not in os.environ:
        pytest.skip("install cosign")
    signed = pathlib.Path(os.environ["MERIDIAN_SIGNATURE"])
    for file in (package("*.cdx.json"), *signed.glob("SHA256SUMS*"), signed / "cosign.pub"):
        shutil.copy(file, tmp_path)
    return tmp_path


def is_accepted(directory):
    page = (ROOT / "docs/start/installation.md").read_text()
    (commands,) = re.findall(r"```sh\n(openssl dgst.*?)```", page, re.DOTALL)
    # Without `-e`, as in a terminal, where a failed command doesn't stop the next one.
    shell = ["bash", "-o", "pipefail", "-c", commands]
    return subprocess.run(shell, cwd=directory, check=False).returncode == 0


def test_an_unchanged_download_is_accepted(download):
    assert is_accepted(download)


def test_a_changed_package_is_rejected_even_with_matching_checksums(download):
    (file,) = download.glob("*.cdx.json")
    file.write_text("{}")
    assert not is_accepted(download)
    checksums = subprocess.check_output(["sha256sum", file.name], cwd=download)
    (download / "SHA256SUMS").write_bytes(checksums)
    assert not is_accepted(download)


def test_a_package_that_is_not_listed_is_rejected(download):
    (download / "meridian_0.0.1_amd64.deb").write_text("not from this release")
    assert not is_accepted(download)
    (download / "meridian-unpacked").mkdir()  # makes sha256sum fail
    assert not is_accepted(download)


def test_a_signature_of_another_key_is_rejected(download):
    key = ec.generate_private_key(ec.SECP256R1())
    signature = key.sign((download / "SHA256SUMS").read_bytes(), ec.ECDSA(hashes.SHA256()))
    (download / "SHA256SUMS.sig").write_bytes(signature)
    assert not is_accepted(download)


def test_the_script_signs_only_with_the_right_password(download):
    """Passes the key in a variable, as the release workflow does."""
    signature = download / "SHA256SUMS.sig"
    signature.unlink()
    key = pathlib.Path(os.environ["MERIDIAN_SIGNATURE"], "cosign.key").read_text()
    command = [ROOT / "packaging/sign-release.sh", "env://KEY", download]
    for password, is_right in (("wrong", False), ("test", True)):
        variables = os.environ | {"KEY": key, "COSIGN_PASSWORD": password}
        done = subprocess.run(command, env=variables, check=False)
        assert (done.returncode == 0, signature.exists()) == (is_right, is_right)
    assert is_accepted(download)
