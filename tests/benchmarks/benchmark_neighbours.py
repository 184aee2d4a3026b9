"""Measures what an account loses to the worst neighbour, and what monitoring costs Encrypt.

cargo benchmark neighbours [-- --rounds COUNT] [--fill-seconds COUNT]

The exit status is 1 if a figure misses its target.
"""

import argparse
import collections
import concurrent.futures
import contextlib
import itertools
import pathlib
import statistics
import tempfile
import threading
import time
from collections.abc import Callable, Iterator

import worst_inputs as worst
import wrk_load
from capped_nodes import MEMORY_MIB_MAX, Bystander, CappedNode, capped_node
from own_deployment import Json
from own_regions import US
from signed_calls import OK, THROTTLED, Call, Caller

WARM_UP_SECONDS = 5
ROUND_SECONDS = 2
#: One whole cycle of alarm evaluation.
CONTENDED_SECONDS = 60
#: Between the neighbour's requests on one connection, so that Python leaves the cores to the node.
PAUSE_SECONDS = 0.05


@contextlib.contextmanager
def new_victim() -> Iterator[Bystander]:
    with tempfile.TemporaryDirectory() as folder, capped_node(pathlib.Path(folder)) as node:
        victim = Bystander(node)
        encrypt_rate(victim, WARM_UP_SECONDS)
        yield victim


def encrypt_rate(victim: Bystander, seconds: int) -> float:
    members = {"KeyId": victim.key_arn, "Plaintext": wrk_load.PLAINTEXT}
    request = wrk_load.signed(victim.url, US, victim.key, "Encrypt", members)
    return wrk_load.measure(request, seconds).per_second


def report(figure: str, target: str, is_met: bool) -> bool:
    print(f"{figure} (target: {target}{'' if is_met else '; MISSED'})")
    return is_met


def report_share(situation: str, rate: float, alone: float) -> bool:
    figure = f"Encrypt {situation}: {rate:.0f}/s, or {rate / alone:.0%}"
    return report(figure, "at least 50%", rate >= alone / 2)


def measure_monitoring(rounds: int) -> bool:
    """Loads two nodes in turn. Work that a node does after its turn counts too."""
    with new_victim() as plain, new_victim() as monitored:
        worst.subscribe_to_calls(monitored, monitored.node.webhook.url, topics=1, subscriptions=1)
        for name in worst.names(5, 6):
            monitored.call("cloudwatch", "PutMetricAlarm", **worst.alarm(name, **worst.REQUESTS))
        monitored.call("kms", "DisableKey", KeyId=monitored.new_key())
        monitored.node.webhook.wait()
        costs: dict[Bystander, list[float]] = {plain: [], monitored: []}
        for _ in range(1 + rounds):
            for victim, cost in costs.items():
                cost.append(victim.node.cpu_seconds())
            requests = {it: encrypt_rate(it, ROUND_SECONDS) * ROUND_SECONDS for it in costs}
            for victim, cost in costs.items():
                cost[-1] = (victim.node.cpu_seconds() - cost[-1]) / requests[victim] * 1e6
    without, with_it = costs[plain][1:], costs[monitored][1:]  # the first round is a warm-up
    print(f"CPU time per Encrypt without monitoring: {statistics.mean(without):.1f} µs")
    print(f"with five alarms and a rule for API calls: {statistics.mean(with_it):.1f} µs")
    extra = sum(with_it) / sum(without) - 1
    error = statistics.stdev(b / a for a, b in zip(without, with_it, strict=True)) / rounds**0.5
    figure = f"cost of monitoring: {extra:+.1%}, with a standard error of {error:.1%}"
    return report(figure, "at most 5%", extra <= 0.05)


def fill(caller: Caller, action: str, members: Callable[[int], Json], deadline: float) -> None:
    """Creates resources on several connections until a quota or the deadline is reached."""
    numbers, created, is_full = itertools.count(), itertools.count(), threading.Event()

    def create(_: int) -> None:
        while not is_full.is_set() and time.monotonic() < deadline:
            call = caller.sign(*action.split(":"), **members(next(numbers)))
            if call.expect(OK, worst.QUOTA_REACHED).is_one_of(OK):
                next(created)
            else:
                is_full.set()

    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        list(pool.map(create, range(4)))
    ending = "quota reached" if is_full.is_set() else "NOT FULL; raise --fill-seconds"
    print(f"  {action}: {next(created)}, {ending}")


def fill_quotas(node: CappedNode, caller: Caller, seconds: int) -> None:
    """Fills the quotas that count resources, and then the stored bytes with the largest keys."""
    print("the neighbour fills its quotas:")
    deadline = time.monotonic() + seconds
    url = node.broken_webhook.url
    worst.subscribe_to_calls(caller, url, topics=9)
    worst.subscribed_topic(caller, "remainder", url, 99)
    worst.amplify_alarm_changes(caller, url, rules=291)
    print("  300 rules and 1,000 subscriptions")
    math = worst.costliest_alarm_math(caller)
    document = worst.full_policy(6144)
    trust = worst.policy(
        {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": caller.account}}
    )
    resources: dict[str, Callable[[int], Json]] = {
        "sns:CreateTopic": lambda n: {"Name": worst.name(256, n)},
        "iam:CreateUser": lambda n: {"UserName": worst.name(64, n)},
        "iam:CreateGroup": lambda n: {"GroupName": worst.name(128, n)},
        "iam:CreateRole": lambda n: {"RoleName": f"r{n}", "AssumeRolePolicyDocument": trust},
        "iam:CreatePolicy": lambda n: {"PolicyName": f"p{n}", "PolicyDocument": document},
        "cloudwatch:PutMetricAlarm": lambda n: worst.alarm(f"a{n}", **({} if n % 100 else math)),
        "kms:CreateKey": lambda n: worst.largest_key(caller, n),
    }
    for action, members in resources.items():
        fill(caller, action, members, deadline)


def largest_key_pair(caller: Caller) -> Call:
    return caller.sign("kms", "GenerateDataKeyPair", KeyId=caller.new_key(), KeyPairSpec="RSA_4096")


def largest_signature(caller: Caller) -> Call:
    key = caller.new_key(KeySpec="RSA_4096", KeyUsage="SIGN_VERIFY")
    algorithm = "RSASSA_PSS_SHA_512"
    return caller.sign("kms", "Sign", KeyId=key, Message=bytes(4096), SigningAlgorithm=algorithm)


def expensive_calls(caller: Caller) -> list[Call]:
    """Each kind of request comes from a user of its own, to get the account's whole share."""
    builders = [
        worst.lists_of_lists,
        worst.filled_series,
        worst.matching_statements,
        worst.wildcard_resources,
        worst.matchers_times_values,
        worst.wildcard_conditions,
        lambda user: worst.wildcard_conditions(user, patterns=50),
        worst.set_conditions,
        worst.policy_variables,
        largest_signature,
        lambda user: user.sign("meridian", "SearchKeys", Text=worst.name(2048, 1)),
        lambda user: user.sign("meridian", "SearchAudit", Limit=1000),
        lambda user: user.sign("kms", "DisableKey", KeyId=user.new_key()),
    ]
    return [build(caller.new_user(f"user-{number}")) for number, build in enumerate(builders)]


@contextlib.contextmanager
def repeating(calls: list[Call]) -> Iterator[list[str]]:
    """Keeps sending the calls during a `with` block, and lists their outcomes."""
    outcomes: list[str] = []
    done = threading.Event()

    def repeat(call: Call) -> None:
        while not done.wait(PAUSE_SECONDS):
            try:
                response = call.send()
            except OSError:
                outcomes.append("unanswered")
                continue
            kind = {2: "served", 4: "refused"}.get(response.status // 100, "failed")
            if b"DependencyTimeoutException" in response.body:
                kind = "timed out waiting for an RSA key"
            outcomes.append("throttled" if response.is_one_of(*THROTTLED) else kind)

    for call in calls:
        call.sign()  # filling the quotas can outlast a signature
    for call in calls * 2:
        threading.Thread(target=repeat, args=[call], daemon=True).start()
    try:
        yield outcomes
    finally:
        done.set()


def measure_neighbour(fill_seconds: int) -> bool:
    with concurrent.futures.ThreadPoolExecutor() as pool, new_victim() as victim:
        alone = encrypt_rate(victim, 15)
        print(f"Encrypt alone: {alone:.0f}/s")
        node, neighbour = victim.node, victim.node.new_account()
        calls = expensive_calls(neighbour)
        key_pair = largest_key_pair(neighbour)
        fill_quotas(node, neighbour, fill_seconds)
        with repeating(calls) as outcomes:
            encrypt_rate(victim, 2 * WARM_UP_SECONDS)  # the neighbour uses up its burst
            alarm = pool.submit(victim.alarm_lateness)
            rate = encrypt_rate(victim, CONTENDED_SECONDS)
            while not alarm.done():
                encrypt_rate(victim, 1)
            with repeating([key_pair]) as key_pairs:
                rate_with_rsa = encrypt_rate(victim, CONTENDED_SECONDS // 2)
            counts = collections.Counter(outcomes + key_pairs)
    print("the neighbour's requests:", ", ".join(f"{n} {kind}" for kind, n in counts.items()))
    late, peak = alarm.result(), node.peak_mib
    verdicts = [
        report_share("beside the neighbour", rate, alone),
        report_share("while it also generates RSA keys", rate_with_rsa, alone),
        report(f"alarm lateness at the webhook: {late:.1f} s", "under 5 s", late < 5),
        report(f"peak node memory: {peak:.0f} MiB", "under 1 GiB", peak < MEMORY_MIB_MAX),
        report(f"server errors for the neighbour: {counts['failed']}", "0", not counts["failed"]),
    ]
    return all(verdicts)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=15, help="with and without monitoring")
    parser.add_argument("--fill-seconds", type=int, default=150, help="time limit to fill quotas")
    arguments = parser.parse_args()
    if arguments.rounds < 2:
        parser.error("--rounds must be at least 2")
    verdicts = [measure_monitoring(arguments.rounds), measure_neighbour(arguments.fill_seconds)]
    return 0 if all(verdicts) else 1


if __name__ == "__main__":
    wrk_load.run(main)
