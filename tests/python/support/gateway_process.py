"""`meridian gateway` as a child process, and load on it."""

import contextlib
import pathlib
import threading
import urllib.error
import urllib.request

import botocore.config
import botocore.exceptions

from local_cluster import free_ports
from processes import binary, running, wait_until

ERRORS = (botocore.exceptions.ClientError, botocore.exceptions.BotoCoreError)


def http(url, method="GET", body=None, headers=None, context=None):
    """Returns status and body, or None without a response."""
    opener = urllib.request.build_opener(
        urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context)
    )
    try:
        with opener.open(urllib.request.Request(url, body, headers or {}, method=method)) as it:
            return it.status, it.read().decode()
    except urllib.error.HTTPError as refusal:
        return refusal.code, refusal.read().decode()
    except OSError:
        return None


@contextlib.contextmanager
def gateway(folder: pathlib.Path, nodes, *options, context=None):
    """Yields the URL. `nodes` has the URLs of each Region."""
    with gateway_process(folder, nodes, *options, context=context) as (url, _):
        yield url


@contextlib.contextmanager
def gateway_process(folder: pathlib.Path, nodes, *options, context=None):
    """Like `gateway`, but yields the URL and the process."""
    port = free_ports(1)
    url = f"{'https' if context else 'http'}://127.0.0.1:{port}"
    flags = [f"--nodes={region}={','.join(urls)}" for region, urls in nodes.items()]
    command = [binary(), "gateway", f"--listen=127.0.0.1:{port}", *flags, *options]

    def answers():
        return http(f"{url}/healthz", context=context)

    with running(folder / "gateway.log", *command, until=answers, stops_cleanly=True) as process:
        yield url, process


class Load:
    """Encrypts in several threads during a `with` block. No request may fail."""

    def __init__(self, kms, key_id):
        self.successes, self.failures = 0, []
        self.is_over = threading.Event()
        self.threads = [threading.Thread(target=self.work, args=(kms, key_id)) for _ in range(4)]

    def work(self, kms, key_id):
        while not self.is_over.wait(0.01):
            try:
                kms.encrypt(KeyId=key_id, Plaintext=b"load")
                self.successes += 1
            except ERRORS as error:
                self.failures.append(error)

    def await_more(self, count=100):
        goal = self.successes + count
        wait_until(lambda: self.successes >= goal or self.failures, "more requests")
        assert self.failures == [], self.failures

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.is_over.set()
        for thread in self.threads:
            thread.join()
        assert self.failures == [], self.failures
