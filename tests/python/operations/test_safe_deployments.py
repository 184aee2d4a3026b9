"""`deployment init` seals the root keys, requires backups, records its arguments, and quotes text."""

import json
import pathlib
import shlex
import shutil
import tomllib

import pytest

from own_deployment import REGION, OwnDeployment, deployed, meridian, run, seal
from processes import wait_until

EU, WEST = "eu-west-1", "us-west-2"
TEST = "--danger-test-deployment"
PASSPHRASE = "a passphrase that only operators know"
CUSTOM = [
    "--nodes-per-region=1",
    "--address=kms-{node}.{region}.test:7800",
    "--data-dir=/srv/kms",
    "--account=111122223333",
    "--admin-listen=127.0.0.1:7650",
    "--require-signed-promotions",
    "--plain-http",
    "--backup-to=/mnt/backups",
]


@pytest.fixture
def passphrase(tmp_path: pathlib.Path) -> pathlib.Path:
    file = tmp_path / "passphrase"
    file.write_text(PASSPHRASE)
    file.chmod(0o600)
    return file


def init(files: pathlib.Path, regions: list[str], *options: object, fails: str | None = None) -> str:
    shape = [f"--directory={files}", f"--regions={','.join(regions)}"]
    return meridian("deployment", "init", *shape, *options, fails=fails)


def content(folder: pathlib.Path) -> dict[pathlib.Path, bytes]:
    return {file: file.read_bytes() for file in folder.rglob("*") if file.is_file()}


def settings(files: pathlib.Path, region: str) -> dict:
    return tomllib.loads((files / region / "node-1/meridian.toml").read_text())


def forget_arguments(files: pathlib.Path) -> None:
    """Leaves the directory as version 0.4.0 wrote it."""
    for file in [files / "ca/arguments.toml", *files.rglob(".gitignore")]:
        file.unlink()


def slots(files: pathlib.Path, region: str) -> list[str]:
    place = [f"--directory={files}", f"--region={region}"]
    return [it["description"] for it in json.loads(meridian("--json", "deployment", "slot", *place, "list"))["slots"]]


def assert_custom(files: pathlib.Path, region: str) -> None:
    found = settings(files, region)
    assert found["members"] == [{"id": 1, "address": f"kms-1.{region}.test:7800"}]
    assert found["node"]["data_dir"] == "/srv/kms"
    assert found["console"]["cluster_accounts"] == ["111122223333"]
    assert found["admin"] == {"listen": "127.0.0.1:7650", "require_approvals": True}
    assert "tls_certificate" not in found["api"]


def has_plaintext_risk(own: OwnDeployment) -> bool:
    return any("stored in plaintext" in risk for risk in own.status()["risks"])


def test_a_new_deployment_needs_a_seal(tmp_path: pathlib.Path) -> None:
    assert "--passphrase-file" in init(tmp_path, [REGION], fails="root keys must be sealed")
    assert not any(tmp_path.iterdir())


@pytest.mark.parametrize(
    ("regions", "options", "error"),
    [
        ([REGION], [], "--backup-to /mnt/backups"),
        ([REGION, EU], ["--backup-regions=none"], f"backups of {REGION}"),
        ([REGION, EU], [f"--backup-regions={EU}"], f"backups of {EU}"),
        ([REGION, EU], [f"--backup-regions={WEST}"], f"lists {WEST}"),
        ([REGION, EU], ["--backup-regions="], "must be `none`"),
        ([REGION], ["--backup-to=backups"], "absolute path"),
        ([REGION], ["--backup-to=s3://bucket"], "bucket's URL"),
        ([REGION], ["--backup-to=/var/lib/meridian/copies"], "inside the data directory"),
        ([REGION], ["--backup-to=https://s3.test/"], "name in its path"),
        ([REGION], ["--backup-to=https://bucket.s3.amazonaws.com/prefix"], "name in its path"),
        ([REGION], ["--backup-to=https://s3.test/bucket?token=hush"], "?region=NAME"),
        ([REGION], ["--backup-to=https://me:a/hush@s3.test/bucket"], "user name or password"),
    ],
)
def test_a_new_deployment_needs_a_place_for_its_backups(
    tmp_path: pathlib.Path, passphrase: pathlib.Path, regions: list[str], options: list[str], error: str
) -> None:
    assert "hush" not in init(tmp_path / "D", regions, f"--passphrase-file={passphrase}", *options, fails=error)
    assert not (tmp_path / "D").exists()


@pytest.mark.parametrize(
    ("url", "endpoint", "region", "prefix"),
    [
        ("https://s3.eu-west-1.amazonaws.com/kms", "https://s3.eu-west-1.amazonaws.com", EU, ""),
        ("https://s3.amazonaws.com/kms/", "https://s3.amazonaws.com", "us-east-1", ""),
        ("http://s3.test:9000/kms/a/b?region=garage", "http://s3.test:9000", "garage", "a/b/"),
    ],
)
def test_a_url_names_a_bucket(tmp_path: pathlib.Path, url: str, endpoint: str, region: str, prefix: str) -> None:
    assert "s3.credentials" in init(tmp_path, [REGION], TEST, f"--backup-to={url}")
    init(tmp_path, [REGION, EU])
    bucket = {"endpoint": endpoint, "region": region, "bucket": "kms", "prefix": prefix}
    for name in (REGION, EU):
        assert settings(tmp_path, name)["backup"] == {"s3": bucket | {"credentials_file": "s3.credentials"}}
    meridian("config", "check", tmp_path / EU / "node-1/meridian.toml", "--settings-only")


def test_the_backup_flags_apply_to_existing_nodes(tmp_path: pathlib.Path, passphrase: pathlib.Path) -> None:
    files, regions = tmp_path / "D", [REGION, EU]
    init(files, [REGION], TEST)
    forget_arguments(files)
    init(files, [REGION], f"--passphrase-file={passphrase}")
    init(files, regions)
    assert "backup" not in settings(files, EU)
    configuration = files / REGION / "node-1/meridian.toml"
    configuration.write_text(configuration.read_text() + '\n[backup]\ndirectory = "/old"\nkeep = 3\n')

    assert str(configuration) in init(files, regions, "--backup-regions=none")
    assert settings(files, REGION)["backup"] == {"directory": "/old", "keep": 3, "regions": []}
    # A new Region doesn't escape the choice, even if there is no record of it.
    init(files, [*regions, WEST], fails=f"backups of {WEST}")
    forget_arguments(files)
    init(files, [*regions, WEST], f"--passphrase-file={passphrase}", fails=f"backups of {WEST}")

    init(files, regions, "--backup-to=https://s3.test/kms", f"--backup-regions={EU}")
    assert settings(files, REGION)["backup"].keys() == {"s3", "keep", "regions"}
    init(files, regions, "--backup-to=/new")
    assert settings(files, REGION)["backup"] == {"directory": "/new", "keep": 3, "regions": [EU]}
    assert settings(files, EU)["backup"] == {"directory": "/new", "regions": []}
    before = content(files)
    assert str(configuration) not in init(files, regions, "--backup-to=/new")
    assert content(files) == before


def test_a_new_region_gets_the_recorded_arguments(tmp_path: pathlib.Path, passphrase: pathlib.Path) -> None:
    files = tmp_path / "D"
    init(files, [REGION], *CUSTOM, f"--passphrase-file={passphrase}")
    init(files, [REGION, EU])
    assert_custom(files, EU)
    assert slots(files, EU) == ["passphrase"]
    meridian("deployment", "renew-certificates", f"--directory={files}", f"--passphrase-file={passphrase}")
    before = content(files)
    assert not any(PASSPHRASE.encode() in it for it in before.values())

    passphrase.write_text("the file now has another content")
    init(files, [REGION, EU, WEST], fails="current passphrase")
    init(files, [REGION, EU, WEST], f"--passphrase-file={passphrase}", fails="doesn't open")
    passphrase.unlink()
    init(files, [REGION, EU, WEST], fails="current passphrase")
    assert content(files) == before


def test_failover_is_recorded_until_it_is_turned_off(tmp_path: pathlib.Path) -> None:
    regions = [REGION, EU]
    init(tmp_path, regions, TEST, "--failover", "--failover-after=40s", "--witness=judge.test:7700")
    init(tmp_path, [*regions, WEST])
    assert settings(tmp_path, WEST)["failover"]["after_seconds"] == 40
    assert settings(tmp_path, WEST)["witnesses"][0]["members"][0]["address"] == "judge.test:7700"
    init(tmp_path, [*regions, WEST, "sa-east-1"], "--failover=false")
    assert standbys(tmp_path, *regions, WEST, "sa-east-1") == [None] * 4


def standbys(files: pathlib.Path, *regions: str) -> list[str | None]:
    return [settings(files, region).get("failover", {}).get("standby") for region in regions]


def test_three_new_regions_get_failover_plans(tmp_path: pathlib.Path) -> None:
    regions = [REGION, EU, WEST]
    assert "Automatic failover is configured" in init(tmp_path, regions, TEST, CUSTOM[0])
    assert standbys(tmp_path, *regions) == [EU, WEST, REGION]
    init(tmp_path, [*regions, "sa-east-1"], "--nodes-per-region=2")
    assert standbys(tmp_path, *regions, "sa-east-1") == [EU, WEST, REGION, REGION]
    added = tomllib.loads((tmp_path / WEST / "node-2/meridian.toml").read_text())
    assert added["failover"] == settings(tmp_path, WEST)["failover"]
    init(tmp_path, [REGION, EU])  # as after the removal of the other two
    assert not (tmp_path / "meridian-witness-1").exists()


def test_signed_promotions_leave_the_failover_plans_to_an_operator(tmp_path: pathlib.Path) -> None:
    output = init(tmp_path, [REGION, EU, WEST], TEST, "--require-signed-promotions")
    assert f"meridian failover enable --region {REGION} --standby {EU} --witness {WEST}" in output
    assert standbys(tmp_path, REGION, EU, WEST) == [None] * 3


@pytest.mark.parametrize("kept", ["everything", "no record", "only the CA"])
def test_an_existing_deployment_keeps_manual_failover(tmp_path: pathlib.Path, kept: str) -> None:
    regions = [REGION, EU, WEST]
    init(tmp_path, regions, TEST, "--failover=false")
    if kept != "everything":
        forget_arguments(tmp_path)
    if kept == "only the CA":
        for region in regions:
            shutil.rmtree(tmp_path / region)
    assert "failover" not in init(tmp_path, [*regions, "sa-east-1"], TEST).replace(str(tmp_path), "")
    assert standbys(tmp_path, *regions, "sa-east-1") == [None] * 4


@pytest.mark.parametrize("is_sealed", [True, False])
def test_a_directory_without_a_record_gets_no_defaults(
    tmp_path: pathlib.Path, passphrase: pathlib.Path, is_sealed: bool
) -> None:
    files, given = tmp_path / "D", f"--passphrase-file={passphrase}"
    init(files, [REGION], *CUSTOM, given if is_sealed else TEST)
    forget_arguments(files)
    before = content(files)
    init(files, [REGION, EU], given, fails="no record of --address")
    init(files, [REGION, EU], CUSTOM[1], fails="--passphrase-file")
    assert content(files) == before
    # A run that adds no node must not record the default address either.
    init(files, [REGION])
    init(files, [REGION, EU], given, fails="no record of --address")
    init(files, [REGION, EU], CUSTOM[1], given)
    assert_custom(files, EU)
    assert slots(files, REGION) == slots(files, EU) == ["passphrase"]


def test_a_test_deployment_that_was_sealed_gets_no_plaintext_region(
    tmp_path: pathlib.Path, passphrase: pathlib.Path
) -> None:
    own = OwnDeployment(tmp_path)
    seal(own, "add", "passphrase", f"--new-passphrase-file={passphrase}")
    seal(own, "remove", "file", f"--passphrase-file={passphrase}")
    init(own.files, [REGION, EU], "--address={region}:7700", fails="current passphrase")


def test_one_command_removes_the_risk(tmp_path: pathlib.Path, passphrase: pathlib.Path) -> None:
    with deployed(tmp_path) as own:
        message = own.message()
        forget_arguments(own.files)
        plaintext = own.file("root.key").read_bytes()
        wait_until(lambda: has_plaintext_risk(own), "the risk")
        output = seal(own, "add", "shamir", "--threshold=2", "--shares=2", f"--out={tmp_path}/shares")
        assert "still stored in plaintext" in output
        slot_key = json.loads(own.file("root.key").read_text())["slots"]["file"]["key"].encode()
        own.kill(1)
        own.start(1)
        wait_until(lambda: has_plaintext_risk(own), "the risk, in spite of a second slot")

        given = f"--passphrase-file={passphrase}"
        meridian("deployment", "seal", f"--directory={own.files}", given)
        wait_until(lambda: not has_plaintext_risk(own), "the end of the risk")
        assert slots(own.files, REGION) == ["passphrase", "shamir, 2 of 2 shares"]
        own.kill(1)
        assert not [file for file, it in content(own.files).items() if plaintext in it or slot_key in it]
        assert b"PRIVATE KEY" not in own.file("region.key").read_bytes()
        own.spawn(1)
        own.await_output("it is sealed")
        own.command("node", "unseal", given)
        own.assert_decrypts(message)


def test_sealing_overwrites_no_other_root_key(tmp_path: pathlib.Path, passphrase: pathlib.Path) -> None:
    own, other = OwnDeployment(tmp_path / "own", 2), OwnDeployment(tmp_path / "other")
    own.file("root.key", 2).write_bytes(other.file("root.key").read_bytes())
    before = content(own.files)
    command = ["deployment", "seal", f"--directory={own.files}", f"--passphrase-file={passphrase}"]
    meridian(*command, fails="different root key")
    assert content(own.files) == before


@pytest.mark.parametrize("text", ['/data/"quoted"', "C:\\new\\table", 'x"\n[admin]\nlisten = "0.0.0.0:1', "'''é"])
def test_text_is_written_as_it_was_given(tmp_path: pathlib.Path, text: str) -> None:
    files = tmp_path / "my $files"
    address = "--address={region}\"\\{node}:7700"
    output = init(files, [REGION, EU], TEST, f"--data-dir={text}", address, "--plain-http", "--failover")
    init(files, [REGION, EU, WEST])
    for region in (REGION, WEST):
        found = settings(files, region)
        assert (found["node"]["data_dir"], found["peer"]["advertise"]) == (text, f'{region}"\\1:7700')
    witness = files / "meridian-witness-1/node-1/witness.toml"
    assert tomllib.loads(witness.read_text())["witness"]["data_dir"] == text
    [command] = [line for line in output.splitlines() if "meridian witness --config" in line]
    assert shlex.split(command)[-1] == str(witness)


def test_a_new_region_must_join_the_existing_ones(tmp_path: pathlib.Path) -> None:
    init(tmp_path, [REGION], TEST)
    before = content(tmp_path)
    init(tmp_path, [EU], fails="must list the existing Regions")
    assert content(tmp_path) == before


def test_a_sealed_region_and_a_foreign_root_key_are_no_all_clear(
    tmp_path: pathlib.Path, passphrase: pathlib.Path
) -> None:
    given = f"--passphrase-file={passphrase}"
    with deployed(tmp_path, start=False) as own:
        meridian("deployment", "seal", f"--directory={own.files}", given)
        own.spawn()
        own.await_output("sealed")
        wait_until(lambda: own.status()["leader"], "a leader")
        assert run("status", own.socket()).returncode == 3
        own.command("node", "unseal", given)
        wait_until(lambda: run("status", own.socket()).returncode == 0, "the all-clear")

        init(tmp_path / "other", [REGION], TEST)
        meridian("deployment", "seal", f"--directory={tmp_path}/other", given)
        own.file("root.key").write_bytes((tmp_path / f"other/ca/{REGION}/root.key").read_bytes())
        own.await_output("has another key, so a restart would fail")


def test_sealing_passes_over_no_region(tmp_path: pathlib.Path, passphrase: pathlib.Path) -> None:
    files = tmp_path / "D"
    init(files, [REGION, EU], TEST)
    (files / "ca" / EU).rename(tmp_path / "away")
    meridian("deployment", "seal", f"--directory={files}", f"--passphrase-file={passphrase}", fails="is missing")
