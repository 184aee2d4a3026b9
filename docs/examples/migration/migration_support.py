"""What the migration scripts share: connections, error reports, and finding earlier copies."""

import argparse
import base64
import contextlib
import functools
import hashlib
import io
import json
import os
import pathlib
import re
import ssl
import sys
import time
import urllib.error
import urllib.request
from collections.abc import Container, Iterator
from typing import Any

import boto3
import botocore.config
import botocore.exceptions

Json = dict[str, Any]
Client = Any  # boto3 has no type annotations

# Each copy gets this tag in the request that creates it, so a rerun can always find the copy.
SOURCE_TAG = "migrated-from"
# A key's tags are deleted with the key, so an empty log group remembers each copy. The name of
# the log group ends with the copy's ID, and this tag names the source.
RECORD_TAG = "migration-source"
RECORD_PREFIX = "/meridian/migration/"
# The record of a copy that waits for imported material has these tags too.
EXPIRY_TAG, MATERIAL_TAG = "material-valid-to", "material-check"
# Two HMAC keys have the same material if they give this message the same MAC.
CHECK_MESSAGE = b"Meridian migration check"


class NotMoved(Exception):
    """The reason why something wasn't moved. It never contains plaintext."""


class StaysBehind(NotMoved):
    """Something that mustn't move, because the user has revoked it."""


FAILURES = (NotMoved, OSError, botocore.exceptions.BotoCoreError, botocore.exceptions.ClientError)


class Report:
    """Prints what couldn't be moved, and turns that into the exit code."""

    def __init__(self) -> None:
        self.problems = 0

    def problem(self, subject: str, reason: object) -> None:
        self.problems += 1
        print(f"NOT MOVED {subject}: {reason}", file=sys.stderr)

    @contextlib.contextmanager
    def attempt(self, subject: str) -> Iterator[None]:
        """Reports a failure, and lets the script continue with the next item."""
        try:
            yield
        except FAILURES as error:
            self.problem(subject, error)

    def exit_code(self) -> int:
        return 1 if self.problems else 0


def new_parser(description: str | None) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=description, allow_abbrev=False)
    parser.add_argument("--meridian-endpoint", required=True, metavar="URL")
    parser.add_argument("--meridian-profile", required=True, help="profile in ~/.aws/credentials")
    parser.add_argument("--region", required=True)
    return parser


@functools.cache
def session(profile: str) -> Any:
    return boto3.Session(profile_name=profile)


def connect(service: str, profile: str, endpoint: str, region: str) -> Client:
    if not (profile and endpoint):
        raise NotMoved("a profile or an endpoint is empty")  # boto3 would use its defaults
    config = botocore.config.Config(retries={"mode": "standard"})
    return session(profile).client(service, region, endpoint_url=endpoint, config=config)


def list_all(client: Client, operation: str, field: str, **request: object) -> list[Json]:
    pages = client.get_paginator(operation).paginate(**request)
    return [item for page in pages for item in page[field]]


def to_base64(data: bytes) -> str:
    return base64.b64encode(data).decode()


@contextlib.contextmanager
def open_json(path: pathlib.Path) -> Iterator[io.TextIOWrapper]:
    """Opens a JSON or JSON Lines file in any encoding that the json module accepts."""
    with path.open("rb") as file:
        try:
            yield io.TextIOWrapper(file, json.detect_encoding(file.peek(4)))
        except UnicodeError:
            raise NotMoved(f"{path} isn't valid UTF-8 or UTF-16") from None


def read_policy_file(path: pathlib.Path) -> str:
    with open_json(path) as file:
        policy = file.read()
    try:
        document = json.loads(policy)
    except ValueError as error:
        raise NotMoved(f"{path} isn't valid JSON: {error}") from None
    statements = document.get("Statement") if isinstance(document, dict) else None
    if not all(isinstance(statement, dict) for statement in as_list(statements)):
        raise NotMoved(f"{path} isn't a key policy, because it has no valid Statement")
    return policy


def normalize(value: Any, field: str = "") -> Any:
    """Removes the differences that storing a policy can introduce."""
    if isinstance(value, dict):
        return {name: normalize(inner, name) for name, inner in value.items()}
    if isinstance(value, list):
        items = sorted((normalize(item, field) for item in value), key=canonical)
        return items[0] if len(items) == 1 else items
    text = value if isinstance(value, str) else json.dumps(value)
    return re.sub(r"^arn:[\w-]+:iam::(\d{12}):root$", r"\1", text) if field == "AWS" else text


def canonical(value: Any) -> str:
    return json.dumps(value, sort_keys=True)


def fingerprint(policy: str) -> str:
    return hashlib.sha256(canonical(normalize(json.loads(policy))).encode()).hexdigest()


def read_policy(kms: Client, key: Json) -> str:
    return str(kms.get_key_policy(KeyId=key["Arn"], PolicyName="default")["Policy"])


def read_tags(kms: Client, key: Json) -> dict[str, str]:
    tags = list_all(kms, "list_resource_tags", "Tags", KeyId=key["Arn"])
    return {tag["TagKey"]: tag["TagValue"] for tag in tags}


def read_alias_names(kms: Client, key_id: str) -> set[str]:
    return {it["AliasName"] for it in list_all(kms, "list_aliases", "Aliases", KeyId=key_id)}


def tag_list(tags: dict[str, str]) -> list[Json]:
    return [{"TagKey": name, "TagValue": value} for name, value in tags.items()]


def as_list(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [value]


def account_policy(account: str, actions: str | list[str]) -> str:
    """Returns a key policy that leaves these actions to IAM, and allows no others."""
    statement = {"Effect": "Allow", "Principal": {"AWS": account}, "Action": actions}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement | {"Resource": "*"}]})


def replica_regions(key: Json) -> set[str]:
    return {it["Region"] for it in key.get("MultiRegionConfiguration", {}).get("ReplicaKeys", [])}


class Meridian:
    """One Region of the cluster that you are moving to."""

    def __init__(self, options: argparse.Namespace, region: str) -> None:
        self.region = region
        self.place = (options.meridian_profile, options.meridian_endpoint, region)
        self.kms = connect("kms", *self.place)
        self.tagging = connect("resourcegroupstaggingapi", *self.place)
        self.logs = connect("logs", *self.place)

    def describe(self, key: str) -> Json:
        metadata: Json = self.kms.describe_key(KeyId=key)["KeyMetadata"]
        return metadata

    def find_tagged(self, resource_type: str, tag: str, value: str) -> list[Json]:
        return list_all(
            self.tagging,
            "get_resources",
            "ResourceTagMappingList",
            ResourceTypeFilters=[resource_type],
            TagFilters=[{"Key": tag, "Values": [value]}],
        )

    def find_copies(self, source: str) -> list[Json]:
        tagged = self.find_tagged("kms:key", SOURCE_TAG, source)
        return [self.describe(resource["ResourceARN"]) for resource in tagged]

    def find_copy(self, source: str) -> Json | None:
        """Returns the key that an earlier run created, even if it's being deleted."""
        keys = self.find_copies(source)
        if len(keys) > 1:
            ids = ", ".join(key["KeyId"] for key in keys)
            raise NotMoved(f"several keys are tagged as its copy ({ids}); untag all but one")
        return keys[0] if keys else None

    def find_records(self, source: str) -> dict[str, dict[str, str]]:
        """Returns the ID of every copy that has been made, with the tags of its record."""
        return {
            record["ResourceARN"].rpartition("/")[2]: {
                tag["Key"]: tag["Value"] for tag in record["Tags"]
            }
            for record in self.find_tagged("logs:log-group", RECORD_TAG, source)
        }

    def check_never_deleted(self, source: str) -> None:
        """Keeps a new copy from bringing back a key that the user has deleted."""
        for key_id in self.find_records(source):
            try:
                self.describe(key_id)
            except self.kms.exceptions.NotFoundException:
                raise StaysBehind(
                    f"its copy {key_id} has been deleted. If you want a new copy, "
                    f"delete the log group {RECORD_PREFIX}{key_id} in {self.region}"
                ) from None

    def await_replica(self, key_id: str) -> Json:
        """Waits until a new replica has arrived in this Region."""
        for _ in range(300):
            with contextlib.suppress(self.kms.exceptions.NotFoundException):
                if (key := self.describe(key_id))["KeyState"] != "Creating":
                    return key
            time.sleep(0.2)
        raise NotMoved(f"the replica hasn't arrived in {self.region} after a minute")

    def read_aliases(self) -> dict[str, str]:
        """Returns the ID of the key that each alias points to."""
        aliases = list_all(self.kms, "list_aliases", "Aliases")
        return {it["AliasName"]: it["TargetKeyId"] for it in aliases if "TargetKeyId" in it}


def check_alias(alias: str, aliases: dict[str, str], own_keys: Container[str]) -> None:
    """Refuses an alias that Meridian would refuse, or that another key has."""
    if not re.fullmatch(r"alias/(?!aws/)[A-Za-z0-9/_-]{1,250}", alias):
        raise NotMoved(
            f"{alias} isn't a valid alias. Write alias/ and up to 250 letters, digits, "
            "hyphens, underscores and slashes, which don't begin with aws/"
        )
    if alias in aliases and aliases[alias] not in own_keys:
        raise NotMoved(f"{alias} already points to another key, {aliases[alias]}")


class VaultRefusal(NotMoved):
    def __init__(self, path: str, status: int, reason: str) -> None:
        super().__init__(f"Vault refused {path} with status {status}: {reason}")
        self.status = status


class Vault:
    """A transit engine. VAULT_TOKEN, VAULT_CACERT and VAULT_NAMESPACE work as in Vault's CLI."""

    def __init__(self, address: str, mount: str) -> None:
        if not os.environ.get("VAULT_TOKEN"):
            raise NotMoved("set VAULT_TOKEN")
        self.url = f"{address.rstrip('/')}/v1/{mount}"
        self.tls = ssl.create_default_context(cafile=os.environ.get("VAULT_CACERT"))
        self.headers = {"X-Vault-Token": os.environ["VAULT_TOKEN"].strip()}
        if namespace := os.environ.get("VAULT_NAMESPACE"):
            self.headers["X-Vault-Namespace"] = namespace

    def call(self, method: str, path: str, **body: object) -> Json:
        """Returns the data of the response, which is empty if GET finds nothing."""
        data = json.dumps(body).encode() if body else None
        request = urllib.request.Request(f"{self.url}/{path}", data, self.headers, method=method)
        try:
            with urllib.request.urlopen(request, timeout=60, context=self.tls) as response:
                return json.loads(response.read() or "{}").get("data") or {}
        except urllib.error.HTTPError as error:
            if (method, error.code) == ("GET", 404):
                return {}
            reason = error.read().decode(errors="replace").strip()
            raise VaultRefusal(path, error.code, reason) from None

    def check_allowed(self, method: str, path: str) -> None:
        """Tests a permission with a request that lacks its parameters or names a missing key."""
        try:
            self.call(method, path)
        except VaultRefusal as refusal:
            if refusal.status == 403:
                raise
