"""Measures the first page of the console, its search, and Encrypt while the overview is open.

cargo benchmark console [-- --keys COUNT --rounds COUNT]
"""

import argparse
import concurrent.futures
import contextlib
import re
import statistics
import threading
import time

import wrk_load
from benchmark_requests import dev
from console_requests import Visitor, call, exchange
from own_regions import US

KEY = ("test", "test")
REFRESH_SECONDS = 5


def page_ms(visitor: Visitor, path: str) -> float:
    """Returns the median time of a page in which no card is missing."""
    times = []
    for _ in range(11):
        began = time.perf_counter()
        response = visitor.send(path)
        times.append(1000 * (time.perf_counter() - began))
        assert response.status == 200, path
        assert "data-silent" not in response.text, path
    return statistics.median(times)


def first_page(url: str) -> None:
    visitor = Visitor(url)
    page = visitor.send("").text
    assets = [exchange(url + it, "GET").text for it in re.findall(r'"(/console/assets/.+?)"', page)]
    kilobytes = sum(len(it.encode()) for it in [page, *assets]) / 1000
    print(f"overview: {page_ms(visitor, ''):.0f} ms, {kilobytes:.0f} KB with its assets")


def encrypt_ratio(url: str, request: wrk_load.Request) -> float:
    """Returns the rate of Encrypt with an open overview, as a share of that without one."""
    closed = threading.Event()

    def refresh() -> None:
        visitor = Visitor(url)
        while not closed.is_set():
            visitor.send("")
            closed.wait(REFRESH_SECONDS)

    without = wrk_load.measure(request, REFRESH_SECONDS).per_second
    with concurrent.futures.ThreadPoolExecutor() as threads:
        threads.submit(refresh)
        rate = wrk_load.measure(request, REFRESH_SECONDS).per_second
        closed.set()
    return rate / without


def search(url: str, keys: int) -> None:
    request = wrk_load.signed(url, US, KEY, "CreateKey", {"Description": "Card tokens"})
    while (count := call(url, US, KEY, "SearchKeys", Limit=0)["Total"]) < keys:
        with contextlib.suppress(RuntimeError):  # at the quota of 100,000 keys
            wrk_load.measure(request, 1)
    print(f"with {count} keys:")
    for query in ["", "q=card", "q=nothing", "state=Enabled&sort=-created", f"offset={keys - 50}"]:
        print(f"  keys?{query}: {page_ms(Visitor(url), f'keys?{query}'):.0f} ms")
    first_page(url)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--keys", type=int, default=100_000)
    parser.add_argument("--rounds", type=int, default=11)
    arguments = parser.parse_args()
    with dev() as (url, _):
        request = wrk_load.kms_requests(url, US, KEY)["Encrypt"]
        wrk_load.measure(request, REFRESH_SECONDS)
        first_page(url)
        ratios = sorted(encrypt_ratio(url, request) for _ in range(arguments.rounds))
        median = statistics.median(ratios)
        print(f"Encrypt with an open overview: {median:.3f} ({ratios[0]:.2f} to {ratios[-1]:.2f})")
        search(url, arguments.keys)


if __name__ == "__main__":
    wrk_load.run(main)
