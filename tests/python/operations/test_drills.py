"""What a failover test learns from an application's probe, its check and its data."""

import json
import socket
import subprocess
import sys
import uuid

import botocore.exceptions
import pytest
from meridian_kms import Cluster, DrillError, MeridianError, program

import chaos_runs
from aws_clients import client
from gateway_process import gateway, http
from own_deployment import meridian
from own_regions import EU, US, WEST, error_of, linked
from processes import wait_until

KEY_ID = "mrk-0123456789abcdef0123456789abcdef"
SEED = f"""
[[roles]]
name = "orders"
policy = '{{"Statement": [{{"Effect": "Allow", "Action": "kms:ListKeys", "Resource": "*"}}]}}'

[[roles]]
name = "auditor"

[[keys]]
id = "{KEY_ID}"
material = "{"00" * 32}"
replicas = ["{EU}"]

[[keys.grants]]
grantee = "orders"
operations = ["Encrypt"]

[[keys.grants]]
grantee = "orders"
operations = ["Decrypt"]
regions = ["{US}"]

[[keys.grants]]
grantee = "orders"
operations = ["Decrypt"]
regions = ["{EU}"]
context = {{ tenant = "first" }}
"""


def scenario(folder, settings=""):
    file = folder / "short.toml"
    fault = f'{{ at = "500ms", fault = {{ kind = "error", region = "{US}", for = "1s" }} }}'
    file.write_text(f'duration = "2s"\nsteps = [{fault}]\n{settings}')
    return file


@pytest.fixture
def local(tmp_path):
    (tmp_path / "seed.toml").write_text(SEED)
    with Cluster([US, EU], seed=tmp_path / "seed.toml") as cluster:
        yield cluster


def as_role(cluster, name, region):
    arn = f"arn:aws:iam::000000000000:role/{name}"
    session = cluster.client("sts", region).assume_role(RoleArn=arn, RoleSessionName="job")[
        "Credentials"
    ]
    return cluster.kms(
        region,
        aws_access_key_id=session["AccessKeyId"],
        aws_secret_access_key=session["SecretAccessKey"],
        aws_session_token=session["SessionToken"],
    )


def with_failover(clients, operation, **parameters):
    try:
        return getattr(clients[0], operation)(**parameters)
    except botocore.exceptions.ClientError:
        return getattr(clients[1], operation)(**parameters)


def test_data_is_tried_as_its_caller_and_with_its_context(local, tmp_path):
    clients = [as_role(local, "orders", region) for region in (US, EU)]
    auditor = as_role(local, "auditor", EU)
    ledger = []

    def job():
        if not ledger:
            error_of(auditor.list_aliases)
        for tenant in ("first", "secret-tenant"):
            context = {"tenant": tenant}
            with_failover(
                clients,
                "encrypt",
                KeyId=KEY_ID,
                Plaintext=b"secret-order",
                EncryptionContext=context,
            )
        ledger.append(1)

    late = scenario(tmp_path)
    late.write_text(late.read_text().replace('"2s"', '"3s"').replace("500ms", "1500ms"))
    with pytest.raises(DrillError, match=f"Failed: .* can be opened only in {US}") as failure:
        local.drill(late, probe=job, check=lambda: None, out=tmp_path / "out")
    report = failure.value.report
    stranded = sum(it["count"] for it in report["data"] if it["reach"] == {"regions": [US]})
    assert stranded == pytest.approx(len(ledger), abs=1)
    assert sum(it["count"] for it in report["data"]) == pytest.approx(2 * len(ledger), abs=2)
    assert report["remarks"] == [
        "Operations that no fault tested: ListAliases.",
        "Callers that no fault tested: arn:aws:iam::000000000000:role/auditor.",
    ]
    for file in (tmp_path / "out").iterdir():
        assert "secret-" not in file.read_text() and "c2VjcmV0" not in file.read_text()


@pytest.mark.parametrize(
    ("settings", "operation", "parameters", "words"),
    [
        (
            {},
            "generate_data_key_pair",
            {"KeyPairSpec": "ECC_NIST_P256"},
            "Failed: .* data keys .* opened only",
        ),
        (
            {"KeySpec": "HMAC_256", "KeyUsage": "GENERATE_VERIFY_MAC"},
            "generate_mac",
            {"Message": b"token", "MacAlgorithm": "HMAC_SHA_256"},
            "Failed: .* MACs .* verified only",
        ),
        (
            {"KeySpec": "ECC_NIST_P256", "KeyUsage": "SIGN_VERIFY"},
            "sign",
            {"Message": b"token", "SigningAlgorithm": "ECDSA_SHA_256"},
            "Inconclusive: .* signatures .* verified only",
        ),
    ],
)
def test_only_data_under_a_split_alias_is_stranded(
    local, tmp_path, settings, operation, parameters, words
):
    replicated = local.replicated_key("alias/whole", **settings)
    clients = [local.kms(US), local.kms(EU)]
    clients[0].create_alias(AliasName="alias/split", TargetKeyId=replicated)
    own = clients[1].create_key(**settings)["KeyMetadata"]["KeyId"]
    clients[1].create_alias(AliasName="alias/split", TargetKeyId=own)

    def job():
        for alias in ("alias/whole", "alias/split"):
            with_failover(clients, operation, KeyId=alias, **parameters | distinct())

    def distinct():
        return {"Message": uuid.uuid4().bytes} if "Message" in parameters else {}

    with pytest.raises(DrillError, match=f"{words} in {EU}") as failure:
        local.drill(scenario(tmp_path), probe=job, out=tmp_path / "out")
    report = failure.value.report
    reach = {(it["key"], *it["reach"]["regions"]) for it in report["data"]}
    assert reach == {(replicated, US, EU), (own, EU)}
    assert (
        f"alias/split leads to different keys: {own} in {EU}, {replicated} in {US}."
        in report["remarks"]
    )


@pytest.mark.slow
def test_data_is_tried_in_nodes_behind_a_gateway(tmp_path, monkeypatch):
    monkeypatch.setenv("MERIDIAN_API__TRUSTED_GATEWAYS", "[localhost]")
    monkeypatch.setenv("MERIDIAN_API__DANGER_ALLOW_FAULTS", "true")
    monkeypatch.setenv("MERIDIAN_API__DANGER_ALLOW_TEST_CREDENTIALS", "true")
    script = """if True:
        import boto3, os
        kms = boto3.client("kms", "eu-west-1")
        for key in (os.environ["MERIDIAN_KEY_ID"], kms.create_key()["KeyMetadata"]["KeyId"]):
            kms.encrypt(KeyId=key, Plaintext=os.urandom(8))
        os.execlp("sleep", "sleep", "600")
    """
    with linked(tmp_path, [US, EU]) as regions:
        nodes = {it.region: [it.url()] for it in regions}
        with gateway(tmp_path, nodes, "--danger-allow-faults") as url:
            options = [str(scenario(tmp_path)), f"--endpoint={url}", f"--regions={US},{EU}"]
            report = chaos_runs.run(tmp_path, *options, application=chaos_runs.python(script))
    assert [it["reach"]["regions"] for it in report["data"]] == [[US, EU], [EU]]


def test_a_scenario_file_has_a_probe_and_a_check(local, tmp_path):
    clients = [local.kms(US), local.kms(EU)]
    file = scenario(
        tmp_path,
        'probe = ["false"]\ncheck = "echo 3 orders are lost in $AWS_REGION | cat; sh -c \'exit 4\' | cat"',
    )
    with pytest.raises(
        DrillError, match=f"Failed: the check exited with code 4: 3 orders are lost in {US}"
    ):
        local.drill(file, probe=lambda: with_failover(clients, "list_keys"), out=tmp_path / "out")
    report = local.drill(
        file, probe=lambda: with_failover(clients, "list_keys"), check=[sys.executable, "-V"]
    )
    assert report["result"] == "passed" and report["probe"]["failures"] == 0
    with pytest.raises(DrillError, match="the application never worked .the probe exited with code 1"):
        local.drill(file, application="false", out=tmp_path / "out")
    with pytest.raises(MeridianError, match="the check: can't find an executable"):
        local.drill(file, check="no-such-program --all", out=tmp_path / "out")


def test_a_function_fails_without_quoting_its_data(local, tmp_path):
    clients = [local.kms(US), local.kms(EU)]

    async def check():
        assert with_failover(clients, "list_keys") == "secret-order"

    with pytest.raises(
        DrillError, match="Failed: the check .*AssertionError in test_drills.py, line"
    ) as failure:
        local.drill(
            scenario(tmp_path),
            probe=lambda: with_failover(clients, "list_keys"),
            check=check,
            out=tmp_path,
        )
    assert "secret-order" in str(failure.value.__cause__)
    assert "secret-order" not in (tmp_path / "report.json").read_text()


def test_a_shell_script_does_not_hide_the_exit_code_of_the_application(local, tmp_path):
    # Its first thread ends before the other one, as in Node.js and Java.
    script = """if True:
        import boto3, ctypes, os, pathlib, signal, threading, time
        def exit_as_last_thread():
            while pathlib.Path("/proc/self/stat").read_text().split()[2] != "Z":
                time.sleep(0.2)
            os._exit(7)
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
        threading.Thread(target=exit_as_last_thread).start()
        boto3.client("kms").list_keys()
        signal.sigwait([signal.SIGTERM])
        ctypes.CDLL(None).pthread_exit(0)
    """
    application = ["sh", "-c", '"$0" -c "$1" > /dev/null 2>&1; true', sys.executable, script]
    with pytest.raises(
        DrillError, match="Failed: the application was stopped, and exited with code 7"
    ):
        local.drill(scenario(tmp_path), application=application, out=tmp_path / "out")


def test_the_success_of_another_caller_is_no_retry(local):
    refused, allowed = as_role(local, "auditor", EU), as_role(local, "orders", EU)
    request = {"KeyId": KEY_ID, "Plaintext": b"order"}
    http(f"{local.endpoint_url}/faults/traffic", "POST", b"true")
    assert error_of(lambda: refused.encrypt(**request)) == "AccessDeniedException"
    allowed.encrypt(**request)
    ended = json.loads(http(f"{local.endpoint_url}/faults/traffic", "POST", b"false")[1])["ended"]
    assert [kind["retry"] for kind, _ in ended] == ["no", "no"]


def test_a_command_that_breaks_nothing_tests_nothing(local, tmp_path):
    (tmp_path / "idle.toml").write_text(
        'duration = "1s"\nsteps = [{ at = "500ms", command = ["true"] }]'
    )
    with pytest.raises(DrillError, match="Inconclusive: no fault reached"):
        local.drill(tmp_path / "idle.toml", probe=local.kms().list_keys, out=tmp_path)


def test_a_cluster_that_misses_its_limit_does_not_fail_the_application(local, tmp_path):
    clients = [local.kms(US), local.kms(EU)]
    file = scenario(tmp_path, 'limits.any_region.cryptography = "1ms"')
    with pytest.raises(
        DrillError, match="(?s)The cluster's outages.*Inconclusive: cryptographic.*less busy"
    ):
        local.drill(file, probe=lambda: with_failover(clients, "list_keys"), out=tmp_path / "out")
    with pytest.raises(DrillError, match="Failed: cryptographic"):
        local.drill(file, out=tmp_path / "out")


@pytest.mark.timed
def test_on_aws_nothing_takes_over_and_new_grants_are_late(tmp_path):
    """The application works in two Regions of its own, but needs IAM."""
    script = """if True:
        import boto3, botocore.config, contextlib, os, time, uuid
        once = botocore.config.Config(read_timeout=1, retries={"total_max_attempts": 1})
        iam, kms = (boto3.client(it, config=once) for it in ("iam", "kms"))
        if not os.path.exists("started"):
            open("started", "w")
            user = iam.create_user(UserName="late")["User"]["Arn"]
            key = iam.create_access_key(UserName="late")["AccessKey"]
            late = boto3.client("kms", "us-east-1", aws_access_key_id=key["AccessKeyId"], aws_secret_access_key=key["SecretAccessKey"])
            key_id = os.environ["MERIDIAN_KEY_ID"]
            boto3.client("kms", "us-east-1").create_grant(KeyId=key_id, GranteePrincipal=user, Operations=["DescribeKey"])
            try:
                late.describe_key(KeyId=key_id)
            except Exception as error:
                print(os.environ["AWS_REGION"], error)
        while True:
            with contextlib.suppress(Exception):
                iam.create_user(UserName=uuid.uuid4().hex)
            time.sleep(0.2)
    """
    options = ["--regions=eu-central-1,us-east-1", "--lose=us-east-1"]
    report = chaos_runs.run(tmp_path, "aws-outage", *options, application=chaos_runs.python(script))
    assert report["verdict"].startswith("Failed: CreateUser was down for 3")
    assert report["application"]["starts"] == 2
    assert report["application"]["output"].startswith(
        "eu-central-1 An error occurred (AccessDenied"
    )
    assert [it["kind"] for it in report["steps"]] == ["fault", "fault", "fault", "restart"]


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("aws-outage --lose=sa-east-1", "--lose: sa-east-1 is not one of us-east-1"),
        (
            "aws-outage --regions=us-east-1,us-east-1",
            "--regions: a scenario needs 1 to 8 different",
        ),
        ("aws-outage --probe=localhost:8080/job", "a URL begins with http://"),
        ("aws-outage --probe=curl", "add --fail"),
        ("aws-outage --probe=ftp://localhost", "invalid URL"),
    ],
)
def test_wrong_options_start_nothing(tmp_path, arguments, message):
    meridian("chaos", "run", *arguments.split(), f"--out={tmp_path}/report", fails=message)
    assert list(tmp_path.iterdir()) == []


def test_a_late_grant_needs_its_token(local):
    auditor = as_role(local, "auditor", US)
    grant = {"KeyId": KEY_ID, "GranteePrincipal": "arn:aws:iam::000000000000:role/auditor"}
    local.kms().create_grant(**grant, Operations=["DescribeKey"])
    request = {"KeyId": KEY_ID, "Plaintext": b"order"}
    with local.faults.during("late-grants", time="1h"):
        token = local.kms().create_grant(**grant, Operations=["Encrypt"])["GrantToken"]
        assert error_of(lambda: auditor.encrypt(**request, GrantTokens=[token])) is None
        assert error_of(lambda: auditor.encrypt(**request)) == "AccessDeniedException"
        assert error_of(lambda: auditor.describe_key(KeyId=KEY_ID)) is None
    with local.faults.during("late-grants", time="1ms"):
        assert error_of(lambda: auditor.encrypt(**request)) is None


def test_a_reset_request_is_not_executed(local):
    with (
        local.faults.during("reset"),
        pytest.raises(botocore.exceptions.ConnectionClosedError) as closed,
    ):
        local.kms().disable_key(KeyId=KEY_ID)
    assert "ConnectionResetError" in repr(closed.value.kwargs["error"])
    assert local.kms().describe_key(KeyId=KEY_ID)["KeyMetadata"]["Enabled"]


def test_the_port_of_a_stopped_region_refuses_connections(local):
    def is_open(region):
        port = int(local._ready["regions"][region].rpartition(":")[2])
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    with local.faults.during("stop", target=US):
        assert (is_open(US), is_open(EU)) == (False, True)
    assert is_open(US)
    local.faults.add("stop", target=US, duration="100ms")
    wait_until(lambda: is_open(US), "the end of the fault")
    local.stop_region(EU)
    assert (is_open(US), is_open(EU)) == (True, False)
    local.start_region(EU)
    assert local.kms(EU, endpoint_url=local._ready["regions"][EU]).list_keys()["Keys"]


def test_roles_and_grants_are_seeded_once(tmp_path):
    (tmp_path / "seed.toml").write_text(SEED)
    command = ["dev", "--json", "--stop-with-stdin", "--listen=127.0.0.1:0", "--nodes-per-region=1"]
    command += [
        f"--regions={US},{EU}",
        f"--seed-file={tmp_path}/seed.toml",
        f"--data-dir={tmp_path}/data",
    ]
    for _ in range(2):
        with subprocess.Popen(
            [program.find(), *command], stdin=subprocess.PIPE, stdout=subprocess.PIPE
        ) as dev:
            url = json.loads(dev.stdout.readline())["endpointUrl"]
            assert len(client(url, EU, ("test", "test")).list_grants(KeyId=KEY_ID)["Grants"]) == 2


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ('grantee = "orders"', 'grantee = "order"', "grant number 1: its grantee must be an ARN"),
        ('["Encrypt"]', '["Encrypts"]', "grant number 1: .*operations"),
        (f'regions = ["{US}"]', f'regions = ["{WEST}"]', f"the key has no replica in {WEST}"),
        ('"auditor"', '"ORDERS"', "role number 2: its name is listed twice"),
        ('"Effect"', '"Affect"', 'creating the role "orders".*MalformedPolicyDocument'),
    ],
)
def test_a_mistake_in_a_role_or_grant_is_named(tmp_path, old, new, message):
    (tmp_path / "seed.toml").write_text(SEED.replace(old, new))
    with (
        pytest.raises(MeridianError, match=message),
        Cluster([US, EU], seed=tmp_path / "seed.toml"),
    ):
        pass
