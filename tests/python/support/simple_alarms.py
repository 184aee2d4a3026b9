"""Alarms for tests in which the threshold doesn't matter."""

from monitored_accounts import REGION, Account, metric
from webhooks import Json

ABOVE_ZERO = {"EvaluationPeriods": 1, "Threshold": 0, "ComparisonOperator": "GreaterThanThreshold"}
THROTTLES = metric("Meridian", "Throttles")


def put_alarm(user: Account, name: str, of: Json = THROTTLES, **settings: object) -> None:
    statistic = {} if "ExtendedStatistic" in settings else {"Statistic": "Sum"}
    request = of | ABOVE_ZERO | statistic | settings
    user.cloudwatch.put_metric_alarm(AlarmName=name, Period=60, **request)


def describe_alarm(user: Account, name: str) -> Json:
    [alarm] = user.cloudwatch.describe_alarms(AlarmNames=[name])["MetricAlarms"]
    return alarm


def trigger_alarm(user: Account, name: str) -> None:
    user.cloudwatch.set_alarm_state(AlarmName=name, StateValue="ALARM", StateReason="a drill")


def alarm_arn(account: str, name: str) -> str:
    return f"arn:aws:cloudwatch:{REGION}:{account}:alarm:{name}"
