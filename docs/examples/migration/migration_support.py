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
from collections.abc import Iterator
from typing import Any

import boto3
import botocore.config
import botocore.exceptions

Json = dict[str, Any]
Client = Any  # boto3 has no type annotations

# Each copy gets this tag in the request that creates it, so a rerun can always find the copy.
SOURCE_TAG = "migrated-from"


class NotMoved(Exception):
    """The reason why something wasn't moved. It never contains plaintext."""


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
        errors = botocore.exceptions
        try:
            yield
        except (NotMoved, OSError, errors.BotoCoreError, errors.ClientError) as error:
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
    if not isinstance(document, dict) or not isinstance(document.get("Statement"), dict | list):
        raise NotMoved(f"{path} isn't a key policy, because it has no Statement")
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


def replica_regions(key: Json) -> set[str]:
    return {it["Region"] for it in key.get("MultiRegionConfiguration", {}).get("ReplicaKeys", [])}


class Meridian:
    """One Region of the cluster that you are moving to."""

    def __init__(self, options: argparse.Namespace, region: str) -> None:
        self.region = region
        self.place = (options.meridian_profile, options.meridian_endpoint, region)
        self.kms = connect("kms", *self.place)
        self.tagging = connect("resourcegroupstaggingapi", *self.place)

    def describe(self, key: str) -> Json:
        metadata: Json = self.kms.describe_key(KeyId=key)["KeyMetadata"]
        return metadata

    def find_copy(self, source: str) -> Json | None:
        """Returns the key that an earlier run created, even if it's being deleted."""
        tagged = list_all(
            self.tagging,
            "get_resources",
            "ResourceTagMappingList",
            ResourceTypeFilters=["kms:key"],
            TagFilters=[{"Key": SOURCE_TAG, "Values": [source]}],
        )
        keys = [self.describe(resource["ResourceARN"]) for resource in tagged]
        if len(keys) > 1:
            ids = ", ".join(key["KeyId"] for key in keys)
            raise NotMoved(f"several keys are tagged as its copy ({ids}); untag all but one")
        return keys[0] if keys else None

    def await_replica(self, key_id: str) -> Json:
        """Waits until a new replica has arrived in this Region."""
        for _ in range(300):
            with contextlib.suppress(self.kms.exceptions.NotFoundException):
                if (key := self.describe(key_id))["KeyState"] != "Creating":
                    return key
            time.sleep(0.2)
        raise NotMoved(f"the replica hasn't arrived in {self.region} after a minute")

    def alias_target(self, alias: str) -> str | None:
        aliases = list_all(self.kms, "list_aliases", "Aliases")
        return next((it.get("TargetKeyId") for it in aliases if it["AliasName"] == alias), None)

    def add_alias(self, alias: str, key_id: str) -> None:
        """Creates the alias, but never takes it away from another key."""
        target = self.alias_target(alias)
        if target is None:
            self.kms.create_alias(AliasName=alias, TargetKeyId=key_id)
        elif target != key_id:
            raise NotMoved(f"{alias} already points to another key, {target}")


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
            raise NotMoved(f"Vault refused {path} with status {error.code}: {reason}") from None
