"""Tokens of SoftHSM, and what their officer does with OpenSC's `pkcs11-tool`."""

import os
import pathlib
import shutil
import subprocess

import pytest
from botocore.client import BaseClient

from key_store_support import ACCOUNT, Json
from processes import wait_until
from tls_files import certificate

INSTALLED_MODULE = "/usr/lib/softhsm/libsofthsm2.so"
# `cargo verify --extended` unpacks SoftHSM into target/ if the machine does not have it.
MODULE = os.environ.get("SOFTHSM2_MODULE", INSTALLED_MODULE)
CLUSTER = "cluster-softhsm2test"
PASSWORD = "firstPassword7"
IS_INSTALLED = bool(os.path.exists(MODULE) and shutil.which("pkcs11-tool"))
needs_softhsm = pytest.mark.skipif(
    not IS_INSTALLED, reason="install Debian's packages softhsm2 and opensc"
)


class SoftHsms:
    """One token for each letter of `labels`, each in a zone of its own."""

    def __init__(self, folder: pathlib.Path, labels: str = "ab") -> None:
        self.folder = folder
        self.tokens: dict[str, pathlib.Path] = {}
        (folder / "tokens").mkdir(parents=True)
        (folder / "softhsm2.conf").write_text(
            f"directories.tokendir = {folder}/tokens\nlog.level = ERROR\n"
        )
        self.environment = {
            "SOFTHSM2_CONF": str(folder / "softhsm2.conf"),
            "FAULT_FILE": str(folder / "fault"),
        }
        self.anchor = certificate(folder / "customerCA.crt", "hsm.test")
        for label in labels:
            self.run(
                "softhsm2-util",
                "--init-token",
                "--free",
                f"--label={label}",
                "--so-pin=officer",
                f"--pin={PASSWORD}",
            )
            [self.tokens[label]] = set((folder / "tokens").iterdir()) - set(self.tokens.values())

    def section(self, **changes: object) -> Json:
        return {
            "id": CLUSTER,
            "account": ACCOUNT,
            "module": MODULE,
            "environment": self.environment,
            "trust_anchor": self.anchor,
            "hsms": [{"token": label, "zones": [label]} for label in self.tokens],
        } | changes

    def create_store(self, kms: BaseClient, **changes: str) -> str:
        members = {
            "CustomKeyStoreName": "hsm",
            "CloudHsmClusterId": CLUSTER,
            "KeyStorePassword": PASSWORD,
            "TrustAnchorCertificate": self.anchor.read_text(),
        }
        return kms.create_custom_key_store(**members | changes)["CustomKeyStoreId"]

    def run(self, *command: str) -> str:
        return subprocess.run(
            command, env=os.environ | self.environment, check=True, capture_output=True, text=True
        ).stdout

    def tool(self, label: str, *arguments: str) -> str:
        return self.run(
            "pkcs11-tool", f"--module={MODULE}", f"--token-label={label}", "--login", *arguments
        )

    def reset_password(self) -> None:
        for label in self.tokens:
            self.tool(
                label, "--login-type=so", "--so-pin=officer", "--init-pin", f"--new-pin={PASSWORD}"
            )

    def objects(self, label: str) -> str:
        return self.tool(label, f"--pin={PASSWORD}", "--list-objects")

    def has_first_password(self, label: str) -> bool:
        def log_in() -> str | None:
            try:
                self.objects(label)
            except subprocess.CalledProcessError as error:
                print(error.stderr)
                return "refused" if "CKR_PIN_INCORRECT" in error.stderr else None
            return "accepted"

        # Each login of a node rewrites the file of the token, which is missing for a moment.
        return wait_until(log_in, f"an answer of the token {label}") == "accepted"

    def remove(self, label: str) -> None:
        self.tokens[label].rename(self.folder / label)

    def put_back(self, label: str) -> None:
        (self.folder / label).rename(self.tokens[label])

    def fail(self, fault: str) -> None:
        """Sets the fault of `faulty_module.c`."""
        (self.folder / "fault").write_text(fault)


def compiled_module(source: str, folder: pathlib.Path) -> pathlib.Path:
    """Compiles a module of this folder that passes calls to SoftHSM."""
    module = folder / "module.so"
    file = pathlib.Path(__file__).with_name(source)
    subprocess.run(
        ["cc", "-shared", "-fPIC", f'-DREAL_MODULE="{MODULE}"', "-o", module, file, "-ldl"],
        check=True,
    )
    return module


def hsm_key(kms: BaseClient, store: str) -> str:
    return kms.create_key(Origin="AWS_CLOUDHSM", CustomKeyStoreId=store)["KeyMetadata"]["Arn"]
