"""SeaweedFS, which encrypts the objects of its buckets with data keys of the KMS."""

import json
import os
import pathlib

import boto3
import botocore.config
import botocore.exceptions
from targets import each

from local_cluster import free_ports
from processes import running, wait_until

SECRET = b"correct horse battery staple " * 1000
SERVERS = ["master", "volume", "filer", "s3"]


def command(target, first_port):
    provider = {
        "type": "aws",
        "region": "us-east-1",
        "endpoint": target.url,
        "access_key": os.environ["AWS_ACCESS_KEY_ID"],
        "secret_key": os.environ["AWS_SECRET_ACCESS_KEY"],
    }
    credentials = [{"accessKey": "user", "secretKey": "password"}]
    settings = {
        "identities": [{"name": "user", "credentials": credentials, "actions": ["Admin"]}],
        "kms": {"default_provider": "meridian", "providers": {"meridian": provider}},
    }
    pathlib.Path("s3.json").write_text(json.dumps(settings))
    pathlib.Path("objects").mkdir()
    ports = [f"-{name}.port{kind}" for kind in ("", ".grpc") for name in SERVERS]
    ports = [f"{flag}={first_port + index}" for index, flag in enumerate(ports)]
    options = ["-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-dir=objects", "-master.telemetry=false"]
    return ["weed", "server", "-s3", "-s3.config=s3.json", "-s3.port.iceberg=0", *options, *ports]


def succeeds(call):
    try:
        return call()
    except (botocore.exceptions.ClientError, botocore.exceptions.BotoCoreError):
        return None


def test(target):
    session = boto3.Session()
    kms = session.client("kms")
    key = kms.create_key()["KeyMetadata"]["Arn"]
    port = free_ports(2 * len(SERVERS))
    s3 = session.client(
        "s3",
        endpoint_url=f"http://127.0.0.1:{port + SERVERS.index('s3')}",
        aws_access_key_id="user",
        aws_secret_access_key="password",
        config=botocore.config.Config(retries={"total_max_attempts": 1}),
    )
    place = {"Bucket": "bucket", "Key": "secret"}

    def read():
        return s3.get_object(**place)["Body"].read()

    with running("weed.log", *command(target, port)):
        wait_until(lambda: succeeds(lambda: s3.create_bucket(Bucket="bucket")), "SeaweedFS", 120)
        s3.put_object(**place, Body=SECRET, ServerSideEncryption="aws:kms", SSEKMSKeyId=key)
        assert read() == SECRET
        volumes = [it.read_bytes() for it in pathlib.Path("objects").glob("*.dat")]
        assert max(map(len, volumes)) > len(SECRET)
        assert not any(b"correct horse" in it for it in volumes)
        kms.disable_key(KeyId=key)
        wait_until(lambda: not succeeds(read), "an object that cannot be read")


each(test)
