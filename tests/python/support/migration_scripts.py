"""Runs the scripts in docs/examples/migration, and the commands that pages show for scripts."""

import base64
import contextlib
import json
import os
import pathlib
import re
import subprocess
import sys
import textwrap

import aws_clients
from paths import ROOT
from processes import announced, binary

GUIDE = ROOT / "docs/guides/migration.md"
SCRIPTS = ROOT / "docs/examples/migration"
US, EU = "us-east-1", "eu-west-1"


def blocks(page, language):
    found = re.findall(
        rf"^ *```{language}\n(.*?)^ *```$", page.read_text(), re.DOTALL | re.MULTILINE
    )
    return [textwrap.dedent(block) for block in found]


def block(page, language, *words):
    """The first code block that contains all these words."""
    return next(it for it in blocks(page, language) if all(word in it for word in words))


def shell(script, directory, fails=False, **variables):
    """Returns all output. The script gets none of this process's AWS or Vault settings."""
    assert "https://" not in script, "an example address was not replaced"
    programs = [os.path.dirname(sys.executable), os.path.dirname(binary()), os.environ["PATH"]]
    variables |= {"PATH": os.pathsep.join(programs), "HOME": str(directory)}
    variables |= {"AWS_EC2_METADATA_DISABLED": "true"}
    variables |= {name: value for name, value in os.environ.items() if name.startswith("PYTHON")}
    done = subprocess.run(
        ["bash", "-euc", script],
        cwd=directory,
        env=variables,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=180,
        check=False,
    )
    output = done.stdout + done.stderr
    assert done.returncode == int(fails) and "Traceback" not in output, output
    return output


@contextlib.contextmanager
def small_cluster(directory):
    """Yields the URL of two Regions with one node each."""
    shape = [f"--regions={US},{EU}", "--nodes-per-region=1"]
    with announced(directory, "dev", "--ephemeral", "--listen=127.0.0.1:0", *shape) as ready:
        yield ready["endpointUrl"]


class Migration:
    """A directory with the scripts, set up as the guide describes."""

    def __init__(self, directory: pathlib.Path, account, url, aws_url=None, **variables):
        self.directory, self.account, self.url, self.aws_url = directory, account, url, aws_url
        self.variables = variables | {"AWS_ENDPOINT_URL": url}
        self.kms = self.client()
        for script in SCRIPTS.glob("*.py"):
            (directory / script.name).symlink_to(script)
        (directory / ".aws").mkdir()
        self.write_profiles(aws=account, meridian=account)

    def write_profiles(self, **accounts):
        profile = "[{}]\naws_access_key_id = {}\naws_secret_access_key = test\n"
        text = "".join(profile.format(*it) for it in accounts.items())
        (self.directory / ".aws/credentials").write_text(text)

    def client(self, service="kms", region=US, url=None):
        return aws_clients.client(url or self.url, region, (self.account, "test"), service)

    def run(self, command, fails=False, **variables):
        """Runs a command after the lines of the guide that define the flags."""
        arrays = re.findall(r"^\w+=\(.*\)$", GUIDE.read_text(), re.MULTILINE)
        script = "\n".join([*arrays, command]).replace("https://kms.example.com", self.url)
        script = script.replace("https://kms.us-east-1.amazonaws.com", self.aws_url or self.url)
        return shell(script, self.directory, fails, **self.variables | variables)

    def follow_guide(self, *words, fails=False, **variables):
        return self.run(block(GUIDE, "sh", *words), fails, **variables)

    def key(self, name, region=US):
        return self.client(region=region).describe_key(KeyId=name)["KeyMetadata"]

    def key_count(self):
        return len(self.kms.list_keys()["Keys"])

    def key_states(self, region=US):
        keys = self.client(region=region).list_keys()["Keys"]
        return sorted(self.key(key["KeyId"], region)["KeyState"] for key in keys)

    def aliases(self, region=US):
        aliases = self.client(region=region).list_aliases()["Aliases"]
        return {it["AliasName"]: it["TargetKeyId"] for it in aliases if "TargetKeyId" in it}

    def records(self):
        groups = self.client("logs").describe_log_groups()["logGroups"]
        return [group["logGroupName"] for group in groups]

    def write_rows(self, rows):
        (self.directory / "old.jsonl").write_text("".join(json.dumps(it) + "\n" for it in rows))

    def decrypt_results(self):
        """The ID and the plaintext of each line that reencrypt.py has written."""
        results = []
        for row in map(json.loads, (self.directory / "new.jsonl").read_text().splitlines()):
            answer = self.kms.decrypt(
                KeyId="alias/orders",
                CiphertextBlob=base64.b64decode(row["new_ciphertext"]),
                EncryptionContext=row.get("context", {}),
            )
            results.append((row["id"], answer["Plaintext"]))
        return results


def delete_for_good(cluster, migration, alias):
    migration.kms.schedule_key_deletion(KeyId=migration.key(alias)["KeyId"], PendingWindowInDays=7)
    cluster.advance_clock(days=8)


def deny(action="kms:Encrypt", **fields):
    return {"Effect": "Deny", "Principal": "*", "Action": action, "Resource": "*"} | fields


def b64(data):
    return base64.b64encode(data).decode()


def new_aliased_key(kms, alias, **request):
    key = kms.create_key(**request)["KeyMetadata"]
    kms.create_alias(AliasName=alias, TargetKeyId=key["KeyId"])
    return key
