"""Other AWS services through Meridian's endpoint, with real moto behind it."""

import concurrent.futures
import contextlib
import hashlib
import http.client
import io
import json
import os
import re
import socket
import subprocess
import sys
import urllib.error
import urllib.request

import boto3
import botocore.exceptions
import pytest
from meridian_kms import Cluster, MeridianError

import chaos_runs
from kms_checks import refused
from processes import running

ACCOUNT = "000000000000"


@pytest.fixture(scope="module")
def moto(tmp_path_factory):
    """The URL of a moto server."""
    log = tmp_path_factory.mktemp("moto") / "log"
    command = [sys.executable, "-m", "moto.server", "--host=127.0.0.1", "--port=0"]
    environment = os.environ | {"MOTO_ACCOUNT_ID": ACCOUNT}
    with running(log, *command, until=lambda: "Running on" in log.read_text(), env=environment):
        yield re.search(r"Running on (http://[\d.:]+)", log.read_text())[1]


@pytest.fixture(scope="module")
def local(moto):
    with Cluster(upstream=moto) as cluster:
        yield cluster


@contextlib.contextmanager
def listening():
    """A server that accepts connections and answers nothing by itself."""
    with socket.create_server(("127.0.0.1", 0), backlog=1024) as server:
        server.settimeout(60)
        yield server, f"http://127.0.0.1:{server.getsockname()[1]}"


def get(url):
    with urllib.request.urlopen(url) as response:
        return response.read()


def policy(**statement):
    return json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow", **statement}]})


def credentials(issued):
    return {
        "aws_access_key_id": issued["AccessKeyId"],
        "aws_secret_access_key": issued["SecretAccessKey"],
        "aws_session_token": issued.get("SessionToken"),
    }


@pytest.mark.timed
def test_an_application_with_kms_s3_and_sqs_survives_a_lost_region(moto, tmp_path, monkeypatch):
    monkeypatch.setenv("AWS_ENDPOINT_URL", moto)
    application = [sys.executable, chaos_runs.EXAMPLES / "orders_with_s3_and_sqs.py"]
    report = chaos_runs.run(tmp_path, "region-lost", application=application)
    assert (report["violations"], chaos_runs.steady_doubts(report)) == ([], [])
    placed = {it["operation"]: it["successes"] for it in report["operations"]}["GenerateDataKey"]
    direct = boto3.client(
        "s3", "us-east-1", **credentials({"AccessKeyId": "a", "SecretAccessKey": "b"})
    )
    assert direct.list_objects_v2(Bucket="orders")["KeyCount"] == pytest.approx(placed, abs=1)
    assert placed > 10


def test_objects_pass_unchanged(local):
    s3 = local.client("s3")
    content = hashlib.shake_128(b"seed").digest(20 << 20)  # far above the limit for KMS requests
    for bucket in ["metrics", "console"]:  # also the names of the gateway's own pages
        s3.create_bucket(Bucket=bucket)
    s3.upload_fileobj(io.BytesIO(content), "metrics", "a b/ü+%", {"Metadata": {"data-key": "1"}})
    stored = s3.get_object(Bucket="metrics", Key="a b/ü+%")
    assert stored["Body"].read() == content
    assert stored["Metadata"] == {"data-key": "1"}
    assert s3.head_object(Bucket="metrics", Key="a b/ü+%")["ContentLength"] == len(content)
    s3.put_object(Bucket="metrics", Key="empty", Body=b"")
    assert (
        get(s3.generate_presigned_url("get_object", {"Bucket": "metrics", "Key": "empty"})) == b""
    )
    assert s3.list_objects_v2(Bucket="console")["KeyCount"] == 0
    with refused("NoSuchKey"):
        s3.get_object(Bucket="metrics", Key="absent")
    assert b"meridian_" in get(f"{local.endpoint_url}/metrics")
    assert (
        local.client("sqs").create_queue(QueueName="q")["QueueUrl"].startswith(local.endpoint_url)
    )


@pytest.mark.parametrize("path", ["/bucket/key", "/_localstack/health"])
def test_bodies_are_streamed_in_both_directions(path):
    with listening() as (server, url), Cluster(upstream=url) as cluster:
        client = http.client.HTTPConnection(
            cluster.endpoint_url.removeprefix("http://"), timeout=60
        )
        client.request("PUT", path, b"first", {"Content-Length": "10"})
        with server.accept()[0] as emulator, emulator.makefile("rb") as request:
            while request.readline().strip():
                pass
            assert request.read(5) == b"first"
            client.send(b"later")
            assert request.read(5) == b"later"
            emulator.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\nbegun")
            response = client.getresponse()
            assert response.read(5) == b"begun"
        with pytest.raises(http.client.IncompleteRead):  # a broken response doesn't look complete
            response.read()


def test_users_choose_who_serves_the_shared_services(moto, local):
    def topics(cluster):
        return [it["TopicArn"] for it in cluster.client("sns").list_topics()["Topics"]]

    services = ["sns", "EventBridge", "cloudwatch"]
    with Cluster(upstream=moto, upstream_services=services) as cluster:
        direct = {"endpoint_url": moto}
        topic = cluster.client("sns", **direct).create_topic(Name="of-moto")["TopicArn"]
        assert (topics(cluster), topics(local)) == ([topic], [])
        cluster.client("events").create_event_bus(Name="shop")
        assert cluster.client("events", **direct).describe_event_bus(Name="shop")["Name"] == "shop"
        metric = {"Namespace": "shop", "MetricData": [{"MetricName": "orders", "Value": 1}]}
        cluster.client("cloudwatch").put_metric_data(**metric)
        assert cluster.client("cloudwatch", **direct).list_metrics(Namespace="shop")["Metrics"]
        cluster.kms().create_key()
        assert cluster.kms(**direct).list_keys()["Keys"] == []


def test_only_the_cdks_bucket_and_parameter_stay_with_cloudformation(moto, local):
    version, bucket = "/cdk-bootstrap/x/version", f"cdk-x-assets-{ACCOUNT}-us-east-1"
    ssm = local.client("ssm")
    ssm.put_parameter(Name="/own", Value="of the emulator", Type="String")
    assert ssm.get_parameter(Name="/own")["Parameter"]["Value"] == "of the emulator"
    assert int(ssm.get_parameter(Name=version)["Parameter"]["Value"]) > 6
    assert local.client("s3").list_objects_v2(Bucket=bucket)["KeyCount"] == 0
    with refused("InvalidAction"):
        local.client("cloudformation").list_stack_sets()
    with Cluster(upstream=moto, upstream_services="cloudformation") as cluster:
        with refused("ParameterNotFound"):
            cluster.client("ssm").get_parameter(Name=version)
        with refused("NoSuchBucket"):
            cluster.client("s3").list_objects_v2(Bucket=bucket)


def test_kms_accepts_the_emulators_roles_and_users(moto):
    with Cluster(nodes_per_region=3, upstream=moto, upstream_services="iam,sts") as cluster:
        iam, sts = cluster.client("iam"), cluster.client("sts")
        trust = policy(Principal={"AWS": ACCOUNT}, Action="sts:AssumeRole")

        def session(name):
            role = iam.create_role(RoleName=name, Path="/apps/", AssumeRolePolicyDocument=trust)
            arn = role["Role"]["Arn"]
            issued = sts.assume_role(RoleArn=arn, RoleSessionName="test")["Credentials"]
            return arn, cluster.kms(**credentials(issued))

        (arn, as_role), (_, as_other_role) = session("shop"), session("other")
        only_role = policy(Principal={"AWS": arn}, Action="kms:*", Resource="*")
        key = as_role.create_key(Policy=only_role)["KeyMetadata"]["KeyId"]
        assert as_role.encrypt(KeyId=key, Plaintext=b"x")["CiphertextBlob"]
        with refused("AccessDeniedException"):
            as_other_role.encrypt(KeyId=key, Plaintext=b"x")

        user = iam.create_user(UserName="ann")["User"]["Arn"]
        as_user = cluster.kms(**credentials(iam.create_access_key(UserName="ann")["AccessKey"]))
        only_user = policy(Principal={"AWS": user}, Action="kms:*", Resource="*")
        key = as_user.create_key(Policy=only_user)["KeyMetadata"]["KeyId"]
        assert as_user.encrypt(KeyId=key, Plaintext=b"x")["CiphertextBlob"]
        with refused("AccessDeniedException"):
            cluster.kms().encrypt(KeyId=key, Plaintext=b"x")


@pytest.mark.parametrize("accepts", [True, False])
def test_only_any_credentials_accepts_what_the_emulator_has(moto, accepts):
    def unless_accepted(code):
        return contextlib.nullcontext() if accepts else refused(code)

    with Cluster(options=["--any-credentials"] if accepts else []) as cluster:
        iam, role = cluster.client("iam"), f"arn:aws:iam::{ACCOUNT}:role/of-moto"
        iam.create_user(UserName="ann")
        issued = cluster.client("sts", endpoint_url=moto).assume_role(
            RoleArn=role, RoleSessionName="test"
        )
        with unless_accepted("UnrecognizedClientException"):
            cluster.kms(**credentials(issued["Credentials"])).list_keys()
        with unless_accepted("MalformedPolicyDocumentException"):
            both = policy(Principal={"AWS": [ACCOUNT, role]}, Action="kms:*", Resource="*")
            cluster.kms().create_key(Policy=both)
        unknown = "arn:aws:iam::aws:policy/AmazonS3FullAccess"
        with unless_accepted("NoSuchEntity"):
            iam.attach_user_policy(UserName="ann", PolicyArn=unknown)
        with unless_accepted("NoSuchEntity"):
            assert iam.get_policy(PolicyArn=unknown)["Policy"]["AttachmentCount"] == 1

        # The unknown policy neither allows nor denies, and Meridian's own sessions are verified.
        listing = policy(Action="kms:ListKeys", Resource="*")
        iam.put_user_policy(UserName="ann", PolicyName="list", PolicyDocument=listing)
        ann = credentials(iam.create_access_key(UserName="ann")["AccessKey"])
        own_session = credentials(cluster.client("sts", **ann).get_session_token()["Credentials"])
        cluster.kms(**own_session).list_keys()
        with refused("AccessDeniedException"):
            cluster.kms(**own_session).create_key()
        with refused("InvalidSignatureException"):
            cluster.kms(**own_session | {"aws_secret_access_key": "wrong"}).list_keys()
        with refused("UnrecognizedClientException"):
            cluster.kms(**own_session | {"aws_session_token": "damaged"}).list_keys()


def test_the_health_page_of_localstack(local, monkeypatch):
    monkeypatch.delenv("AWS_ENDPOINT_URL", raising=False)  # it would become the upstream
    with Cluster() as alone:
        for cluster in (alone, local):
            page = json.loads(get(f"{cluster.endpoint_url}/_localstack/health"))
            assert (page["services"]["kms"], page["services"]["cloudformation"]) == ("running",) * 2
            head = urllib.request.Request(f"{cluster.endpoint_url}/_localstack/health", method="HEAD")
            with urllib.request.urlopen(head, timeout=60) as response:
                assert response.status == 200
    with (
        listening() as (server, url),
        Cluster(upstream=url) as cluster,
        concurrent.futures.ThreadPoolExecutor(1) as pool,
    ):
        page = pool.submit(get, f"{cluster.endpoint_url}/_localstack/health")
        body = b'{"services": {"s3": "available", "kms": "disabled"}, "version": "4"}'
        with server.accept()[0] as emulator:
            emulator.recv(65536)
            emulator.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))
            services = json.loads(page.result())["services"]
        assert (services["s3"], services["kms"]) == ("available", "running")


def test_an_upstream_that_is_down_gets_a_clear_error():
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{closed.getsockname()[1]}"
        with Cluster(upstream=url) as cluster:
            for call in (
                lambda: cluster.client("s3").put_object(Bucket="b", Key="k", Body=bytes(20 << 20)),
                cluster.client("sqs").list_queues,
                cluster.client("ec2").describe_regions,
            ):
                with refused("UpstreamError") as caught:
                    call()
                assert f"The upstream {url} is not reachable" in str(caught.value)
            with pytest.raises(urllib.error.HTTPError, match="502"):
                get(f"{cluster.endpoint_url}/_localstack/health")
            assert cluster.kms().list_keys()["Keys"] == []


def test_an_upstream_that_hangs_does_not_hold_up_kms():
    with (
        listening() as (server, url),
        Cluster(upstream=url) as cluster,
        contextlib.ExitStack() as connections,
    ):
        host, port = cluster.endpoint_url.removeprefix("http://").split(":")
        for _ in range(256):
            client = connections.enter_context(socket.create_connection((host, int(port))))
            client.sendall(b"GET /bucket/key HTTP/1.1\r\nHost: s3\r\n\r\n")
            connections.enter_context(server.accept()[0])
        with pytest.raises(botocore.exceptions.ClientError, match="still has 256 earlier"):
            cluster.client("s3").list_buckets()
        assert cluster.kms().create_key()["KeyMetadata"]["Enabled"]


def test_an_upstream_that_points_back_gets_a_clear_error():
    """A relay stands in for the cluster's own address, which isn't known before its start."""
    with (
        listening() as (server, url),
        Cluster(upstream=url) as cluster,
        concurrent.futures.ThreadPoolExecutor(1) as pool,
    ):
        answer = pool.submit(cluster.client("s3").list_buckets)
        host, port = cluster.endpoint_url.removeprefix("http://").split(":")
        with server.accept()[0] as outgoing, socket.create_connection((host, int(port))) as back:
            back.sendall(outgoing.recv(65536))
            response = http.client.HTTPResponse(back)
            response.begin()
            body = response.read()
            head = f"HTTP/1.1 {response.status} X\r\nContent-Length: {len(body)}\r\n\r\n"
            outgoing.sendall(head.encode() + body)
            with pytest.raises(botocore.exceptions.ClientError, match="points back at Meridian"):
                answer.result()
        assert cluster.kms().list_keys()["Keys"] == []


def test_the_fixture_forwards_to_the_inherited_endpoint(moto, monkeypatch):
    monkeypatch.setenv("AWS_ENDPOINT_URL", moto)
    with Cluster() as cluster:
        assert "Buckets" in cluster.client("s3").list_buckets()
    monkeypatch.setenv("AWS_ENDPOINT_URL", f"{moto}/with/a/path")
    with Cluster() as cluster, refused("UnknownOperationException"):
        cluster.client("s3").list_buckets()


def test_wrong_settings_are_refused(moto):
    with (
        pytest.raises(MeridianError, match="--upstream.*not an endpoint"),
        Cluster(upstream="moto:5000"),
    ):
        pass
    with (
        pytest.raises(MeridianError, match="possible values"),
        Cluster(upstream=moto, upstream_services="kms"),
    ):
        pass
    gateway = [os.environ["MERIDIAN_BIN"], "gateway", "--nodes=us-east-1=http://127.0.0.1:1"]
    done = subprocess.run(
        [*gateway, "--listen=127.0.0.1:0", f"--upstream={moto}"],
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    assert done.returncode == 2 and "--danger-allow-faults" in done.stderr
