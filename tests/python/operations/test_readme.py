"""The uses in README.md that need no containers. tests/compose has the fourth."""

import pytest

from processes import START_SECONDS, STOP_SECONDS, wait_until
from readme_uses import Shell, Use, used_ports


def check(use, shell):
    [commands] = use.blocks("sh")
    output = shell.run(commands)
    assert use.missing_lines(output) == [], output


def test_encrypt_here_decrypt_there(tmp_path):
    if used := used_ports(range(7600, 7605)):
        pytest.skip(f"the README needs the ports {used}: stop `cargo dev`")
    shell, log = Shell(tmp_path), tmp_path / "dev.log"
    dev = shell.start("cargo dev", log)
    try:
        wait_until(
            lambda: "is ready" in log.read_text() or dev.poll() is not None,
            "the cluster",
            START_SECONDS,
        )
        assert dev.poll() is None, log.read_text()
        check(Use.named("Encrypt here, decrypt there"), shell)
    finally:
        dev.terminate()
        dev.wait(STOP_SECONDS)
    assert dev.returncode == 0, log.read_text()


@pytest.mark.parametrize(
    "heading", [pytest.param("Test a failover", marks=pytest.mark.timed), "Measure replication"]
)
def test_a_use_with_its_own_cluster(heading, tmp_path):
    check(Use.named(heading), Shell(tmp_path))
    [report] = tmp_path.rglob("*.html")
    assert "</svg>" in report.read_text()


def test_only_numbers_and_spaces_may_differ():
    use = Use("```text\neu-west-1  1.5 s: no violations\n```\n")
    assert use.missing_lines("first\neu-west-1 12 s: no violations\n") == []
    for other in ("eu-west-1 1.5 s: VIOLATED", "eu-west-2 1.5 s: no violations", ""):
        assert use.missing_lines(other) != []
