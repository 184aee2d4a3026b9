"""The uses in README.md that need no containers. tests/compose has the fourth."""

import pytest

import chaos_runs
from own_deployment import meridian
from processes import START_SECONDS, STOP_SECONDS, wait_until
from readme_uses import Shell, Use, used_ports


def check(use, shell):
    [commands] = use.blocks("sh")
    output = shell.run(commands)
    assert use.missing_lines(output) == [], output


@pytest.mark.timed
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


def check_with_report(heading, directory):
    check(Use.named(heading), Shell(directory))
    [page] = directory.rglob("*.html")
    assert "</svg>" in page.read_text()
    return page


@pytest.mark.timed
def test_the_example_passes_the_drill(tmp_path):
    check_with_report("Test a failover", tmp_path)


@pytest.mark.timed
def test_a_failover_needs_no_promotion(tmp_path):
    report = chaos_runs.run(tmp_path, "region-lost", "--failover")
    assert report["violations"] == []
    [takeover] = [step for step in report["steps"] if step["kind"] == "takeover"]
    assert takeover["name"].endswith("takes over from us-east-1")
    assert 10_000 <= takeover["to_ms"] - takeover["from_ms"] <= 20_000
    assert "promote" not in meridian("chaos", "show", "region-lost", "--failover")
    assert [loss for loss in report["rpo"] if loss["lost"]] == []


@pytest.mark.timed
def test_replication_is_measured(tmp_path):
    check_with_report("Measure replication", tmp_path)


def test_only_numbers_and_spaces_may_differ():
    use = Use("```text\neu-west-1  1.5 s: no violations\n```\n")
    assert use.missing_lines("first\neu-west-1 12 s: no violations\n") == []
    for other in ("eu-west-1 1.5 s: VIOLATED", "eu-west-2 1.5 s: no violations", ""):
        assert use.missing_lines(other) != []
