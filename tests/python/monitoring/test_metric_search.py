"""SEARCH, REMOVE_EMPTY and labels in GetMetricData.

The inputs follow "CloudWatch search expression syntax" in the CloudWatch User Guide, and the
queries that Grafana's CloudWatch data source builds.
"""

import pytest

from key_store_support import fails
from monitored_accounts import MINUTE, PROTOCOLS, REGION, Account, metric, now, paged, query
from simple_alarms import ABOVE_ZERO

OWNER = "310000000001"
#: Each series has its number as its value, so a result can be recognized without its label.
SERIES = {
    1: metric("Shop/Web", "Orders", Host="alpha"),
    2: metric("Shop/Web", "Orders", Host="beta"),
    3: metric("Shop/Web", "Orders", Host="alpha", InstanceType="t2.micro"),
    4: metric("Shop/Web", "Orders"),
    5: metric("Shop/Web", "Refunds", Host="alpha"),
    6: metric("Words", "CustomCount1"),
    7: metric("Words", "SDBFailure"),
    8: metric("Words", "Network-Errors-2"),
    9: metric("Words", r"Europe\France Traffic(Network)"),
    10: metric("My Shop", "Visits", **{"Cluster Name": 'ann\'s "own" (1)'}),
}
ORDERS = '{"Shop/Web","Host"} MetricName="Orders"'
SEARCHES = {
    "schemas": {
        "{Shop/Web}": [4],
        " {Shop/Web, Host} ": [1, 2, 5],
        "{Shop/Web,InstanceType,Host}": [3],
        '{"My Shop", "Cluster Name"}': [10],
    },
    "comma after the schema": {' {Words}, "CustomCount1" ': [6]},
    "single tokens": {
        "{Words} count": [6],
        "{Words} COUNT": [6],
        "{Words} customcount1": [6],
        "{Words} sdb": [7],
        "{Words} fail": [],
    },
    "composite tokens": {
        "{Words} CustomCount": [6],
        "{Words} Count1": [6],
        "{Words} customcount": [],
        "{Words} couNT": [],
        "{Words} network/errors": [8],
        "{Words} Network_Errors": [8],
    },
    "exact matches": {
        '"CustomCount1"': [6],
        '"customcount1"': [],
        '"Custom"': [],
        '"Network_Errors_2"': [],
        r'"Europe\\France Traffic\(Network\)"': [9],
        '"Shop/Web" "beta"': [2],
    },
    "properties": {
        "InstanceType=micro": [3],
        'InstanceType="t2.micro" Namespace="Shop/Web"': [3],
        'MetricName="alpha"': [],
    },
    "operators": {
        "{Words} network AND errors": [8],
        "{Words} network errors": [8],
        '{Words} "SDBFailure" OR network': [7, 8, 9],
        "{Words} sdb or network": [],
        'MetricName="Orders" NOT "beta" NOT micro': [1, 4],
        "NOT Namespace=AWS NOT Namespace=Meridian": list(SERIES),
        'MetricName="Refunds" OR (MetricName="Orders" AND (beta OR micro))': [2, 3, 5],
    },
    "Grafana with exact matching": {
        ORDERS: [1, 2],
        f'{ORDERS} "Host"="beta"': [2],
        f'{ORDERS} "Host"=("alpha" OR "gamma")': [1],
    },
    "Grafana without exact matching": {
        'Namespace="Shop/Web" MetricName="Orders"': [1, 2, 3, 4],
        'Namespace="Shop/Web" MetricName="Orders" "Host"': [1, 2, 3],
        'Namespace="Shop/Web" MetricName="Orders" "Host"=("alpha" OR "beta") "InstanceType"': [3],
    },
    "Grafana with quotes": {r'Namespace="My Shop" "Cluster Name"="ann\'s \"own\" (1)"': [10]},
    "Grafana with an account": {f'{ORDERS} :aws.AccountId="{OWNER}"': [1, 2]},
}


def put(user, of, value, ages=(1,)):
    datum = {"MetricName": of["MetricName"], "Dimensions": of["Dimensions"], "Value": value}
    data = [datum | {"Timestamp": now() - age * MINUTE} for age in ages]
    user.cloudwatch.put_metric_data(Namespace=of["Namespace"], MetricData=data)


@pytest.fixture(scope="module")
def shop(cluster):
    """An account that has all of `SERIES`."""
    shop = Account(cluster.gateway, OWNER)
    for number, of in SERIES.items():
        put(shop, of, number)
    return shop


@pytest.fixture
def user(cluster, account):
    return Account(cluster.gateway, account)


def search(terms):
    return f"SEARCH('{terms}', 'Sum', 60)"


def expression(text, **more):
    return {"Id": "e", "Expression": text, **more}


def request_for(*queries):
    return {
        "MetricDataQueries": queries,
        "StartTime": now() - 60 * MINUTE,
        "EndTime": now() + MINUTE,
        "ScanBy": "TimestampAscending",
        "LabelOptions": {"Timezone": "+0100"},
    }


def results(user, *queries):
    return user.cloudwatch.get_metric_data(**request_for(*queries))["MetricDataResults"]


def totals(user, *queries):
    return sorted(sum(it["Values"]) for it in results(user, *queries))


def labels(user, *queries):
    return [it["Label"] for it in results(user, *queries)]


@pytest.mark.parametrize("topic", SEARCHES)
def test_search_syntax(shop, topic):
    found = {terms: totals(shop, expression(search(terms))) for terms in SEARCHES[topic]}
    assert found == SEARCHES[topic]


def test_the_period_can_come_from_the_query(shop):
    assert totals(shop, expression(f"SEARCH('{ORDERS}', 'Sum')", Period=300)) == [1, 2]


def test_search_results_can_be_used_in_math(shop):
    assert totals(shop, expression(f"SUM({search(ORDERS)})")) == [3]
    hidden = expression(search(ORDERS), Id="found", ReturnData=False)
    assert totals(shop, hidden, expression("found * 10")) == [10, 20]


def test_a_search_finds_nothing_in_other_accounts(shop, user):
    put(user, SERIES[1], 99)
    assert totals(user, expression(search(ORDERS))) == [99]


def test_malformed_searches_are_refused(shop):
    for terms in ["", "{Words", '"open', "(sdb", "sdb OR", "Host=", "(" * 450 + "a" + ")" * 450]:
        with fails("ValidationError"):
            results(shop, expression(search(terms)))


def test_an_alarm_cannot_search(user):
    total = expression(f"SUM({search(ORDERS)})")
    put(user, SERIES[1], 1)
    assert totals(user, total) == [1]
    queries = [total, query("m", SERIES[1], ReturnData=False)]
    with fails("ValidationError", "SEARCH"):
        user.cloudwatch.put_metric_alarm(AlarmName="a", **ABOVE_ZERO, Metrics=queries)


def test_a_search_stops_at_500_series_with_a_warning_that_grafana_shows(user):
    data = [{"MetricName": f"m{number}", "Value": 1} for number in range(501)]
    user.cloudwatch.put_metric_data(Namespace="Many", MetricData=data)
    found = user.cloudwatch.get_metric_data(**request_for(expression(search("{Many}"))))
    assert len(found["MetricDataResults"]) == 500
    assert [it["Code"] for it in found["Messages"]] == ["MaxMetricsExceeded"]


def test_remove_empty_drops_series_without_points_in_the_range(user):
    put(user, SERIES[1], 0)
    put(user, SERIES[2], 2, ages=[120])
    hidden = [query(f"m{number}", SERIES[number], ReturnData=False) for number in (1, 2)]
    for series in ("METRICS()", search(ORDERS)):
        found = results(user, *hidden, expression(f"REMOVE_EMPTY({series})"))
        assert [it["Values"] for it in found] == [[0]]


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_grafana_reads_the_dimensions_from_the_label(user, protocol):
    user.speak(protocol)
    first, second = user.key(), user.key()
    for key in (first, second, second):
        user.kms.encrypt(KeyId=key, Plaintext=b"x")
    terms = '{"AWS/KMS","KeyArn","Operation"} MetricName="SuccessfulRequest"'
    label = "${LABEL}|&|${PROP('Dim.KeyArn')}|&|${PROP('Dim.Operation')}"
    panel = expression(f"REMOVE_EMPTY({search(terms)})", Id="queryA", Label=label, ReturnData=True)
    uses = {}
    for result in results(user, panel):
        name, key, operation = result["Label"].split("|&|")
        assert (result["Id"], result["StatusCode"], operation) == ("queryA", "Complete", "Encrypt")
        assert key in name
        uses[key] = sum(result["Values"])
    assert uses == {first: 1, second: 2}


def test_a_complete_series_is_not_repeated_on_later_pages(user):
    """Grafana joins results by label until one is complete, and draws a later one separately."""
    for number in (1, 2):
        put(user, SERIES[number], number, ages=[5, 3, 1])
    panel = expression(f"REMOVE_EMPTY({search(ORDERS)})", Label="${PROP('Dim.Host')}")
    request = request_for(panel) | {"PaginationConfig": {"PageSize": 2}}
    pages = paged(user.cloudwatch, "get_metric_data", "MetricDataResults", **request)
    for host, value in [("alpha", 1), ("beta", 2)]:
        parts = [it for page in pages for it in page if it["Label"] == host]
        assert [point for it in parts for point in it["Values"]] == [value] * 3
        assert [it["StatusCode"] for it in parts].index("Complete") == len(parts) - 1


@pytest.mark.parametrize(
    ("label", "expected"),
    [
        ("${PROP('Namespace')}: ${PROP('MetricName')}", "My Shop: Visits"),
        ("${PROP('Stat')} per ${PROP('Period')}", "Sum per 60"),
        ("${PROP('Dim.Cluster Name')}", 'ann\'s "own" (1)'),
        ("${PROP('Region')}", REGION),
    ],
)
def test_dynamic_labels(shop, label, expected):
    assert labels(shop, query("m", SERIES[10], Label=label)) == [expected]
    assert labels(shop, expression(search('"Visits"'), Label=label)) == [expected]


def test_a_dimension_value_is_not_expanded_again(user):
    of = metric("Shop", "Orders", Host="${LABEL}")
    assert labels(user, query("m", of, Label="${PROP('Dim.Host')} ${LABEL}")) == ["${LABEL} Orders"]


def test_default_labels_name_what_differs(shop):
    first = query("a", SERIES[1])
    for second, expected in [
        (query("b", SERIES[5]), ["Orders", "Refunds"]),
        (query("b", SERIES[1], "Maximum"), ["Orders Sum", "Orders Maximum"]),
        (query("b", SERIES[2]), ["alpha Orders", "beta Orders"]),
        (query("b", SERIES[2], "Maximum"), ["alpha Orders Sum", "beta Orders Maximum"]),
    ]:
        assert labels(shop, first, second) == expected
