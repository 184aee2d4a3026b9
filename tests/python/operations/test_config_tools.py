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
