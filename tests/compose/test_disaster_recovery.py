"""The commands of docs/operation/disaster-recovery.md, word for word, each after its disaster."""

import datetime
import json
import os
import pathlib
import re
import subprocess
import textwrap
from collections.abc import Iterator

import pytest
from deployment import FILE, NODES, REGIONS, START_SECONDS, Deployment

from own_deployment import eventually
from processes import wait_until

DOCS = FILE.parents[1] / "docs"
US, _, EU = REGIONS
RUNBOOK = "operation/disaster-recovery.md"

# A container in the place of a machine. Commands with local files get a container of their own.
MACHINE = """
D=/deployment
systemctl() {
  if [[ $1 == stop ]]; then compose stop "$NODE"; else compose up -d --no-deps "$NODE"; fi
}
meridian() {
  if [[ $NODE == init || $* == *recovery.key* || $2 == reset ]]; then
    compose run --rm --no-deps -T -v "$PWD:/work:ro" -w /work -e TMPDIR=/backups "$NODE" "$@"
  else
    compose exec -T "$NODE" /meridian "$@"
  fi
}
"""


@pytest.fixture
def containers(request: pytest.FixtureRequest) -> Iterator[Deployment]:
    own = Deployment(**getattr(request, "param", {}))
    own.project += "-disasters"
    try:
        own.start()
        yield own
    finally:
        print(own.logs()[-20000:])
        own.stop()


def examples(heading: str, page: str = RUNBOOK) -> list[str]:
    section = (DOCS / page).read_text().split(f"# {heading}\n")[1].split("\n## ")[0]
    found = re.findall(r"```sh\n(.*?)```", section, re.DOTALL)
    assert found
    return [textwrap.dedent(block) for block in found]


def bash(own: Deployment, folder: pathlib.Path, script: str) -> None:
    program = os.environ.get("MERIDIAN_COMPOSE", "docker compose")
    compose = f"""compose() {{ {program} -p {own.project} -f '{FILE}' "$@"; }}\n"""
    done = subprocess.run(
        ["bash", "-e", "-o", "pipefail", "-c", compose + script],
        cwd=folder,
        env=own.environment,
        stdin=subprocess.DEVNULL,
        stderr=subprocess.PIPE,
        text=True,
        timeout=600,
        check=False,
    )
    assert done.returncode == 0, f"{done.stderr[-700:]}\n{script}"
    own.containers.clear()


def machines(example: str) -> list[tuple[str, str]]:
    """Returns the Region and the service of each machine that the first line names."""
    place = example.partition("\n")[0]
    if place == "# where the deployment is":
        return [(US, "init")]
    nodes = NODES if "all nodes" in place else re.findall(r"\d", place)
    regions = REGIONS if "each Region" in place else [US]
    return [(region, f"{region}-node-{node}") for region in regions for node in nodes]


def follow(own: Deployment, folder: pathlib.Path, heading: str, page: str = RUNBOOK) -> None:
    """Runs the examples of a section. The machines of a Region share a working folder."""
    for example in examples(heading, page):
        for region, service in machines(example):
            bash(own, folder / region, f"NODE={service}\n{MACHINE}\n{example}")
        if "systemctl start" in example:
            for region in {region for region, _ in machines(example)}:
                for node in NODES:
                    await_start(own, region, node)


def await_start(own: Deployment, region: str, node: int) -> None:
    """Waits until a node serves clients, or is waiting for its Region's admission."""

    def has_started() -> bool:
        if own.is_ready(region, node):
            return True
        return "requests are refused until" in own.operate(region, "status", node=node)

    wait_until(has_started, f"node {node} of {region}", START_SECONDS)


def hand_out_recovery_key(own: Deployment, folder: pathlib.Path) -> None:
    for region in REGIONS:
        (folder / region).mkdir(mode=0o755)
        copy = 'docker cp "$(compose ps -aq init)":/deployment/ca/recovery.key .'
        bash(own, folder / region, f"{copy}; chown 65532 recovery.key")


def lose(own: Deployment, *nodes: int) -> None:
    own.docker("rm", "--force", *(own.node(US, node) for node in nodes))
    own.docker("volume", "rm", *(f"{own.project}_{US}-node-{node}-data" for node in nodes))


def has_three_voters(own: Deployment) -> bool:
    [status] = json.loads(own.operate(US, "status", "--json"))
    return [node["isVoter"] for node in status["nodes"]] == [True] * 3


def await_health(own: Deployment) -> None:
    """Waits until the Region is ready for its next disaster."""
    wait_until(lambda: has_three_voters(own), "voters")
    own.operate(US, "member", "transfer-leader", "--to=1")
    wait_until(lambda: "continuous (0 s" in own.operate(US, "status"), "the continuous backup")


def new_key(own: Deployment) -> tuple[dict, bytes]:
    """Returns the metadata of a new single-Region key, and a message that it has encrypted."""
    kms = own.kms(US)
    key = eventually(kms.create_key)["KeyMetadata"]
    return key, kms.encrypt(KeyId=key["KeyId"], Plaintext=b"kept")["CiphertextBlob"]


def assert_recovered(own: Deployment, messages: list[bytes]) -> None:
    own.wait_ready(US)
    wait_until(
        lambda: "outdated" not in own.operate(US, "status"), "the state of the other Regions"
    )
    for node in NODES:
        kms = own.kms(US, node)
        for message in messages:
            assert (
                eventually(lambda kms=kms, blob=message: kms.decrypt(CiphertextBlob=blob))[
                    "Plaintext"
                ]
                == b"kept"
            )


def forget_passphrase(own: Deployment) -> None:
    """Leaves only the shares, and seals a node."""
    place = ["--directory=/deployment", f"--region={US}"]
    slot = ["run", "--rm", "-T", "init", "deployment", "slot", *place]
    out = "/deployment/admin/shares"
    own.compose(*slot, "add", "shamir", "--threshold=2", "--shares=3", f"--out={out}")
    shares = [f"--share-file={out}/share-{number}" for number in (1, 2)]
    own.compose(*slot, *shares, "remove", "file")
    own.operate(US, "node", "seal")
    status = ["docker", "exec", own.node(US, 1), "/meridian", "status"]
    wait_until(lambda: "it is sealed" in own.run(status, check=False), "the sealed node")


@pytest.mark.parametrize("containers", [{"default_failover": True}], ids=["default"], indirect=True)
def test_a_region_that_lost_its_volumes_gets_its_newest_key_back(
    containers: Deployment, tmp_path: pathlib.Path
) -> None:
    """Nobody has configured or written a backup."""
    own, kms = containers, containers.kms(US)
    _, wipe, restore, _ = examples("Lost disks", "start/docker-compose.md")
    key = kms.create_key()["KeyMetadata"]["KeyId"]
    message = kms.encrypt(KeyId=key, Plaintext=b"kept")["CiphertextBlob"]
    bash(own, tmp_path, wipe.replace("meridian_", f"{own.project}_"))
    assert f"{own.project}_{US}-node-1-data" not in own.docker("volume", "ls")
    bash(own, tmp_path, restore)
    assert_recovered(own, [message])
    wait_until(lambda: has_three_voters(own), "voters")


def test_every_procedure(containers: Deployment, tmp_path: pathlib.Path) -> None:
    own, kms = containers, containers.kms(US)
    single, shared = (
        kms.create_key(MultiRegion=is_shared)["KeyMetadata"]["KeyId"] for is_shared in (False, True)
    )
    for region in REGIONS[1:]:
        kms.replicate_key(KeyId=shared, ReplicaRegion=region)
    messages = [
        kms.encrypt(KeyId=key, Plaintext=b"kept")["CiphertextBlob"] for key in (single, shared)
    ]
    hand_out_recovery_key(own, tmp_path)
    follow(own, tmp_path, "Preparation")

    kms.rotate_key_on_demand(KeyId=shared)
    wait_until(lambda: own.kms(EU).list_key_rotations(KeyId=shared)["Rotations"], "the rotation")
    later = own.kms(EU).encrypt(KeyId=shared, Plaintext=b"kept")["CiphertextBlob"]
    bash(own, tmp_path, *examples("Changing the configuration", "start/docker-compose.md"))
    assert "[backup]" in own.read_file(own.node(US, 2), "/etc/meridian/meridian.toml")
    own.wait_ready(US)

    for headings, lost in (
        (["Replace a lost disk or machine"], [3]),
        (["Recover from a surviving node", "The admission"], [2, 3]),
        (["Restore from a file", "The admission"], NODES),
    ):
        await_health(own)
        lose(own, *lost)
        for heading in headings:
            follow(own, tmp_path, heading)
        assert_recovered(own, [*messages, later])

    # No file has this key, and nobody admits the Region.
    await_health(own)
    _, newest = new_key(own)
    lose(own, *NODES)
    follow(own, tmp_path, "Restore a Region from a backup")
    assert_recovered(own, [*messages, later, newest])

    await_health(own)
    key, kept = new_key(own)
    own.kms(US).disable_key(KeyId=single)
    before = key["CreationDate"].astimezone(datetime.UTC) - datetime.timedelta(milliseconds=1)
    own.environment["TIME"] = before.isoformat(timespec="milliseconds").replace("+00:00", "Z")
    for heading in ("Go back to an earlier time", "The admission"):
        follow(own, tmp_path, heading)
    assert own.kms(US).describe_key(KeyId=key["KeyId"])["KeyMetadata"]["KeyState"] == "Disabled"
    own.kms(US).enable_key(KeyId=key["KeyId"])
    assert_recovered(own, [*messages, later, newest, kept])

    follow(own, tmp_path, "Redo and acknowledge lost changes")
    assert "may be missing" not in own.operate(US, "status")
    set_of = own.kms(US).describe_key(KeyId=shared)["KeyMetadata"]["MultiRegionConfiguration"]
    assert set_of["PrimaryKey"]["Region"] == US

    forget_passphrase(own)
    follow(own, tmp_path, "Replace a lost passphrase, share or HSM", "operation/seals.md")
    assert_recovered(own, messages)

    own.stop()
    own.choose_failover()
    own.compose("up", "init")
    follow(own, tmp_path, "Rebuild the whole cluster")
    assert_recovered(own, messages)
    assert own.kms(EU).decrypt(CiphertextBlob=messages[1])["Plaintext"] == b"kept"
