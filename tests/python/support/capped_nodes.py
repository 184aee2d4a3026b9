"""Node processes under a memory cap and a CPU cap, both judged by what /proc says about them."""

import contextlib
import itertools
import json
import math
import os
import pathlib
import re
import threading
import time
from collections.abc import Iterator, Sequence

from console_requests import exchange
from own_regions import US, OwnRegion, initialized, started
from signed_calls import OK, Caller
from webhooks import Webhook

MEMORY_MIB_MAX = 1024
#: Sorts after all other accounts, so a node that works in their order gets to it last.
BYSTANDER = "999999999999"
#: The leader evaluates alarms at this second of every minute.
EVALUATION_SECOND = 20


class CappedNode:
    """The only node of a Region. Its watchdog kills it as soon as it exceeds a cap."""

    def __init__(self, region: OwnRegion, webhook: Webhook, broken_webhook: Webhook) -> None:
        self.region, self.webhook, self.broken_webhook = region, webhook, broken_webhook
        self.url, self.process = region.url(), region.processes[1]
        self.accounts = itertools.count(300_000_000_001)
        self.peak_mib = 0.0
        self.cpu_limit = (math.inf, "")
        self.violation = ""

    def new_account(self) -> Caller:
        return Caller(self.url, str(next(self.accounts)))

    def read(self, name: str) -> str:
        return pathlib.Path(f"/proc/{self.process.pid}/{name}").read_text()

    def cpu_seconds(self) -> float:
        user, system = self.read("stat").rpartition(")")[2].split()[11:13]
        return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")

    def enforce_caps(self) -> None:
        with contextlib.suppress(OSError):  # the process has exited
            if peak := re.search(r"VmHWM:\s+(\d+)", self.read("status")):
                self.peak_mib = int(peak[1]) / 1024
            used, (limit, complaint) = self.cpu_seconds(), self.cpu_limit
            if self.peak_mib >= MEMORY_MIB_MAX:
                self.violation = f"the node used {self.peak_mib:.0f} MiB of memory"
            elif used > limit:
                self.violation = complaint
        if self.violation:
            self.process.kill()

    def watch(self, done: threading.Event) -> None:
        while not done.wait(0.05) and self.process.poll() is None:
            self.enforce_caps()

    def assert_within_caps(self) -> None:
        self.enforce_caps()
        assert not self.violation, self.violation
        assert self.process.poll() is None, "the node has crashed"

    @contextlib.contextmanager
    def cpu_cap(self, seconds: float, work: str) -> Iterator[None]:
        self.assert_within_caps()
        complaint = f"{work} took more than {seconds} s of CPU time"
        self.cpu_limit = (self.cpu_seconds() + seconds, complaint)
        try:
            yield
        finally:
            self.assert_within_caps()
            self.cpu_limit = (math.inf, "")


@contextlib.contextmanager
def capped_node(
    folder: pathlib.Path, names: Sequence[str] = (US,), configuration: str = ""
) -> Iterator[CappedNode]:
    """Starts Regions with one node each, and yields the node of the first Region."""
    regions = initialized(folder, names, 1, "")
    with Webhook() as webhook, Webhook(503) as broken, contextlib.ExitStack() as stack:
        urls = json.dumps([webhook.url, broken.url])
        for region in regions:
            region.settings["MERIDIAN_API__DANGER_ALLOW_TEST_CREDENTIALS"] = "true"
            # Generating RSA keys in advance would count as the CPU time of later requests.
            region.settings["MERIDIAN_LIMITS__RSA_KEYS_AHEAD"] = "0"
            region.configure(f"[notifications]\nallowed_urls = {urls}\n{configuration}")
        stack.enter_context(started(regions))
        done = threading.Event()
        stack.callback(done.set)
        nodes = [CappedNode(region, webhook, broken) for region in regions]
        for node in nodes:
            threading.Thread(target=node.watch, args=[done], daemon=True).start()
            stack.callback(node.assert_within_caps)
        yield nodes[0]


class Bystander(Caller):
    """An account that uses one key, and must not suffer from what other accounts do."""

    def __init__(self, node: CappedNode) -> None:
        super().__init__(node.url, BYSTANDER)
        self.node, self.key_arn = node, self.new_key()

    def encrypt(self, times: int = 1) -> None:
        call = self.sign("kms", "Encrypt", KeyId=self.key_arn, Plaintext=bytes(32))
        for _ in range(times):
            response = call.send()
            assert response.is_one_of(OK), response

    def assert_served(self) -> None:
        """Measures the wait in the node's CPU time, which a loaded machine doesn't stretch."""
        before = self.node.cpu_seconds()
        self.encrypt()
        assert exchange(f"{self.url}/readyz", "GET").status == 200
        waited = self.node.cpu_seconds() - before
        assert waited < 2, f"Encrypt and /readyz waited for {waited:.1f} s of other work"

    def arm_alarm(self) -> float:
        """Creates an alarm that fires at the next evaluation, and returns when that is due."""
        topic = self.call("sns", "CreateTopic", Name="pager")["TopicArn"]
        url = f"{self.node.webhook.url}/pager"
        self.call("sns", "Subscribe", TopicArn=topic, Protocol="http", Endpoint=url)
        self.alarm_name = f"no-throttling-{time.time_ns()}"
        self.call(
            "cloudwatch",
            "PutMetricAlarm",
            AlarmName=self.alarm_name,
            AlarmActions=[topic],
            Namespace="Meridian",
            MetricName="Throttles",
            Statistic="Sum",
            Period=60,
            EvaluationPeriods=1,
            Threshold=1,
            ComparisonOperator="LessThanThreshold",
            TreatMissingData="breaching",
        )
        now = time.time()
        return now + (EVALUATION_SECOND - now) % 60

    def alarm_lateness(self) -> float:
        """Returns the seconds from the next evaluation time until a webhook gets the alarm."""
        due = self.arm_alarm()
        while not any(self.alarm_name in it.message for it in self.node.webhook.accepted()):
            self.node.assert_within_caps()
            if time.time() > due + 60:
                return math.inf
            self.node.webhook.closed.wait(0.05)
        lateness = time.time() - due
        # An evaluation that was already running can fire the alarm early.
        return lateness if lateness > -1 else lateness + 60
