"""The commands, flags and JSON fields of the last release, as its users have put them in scripts.

The tests also pass with the binary of that release in MERIDIAN_BIN. Flags for an HSM or for
Kubernetes are used up to the point where that system is missing; other tests have these systems.
"""

import json
import os
import pathlib
import re

import boto3
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import rsa

from local_cluster import free_ports
from own_deployment import OwnDeployment, deployed, eventually, run
from paths import ROOT
from processes import wait_until
from released_commands import Operator, released
from tls_files import certificate
from token_issuer import EllipticKey

SEEDED = "mrk-0123456789abcdef0123456789abcdef"
PRINCIPAL = "--principal=arn:aws:iam::000000000000:root"
DEV = "--socket=data/admin.sock"
EAST = "--region=us-east-1"
WEST = "--region=eu-west-1"

# The changelog tells users to drop these, because nothing replays audit trails any more.
REPLAY_FLAGS = {"--audit-trail", "--ignore-own-trail"}
REMOVED_FLAGS = {"node restore": REPLAY_FLAGS, "node recover": REPLAY_FLAGS}


def write(name, text):
    pathlib.Path(name).write_text(text)
    pathlib.Path(name).chmod(0o600)


def read(name):
    return pathlib.Path(name).read_text()


def client(url, ca=None):
    return boto3.Session("test", "test").client("kms", "us-east-1", endpoint_url=url, verify=ca)


def test_every_command_and_flag_of_the_last_release_exists():
    commands = released()
    assert len(commands) > 80
    for command, flags in commands.items():
        done = run(*command.split(), "--help")
        assert done.returncode == 0, done.stderr
        declared = re.findall(r"^ +(?:-\w, )?(--[a-z0-9-]+)", done.stdout, re.MULTILINE)
        assert flags - set(declared) == REMOVED_FLAGS.get(command, set()), command


def test_scripts_for_the_last_release_keep_working(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "test")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "test")
    write("passphrase", "a long enough passphrase")
    write("credentials", "[default]\naws_access_key_id = test\naws_secret_access_key = test\n")
    operator = Operator()
    prepare_files(operator)
    use_tools(operator)
    use_local_cluster(operator)
    with deployed(tmp_path) as own:
        key_id = own.message()["KeyId"].rpartition("/")[2]
        change_members(operator, own)
        use_approvals(operator, own, key_id)
        unlock = change_seals(operator, own)
        use_backups(operator, own, key_id, unlock)
        recover(operator, own, unlock)
    operator.assert_complete()


def prepare_files(operator):
    operator.run(
        "deployment init --directory=other --regions=us-east-1 --nodes-per-region=1 "
        "--address=node-{node}.{region}:7700 --data-dir=data --account=111122223333 "
        f"--owner={os.getuid()}:{os.getgid()} --passphrase-file=passphrase --require-signed-promotions "
        "--api-name=kms.example.com --backup-to=/mnt/backups"
    )
    operator.run(
        "deployment init --directory=plain --regions=us-east-1 --plain-http --danger-test-deployment"
    )
    assert "require_approvals = true" in read("other/us-east-1/node-1/meridian.toml")
    before = read("plain/us-east-1/node-1/ca.pem")
    operator.run("deployment renew-certificates --directory=plain --replace-ca")
    assert read("plain/us-east-1/node-1/ca.pem") != before
    operator.run(
        "deployment renew-certificates --directory=other --api-name=kms.example.org "
        "--passphrase-file=passphrase"
    )
    config = "other/us-east-1/node-1/meridian.toml"
    assert "is valid" in operator.run(f"config check {config} --settings-only")
    assert operator.json("config show", operator.run(f"config show {config} --json"))
    assert "properties" in json.loads(operator.run("config schema"))


def use_tools(operator):
    assert "complete" in operator.run("completions bash")
    operator.run("man-pages man")
    assert pathlib.Path("man/meridian.1").exists()
    operator.run("hsm-agent tokens /absent.so", fails="meridian")
    operator.run("backup create-recovery-key new.key")
    assert pathlib.Path("new.pub").exists()
    pathlib.Path("secret").mkdir()
    operator.run(
        "kubernetes unpack --secret=secret --pod=pod-2 --directory=unpacked",
        fails="no files of node-2",
    )
    operator.run(
        "kubernetes with-secrets --directory=secrets --service-account=absent -- deployment init",
        fails="meridian:",
    )
    operator.run(
        "bench replication --delay=1ms --jitter=1ms --loss=0% --region-count=2 --nodes-per-region=1 "
        "--random-seed=7 --cases=keys --key-count=1 --bulk-keys=2 --burst=2 --away=1m --clients=2 "
        "--plot=lag.svg --plot-outage=1s --out simulated.json"
    )
    assert operator.json("bench simulated", read("simulated.json"))["benchmark"] == "replication"
    assert "<svg" in read("lag.svg")


def use_local_cluster(operator):
    write("issuer.json", json.dumps({"keys": [EllipticKey("one").public()]}))
    write("stores.toml", "[key_stores]")
    port = free_ports(6)
    line = (
        f"dev --listen=127.0.0.1:{port} --danger-allow-remote --tls --tls-port={port + 3} "
        "--tls-name=kms.example.com --regions=us-east-1,eu-west-1 --nodes-per-region=1 "
        f"--data-dir=data --seed-file={ROOT}/config/seed.toml --clock=virtual --link-delay-ms=1 "
        "--attestation-root=other/ca/ca.pem --openid-issuer=https://issuer.example=issuer.json "
        "--key-stores=stores.toml --json --stop-with-stdin"
    )
    with operator.serving(line, '{"') as (process, log):
        ready = operator.json("dev", re.search(r'^\{".*', log, re.MULTILINE)[0])
        url, ca = f"https://127.0.0.1:{port + 3}", ready["caFile"]
        operator.run(f"health --url={url}/readyz --ca={ca}")
        operator.run(f"health --url={url}/readyz --accept-any-certificate")
        measure(operator, url, ca, process.pid)
        compare(operator, url, ca)
        serve_others(operator, url, ca)
        simulate(operator, f"http://127.0.0.1:{port}")
        administer(operator)
        fail_over(operator)
        assert "It is now" in operator.run("clock advance 1d --data-dir=data")
    for storage in ("--ephemeral", "--in-memory"):
        line = f"dev --listen=127.0.0.1:0 --regions=us-east-1 --nodes-per-region=1 {storage}"
        with operator.serving(line, "http://127.0.0.1:"):
            pass


def measure(operator, url, ca, process_id):
    client = f"--ca={ca} --access-key=test --secret-key=test --max-time=1m"
    operator.run(
        f"bench throughput --endpoint={url} {client} {EAST} --operations=Encrypt --concurrency=1 "
        "--duration=200ms --floor-duration=200ms --warmup=10ms --presign=2 --plaintext-bytes=8 "
        f"--key-id={SEEDED} --server-pid={process_id} --max-keys=1 --max-rsa-keys=1 "
        "--rsa-stock-time=0s --max-requests=100000 --out throughput.json"
    )
    report = operator.json("bench throughput", read("throughput.json"))
    assert report["parameters"]["json"] == "throughput.json"
    operator.run(
        f"bench replication --endpoint={url} {client} --from=us-east-1 --to=eu-west-1 --key-count=1 "
        "--warmup-keys=0 --poll-interval=5ms --timeout=30s --link-delay-ms=1 --out=lags.json"
    )
    assert operator.json("bench replication", read("lags.json"))["results"]["errors"] == []


def compare(operator, url, ca):
    write("cases.json", "[]")
    write("known.json", "{}")
    assert "GenerateRandom" in operator.run("conformance --list")
    server = f"conformance --endpoint={url} --ca={ca} {EAST} --yes --allow-plain-http"
    operator.run(
        f"{server} --other-region=eu-west-1 --other-endpoint={url} --only=GenerateRandom "
        "--cases=cases.json --known=known.json --format=json --out=results.json "
        "--max-time=5m --max-keys=10"
    )
    assert operator.json("conformance", read("results.json"))
    assert "were removed" in operator.run(f"{server} --clean")


def serve_others(operator, url, ca):
    certificate(pathlib.Path("proxy.pem"), "xks.example.com")
    proxy = (
        f"xks-proxy --listen=127.0.0.1:{free_ports(1)} --tls-certificate=proxy.pem "
        "--tls-key=proxy.key --credential=proxy.json --client-ca=proxy.pem "
        f"--client-name=xks.example.com --endpoint={url} --ca={ca} {EAST} --key-cache-ms=10"
    )
    with operator.serving(proxy, "is serving"):
        assert "XksProxyUriPath" in read("proxy.json")
    plugin = (
        f"kms-plugin --key-id={SEEDED} --listen=unix:///proc/self/cwd/kms.sock --endpoint={url} "
        f"{EAST} --replica=eu-west-1={url} --ca={ca} --credentials-file=credentials "
        "--timeout=900ms"
    )
    with operator.serving(plugin, "serving"):
        assert pathlib.Path("kms.sock").is_socket()
    kms = client(url, ca)
    arn = kms.describe_key(KeyId=SEEDED)["KeyMetadata"]["Arn"]
    slots = operator.run(
        f"deployment slot --directory=plain {EAST} add kms --name=outer --endpoint={url} --key-id={arn} "
        f"--credentials-file=credentials --ca={ca}"
    )
    assert "outer: " in slots


def simulate(operator, url):
    allow_all = {"Effect": "Allow", "Principal": "*", "Action": "*", "Resource": "*"}
    write("endpoint.json", json.dumps({"Statement": [allow_all]}))
    line = f"policy simulate {EAST} {PRINCIPAL} --key-id={SEEDED}"
    allowed = operator.ask(
        f"{line} --action=kms:Encrypt --context=kms:EncryptionContext:a=b "
        "--endpoint-policy=endpoint.json --fail-if-denied --json",
        DEV,
    )
    assert operator.json("policy simulate", allowed)["allowed"]
    assert "allowed" in operator.run(f"{line} --action=kms:UpdateAlias --alias=alias/orders {DEV}")
    grant = client(url).create_grant(
        KeyId=SEEDED, GranteePrincipal="arn:aws:iam::000000000000:root", Operations=["Encrypt"]
    )
    operator.run(f"{line} --action=kms:RetireGrant --grant={grant['GrantId']} {DEV}")
    check = operator.json("policy check", operator.ask(f"policy check {EAST} --json", DEV))
    assert check["refused"] == 0


def administer(operator):
    account = "444455556666"
    for name, line in (
        ("account create", f"account create {account}"),
        ("account join-organization", f"account join-organization {account} o-a1b2c3d4e5"),
        ("account list", f"account list {account}"),
        ("audit search", "audit search --operation=CreateGrant"),
        ("member list", "member list"),
        ("quota list", f"quota list --account={account}"),
        ("region lost-changes", "region lost-changes"),
    ):
        assert operator.json(name, operator.run(f"{line} {EAST} --json {DEV}"))


def fail_over(operator):
    [status] = operator.json("status", operator.ask(f"status {EAST} --json", DEV))
    assert status["leader"] == 1
    key_set = operator.run(f"status --key-id={SEEDED} --json {DEV}")
    assert {one["primary"] for one in operator.json("key set", key_set)} == {"us-east-1"}
    assert json.loads(operator.ask(f"config vpc-endpoints --json {EAST}", DEV)) == []
    operator.ask(f"region renew-session-keys {EAST}", DEV)
    operator.ask(f"region admit us-east-1 --ticket=x {WEST}", DEV, fails="ticket doesn't belong to")
    operator.ask(f"region stop {EAST}", DEV)
    assert "would be promoted" in operator.ask(f"region promote {WEST} --all --dry-run", DEV)
    promoted = operator.run(f"region promote {WEST} --key-id={SEEDED} --yes --json {DEV}")
    assert operator.json("promote", promoted)["promoted"] == 1
    operator.run(f"region promote {WEST} --from=us-east-1 --identities --yes {DEV}")
    report = operator.run(f"region lost-changes {WEST} {DEV}")
    assert "hasn't lost any shared change" in report
    assert "would" in operator.ask(f"region remove us-east-1 {WEST} --dry-run", DEV)
    operator.run(f"region remove us-east-1 {WEST} --yes {DEV}", fails="peer_regions")
    operator.ask(f"region start {EAST}", DEV)


def change_members(operator, own: OwnDeployment):
    node, files = own.socket(), f"--directory={own.files} {EAST}"
    for command, number in (("add", 2), ("replace 2", 3)):
        line = f"member {command} {number} --address={own.address(number)} {files}"
        operator.ask(f"{line} --timeout=1s", node, fails="does not vote yet")
        own.spawn(number)
        operator.run(f"{line} {node}")
    moved = operator.ask(f"member transfer-leader {EAST} --to=1", node)
    assert "Node 1 is now the leader" in moved
    operator.ask(f"member remove 3 {files}", node)
    own.kill(2, 3)
    assert [member["node"] for member in own.status()["nodes"]] == [1]
    operator.ask(f"node reload {EAST}", node)


def use_approvals(operator, own: OwnDeployment, key_id):
    node = own.socket()
    operator.run(f"deployment add-operator second --directory={own.files} --out=second")
    operator.ask(f"approval set-quorum 1 {EAST}", node, fails="0 of 1")
    for action, command in (
        ("set-quorum:1", "set-quorum 1"),
        (None, f"protect-key {key_id}"),
        (f"unprotect-key:{key_id}", f"unprotect-key {key_id}"),
    ):
        if action:
            operator.ask(
                f"approval sign {action} --valid-for=5m {EAST}", f"{node} --operator=second"
            )
        operator.ask(f"approval {command} {EAST}", node)


def approval(operator, line):
    """Returns the flag with the approval that `line` needs."""
    action = re.search(r"(\S+) --region \S+ --operator DIRECTORY", run(*line.split()).stderr)[1]
    file = f"{action.partition(':')[0]}.json"
    operator.run(f"approval sign {action} {EAST} --operator=second --out={file}")
    return f"--approval={file}"


def change_seals(operator, own: OwnDeployment):
    """Returns the flags that open the root key."""
    node, seal = own.socket(), f"deployment slot --directory={own.files} {EAST}"
    shares = "--share-file=shares/share-1 --share-file=shares/share-2"
    unlock = f"--passphrase-file=passphrase {shares}"
    operator.run(f"{seal} add passphrase --name=typed --new-passphrase-file=passphrase")
    operator.run(f"{seal} add shamir --name=shared --threshold=2 --shares=2 --out=shares")
    operator.run(f"{seal} {unlock} add --name=spare file")
    operator.run(f"{seal} add file --name=spare")
    operator.run(
        f"{seal} add pkcs11 --name=hsm --module=/absent.so --token=t --pin-file=passphrase --env=A=b",
        fails="meridian:",
    )
    operator.run(f"{seal} remove spare")
    assert re.findall(r"^\w+", operator.run(f"{seal} list"), re.MULTILINE) == [
        "file",
        "shared",
        "typed",
    ]
    operator.run(f"deployment renew-certificates --directory={own.files} {unlock}")
    for means in (["--automatic"], ["--passphrase-file=passphrase"], shares.split()):
        operator.ask(f"node seal {EAST}", node)
        wait_until(lambda: "sealed" in run("status", node).stdout, "a sealed node")
        for flag in means:
            operator.ask(f"node unseal {EAST} {flag}", node)
        own.await_ready()
    operator.run(f"node unseal --share {node}", fails="no terminal")
    return unlock


def use_backups(operator, own: OwnDeployment, key_id, unlock):
    operator.ask(f"backup create one.backup --with-root-key {EAST}", own.socket())
    summary = operator.json("backup inspect", operator.run("backup inspect one.backup --json"))
    keys = f"{own.recovery_key} --root-key={own.file('root.key')} {unlock}"
    assert "is authentic" in operator.run(f"backup verify one.backup {keys}")
    drilled = operator.run(f"backup drill one.backup {own.config()} --max-age=1h {keys}")
    assert summary["checksum"] in drilled
    public = rsa.generate_private_key(65537, 2048).public_key()
    form = serialization.PublicFormat.SubjectPublicKeyInfo
    write("receiver.pem", public.public_bytes(serialization.Encoding.PEM, form).decode())
    export = (
        f"backup export-key one.backup {own.config()} --key-id={key_id} --public-key=receiver.pem "
        f"--out=wrapped.json --audit-trail=exports {keys}"
    )
    operator.run(f"{export} {approval(operator, export)}")
    assert operator.json("export-key", read("wrapped.json"))["Versions"]
    head = re.search(r"Head: (\S+)", operator.run("audit verify --audit-trail=exports"))[1]
    operator.run(f"audit verify --audit-trail=exports --head={head}")
    operator.run(f"audit verify --audit-trail=exports --start={head}", fails="meridian:")


def recover(operator, own: OwnDeployment, unlock):
    config, data = own.config(), own.file("data")
    own.kill(1)
    own.configure('[backup]\ndirectory = "backups"\ninterval = "1s"')
    own.file("backups").mkdir()
    simulation = f"policy simulate --data-dir={data} {EAST} --partition=aws {PRINCIPAL}"
    assert "allowed" in operator.run(f"{simulation} --action=kms:CreateKey")
    operator.run(f"node reset {config}", fails="the only node")
    operator.run(
        f"node recover {config} --approval=export-key.json --yes",
        fails="a majority",
    )
    restore = (
        f"node restore one.backup {config} --new-cluster --replace-data "
        f"--yes {own.recovery_key} --root-key={own.file('root.key')} {unlock}"
    )
    assert "Start this node" in operator.run(f"{restore} {approval(operator, restore)}")
    own.start(1)
    assert eventually(own.kms().list_keys)["Keys"]
    name, *_ = wait_until(lambda: operator.run(f"backup list {config}").split(), "a backup", 90)
    operator.run(f"backup fetch fetched.backup {config} --name={name}")
