"""The Debian package on another release, whose name service has modules that need its own glibc.

The containers have no network. Their name server is a dnsmasq at a loopback address.
"""

import re
from collections.abc import Iterator

import pytest

from support import PACKAGES, Container, container

NSSWITCH = [
    "files myhostname dns",
    "files mdns4_minimal [NOTFOUND=return] dns",
    "files resolve [!UNAVAIL=return] dns",
    "files dns myhostname",
]
DOMAIN = "meridian.svc.cluster.local"
# As in a pod of Kubernetes.
DNS = f"nameserver 127.0.0.53\nsearch other.svc.cluster.local {DOMAIN}\noptions ndots:5"
NO_DNS = "nameserver 127.0.0.54"
SILENT_DNS = "nameserver 127.0.0.55"
HOSTS = "127.0.0.1 localhost\n::1 both-versions\n127.0.0.1 both-versions\n127.0.0.1 in-file"
SETUP = f"""
    dpkg --install /packages/*.deb
    dnsmasq --no-resolv --no-hosts --local=/#/ --listen-address=127.0.0.53 --bind-interfaces \\
        --address=/nodes.{DOMAIN}/127.0.0.1
    dnsmasq --no-resolv --listen-address=127.0.0.55 --bind-interfaces --pid-file=/run/silent.pid
    kill -STOP $(< /run/silent.pid)
"""
NODES = (1, 2, 3)
TRACED = "strace --follow-forks --seccomp-bpf --trace=%file --output-append-mode --output=/trace"


class Host:
    """A container in which `meridian dev` listens on 127.0.0.1:7600."""

    def __init__(self, system: Container) -> None:
        self.system = system

    def write(self, file: str, text: str) -> None:
        self.system.shell(f"echo '{text}' > {file}")

    def outcome(self, command: str) -> str:
        """Returns the output of a traced command, and then its exit status."""
        return self.system.shell(f"{TRACED} {command} 2>&1 && echo status 0 || echo status $?")

    def health(self, name: str) -> str:
        return self.outcome(f"meridian health --url 'http://{name}:7600/readyz'")

    def opened_libraries(self) -> set[str]:
        """Returns the libraries that traced commands have looked for, and their index."""
        trace = self.system.shell("cat /trace")
        assert "execve(" in trace
        return set(re.findall(r'"([^"]*(?:\.so\b|gconv)[^"]*)"', trace))

    def init(self, name: str) -> None:
        self.system.shell(f"""
            meridian deployment init --directory /region --regions us-east-1 --plain-http \\
                --address '{name}:770{{node}}' --data-dir data --danger-test-deployment
        """)

    def start_node(self, node: int, address: str = "127.0.0.1", before: str = "") -> None:
        self.system.spawn(f"""
            {before}
            export MERIDIAN_API__LISTEN=127.0.0.1:761{node}
            export MERIDIAN_PEER__LISTEN={address}:770{node}
            cd /region/us-east-1/node-{node}
            echo $$ > pid
            exec {TRACED} --daemonize meridian node --config meridian.toml &> log
        """)

    def stop_node(self, node: int | str) -> None:
        self.system.shell(f"""
            shopt -s nullglob
            for file in /region/us-east-1/node-{node}/pi[d]; do
                kill -KILL $(< $file) && tail --pid=$(< $file) -s 0.02 -f /dev/null
                rm $file
            done
        """)

    def await_ready(self, *nodes: int) -> None:
        for node in nodes:
            url = f"--url=http://127.0.0.1:761{node}/readyz"
            self.system.await_success("meridian", "health", url)

    def await_in_trace(self, text: str) -> None:
        self.system.await_success("grep", "--quiet", text, "/trace")


@pytest.fixture(scope="module")
def system(other_debian: str) -> Iterator[Container]:
    # A node forbids tracing to processes without this capability.
    options = ["--init", "--network=none", "--cap-add=SYS_PTRACE"]
    packages = f"--volume={PACKAGES}:/packages:ro"
    with container(*options, packages, other_debian, "sleep", "infinity") as system:
        system.shell(SETUP)
        system.spawn("meridian dev --ephemeral --regions=us-east-1 --nodes-per-region=1")
        system.await_success("meridian", "health")
        yield system


@pytest.fixture
def host(system: Container) -> Iterator[Host]:
    host = Host(system)
    host.write("/etc/nsswitch.conf", f"hosts: {NSSWITCH[0]}")
    host.write("/etc/hosts", HOSTS)
    host.write("/etc/resolv.conf", NO_DNS)
    yield host
    print(system.shell("tail --lines=20 /region/*/*/log || true"))
    host.stop_node("*")
    system.shell("rm --recursive --force /region /trace")


@pytest.mark.parametrize("module", ["myhostname", "mdns4_minimal", "resolve"])
def test_other_programs_load_the_modules(host: Host, module: str) -> None:
    host.write("/etc/nsswitch.conf", f"hosts: {module}")
    host.outcome("getent hosts kms.localhost")
    assert any(f"libnss_{module}" in file for file in host.opened_libraries())
    assert host.system.shell(f"ls /usr/lib/*/libnss_{module}.so.2")


@pytest.mark.parametrize("sources", NSSWITCH)
@pytest.mark.parametrize("resolver", [DNS, NO_DNS], ids=["dns", "outage"])
def test_health_finds_names(host: Host, sources: str, resolver: str) -> None:
    host.write("/etc/nsswitch.conf", f"hosts: {sources}")
    host.write("/etc/resolv.conf", resolver)
    local = ["kms.localhost", "KMS.LocalHost.", "IN-FILE", "both-versions", "[::ffff:127.0.0.1]"]
    in_dns = ["KMS.nodes", f"kms.nodes.{DOMAIN}"]
    assert "is not valid" in host.health("schlüssel.test")
    for name in [*local, *in_dns, "unknown.local"]:
        outcome = host.health(name)
        if name in local or (name in in_dns and resolver == DNS):
            assert outcome == "status 0", name
        else:
            assert f"resolving {name}" in outcome and outcome.endswith("status 1"), outcome
    assert host.opened_libraries() == set()


@pytest.mark.parametrize("sources", NSSWITCH)
@pytest.mark.parametrize(
    ("resolver", "name"),
    [(DNS, "node-{node}.nodes"), (NO_DNS, "node-{node}.localhost")],
    ids=["dns", "outage"],
)
def test_nodes_find_their_peers(host: Host, sources: str, resolver: str, name: str) -> None:
    host.write("/etc/nsswitch.conf", f"hosts: {sources}")
    host.write("/etc/resolv.conf", resolver)
    host.init(name)
    for node in NODES:
        host.start_node(node)
    host.await_ready(*NODES)
    assert host.opened_libraries() == set()


def test_names_of_localhost_work_while_the_name_server_is_silent(host: Host) -> None:
    host.write("/etc/resolv.conf", SILENT_DNS)
    assert host.health("kms.localhost") == "status 0"
    host.init("node-{node}.localhost")
    for node in NODES:
        host.start_node(node)
    host.await_ready(*NODES)


def test_running_nodes_follow_changes_of_the_files(host: Host) -> None:
    host.init("node-{node}.nodes")
    for node in NODES:
        host.start_node(node)
    host.await_in_trace("/etc/resolv.conf")
    host.write("/etc/nsswitch.conf", "hosts: resolve myhostname")
    host.write("/etc/resolv.conf", DNS)
    host.await_ready(*NODES)

    # A node is ready only if the leader reaches it. It cannot win an election before that.
    host.stop_node(3)
    host.await_ready(1, 2)
    host.write("/etc/hosts", "127.0.0.3 node-3.nodes")
    host.start_node(3, "127.0.0.3")
    host.await_ready(3)
    assert host.opened_libraries() == set()


@pytest.mark.parametrize(
    "command",
    [
        "status --operator=/region/admin --connect=kms.localhost:1",
        "backup list --config=/region/us-east-1/node-1/meridian.toml",
    ],
)
def test_clients_find_names_in_any_locale(host: Host, command: str) -> None:
    """Nothing listens on the port, so the refusal shows that the name was found."""
    host.init("node-{node}")
    host.system.shell("""cat >> /region/us-east-1/node-1/meridian.toml <<END

[backup.s3]
endpoint = "http://s3.localhost:1"
region = "us-east-1"
bucket = "backups"
credentials_file = "/region/admin/credentials"
END""")
    outcome = host.outcome(f"--env=LC_ALL=ja_JP.EUC-JP meridian {command}")
    assert "Connection refused" in outcome and outcome.endswith("status 1"), outcome
    assert host.opened_libraries() == set()


def test_localhost_needs_no_files(host: Host) -> None:
    host.system.shell("mkdir /empty; cp /usr/bin/meridian /empty")
    for name in ("localhost", "kms.localhost"):
        host.system.shell(f"chroot /empty /meridian health --url http://{name}:7600/readyz")


def test_the_hsm_agent_runs(host: Host) -> None:
    assert "tokens" in host.system.shell("meridian hsm-agent --help")


@pytest.mark.parametrize("kibibytes", [0, 64])
def test_nodes_start_and_warn_if_they_cannot_lock_memory(host: Host, kibibytes: int) -> None:
    host.init("127.0.0.1")
    for node in NODES:
        host.start_node(node, before=f"ulimit -l {kibibytes}")
    host.await_ready(*NODES)
    warning = "WARN.*memory for secrets is not locked"
    host.system.await_success("grep", "--quiet", warning, "/region/us-east-1/node-1/log")
