"""Measures the CPU time that a group of server processes spends on a request."""

import ctypes
import dataclasses
import statistics
import time
from collections.abc import Callable, Iterable, Sequence

from wide import burst
from wide.rows import Timing
from wrk_load import CONNECTIONS, Request

SAMPLE_SECONDS = 0.02
IDLE_SAMPLES = 5
IDLE_SAMPLE_SECONDS = 0.2
#: Servers count as busy while they use this much more of a core than when idle.
BUSY_CORES = 0.1
SETTLE_SECONDS_MAX = 5


@dataclasses.dataclass(frozen=True)
class Load:
    """Each measurement ends after its number of requests or after `seconds`."""

    count_one: int
    count_many: int
    clients: int = CONNECTIONS
    seconds: float = 0.2
    #: Whether each request is prepared separately, because it can't be sent twice.
    is_distinct: bool = False


REPEATED = Load(1500, 5000)
DISTINCT = Load(40, 3 * CONNECTIONS, is_distinct=True)


def key_generation_load(spec: str, usual: Load) -> Load:
    """An RSA key takes so long to generate that a few requests must do. Expect noisy figures."""
    count = {"RSA_2048": 16, "RSA_3072": 6, "RSA_4096": 4}.get(spec)
    if count is None:
        return usual
    return Load(count, count, clients=2, seconds=60, is_distinct=usual.is_distinct)


def cpu_clock(pid: int) -> int:
    clock = ctypes.c_int()
    if error := ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock)):
        raise OSError(error, f"can't read the CPU time of process {pid}")
    return clock.value


class Meter:
    def __init__(self, pids: Iterable[int]) -> None:
        self.clocks = [cpu_clock(pid) for pid in pids]
        self.calibrate()

    def calibrate(self) -> None:
        """Finds out how much CPU time the servers use without requests."""
        self.idle_cores = 0.0
        self.settle()
        samples = [self.cores_used(IDLE_SAMPLE_SECONDS) for _ in range(IDLE_SAMPLES)]
        self.idle_cores = statistics.median(samples)

    def cpu_seconds(self) -> float:
        return sum(map(time.clock_gettime, self.clocks))

    def cores_used(self, seconds: float) -> float:
        began, before = time.monotonic(), self.cpu_seconds()
        time.sleep(seconds)
        return (self.cpu_seconds() - before) / (time.monotonic() - began)

    def settle(self) -> None:
        """Waits for work that continues after the responses, such as replication."""
        deadline = time.monotonic() + SETTLE_SECONDS_MAX
        while self.cores_used(SAMPLE_SECONDS) > self.idle_cores + BUSY_CORES:
            if time.monotonic() > deadline:
                return

    def cpu_per_request(self, send: Callable[[], burst.Burst]) -> tuple[float, burst.Burst]:
        self.settle()
        began, before = time.monotonic(), self.cpu_seconds()
        sent = send()
        self.settle()
        used = self.cpu_seconds() - before
        idle = self.idle_cores * (time.monotonic() - began)
        if used <= idle:
            raise RuntimeError("the servers' CPU time is lost in the noise")
        return (used - idle) / sent.responses, sent

    def measure(self, prepare: Callable[[int], Sequence[Request]], load: Load) -> Timing:
        """`prepare` returns the given number of requests."""
        if load.is_distinct:
            for_one, for_many = prepare(load.count_one), prepare(load.count_many)
        else:
            for_one = for_many = prepare(1)
        cpu_one, alone = self.cpu_per_request(
            lambda: burst.send(for_one, load.count_one, 1, load.seconds)
        )
        cpu_many, _ = self.cpu_per_request(
            lambda: burst.send(for_many, load.count_many, load.clients, load.seconds)
        )
        return Timing(cpu_one, cpu_many, alone.median_seconds)


def wall_timing(action: Callable[[], object], seconds: float) -> Timing:
    """Repeats the action for `seconds`, but at least once."""
    deadline = time.perf_counter() + seconds
    times: list[float] = []
    while not times or time.perf_counter() < deadline:
        began = time.perf_counter()
        action()
        times.append(time.perf_counter() - began)
    return Timing(None, None, statistics.median(times))
