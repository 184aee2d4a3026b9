"""`meridian config check`, `show` and `schema`."""

import json
import pathlib
import re
import tomllib

import jsonschema
import pytest

from own_deployment import OwnDeployment, meridian
from paths import ROOT

CONFIG = ROOT / "config"
SECRET = "a-secret-in-the-file"
CREDENTIALS = f"[[credentials]]\naccess_key_id = 'AKIAEXAMPLE000000000'\naccount = '111122223333'\nsecret_access_key = '{SECRET}'"


@pytest.fixture
def own(tmp_path: pathlib.Path) -> OwnDeployment:
    return OwnDeployment(tmp_path, api="--api-name=kms.example")


def test_check_names_all_unusable_files_and_changes_nothing(own: OwnDeployment) -> None:
    check = ["config", "check", own.file("meridian.toml")]
    before = sorted(own.folder.rglob("*"))
    assert "is valid: node 1 of us-east-1" in meridian(*check)
    assert sorted(own.folder.rglob("*")) == before
    own.file("root.key").unlink()
    own.file("api.key").write_text(own.file("node.key").read_text())
    output = meridian(*check, fails="root.key")
    assert "[api]" in output
    meridian(*check, "--settings-only")
    own.configure("[raft]\nheartbeat = 1")
    meridian(*check, "--settings-only", fails="heartbeat_ms")


def test_a_syntax_error_does_not_quote_a_secret(own: OwnDeployment) -> None:
    own.configure(CREDENTIALS[:-1])
    assert SECRET not in meridian("config", "check", own.file("meridian.toml"), fails="at line")
    own.file("meridian.toml").write_bytes(b"# comment\r[node]\r")
    meridian("config", "check", own.file("meridian.toml"), fails="must end with LF or CRLF")


PIN = "47110815"
HSM = "[[key_stores.hsm_clusters]]\n"


@pytest.mark.parametrize(
    ("text", "place"),
    [
        (f'{HSM}environment = {{ PIN = "{PIN} }}', "column"),
        (f"{HSM}environment = {{ PIN = {PIN} }}", "environment.pin: invalid type"),
        (f'{HSM}environment = "PIN={PIN}"', "environment: invalid type"),
        (f'{HSM}account = "{PIN}"', "account: not a valid"),
        (f'[admin]\npin = "{PIN}"', "unknown field"),
        (f'[log]\nformat = "{PIN}"', "log.format: unknown variant"),
        (f"[[credentials]]\nsecret_access_key = {PIN}", "secret_access_key: invalid type"),
    ],
)
def test_no_error_quotes_a_value(own: OwnDeployment, text: str, place: str) -> None:
    own.configure(text)
    assert PIN not in meridian("node", own.config(), fails=place)


def test_deployment_commands_quote_no_line(tmp_path: pathlib.Path) -> None:
    directory = f"--directory={tmp_path}"
    init = ["deployment", "init", directory, "--regions=us-east-1,eu-west-1", "--failover"]
    renew = ["deployment", "renew-certificates", directory]
    meridian(*init, "--danger-test-deployment")
    for name, commands in (
        ("meridian-witness-1/node-1/witness.toml", [renew]),
        ("us-east-1/node-2/meridian.toml", [renew, init]),
    ):
        file = tmp_path / name
        file.write_text(f'# comment\npin = "{PIN}\n{file.read_text()}')
        for command in [*commands, ["config", "check", file]]:
            output = meridian(*command, fails="line 2, column 16")
            assert str(file) in output and PIN not in output


@pytest.mark.parametrize(
    ("name", "text", "place"),
    [
        ("seed.toml", f"[[keys]]\nmaterial = {PIN}", "line 2, column 12"),
        ("seed.toml", f"[[keys]]\nearlier_material = '00:{PIN}'", "line 2, column 20"),
        ("seed.yaml", f"Version: 1\nKeys: '00:{PIN}'", "line 2"),
    ],
)
def test_seed_errors_quote_no_value(
    tmp_path: pathlib.Path, name: str, text: str, place: str
) -> None:
    (tmp_path / name).write_text(text)
    dev = ["dev", "--ephemeral", "--listen=127.0.0.1:0", f"--seed-file={tmp_path / name}"]
    assert PIN not in meridian(*dev, fails=place)


def test_a_damaged_private_key_is_not_quoted(own: OwnDeployment) -> None:
    for name in ("node.key", "api.key"):
        own.file(name).write_text(own.file(name).read_text().replace("\n", " "))
    output = meridian("config", "check", own.file("meridian.toml"), fails="not valid PEM")
    # The parser would show the whole line, as a list of bytes.
    assert not re.search(r"(\d+, ){8}", output)


def test_show_names_sources_and_hides_secrets(
    own: OwnDeployment, monkeypatch: pytest.MonkeyPatch
) -> None:
    own.configure(CREDENTIALS)
    monkeypatch.setenv("MERIDIAN_API__LISTEN", "127.0.0.1:1")
    show = ["config", "show", own.file("meridian.toml")]
    settings = {
        it["name"]: (it["value"], it["source"]) for it in json.loads(meridian(*show, "--json"))
    }
    assert settings["api.listen"] == ("127.0.0.1:1", "MERIDIAN_API__LISTEN")
    assert settings["members.0.id"] == (1, "file")
    assert settings["raft.heartbeat_ms"] == (100, "default")
    assert settings["credentials.0.secret_access_key"] == ("(hidden)", "file")
    assert re.search(r"^node.id = 1 +# file$", meridian(*show), re.MULTILINE)
    assert SECRET not in meridian(*show)


def test_the_schema_is_current_and_accepts_only_valid_files(own: OwnDeployment) -> None:
    schema = json.loads((CONFIG / "meridian.schema.json").read_text())
    assert schema == json.loads(meridian("config", "schema")), (
        "write `meridian config schema` to the file"
    )
    made = tomllib.loads(own.file("meridian.toml").read_text())
    for valid in (made, tomllib.loads((CONFIG / "region.toml").read_text())):
        jsonschema.validate(valid, schema)
    for change in (
        {"unknown": {}},
        {"api": {}},
        {"raft": {"heartbeat_ms": "1"}},
        {"seal": {"kind": "x", "path": "p"}},
        {"node": made["node"] | {"partition": "moon"}},
        {"consistency": {"on_stale": "wait"}},
    ):
        with pytest.raises(jsonschema.ValidationError):
            jsonschema.validate(made | change, schema)
