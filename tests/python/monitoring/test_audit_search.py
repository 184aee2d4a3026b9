"""LookupEvents, `meridian audit search`, and the files of the trail that they read."""

import datetime
import json
import pathlib
from collections.abc import Iterator

import pytest
from botocore.client import BaseClient

from imitated_stores import KEY, S3, Query, Refusal
from kms_checks import refused
from loopback_servers import Request, Response
from monitored_accounts import Account
from operated_regions import (
    User,
    VirtualRegions,
    all_pages,
    allow,
    allow_account,
    new_key,
    node_client,
    policy,
    virtual_regions,
)
from own_deployment import Json, OwnDeployment, deployed, eventually, meridian, run
from processes import wait_until

NODES = (1, 2, 3)
FILE_BYTES = 64 << 10
SECOND = datetime.timedelta(seconds=1)


@pytest.fixture(scope="module")
def dev(tmp_path_factory: pytest.TempPathFactory) -> Iterator[VirtualRegions]:
    with virtual_regions(tmp_path_factory.mktemp("search")) as dev:
        # The predefined aliases appear once the Region uses the newest storage format.
        wait_until(lambda: dev.client("test").list_aliases()["Aliases"], "the storage format")
        yield dev


@pytest.fixture
def kms(dev: VirtualRegions, account: str) -> BaseClient:
    return dev.client(account)


@pytest.fixture
def trail(dev: VirtualRegions, account: str) -> BaseClient:
    return dev.client(account, service="cloudtrail")


def having(name: str, value: str) -> Json:
    return {"LookupAttributes": [{"AttributeKey": name, "AttributeValue": value}]}


def events(trail: BaseClient, name: str, value: str, **request: object) -> list[Json]:
    found = all_pages(trail.lookup_events, "Events", "NextToken", **having(name, value), **request)
    return [event for page in found for event in page]


def names(found: list[Json]) -> list[str]:
    return sorted(event["EventName"] for event in found)


def record(event: Json) -> Json:
    return json.loads(event["CloudTrailEvent"])


def request_ids(found: list[Json]) -> list[str]:
    return [record(event)["requestID"] for event in found]


def use(kms: BaseClient, key: str, **context: str) -> str:
    """Encrypts, and returns the ID of the request."""
    answer = kms.encrypt(KeyId=key, Plaintext=b"text", EncryptionContext=context)
    return answer["ResponseMetadata"]["RequestId"]


def search(*arguments: object) -> Json:
    done = run("audit", "search", "--json", *arguments)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def searched(*arguments: object, member: str = "requestID") -> list[str]:
    return [found["record"][member] for found in search(*arguments)["records"]]


def test_an_event_repeats_the_members_of_its_record(
    dev: VirtualRegions, account: str, trail: BaseClient
) -> None:
    user = User(dev.client, account, "ann", allow("kms:*"))
    made = user.client().create_key()
    [event] = events(trail, "EventName", "CreateKey")
    stored = json.loads(event.pop("CloudTrailEvent"))
    assert stored["requestID"] == made["ResponseMetadata"]["RequestId"]
    assert event == {
        "EventId": stored["eventID"],
        "EventName": "CreateKey",
        "ReadOnly": "false",
        "AccessKeyId": user.access_key,
        "EventTime": datetime.datetime.fromisoformat(stored["eventTime"]),
        "EventSource": "kms.amazonaws.com",
        "Username": "ann",
        "Resources": [
            {"ResourceType": "AWS::KMS::Key", "ResourceName": made["KeyMetadata"]["Arn"]}
        ],
    }


def test_each_attribute_selects_its_events(
    dev: VirtualRegions, account: str, kms: BaseClient, trail: BaseClient
) -> None:
    user, key = User(dev.client, account, "ann", allow("kms:*")), new_key(kms)
    use(user.client(), key)
    kms.describe_key(KeyId=key)
    kms.disable_key(KeyId=key)
    new_key(kms)
    reads = set(names(events(trail, "ReadOnly", "true")))
    assert reads - {"LookupEvents"} == {"DescribeKey", "Encrypt"}
    of_iam = ["CreateAccessKey", "CreateUser", "PutUserPolicy"]
    changes = ["CreateKey", "CreateKey", "DisableKey"]
    for name, value, expected in [
        ("EventName", "Encrypt", ["Encrypt"]),
        ("EventName", "Decrypt", []),
        ("EventId", events(trail, "EventName", "DisableKey")[0]["EventId"], ["DisableKey"]),
        ("EventSource", "iam.amazonaws.com", of_iam),
        ("EventSource", "kms.amazonaws.com", [*changes, "DescribeKey", "Encrypt"]),
        ("Username", "ann", ["Encrypt"]),
        ("AccessKeyId", user.access_key, ["Encrypt"]),
        ("ReadOnly", "false", of_iam + changes),
        ("ResourceType", "AWS::KMS::Key", [*changes, "Encrypt"]),
        ("ResourceType", "AWS::S3::Bucket", []),
        # Changes and uses of the key, but not DescribeKey.
        ("ResourceName", key, ["CreateKey", "DisableKey", "Encrypt"]),
        ("ResourceName", key.split("/")[1], ["CreateKey", "DisableKey", "Encrypt"]),
    ]:
        assert names(events(trail, name, value)) == sorted(expected), (name, value)
    assert "LookupEvents" in names(trail.lookup_events()["Events"])


def test_a_time_range_includes_its_ends_and_at_most_90_days(
    dev: VirtualRegions, account: str, kms: BaseClient, trail: BaseClient
) -> None:
    key, uses = new_key(kms), []
    for _ in range(3):
        uses.insert(0, use(kms, key))
        dev.advance("1h")
    found = events(trail, "EventName", "Encrypt")
    assert request_ids(found) == uses
    middle, oldest = found[1]["EventTime"], found[2]["EventTime"]
    for request, expected in [
        ({"StartTime": middle}, uses[:2]),
        ({"StartTime": middle + SECOND}, uses[:1]),
        ({"EndTime": middle}, uses[1:]),
        ({"EndTime": middle - SECOND}, uses[2:]),
        ({"StartTime": middle, "EndTime": middle}, uses[1:2]),
    ]:
        assert request_ids(events(trail, "EventName", "Encrypt", **request)) == expected, request
    moment = record(found[1])["eventTime"]
    assert searched(*dev.place(), "--key", key, "--since", moment, "--until", moment) == uses[1:2]
    dev.advance(f"{90 * 24 * 60 - 90}m")
    assert request_ids(events(trail, "EventName", "Encrypt", StartTime=oldest)) == uses[:1]
    assert searched(*dev.place(), "--account", account, "--operation=Encrypt") == uses


def test_wrong_lookups_are_refused(trail: BaseClient) -> None:
    two = having("EventName", "Encrypt")["LookupAttributes"] * 2
    for code, request in [
        ("InvalidLookupAttributesException", {"LookupAttributes": two}),
        ("InvalidLookupAttributesException", having("KeyId", "a")),
        ("InvalidLookupAttributesException", having("ReadOnly", "maybe")),
        ("InvalidMaxResultsException", {"MaxResults": 0}),
        ("InvalidMaxResultsException", {"MaxResults": 51}),
        ("InvalidTimeRangeException", {"StartTime": 2, "EndTime": 1}),
        ("InvalidEventCategoryException", {"EventCategory": "insight"}),
    ]:
        with refused(code):
            trail.lookup_events(**request)


def test_a_token_belongs_to_its_account_and_query(
    dev: VirtualRegions, account: str, kms: BaseClient, trail: BaseClient
) -> None:
    for _ in range(3):
        new_key(kms)
    query = having("EventName", "CreateKey")
    token = trail.lookup_events(**query, MaxResults=1)["NextToken"]
    assert len(trail.lookup_events(**query, NextToken=token)["Events"]) == 2
    for client, request, given in [
        (dev.client("9" + account[1:], service="cloudtrail"), query, token),
        (trail, having("EventName", "Encrypt"), token),
        (trail, query | {"StartTime": 1}, token),
        (trail, query, token[:-4]),
        (trail, query, token[4:]),
        (trail, query, "not a token"),
    ]:
        with refused("InvalidNextTokenException"):
            client.lookup_events(**request, NextToken=given)


def test_an_account_sees_other_accounts_only_when_they_use_its_keys(
    dev: VirtualRegions, account: str, kms: BaseClient, trail: BaseClient
) -> None:
    other = "9" + account[1:]
    other_kms, other_trail = dev.client(other), dev.client(other, service="cloudtrail")
    shared = new_key(kms, Policy=policy(allow_account(account), allow_account(other)))
    private = new_key(other_kms)
    foreign_use, private_use = use(other_kms, shared), use(other_kms, private)
    [of_owner] = map(record, events(trail, "EventName", "Encrypt"))
    assert (of_owner["requestID"], of_owner["recipientAccountId"]) == (foreign_use, account)
    assert of_owner["userIdentity"]["accountId"] == other
    of_caller = events(other_trail, "EventName", "Encrypt")
    assert sorted(request_ids(of_caller)) == sorted([foreign_use, private_use])
    for event in of_caller:
        assert events(trail, "EventId", event["EventId"]) == []
    assert events(trail, "ResourceName", private) == []
    of_key = events(trail, "ResourceName", shared)
    assert names(of_key) == ["CreateKey", "Encrypt"]
    assert [event["Resources"][0]["ResourceName"] for event in of_key] == [shared, shared]
    everything = trail.lookup_events()["Events"]
    assert {record(event)["recipientAccountId"] for event in everything} == {account}


def test_internal_records_are_only_for_operators(dev: VirtualRegions) -> None:
    dev.advance("1s")
    key = new_key(dev.client("test"))
    trail, flags = dev.client("test", service="cloudtrail"), [*dev.place(), "--account", "0" * 12]
    assert "meridian.internal" in searched(*flags, "--internal", member="eventSource")
    assert "meridian.internal" not in searched(*flags, member="eventSource")
    assert names(events(trail, "ResourceName", key)) == ["CreateKey"]
    assert events(trail, "EventSource", "meridian.internal") == []
    assert "meridian.internal" not in {it["EventSource"] for it in trail.lookup_events()["Events"]}


def test_a_lookup_needs_its_permission(dev: VirtualRegions, account: str) -> None:
    ann = User(dev.client, account, "ann", allow("cloudtrail:LookupEvents"))
    bob = User(dev.client, account, "bob", allow("kms:*"))
    with refused("AccessDeniedException"):
        bob.client("cloudtrail").lookup_events()
    [refusal] = map(record, events(ann.client("cloudtrail"), "Username", "bob"))
    assert (refusal["eventName"], refusal["errorCode"]) == ("LookupEvents", "AccessDeniedException")


def test_the_command_finds_uses_of_a_key_by_each_of_its_names(
    dev: VirtualRegions, account: str, kms: BaseClient
) -> None:
    key, alias = new_key(kms), f"alias/{account}"
    kms.create_alias(AliasName=alias, TargetKeyId=key)
    use(kms, alias)
    use(kms, new_key(kms))
    prefix, key_id = key.split("key/")
    for name in (key, key_id, key_id.upper(), alias, prefix + alias):
        found = searched(*dev.place(), "--key", name, member="eventName")
        assert sorted(found) == ["CreateAlias", "CreateKey", "Encrypt"], name
    trail = Account(kms.meta.endpoint_url, account).client("cloudtrail")
    for attribute, value in [
        ("ResourceName", alias),
        ("ResourceName", "ann"),
        ("ResourceName", key_id.upper()),
        ("ResourceType", "AWS::KMS::Alias"),
        ("ResourceType", "AWS::IAM::User"),
    ]:
        with refused("InvalidLookupAttributesException"):
            events(trail, attribute, value)
    table = meridian("audit", "search", *dev.place(), "--key", key)
    header, *rows = map(str.split, table.splitlines())
    assert header == ["TIME", "OPERATION", "PRINCIPAL", "SOURCE", "KEY", "ERROR"]
    root = f"arn:aws:iam::{account}:root"
    assert ["Encrypt", root, "127.0.0.1", key_id, "-"] in [row[1:] for row in rows]


def test_a_mistyped_key_does_not_look_like_an_unused_one(
    dev: VirtualRegions, account: str, kms: BaseClient
) -> None:
    key, other = new_key(kms), dev.client("9" + account[1:])
    kms.create_alias(AliasName="alias/twice", TargetKeyId=key)
    other.create_alias(AliasName="alias/twice", TargetKeyId=new_key(other))
    for name, error in [
        (key[:-1], "is not a key ID, key ARN or alias"),
        ("alias/absent", "does not exist in us-east-1"),
        ("alias/twice", "exists in several accounts"),
        (key.replace("us-east-1", "us-west-2"), "search in its own Region"),
    ]:
        meridian("audit", "search", *dev.place(), "--key", name, fails=error)
    assert len(searched(*dev.place(), "--key=alias/twice", "--account", account)) == 2
    absent = key[:-12] + "0" * 12
    assert "key doesn't exist in this Region" in meridian("audit", "search", *dev.place(), "--key", absent)


def test_json_tells_an_unknown_key_from_an_unused_one(dev: VirtualRegions, kms: BaseClient) -> None:
    key, flags = new_key(kms), [*dev.place(), "--operation=Decrypt", "--key"]
    unused, unknown = search(*flags, key), search(*flags, key[:-12] + "0" * 12)
    assert unused["records"] == unknown["records"] == []
    assert (unused["isKeyUnknown"], unknown["isKeyUnknown"]) == (False, True)


def test_the_command_shows_the_last_use_without_its_record(
    dev: VirtualRegions, kms: BaseClient
) -> None:
    key = new_key(kms)
    use(kms, key)
    flags = [*dev.place(), "--key", key, "--operation=kms:Decrypt"]
    last = wait_until(lambda: search(*flags).get("lastUse"), "the last use")
    assert (last["operation"], search(*flags)["records"]) == ("Encrypt", [])


def test_the_command_combines_filters_and_sums_up(
    dev: VirtualRegions, account: str, kms: BaseClient
) -> None:
    key = new_key(kms)
    user = User(dev.client, account, "ann", allow("kms:Encrypt"))
    ann = user.client()
    of_ann, of_root = [use(ann, key), use(ann, key)], use(kms, key)
    use(ann, new_key(kms))
    with refused("AccessDeniedException") as caught:
        ann.disable_key(KeyId=key)
    denied = caught.value.response["ResponseMetadata"]["RequestId"]
    flags = [*dev.place(), "--key", key]
    for filters, expected in [
        (["--operation=encrypt"], [*of_ann, of_root]),
        (["--principal=ann"], [*of_ann, denied]),
        (["--principal", user.arn, "--operation=Encrypt"], of_ann),
        (["--access-key", user.access_key, "--error"], [denied]),
        (["--error=AccessDeniedException"], [denied]),
        (["--error=DisabledException"], []),
        (["--request-id", of_root], [of_root]),
        (["--request-id", of_root, "--principal=ann"], []),
    ]:
        assert sorted(searched(*flags, *filters)) == sorted(expected), filters
    limited = search(*flags, "--limit=2")
    assert (len(limited["records"]), limited["hasMore"]) == (2, True)
    assert search(*flags)["hasMore"] is False
    calls = search(*flags, "--principal=ann", "--summary")["calls"]
    assert [(it["principal"], it["operation"], it["error"], it["count"]) for it in calls] == [
        (user.arn, "DisableKey", "AccessDeniedException", 1),
        (user.arn, "Encrypt", None, 2),
    ]
    table = meridian("audit", "search", *flags, "--summary").splitlines()
    assert [user.arn, "Encrypt", "-", "2", calls[1]["last"]] in map(str.split, table)


@pytest.mark.slow
def test_the_command_follows_its_pages(dev: VirtualRegions, kms: BaseClient) -> None:
    key = new_key(kms)
    uses = [use(kms, key) for _ in range(620)]
    flags = [*dev.place(), "--key", key, "--operation=Encrypt"]
    assert sorted(searched(*flags, "--limit=1000")) == sorted(uses)
    assert len(searched(*flags, "--limit=501")) == 501
    assert [call["count"] for call in search(*flags, "--summary")["calls"]] == [620]


@pytest.fixture(scope="module")
def own(tmp_path_factory: pytest.TempPathFactory) -> Iterator[OwnDeployment]:
    with deployed(tmp_path_factory.mktemp("nodes"), nodes=3) as own:
        eventually(node_client(own, "cloudtrail").lookup_events)
        yield own


def test_pages_continue_on_any_node(own: OwnDeployment) -> None:
    clients = [own.kms(node) for node in NODES]
    trails = [node_client(own, "cloudtrail", node) for node in NODES]
    key = new_key(clients[0])
    uses = [use(kms, key) for kms, count in zip(clients, (35, 3, 20)) for _ in range(count)]
    request, found = having("EventName", "Encrypt"), []
    assert len(trails[0].lookup_events(**request)["Events"]) == 50
    for turn in range(len(uses)):
        page = trails[turn % 3].lookup_events(**request, MaxResults=7)
        assert len(page["Events"]) <= 7
        found += page["Events"]
        if "NextToken" not in page:
            break
        request["NextToken"] = page["NextToken"]
        # Later events do not move the pages.
        use(clients[turn % 3], key)
    assert sorted(request_ids(found)) == sorted(uses)
    times = [event["EventTime"] for event in found]
    assert times == sorted(times, reverse=True)


def test_a_stopped_node_is_named(own: OwnDeployment) -> None:
    key = new_key(own.kms())
    uses = {node: own.kms(node).describe_key(KeyId=key)["ResponseMetadata"] for node in NODES}
    trail, flags = node_client(own, "cloudtrail"), [own.socket(), "--key", key]
    flags.append("--operation=DescribeKey")
    own.kill(3)

    def names_the_node() -> bool:
        with refused("ServiceUnavailableException") as caught:
            trail.lookup_events()
        assert caught.value.response["ResponseMetadata"]["HTTPStatusCode"] == 503
        return "node 3 " in caught.value.response["Error"]["Message"]

    # If it was the leader, the first errors are about that.
    wait_until(names_the_node, "an error that names the node")
    done = run("audit", "search", "--json", *flags)
    assert done.returncode == 1 and "node 3 is missing" in done.stderr
    result = json.loads(done.stdout)
    assert list(result["missingNodes"]) == ["3"]
    assert {it["node"]: it["record"]["requestID"] for it in result["records"]} == {
        node: uses[node]["RequestId"] for node in (1, 2)
    }
    assert "DescribeKey" in meridian("audit", "search", *flags, "--summary", fails="node 3")
    own.start(3)
    found = eventually(lambda: trail.lookup_events(**having("EventName", "DescribeKey")))
    assert sorted(request_ids(found["Events"])) == sorted(it["RequestId"] for it in uses.values())


def start_with_small_files(own: OwnDeployment, settings: str) -> pathlib.Path:
    """Returns the folder of the trail."""
    own.configure(f"[audit]\nfile_bytes_max = {FILE_BYTES}\n{settings}")
    own.start(1)
    return own.file("data") / "audit"


def fill_files(own: OwnDeployment, count: int) -> list[str]:
    """Returns the IDs of the requests, newest first."""
    kms = own.kms()
    key = new_key(kms)
    return [use(kms, key, text="x" * 4096) for _ in range(count * FILE_BYTES // 4096)][::-1]


def restart(own: OwnDeployment) -> None:
    """A node compresses and deletes files at its start, and then only every ten seconds."""
    own.kill(1)
    own.start(1)


def closed_files(folder: pathlib.Path) -> list[pathlib.Path]:
    return sorted([*folder.glob("*.jsonl"), *folder.glob("*.jsonl.gz")])[:-1]


@pytest.mark.parametrize(
    ("suffix", "awaits_repair"),
    [(".gz", False), *(pytest.param(it, True, marks=pytest.mark.slow) for it in (".gz", ".jsonl"))],
)
def test_closed_files_are_searched_with_any_index(
    tmp_path: pathlib.Path, suffix: str, awaits_repair: bool
) -> None:
    with deployed(tmp_path, start=False) as own:
        folder = start_with_small_files(own, f"compress = {json.dumps(suffix == '.gz')}")
        uses, trail = fill_files(own, 4), node_client(own, "cloudtrail")
        index_files = [folder / f"{it.name.split('.')[0]}.index" for it in closed_files(folder)[:4]]

        def is_maintained() -> bool:
            suffixes = {file.suffix for file in closed_files(folder)[:4]}
            return suffixes == {suffix} and all(file.exists() for file in index_files)

        def check() -> None:
            assert request_ids(events(trail, "EventName", "Encrypt")) == uses
            assert searched(own.socket(), "--request-id", uses[-1]) == uses[-1:]

        restart(own)
        wait_until(is_maintained, "indexes of the closed files", 90)
        check()
        own.kill(1)
        indexes = {file: file.read_bytes() for file in index_files}
        changed, deleted, cut, misplaced = indexes
        half = len(indexes[changed]) // 2
        changed.write_bytes(indexes[changed][:half].ljust(len(indexes[changed]), b"\0"))
        deleted.unlink()
        cut.write_bytes(indexes[cut][:20])
        misplaced.write_bytes(indexes[deleted])
        own.start(1)
        check()
        if awaits_repair:
            wait_until(
                lambda: all(it.exists() and it.read_bytes() == indexes[it] for it in indexes),
                "rebuilt indexes",
                90,
            )
            check()


class Bucket(S3):
    is_down = False

    def execute(self, request: Request, name: str, query: Query) -> Response:
        if self.is_down:
            raise Refusal(503, "ServiceUnavailable")
        return super().execute(request, name, query)

    def section(self, own: OwnDeployment) -> str:
        own.file("s3").write_text(
            f"[default]\naws_access_key_id = {KEY.access_key}\n"
            f"aws_secret_access_key = {KEY.secret_key}"
        )
        return (
            f'[audit.s3]\nendpoint = "{self.url}"\nregion = "{self.region}"\n'
            'bucket = "backups"\nprefix = "audit/"\ncredentials_file = "s3"'
        )

    def await_files(self, files: list[pathlib.Path], folder: pathlib.Path) -> Json:
        """Downloads them into a new folder, and returns the result of their verification."""
        wait_until(lambda: len(self.objects) >= len(files), "the uploads", 90)
        folder.mkdir()
        for name, content in sorted(self.objects.copy().items())[: len(files)]:
            assert name.startswith("audit/us-east-1/1/")
            (folder / name.rpartition("/")[2]).write_bytes(content)
        done = run("audit", "verify", "--json", "--audit-trail", folder)
        assert done.returncode == 0, done.stderr
        verified = json.loads(done.stdout)
        assert verified["files"] == len(files) and verified["start"].startswith("0:")
        return verified


@pytest.mark.parametrize("compress", ["false", pytest.param("true", marks=pytest.mark.slow)])
def test_shipped_files_are_a_verifiable_trail(tmp_path: pathlib.Path, compress: str) -> None:
    with Bucket() as bucket, deployed(tmp_path, start=False) as own:
        folder = start_with_small_files(own, f"compress = {compress}\n{bucket.section(own)}")
        fill_files(own, 2)
        verified = bucket.await_files(closed_files(folder), tmp_path / "shipped")
        shipped = sorted((tmp_path / "shipped").iterdir())
        assert len(shipped) >= 2
        for file in shipped:
            assert file.suffix == (".gz" if compress == "true" else ".jsonl")
            assert file.read_bytes() == (folder / file.name).read_bytes()
        meridian("audit", "verify", "--audit-trail", folder, "--head", verified["head"])


@pytest.mark.slow
def test_retention_waits_for_a_bucket_that_is_down(tmp_path: pathlib.Path) -> None:
    with Bucket() as bucket, deployed(tmp_path, start=False) as own:
        bucket.is_down = True
        settings = f"compress = false\nretention_bytes_max = {2 * FILE_BYTES}\n{bucket.section(own)}"
        folder = start_with_small_files(own, settings)
        uses, trail = fill_files(own, 5), node_client(own, "cloudtrail")
        files = closed_files(folder)
        # In a run of the maintenance, the deletion of files comes before the repair of indexes.
        own.kill(1)
        index = files[0].with_suffix(".index")
        index.unlink(missing_ok=True)
        own.start(1)
        wait_until(index.exists, "a run of the maintenance", 90)
        wait_until(lambda: "could not be copied to [audit.s3]" in own.log(), "the error", 90)
        assert all(file.exists() for file in files) and bucket.objects == {}
        assert request_ids(events(trail, "EventName", "Encrypt")) == uses
        bucket.is_down = False
        bucket.await_files(files, tmp_path / "shipped")
        wait_until(lambda: not files[2].exists(), "the deletion of shipped files", 90)
        kept = request_ids(events(trail, "EventName", "Encrypt"))
        assert 0 < len(kept) < len(uses) and kept == uses[: len(kept)]
        assert "retention deleted" in meridian("audit", "verify", "--audit-trail", folder)
