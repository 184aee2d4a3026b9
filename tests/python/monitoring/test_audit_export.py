"""The DuckDB queries and the CloudTrail export of docs/operation/audit.md."""

import collections
import contextlib
import datetime
import gzip
import hashlib
import json
import re
import shutil
import sqlite3

import botocore.exceptions
import duckdb
import pytest

import aws_clients
from imitated_stores import KEY, S3
from migration_scripts import block, blocks, shell
from operated_regions import allow_account, new_key, policy
from own_deployment import deployed, eventually, meridian, run
from paths import ROOT
from processes import wait_until

PAGE = ROOT / "docs/operation/audit.md"
SCRIPT = ROOT / "docs/examples/export_cloudtrail.py"
FIRST, SECOND = "000000000000", "444455556666"
PATH = re.compile(
    r"AWSLogs/(\d{12})/CloudTrail/([a-z0-9-]+)/(\d{4})/(\d\d)/(\d\d)/"
    r"\1_CloudTrail_\2_\3\4\5T\d{4}Z_[A-Za-z0-9]{16}\.json\.gz"
)

Call = collections.namedtuple("Call", "request_id operation account caller key error")


def strings(names):
    return dict.fromkeys(names.split(), str)


# Athena User Guide, "Create a table for CloudTrail logs in Athena using manual partitioning".
# Its STRING columns also hold booleans, and the JSON of fields whose shape varies.
ATHENA_COLUMNS = {
    **strings("eventversion eventtime eventsource eventname awsregion sourceipaddress useragent"),
    **strings("errorcode errormessage requestid eventid eventtype apiversion recipientaccountid"),
    **strings("sharedeventid vpcendpointid eventcategory sessioncredentialfromconsole"),
    **dict.fromkeys(["requestparameters", "responseelements"], dict | None),
    **dict.fromkeys(["additionaleventdata", "serviceeventdetails"], dict | None),
    "readonly": bool,
    "useridentity": {
        **strings("type principalid arn accountid invokedby accesskeyid username"),
        "sessioncontext": {
            "attributes": strings("mfaauthenticated creationdate"),
            "sessionissuer": strings("type principalid arn accountid username"),
        },
    },
    "resources": [strings("arn accountid type")],
    "tlsdetails": strings("tlsversion ciphersuite clientprovidedhostheader"),
    # CloudTrail writes this field too, but the table has no column for it.
    "managementevent": bool,
}


def assert_fits(value, column):
    if isinstance(column, dict):
        for name, inner in value.items():
            assert_fits(inner, column[name.lower()])
    elif isinstance(column, list):
        assert isinstance(value, list)
        for item in value:
            assert_fits(item, column[0])
    else:
        assert isinstance(value, column)


def export(directory, flags="", fails=False):
    if not (directory / "docs").exists():
        (directory / "docs").symlink_to(ROOT / "docs")
    return shell(f"{block(PAGE, 'sh', 'export_cloudtrail.py').strip()} {flags}", directory, fails)


def exported_files(directory):
    files = (directory / "export/AWSLogs").rglob("*")
    return {it.relative_to(directory / "export"): it.read_bytes() for it in files if it.is_file()}


def exported(directory):
    """Returns all records, after checking that each one is in the right file."""
    records = []
    for path, content in exported_files(directory).items():
        account, region, *day = PATH.fullmatch(str(path)).groups()
        ((name, found),) = json.loads(gzip.decompress(content)).items()
        assert name == "Records"
        for record in found:
            assert (record["recipientAccountId"], record["awsRegion"]) == (account, region)
            assert record["eventTime"].startswith("-".join(day))
        records += found
    return records


def make_calls(own):
    """Returns a ledger with an entry for each account that should have a record of a call."""
    output = meridian("account", "create", SECOND, own.socket())
    guest = re.findall(r"_key(?:_id)? = (\S+)", output)
    trust = policy({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": FIRST}})
    role = own.node_client("iam").create_role(RoleName="app", AssumeRolePolicyDocument=trust)
    session = own.node_client("sts").assume_role(RoleArn=role["Role"]["Arn"], RoleSessionName="me")
    key = new_key(own.kms(), Policy=policy(allow_account(FIRST), allow_account(SECOND)))
    ledger = []

    def call(credentials, node, operation, accounts, **request):
        def client(service):
            return aws_clients.client(own.url(node), key=credentials, service=service)

        caller = eventually(client("sts").get_caller_identity)["Arn"]
        try:
            answer = getattr(client("kms"), operation.lower())(KeyId=key, **request)
        except botocore.exceptions.ClientError as error:
            answer = error.response
        request_id, is_error = answer["ResponseMetadata"]["RequestId"], "Error" in answer
        ledger.extend(Call(request_id, operation, it, caller, key, is_error) for it in accounts)
        return answer

    for node, tenant in [(1, "acme"), (2, "other")]:
        context = {"EncryptionContext": {"tenant": tenant}}
        answer = call(own.access_key, node, "Encrypt", [FIRST], Plaintext=b"x", **context)
        context["CiphertextBlob"] = answer["CiphertextBlob"]
        call(guest, node, "Decrypt", [SECOND, FIRST], **context)
        call(aws_clients.session_key(session["Credentials"]), node, "Decrypt", [FIRST], **context)
    assert [it.error for it in ledger] == [False, False, False, True] * 2
    return ledger


def ship_open_files(own, bucket):
    """Fills each node's open file, and waits until it's in the bucket."""
    filler, expected = new_key(own.kms()), []
    for node in (1, 2):
        newest = max((own.file("data", node) / "audit").glob("audit-*.jsonl"))
        expected.append(rf"/{node}/.+/{newest.name}")
        kms = own.kms(node)
        for _ in range(20):
            kms.encrypt(KeyId=filler, Plaintext=b"x", EncryptionContext={"filler": "x" * 4096})

    def is_shipped():
        return all(re.search(pattern, "\n".join(bucket.objects.copy())) for pattern in expected)

    wait_until(is_shipped, "the uploads", 90)


@pytest.fixture(scope="module")
def shipping(tmp_path_factory):
    """Two nodes that have shipped the calls of a ledger. Only the first node compresses."""
    with S3() as bucket, deployed(tmp_path_factory.mktemp("ship"), 2, start=False) as own:
        for node, compress in [(1, "true"), (2, "false")]:
            own.file("s3", node).write_text(
                f"[default]\naws_access_key_id = {KEY.access_key}\n"
                f"aws_secret_access_key = {KEY.secret_key}"
            )
            settings = block(PAGE, "toml", "[audit.s3]").replace("kms-audit", "backups")
            settings = settings.replace("https://s3.example.com", bucket.url)
            assert "example.com" not in settings
            own.configure(f"[audit]\nfile_bytes_max = 65536\ncompress = {compress}", node)
            own.configure(settings.replace("s3.credentials", "s3"), node)
        own.start(1, 2)
        ledger = make_calls(own)
        ship_open_files(own, bucket)
        yield own, bucket.objects.copy(), ledger


@pytest.fixture
def ledger(shipping, tmp_path):
    """Downloads the bucket, and adds a file that was shipped in both forms."""
    for name, content in shipping[1].items():
        file = tmp_path / "shipped" / name.removeprefix("production/")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(content)
    assert list(tmp_path.glob("shipped/us-east-1/1/*/*.jsonl.gz"))
    file = min(tmp_path.glob("shipped/us-east-1/2/*/*.jsonl"))
    file.with_suffix(".jsonl.gz").write_bytes(gzip.compress(file.read_bytes()))
    return shipping[2]


@pytest.mark.slow
def test_the_shipped_files_answer_the_queries_and_export_every_call(shipping, ledger, tmp_path):
    """One test, because each slow test may start the cluster again in its own process."""
    check_queries(ledger, tmp_path)
    check_export(ledger, tmp_path)
    check_witnesses(shipping[0], tmp_path)


def check_queries(ledger, directory):
    view, *queries = blocks(PAGE, "sql")
    with contextlib.chdir(directory), duckdb.connect() as database:
        database.sql(view)
        usage, denials, tenant = (database.sql(query).fetchall() for query in queries)
        events = database.sql("SELECT request_id, operation, account FROM events").fetchall()
    assert all(operation for _, operation, _ in events)
    assert [events.count(call[:3]) for call in ledger] == [1] * len(ledger)
    key = ledger[0].key
    uses = {operation: count for arn, operation, count in usage if arn == key}
    assert uses == {"CreateKey": 1, "Encrypt": 2, "Decrypt": 2}
    assert denials == [(ledger[3].caller, "Decrypt", 2)]
    assert sorted(row[1::2] for row in tenant) == [
        (account, ledger[1].request_id) for account in (FIRST, SECOND)
    ]
    assert ledger[1].caller in [row[2] for row in tenant] and all(row[2] for row in tenant)
    (directory / "events.sql").write_text(view)
    (directory / "query.sql").write_text(queries[0])
    assert "Decrypt" in shell(block(PAGE, "sh", "import duckdb"), directory)


def check_export(ledger, directory):
    export(directory)
    records, files = exported(directory), exported_files(directory)
    ids = {call.request_id for call in ledger}
    found = [
        (it["requestID"], it["eventName"], it["recipientAccountId"], it.get("errorCode"))
        for it in records
        if it.get("requestID") in ids
    ]
    expected = [(*call[:3], "AccessDenied" if call.error else None) for call in ledger]
    assert sorted(found) == sorted(expected)
    assert len({it["eventID"] for it in records}) == len(records)
    assert {"meridian.internal", "iam.amazonaws.com"} < {it["eventSource"] for it in records}
    for record in records:
        assert_fits(record, ATHENA_COLUMNS)
    assert export(directory).count(": 0 new records") == 2
    assert exported_files(directory) == files


def check_witnesses(own, directory):
    """The open files aren't in the bucket, and only the witnesses know that."""

    def witnessed(node):
        trail = f"--audit-trail={own.file('data', node) / 'audit'}"
        done = run("audit", "verify", "--json", "--witnesses", trail, own.socket(3 - node))
        return json.loads(done.stdout or "{}").get("witnesses", {}).get("confirmedThrough") or 0

    shipped = [int(it) for it in re.findall(r"up to (\d+):", export(directory))]
    wait_until(lambda: witnessed(1) and witnessed(2) > min(shipped), "witnessed heads")
    command = block(PAGE, "sh", "export_cloudtrail.py", "--witnesses")
    command = command.replace("--connect node-2:7650 --operator D/admin", own.socket(2))
    # The heads may have been witnessed within this very second.
    command = command.replace("15m", f"{datetime.datetime.now(datetime.UTC):%FT%T.%fZ}")
    assert "other nodes have witnessed" in shell(command, directory, fails=True)
    shutil.rmtree(directory / "shipped")
    for node in (1, 2):
        shutil.copytree(own.file("data", node) / "audit", directory / f"shipped/{node}")
    shell(command, directory)
    ids = [it["eventID"] for it in exported(directory)]
    assert len(set(ids)) == len(ids) > sum(shipped)


def write_trail(directory, node, files=3, records=4, padding=0):
    """Writes a trail that spans two days and two accounts. Returns its files and event IDs."""
    directory = directory / "shipped" / node / "trail"
    directory.mkdir(parents=True, exist_ok=True)
    sequence, digest = 0, hashlib.sha256(f"meridian-audit/1{node}".encode()).digest()
    paths, ids = [], []
    for _ in range(files):
        paths.append(directory / f"audit-{sequence + 1:020}.jsonl")
        header = {"trail": "meridian-audit", "version": 1, "node": node, "sequence": sequence}
        lines = [json.dumps(header | {"hash": digest.hex()}, separators=(",", ":"))]
        for _ in range(records):
            sequence += 1
            ids.append(f"{node}/{sequence}")
            record = json.dumps({
                "eventID": ids[-1],
                "eventTime": "2026-12-31T23:59:59Z" if sequence < 7 else "2027-01-01T00:00:00Z",
                "awsRegion": "us-east-1",
                "recipientAccountId": SECOND if sequence % 2 else FIRST,
                "userAgent": "x" * padding,
            })  # fmt: skip
            digest = hashlib.sha256(digest + sequence.to_bytes(8) + record.encode()).digest()
            lines.append(f'{{"sequence":{sequence},"hash":"{digest.hex()}","record":{record}}}')
        paths[-1].write_text("".join(line + "\n" for line in lines))
    return paths, ids


@pytest.fixture
def trails(tmp_path):
    """The files and event IDs of the first node, and the event IDs of the second."""
    return *write_trail(tmp_path, "us-east-1/1"), write_trail(tmp_path, "us-east-1/2")[1]


def assert_exported(directory, ids):
    assert sorted(it["eventID"] for it in exported(directory)) == sorted(ids)


def cut_compressed(file):
    file.with_suffix(".jsonl.gz").write_bytes(gzip.compress(file.read_bytes())[:-12])
    file.unlink()


DAMAGE = {
    "first file missing": lambda files: files[0].unlink(),
    "middle file missing": lambda files: files[1].unlink(),
    "node missing": lambda files: shutil.rmtree(files[0].parent),
    "record changed": lambda files: files[2].write_text(files[2].read_text().replace("27-", "28-")),
    "compressed file cut": lambda files: cut_compressed(files[2]),
    "last line cut": lambda files: files[2].write_bytes(files[2].read_bytes()[:-9]),
    "last file empty": lambda files: files[2].write_bytes(b""),
}


@pytest.mark.parametrize("damage", DAMAGE)
def test_damaged_input_is_incomplete_until_it_is_repaired(tmp_path, trails, damage):
    files, ids, others = trails
    DAMAGE[damage](files)
    assert "INCOMPLETE us-east-1/1" in export(tmp_path, fails=True)
    assert set(others) <= {it["eventID"] for it in exported(tmp_path)}
    write_trail(tmp_path, "us-east-1/1")
    export(tmp_path)
    assert_exported(tmp_path, ids + others)


def test_later_runs_add_only_new_records(tmp_path, trails):
    files, ids, others = trails
    files[2].unlink()
    files[1].write_text("".join(files[1].read_text().splitlines(keepends=True)[:-1]))
    export(tmp_path)
    assert_exported(tmp_path, ids[:7] + others)
    before = exported_files(tmp_path)
    write_trail(tmp_path, "us-east-1/1")
    files[0].unlink()
    assert "5 new records" in export(tmp_path)
    assert_exported(tmp_path, ids + others)
    assert before.items() < exported_files(tmp_path).items()
    files[2].write_text("".join(files[2].read_text().splitlines(keepends=True)[:-1]))
    assert "shorter than when it was exported" in export(tmp_path, fails=True)
    files[2].write_text(files[2].read_text().splitlines(keepends=True)[0])
    assert "shorter than when it was exported" in export(tmp_path, fails=True)


def test_an_interrupted_export_continues_without_duplicates(tmp_path, trails):
    obstacle = tmp_path / f"export/AWSLogs/{FIRST}/CloudTrail/us-east-1/2027"
    obstacle.parent.mkdir(parents=True)
    obstacle.touch()
    export(tmp_path, fails=True)
    obstacle.unlink()
    with contextlib.closing(sqlite3.connect(tmp_path / "export/progress.sqlite")) as database:
        assert database.execute("SELECT count(*) FROM files").fetchone() == (2,)
    assert len(exported(tmp_path)) > 8  # more than the progress accounts for
    export(tmp_path)
    assert_exported(tmp_path, trails[1] + trails[2])


def test_a_rewritten_trail_is_not_exported_a_second_time(tmp_path, trails):
    export(tmp_path)
    write_trail(tmp_path, "us-east-1/1", padding=1)
    assert "changed since it was exported" in export(tmp_path, fails=True)
    assert_exported(tmp_path, trails[1] + trails[2])


def test_a_trail_behind_a_symbolic_link_is_exported(tmp_path, trails):
    files, ids = write_trail(tmp_path / "archive", "us-east-1/3")
    (tmp_path / "shipped/us-east-1/3").symlink_to(files[0].parents[1])
    export(tmp_path)
    assert_exported(tmp_path, trails[1] + trails[2] + ids)
    (tmp_path / "archive").rename(tmp_path / "unmounted")
    assert "us-east-1/3" in export(tmp_path, fails=True)


def test_a_loss_can_be_accepted(tmp_path, trails):
    files, ids, others = trails
    files[1].unlink()
    files[2].rename(tmp_path / "later")
    export(tmp_path)
    files[0].unlink()
    (tmp_path / "later").rename(files[2])
    export(tmp_path, re.search(r"--start \S+", export(tmp_path, fails=True))[0])
    assert_exported(tmp_path, ids[:4] + ids[8:] + others)


def test_memory_does_not_grow_with_a_file(tmp_path):
    _, ids = write_trail(tmp_path, "us-east-1/1", files=1, records=480, padding=100_000)
    (tmp_path / "measure.py").write_text(
        "import atexit, runpy, tracemalloc\n"
        "tracemalloc.start()\n"
        "atexit.register(lambda: print(tracemalloc.get_traced_memory()[1]))\n"
        f"runpy.run_path({str(SCRIPT)!r}, run_name='__main__')\n"
    )
    output = shell("python measure.py shipped export --nodes us-east-1/1", tmp_path)
    assert int(output.split()[-1]) < 32_000_000  # the file has 48 MB
    assert_exported(tmp_path, ids)
