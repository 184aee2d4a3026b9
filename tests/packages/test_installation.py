"""Each package is installed in a clean container, and encrypts and decrypts in two Regions."""

import json
import pathlib
import shutil
from collections.abc import Iterator

import pytest

from processes import wait_until
from support import (
    EU,
    PACKAGES,
    US,
    Container,
    assert_decrypts,
    attempt,
    client,
    container,
    declared_glibc,
    encrypt_here_decrypt_there,
    needed_glibc,
    package,
    run,
)

DEV = "dev --ephemeral --listen=0.0.0.0:7600 --danger-allow-remote"
MOUNT = f"--volume={PACKAGES}:/packages:ro"
INSTALL = "dpkg --install /packages/*.deb"
CONFIGURE = f"""
    meridian deployment init --directory /root/d --regions {US},{EU} --nodes-per-region 1 \\
        --address '{{region}}:7700' --danger-test-deployment --backup-to /srv/backups
    install --directory --owner=meridian /srv/backups
    printf '127.0.0.1 {US}\\n127.0.0.2 {EU}\\n' >> /etc/hosts
    sed -i s/0.0.0.0:7700/127.0.0.1:7700/ /root/d/{US}/node-1/meridian.toml
    sed -i 's/0.0.0.0:7700/127.0.0.2:7700/; s/:7600/:7601/; s|/var/lib/meridian|data|' \\
        /root/d/{EU}/node-1/meridian.toml
    cp /root/d/{US}/node-1/* /etc/meridian
    chown -R meridian: /etc/meridian
"""
FILES = r"find /etc/meridian /var/lib/meridian -printf '%p %u %m\n' -type f -exec sha256sum {} +"
# systemd must write to the control groups of its container.
BOOT = """
    for group in /sys/fs/cgroup /sys/fs/cgroup/systemd; do mount -o remount,bind,rw $group; done
    exec /lib/systemd/systemd --unit=basic.target
"""


@pytest.fixture
def clean(debian: str) -> Iterator[Container]:
    # The disk is still busy with the import of the image. On an overlay file system, the syncs of
    # twelve nodes can then take longer than their election timeout.
    with container(MOUNT, "--tmpfs=/tmp", debian, "sleep", "infinity") as clean:
        yield clean


def use_dev(system: Container, program: str) -> None:
    system.await_success(program, "health")
    url = f"http://{system.address()}"
    encrypt_here_decrypt_there(client(url, US), client(url, EU))


def test_the_archive(clean: Container) -> None:
    checked = clean.shell("cd /packages; sha256sum --check SHA256SUMS")
    assert checked.count(": OK") == 5
    clean.shell("tar -xf /packages/*.tar.gz -C /usr/local --strip-components=1")
    clean.spawn(f"meridian {DEV}")
    use_dev(clean, "meridian")
    assert "choose another with --listen" in clean.shell("! meridian dev 2>&1")
    assert "replica" in clean.shell("zcat /usr/local/share/man/man1/meridian-kms-plugin.1.gz")
    completed = clean.shell("""
        . /usr/local/share/bash-completion/completions/meridian
        COMP_WORDS=(meridian km) COMP_CWORD=1; _meridian meridian km meridian; echo $COMPREPLY
    """)
    assert completed == "kms-plugin"
    assert "second installation" in clean.shell(INSTALL)


def test_the_wheel(clean: Container) -> None:
    clean.shell("python3 -m venv /env; /env/bin/pip install --no-index --no-deps /packages/*.whl")
    assert "openraft" in clean.shell("cat /env/share/doc/meridian/THIRD-PARTY-NOTICES")
    clean.spawn(f"/env/bin/meridian {DEV}")
    use_dev(clean, "/env/bin/meridian")


def test_the_debian_package_without_systemd(clean: Container) -> None:
    output = clean.shell(f"mkdir /var/lib/meridian; {INSTALL}")
    assert "systemd is not running" in output
    clean.shell(CONFIGURE)
    advice = [line for line in output.splitlines() if line.startswith("  ")]
    clean.spawn("\n".join(advice))
    clean.spawn(f"meridian node --config /root/d/{EU}/node-1/meridian.toml")
    clean.await_success("meridian", "health")


def test_the_debian_package_keeps_keys(debian: str, tmp_path: pathlib.Path) -> None:
    options = [
        "--cap-add=SYS_ADMIN",
        "--cgroupns=private",
        "--tmpfs=/run",
        "--env=container=docker",
        "--publish=127.0.0.1::7601",
    ]
    with container(MOUNT, *options, debian, "sh", "-c", BOOT) as system:
        system.await_success("systemctl", "is-active", "basic.target")
        system.shell(f"{INSTALL}\n{CONFIGURE}\nsystemctl enable --now meridian")
        system.spawn(f"meridian node --config /root/d/{EU}/node-1/meridian.toml")
        system.await_success("meridian", "health")
        system.shell("systemd-analyze security --offline=true --threshold=20 meridian.service")
        ca = tmp_path / "ca.pem"
        ca.write_text(system.shell("cat /root/d/admin/api-ca.pem"))
        credentials = system.shell("cat /root/d/admin/credentials")
        us = client(f"https://{system.address()}", US, credentials, ca)
        ciphertext = encrypt_here_decrypt_there(
            us, client(f"https://{system.address(7601)}", EU, credentials, ca)
        )

        system.await_success("sh", "-c", "find /srv/backups -type f -user meridian | grep -q .")
        process = system.shell("systemctl show --property=MainPID --value meridian")
        assert "Seccomp:\t2" in system.shell(f"cat /proc/{process}/status")
        assert "were kept" in system.shell(f"{INSTALL}; systemctl reload meridian")
        assert system.shell("systemctl show --property=MainPID --value meridian") == process
        before = system.shell(f"systemctl stop meridian; {FILES}")
        for change in (INSTALL, "dpkg --purge meridian", INSTALL):
            assert system.shell(f"{change} >&2; {FILES}") == before
        system.shell("systemctl start meridian")
        system.await_success("meridian", "health")
        assert_decrypts(us, ciphertext)


def test_the_image(image: str) -> None:
    labels = json.loads(run("docker", "inspect", image))[0]["Config"]["Labels"]
    assert (
        labels["org.opencontainers.image.version"]
        == run("docker", "run", "--rm", image, "--version").split()[1]
    )
    assert attempt("docker", "run", "--rm", image, "health").returncode == 1
    # This uses the image's own /tmp. An overlay file system may run one sync at a time, so on a
    # busy disk, only nodes that need no votes are sure to start.
    shape = [f"--regions={US},{EU}", "--nodes-per-region=1"]
    with container(image, *DEV.split(), *shape) as running:
        health = ["docker", "inspect", "--format={{.State.Health.Status}}", running.name]
        wait_until(lambda: run(*health) == "healthy", "the health check", 90)
        use_dev(running, "/meridian")


def test_the_sbom_and_the_notices_list_only_what_is_shipped(unpacked: pathlib.Path) -> None:
    sbom = json.loads(package("*.cdx.json").read_text())
    assert sbom["bomFormat"] == "CycloneDX"
    notices = (unpacked / "share/doc/meridian/THIRD-PARTY-NOTICES").read_text().split()
    for names in ({it["name"] for it in sbom["components"]}, set(notices)):
        assert {"openraft", "aws-lc-sys", "sled"} <= names
        assert not {"proptest", "aws-sdk-kms"} & names


def test_the_debian_package_declares_the_libc_of_the_agent(unpacked: pathlib.Path) -> None:
    assert declared_glibc(package("*.deb")) == needed_glibc(unpacked / "bin/meridian-hsm-agent")


def test_an_old_glibc_is_explained(unpacked: pathlib.Path, tmp_path: pathlib.Path) -> None:
    folder = shutil.copytree(unpacked / "bin", tmp_path / "bin")
    run(folder / "meridian", "hsm-agent", "--help")
    agent = folder / "meridian-hsm-agent"
    agent.write_bytes(agent.read_bytes().replace(b"GLIBC_2.", b"GLIBC_9."))
    assert (
        "needs a newer glibc; build it"
        in attempt(folder / "meridian", "hsm-agent", "--help").stderr
    )
