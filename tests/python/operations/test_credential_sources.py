"""Credentials and proxies of buckets, seals and the KMS plugin. All servers are on this machine."""

import functools
import json
import os
import pathlib
from collections.abc import Callable, Iterator

import boto3
import pytest
from botocore.credentials import Credentials

from imitated_issuers import ContainerMetadata, InstanceMetadata, Issuer, Sts
from imitated_stores import KEY, S3
from local_cluster import REGIONS, LocalCluster, free_ports
from loopback_servers import Proxy
from own_deployment import REGION, OwnDeployment, deployed, eventually, meridian
from plugin_process import running_plugin
from processes import wait_until
from tls_files import certificate
from token_issuer import EllipticKey, TokenIssuer

BACKUP = "us-east-1_20200101T000000Z_00000000_1.backup"
METADATA = "metadata_credentials = true"
PATIENT = "--timeout=60s"
PROVIDER = TokenIssuer("https://cluster.example", EllipticKey("1"))
ROOT = {"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test"}
Export = Callable[[dict[str, str]], None]


@pytest.fixture(autouse=True)
def export(monkeypatch: pytest.MonkeyPatch) -> Export:
    """Sets variables. Those of the user are removed, and no default address of AWS is left."""
    for name in list(os.environ):
        if name.startswith("AWS_") or name.upper().endswith("_PROXY"):
            monkeypatch.delenv(name)

    def export(variables: dict[str, str]) -> None:
        for name, value in variables.items():
            monkeypatch.setenv(name, value)

    closed = f"http://127.0.0.1:{free_ports(1)}"
    export({"AWS_EC2_METADATA_SERVICE_ENDPOINT": closed, "AWS_ENDPOINT_URL_STS": closed})
    return export


@pytest.fixture
def store() -> Iterator[S3]:
    with S3() as store:
        store.objects[BACKUP] = b""
        yield store


def new_session(store: S3) -> Credentials:
    number = len(store.keys)
    key = Credentials(f"ASIA{number}", f"hidden/secret{number}", f"hidden+session{number}=")
    store.keys[key.access_key] = key
    return key


def issuer_for(kind: type[Issuer], store: S3, folder: pathlib.Path) -> Issuer:
    return kind(functools.partial(new_session, store), folder)


def with_bucket(own: OwnDeployment, url: str, *settings: str) -> OwnDeployment:
    start = f'[backup]\ninterval = "1s"\n[backup.s3]\nendpoint = "{url}"\nbucket = "backups"'
    own.configure("\n".join([start, f'region = "{S3.region}"', *settings]))
    return own


def list_backups(own: OwnDeployment, fails: str | None = None) -> None:
    output = meridian("backup", "list", own.config(), fails=fails)
    assert "hidden" not in output and (fails or BACKUP in output)


def profile(name: str, key: Credentials) -> str:
    return (
        f"[{name}]\naws_access_key_id = {key.access_key}\n"
        f"aws_secret_access_key = {key.secret_key}\naws_session_token = {key.token or ''}\n"
    )


def variables_of(key: Credentials) -> dict[str, str]:
    return {
        "AWS_ACCESS_KEY_ID": key.access_key,
        "AWS_SECRET_ACCESS_KEY": key.secret_key,
        "AWS_SESSION_TOKEN": key.token or "",
    }


def test_a_bucket_uses_profiles_and_variables_only_without_a_file(
    tmp_path: pathlib.Path, store: S3, export: Export
) -> None:
    own = with_bucket(OwnDeployment(tmp_path), store.url)
    meridian("config", "check", own.config(), fails="there are no credentials")
    file = tmp_path / ".aws/credentials"
    file.parent.mkdir()
    file.write_text(profile("default", KEY) + profile("backups", new_session(store)))
    export({"HOME": str(tmp_path), "AWS_PROFILE": "other"})
    list_backups(own, fails="has no aws_access_key_id under [other]")
    export({"AWS_PROFILE": "backups"})
    list_backups(own)
    export(variables_of(new_session(store)))
    list_backups(own)
    export({"AWS_SECRET_ACCESS_KEY": "wrong"})
    list_backups(own, fails="403 SignatureDoesNotMatch")
    own.configure(f'credentials_file = "{file}"')
    list_backups(own)
    assert store.used_keys == ["ASIA1", "ASIA2", KEY.access_key]


@pytest.mark.parametrize("kind", [InstanceMetadata, ContainerMetadata])
def test_a_metadata_service_is_asked_only_with_the_setting(
    tmp_path: pathlib.Path, store: S3, export: Export, kind: type[Issuer]
) -> None:
    own = with_bucket(OwnDeployment(tmp_path), store.url)
    with issuer_for(kind, store, tmp_path) as issuer:
        export(issuer.environment())
        list_backups(own, fails="metadata_credentials")
        own.configure(METADATA)
        meridian("config", "check", own.config())
        assert issuer.requests == 0
        list_backups(own)


@pytest.mark.parametrize(
    ("kind", "error"),
    [
        (Sts, "it responded with 400 InvalidIdentityToken"),
        (ContainerMetadata, "it responded with 400 Bad Request"),
        (InstanceMetadata, "the instance has no role"),
    ],
)
def test_the_refusal_of_an_issuer_quotes_no_token(
    tmp_path: pathlib.Path, store: S3, export: Export, kind: type[Issuer], error: str
) -> None:
    own = with_bucket(OwnDeployment(tmp_path), store.url, METADATA)
    with issuer_for(kind, store, tmp_path) as issuer:
        export(issuer.environment())
        issuer.token, issuer.has_role = "another", False
        list_backups(own, fails=error)


def test_a_node_keeps_and_renews_its_session(
    tmp_path: pathlib.Path, store: S3, export: Export
) -> None:
    with issuer_for(Sts, store, tmp_path) as sts, deployed(tmp_path, start=False) as own:
        sts.seconds = 4
        export(sts.environment() | {"RUST_LOG": "info,aws_sigv4=trace,meridian_client=trace"})
        with_bucket(own, store.url).start_anyway()
        wait_until(lambda: store.used_keys, "the first session")
        sts.replace_token()
        wait_until(lambda: len(set(store.used_keys)) > 1, "the second session")
        wait_until(lambda: len(store.used_keys) > 2 * sts.requests, "requests that share a session")
        assert "hidden" not in own.log()


def test_a_bucket_uses_a_proxy_only_with_the_setting(
    tmp_path: pathlib.Path, export: Export
) -> None:
    ca = certificate(tmp_path / "bucket.pem", "localhost")
    with (
        S3(ca) as store,
        Proxy() as proxy,
        issuer_for(InstanceMetadata, store, tmp_path) as issuer,
    ):
        store.objects[BACKUP] = b""
        own = with_bucket(OwnDeployment(tmp_path), store.url, METADATA, f'ca = "{ca}"')
        export(issuer.environment())
        export({"HTTPS_PROXY": proxy.url_with("hidden"), "HTTP_PROXY": proxy.url_with()})
        list_backups(own)
        own.configure("use_proxy = true")
        list_backups(own, fails="it responded with 407")
        export({"HTTPS_PROXY": proxy.url_with()})
        list_backups(own)
        export({"NO_PROXY": "example.com, localhost"})
        list_backups(own)
        assert proxy.targets == [f"localhost:{store.server_port}"]


def test_a_password_in_the_endpoint_is_not_quoted(tmp_path: pathlib.Path, export: Export) -> None:
    export(variables_of(KEY))
    own = with_bucket(OwnDeployment(tmp_path), "http://ann:hidden@127.0.0.1:1/backups")
    list_backups(own, fails="must not contain a user name or password")


def test_the_name_of_a_bucket_is_no_url(tmp_path: pathlib.Path, export: Export) -> None:
    export(variables_of(KEY) | {"MERIDIAN_BACKUP__S3__BUCKET": "s3://backups"})
    own = with_bucket(OwnDeployment(tmp_path), "http://127.0.0.1:1")
    list_backups(own, fails="must be just the bucket name")


class Kms(LocalCluster):
    """A cluster with a key, and a role that the tokens of `PROVIDER` may assume."""

    def client(self, service: str):
        keys = {name.lower(): value for name, value in ROOT.items()}
        return boto3.client(service, REGIONS[0], endpoint_url=self.gateway, **keys)

    def create_resources(self) -> None:
        self.key = self.client("kms").create_key()["KeyMetadata"]["Arn"]
        iam = self.client("iam")
        provider = eventually(
            lambda: iam.create_open_id_connect_provider(
                Url=PROVIDER.url, ClientIDList=["sts.amazonaws.com"]
            )
        )
        principal = {"Federated": provider["OpenIDConnectProviderArn"]}
        trust = allow(Principal=principal, Action="sts:AssumeRoleWithWebIdentity")
        self.role = iam.create_role(RoleName="kms", AssumeRolePolicyDocument=trust)["Role"]["Arn"]
        rights = allow(Action=["kms:Encrypt", "kms:Decrypt"], Resource=self.key)
        iam.put_role_policy(RoleName="kms", PolicyName="kms", PolicyDocument=rights)

    def session(self) -> Credentials:
        assume = self.client("sts").assume_role_with_web_identity
        request = {"RoleArn": self.role, "RoleSessionName": "test"}
        key = eventually(lambda: assume(WebIdentityToken=PROVIDER.token(), **request))[
            "Credentials"
        ]
        return Credentials(key["AccessKeyId"], key["SecretAccessKey"], key["SessionToken"])


def allow(**statement: object) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow", **statement}]})


@pytest.fixture(scope="module")
def kms(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Kms]:
    folder = tmp_path_factory.mktemp("kms")
    PROVIDER.write_keys(folder / "keys.json")
    kms = Kms(folder, f"--openid-issuer={PROVIDER.url}={folder}/keys.json", regions=REGIONS[:1])
    kms.start()
    try:
        kms.create_resources()
        yield kms
    finally:
        kms.stop()


def assert_plugin_works(
    kms: Kms, folder: pathlib.Path, variables: dict[str, str], *options: str
) -> None:
    environment = os.environ | {"AWS_ENDPOINT_URL": kms.gateway} | variables
    with running_plugin(folder, environment, f"--key-id={kms.key}", PATIENT, *options) as plugin:
        wait_until(lambda: plugin.health() == "ok", "a healthy plugin")


def test_the_plugin_uses_the_profile_of_its_file(kms: Kms, tmp_path: pathlib.Path) -> None:
    file = tmp_path / "credentials"
    file.write_text(profile("default", KEY) + profile("kms", kms.session()))
    assert_plugin_works(kms, tmp_path, {"AWS_PROFILE": "kms"}, f"--credentials-file={file}")


def test_the_plugin_uses_the_role_of_its_container(
    kms: Kms, tmp_path: pathlib.Path, export: Export
) -> None:
    with ContainerMetadata(kms.session, tmp_path) as issuer:
        export(issuer.environment())
        options = [
            f"--key-id={kms.key}",
            f"--endpoint={kms.gateway}",
            f"--listen=unix://{tmp_path}",
        ]
        meridian("kms-plugin", *options, fails="--metadata-credentials")
        assert_plugin_works(kms, tmp_path, {}, "--metadata-credentials")
        assert issuer.requests == 1


def test_the_plugin_assumes_a_role_through_a_proxy(kms: Kms, tmp_path: pathlib.Path) -> None:
    (tmp_path / "token").write_text(PROVIDER.token() + "\n")
    sts = f"localhost:{kms.tls_port}"
    with Proxy() as proxy:
        variables = {
            "AWS_WEB_IDENTITY_TOKEN_FILE": f"{tmp_path}/token",
            "AWS_ROLE_ARN": kms.role,
            "AWS_ENDPOINT_URL_STS": f"{os.environ['AWS_ENDPOINT_URL_STS']},https://{sts}",
            "HTTPS_PROXY": proxy.url_with(),
        }
        options = [f"--endpoint={kms.tls_gateway}", f"--ca={kms.ca_file}", "--use-proxy"]
        assert_plugin_works(kms, tmp_path, variables, *options)
        assert set(proxy.targets) == {sts, f"127.0.0.1:{kms.tls_port}"}


def test_a_node_unseals_with_the_role_of_its_instance_through_a_proxy(
    kms: Kms, tmp_path: pathlib.Path, export: Export
) -> None:
    with (
        InstanceMetadata(kms.session, tmp_path) as issuer,
        Proxy() as proxy,
        deployed(tmp_path, start=False) as own,
    ):
        export(issuer.environment() | {"HTTPS_PROXY": proxy.url_with()})
        slot = ["deployment", "slot", f"--directory={own.files}", f"--region={REGION}", "--yes"]
        add = [*slot, "add", "kms", f"--key-id={kms.key}", f"--endpoint={kms.tls_gateway}"]
        add += [f"--ca={kms.ca_file}", "--use-proxy"]
        meridian(*add, fails="--metadata-credentials")
        assert issuer.requests == 0
        assert "with credentials from the environment" in meridian(*add, "--metadata-credentials")
        meridian(*slot, "remove", "file")
        proxy.targets.clear()
        own.start(1)
        assert proxy.targets
