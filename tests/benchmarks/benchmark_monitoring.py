"""Measures the evaluation of alarms, and Encrypt beside that of another binary.

cargo benchmark monitoring [-- --alarms COUNT]
cargo benchmark monitoring -- --beside PATH [--rounds COUNT] [--seconds COUNT]
"""

import argparse
import os
import statistics
import time

import boto3
import wrk_load
from benchmark_requests import dev
from own_regions import US

EVALUATION_SECOND = 20
WARM_UP_SECONDS = 5


def sleep_until_evaluation() -> None:
    time.sleep((EVALUATION_SECOND - time.time()) % 60)


def alarm_seconds(alarms: int) -> float:
    """Returns the time in which all alarms, each with a series of its own, change their state."""
    with dev(f"--regions={US}") as (url, _):
        keys = {"aws_access_key_id": "test", "aws_secret_access_key": "test"}
        cloudwatch = boto3.client("cloudwatch", US, endpoint_url=url, **keys)
        names = [f"metric-{number}" for number in range(alarms)]
        for name in names:
            cloudwatch.put_metric_alarm(
                AlarmName=name,
                Namespace="Benchmark",
                MetricName=name,
                Statistic="Sum",
                Period=60,
                EvaluationPeriods=5,
                Threshold=0,
                ComparisonOperator="GreaterThanThreshold",
            )
        sleep_until_evaluation()
        time.sleep(5)
        now = time.time()
        data = [
            {"MetricName": name, "Value": 1, "Timestamp": now - 60 * age}
            for age in range(7)
            for name in names
        ]
        for first in range(0, len(data), 1000):
            cloudwatch.put_metric_data(Namespace="Benchmark", MetricData=data[first : first + 1000])
        sleep_until_evaluation()
        began = time.monotonic()
        waiting = {"StateValue": "INSUFFICIENT_DATA", "MaxRecords": 1}
        while cloudwatch.describe_alarms(**waiting)["MetricAlarms"]:
            time.sleep(0.05)
        return time.monotonic() - began


def encrypt_rate(binary: str, seconds: int) -> float:
    os.environ["MERIDIAN_BIN"] = binary
    with dev(f"--regions={US}") as (url, _):
        request = wrk_load.kms_requests(url, US, ("test", "test"))["Encrypt"]
        # The index of the audit trail begins its work some seconds after the start.
        wrk_load.measure(request, WARM_UP_SECONDS)
        return wrk_load.measure(request, seconds).per_second


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--beside", metavar="PATH", help="compare Encrypt with this binary instead")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=10, help="of each measurement of Encrypt")
    parser.add_argument("--alarms", type=int, default=5000)
    arguments = parser.parse_args()
    if not arguments.beside:
        seconds = alarm_seconds(arguments.alarms)
        print(f"{arguments.alarms} alarms have changed their state after {seconds:.2f} s")
        return
    own = os.environ["MERIDIAN_BIN"]
    pairs = [
        (encrypt_rate(arguments.beside, arguments.seconds), encrypt_rate(own, arguments.seconds))
        for _ in range(arguments.rounds)
    ]
    for other, this in pairs:
        print(f"Encrypt per second: {this:.0f}, the other binary {other:.0f}")
    print(f"median ratio: {statistics.median(this / other for other, this in pairs):.3f}")


if __name__ == "__main__":
    wrk_load.run(main)
