"""Builds the cases that call Meridian's API, and defines the two that most rows compare with."""

import concurrent.futures
from collections.abc import Callable

from own_deployment import Json
from wide.meter import DISTINCT, REPEATED, Load
from wide.rows import Case, Timing
from wide.servers import Meridian, Servers, Starter, one_region
from wrk_load import Request

SETUP_THREADS = 8
MESSAGE = bytes(32)

#: Creates whatever one request needs, and returns the request's parameters.
Parameters = Callable[[Meridian], Json]


def prepare(meridian: Meridian, action: str, parameters: Parameters, count: int) -> list[Request]:
    with concurrent.futures.ThreadPoolExecutor(SETUP_THREADS) as threads:
        return list(
            threads.map(lambda _: meridian.sign(action, parameters(meridian)), range(count))
        )


def api_case(
    name: str, parameters: Parameters, load: Load = REPEATED, start: Starter[Meridian] = one_region
) -> Case:
    """The first word of the name is the action, such as `Encrypt` or `iam:GetUser`."""
    action = name.split()[0]

    def measure(servers: Servers) -> Timing:
        meridian = servers.meridian(start)
        return meridian.meter.measure(
            lambda count: prepare(meridian, action, parameters, count), load
        )

    return Case(name, measure)


def no_parameters(_: Meridian) -> Json:
    return {}


def shared_key(meridian: Meridian) -> Json:
    return {"KeyId": meridian.key()}


def new_key(meridian: Meridian) -> Json:
    return {"KeyId": meridian.new_key()}


def adding(parameters: Parameters, **members: object) -> Parameters:
    return lambda meridian: parameters(meridian) | members


def after(action: str, parameters: Parameters, *kept: str) -> Parameters:
    """Calls the action first. Keeps the named members of its request or response."""

    def call_first(meridian: Meridian) -> Json:
        request = parameters(meridian)
        members = meridian.call(action, **request).members | request
        return {name: members[name] for name in kept}

    return call_first


encryption = adding(shared_key, Plaintext=MESSAGE)

# An error in this case would distort most rows, so it runs for longer.
ENCRYPT = api_case("Encrypt", encryption, Load(10_000, 30_000, seconds=1))
CREATE_KEY = api_case("CreateKey", no_parameters, DISTINCT)
