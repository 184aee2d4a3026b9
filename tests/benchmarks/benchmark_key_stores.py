"""Measures Encrypt with keys in custom key stores, beside a normal key and a plain PKCS#11 program.

Needs MERIDIAN_BIN, the HSM agent, and Debian's packages softhsm2 and libp11-kit-dev.
"""

import concurrent.futures
import contextlib
import json
import os
import pathlib
import signal
import statistics
import subprocess
import tempfile
import threading

import botocore.exceptions

from key_store_support import ACCOUNT, Region, connect
from local_cluster import free_ports
from proxy_process import connected_store, hmac_key, key_in, running_proxy
from soft_hsms import MODULE, PASSWORD, SoftHsms, hsm_key
from tls_files import certificate

CLIENTS = 64
SECONDS = 3
ROUNDS = 3
NO_QUOTA = {"requests_per_second": 1_000_000}


def rate(region: Region, key: str) -> float:
    report = region.folder / "report.json"
    subprocess.run(
        [
            os.environ["MERIDIAN_BIN"],
            "bench",
            "throughput",
            f"--endpoint={region.url}",
            f"--access-key={ACCOUNT}",
            "--secret-key=test",
            "--operations=Encrypt",
            f"--key-id={key}",
            f"--concurrency={CLIENTS}",
            f"--duration={SECONDS}s",
            "--warmup=300ms",
            "--floor-duration=100ms",
            f"--out={report}",
        ],
        check=True,
        stdout=subprocess.DEVNULL,
    )
    cases = json.loads(report.read_text())["results"]["cases"]
    return next(case["rate_per_second"] for case in cases if case["request"] == "Encrypt")


def rate_beside_hanging(region: Region, key: str, hanging: str) -> float:
    """Other clients each ask for the hanging key store twice a second meanwhile."""
    done = threading.Event()

    def ask() -> None:
        while not done.wait(0.5):
            with contextlib.suppress(botocore.exceptions.ClientError):
                region.kms.encrypt(KeyId=hanging, Plaintext=b"x")

    with concurrent.futures.ThreadPoolExecutor(32) as threads:
        for _ in range(32):
            threads.submit(ask)
        try:
            return rate(region, key)
        finally:
            done.set()


def measure(folder: pathlib.Path) -> dict[str, float]:
    plain, port = SoftHsms(folder / "plain", "a"), free_ports(1)
    program = str(folder / "plain_pkcs11")
    plain.run(
        "cc",
        "-O2",
        "-pthread",
        "-o",
        program,
        str(pathlib.Path(__file__).with_name("plain_pkcs11.c")),
        MODULE,
        f"-Wl,-rpath,{os.path.dirname(MODULE)}",
    )
    rates = {
        f"plain PKCS#11 program, threads: {n}": float(
            plain.run(program, PASSWORD, str(n), str(SECONDS))
        )
        for n in (1, 2, 16)
    }
    clusters = {
        name: SoftHsms(folder / name) for name in ("cluster-withverifying", "cluster-notverifying")
    }
    sections = [
        hsms.section(id=name, verify_ciphertexts="with" in name, **NO_QUOTA)
        for name, hsms in clusters.items()
    ]
    proxy = {
        "host": "xks.test",
        "addresses": [f"127.0.0.1:{port}"],
        "ca": certificate(folder / "proxy.pem", "xks.test"),
    }
    with Region(folder, hsm_clusters=sections, xks_proxies=[proxy | NO_QUOTA]) as region:
        kms = region.kms
        for name, hsms in clusters.items():
            store = hsms.create_store(kms, CustomKeyStoreName=name, CloudHsmClusterId=name)
            assert connect(kms, store) == "CONNECTED"
            rates[f"SoftHSM, {name}"] = rate(region, hsm_key(kms, store))
        normal = kms.create_key()["KeyMetadata"]["Arn"]
        rates["normal key"] = rate(region, normal)
        with running_proxy(region, port):
            key = key_in(kms, connected_store(kms, folder, "xks.test"), hmac_key(kms))
            rates["proxy"] = rate(region, key)
        with running_proxy(region, port, "--key-cache-ms=1000") as process:
            rates["proxy with --key-cache-ms"] = rate(region, key)
            process.send_signal(signal.SIGSTOP)
            try:
                rates["normal key while the proxy hangs"] = rate_beside_hanging(region, normal, key)
            finally:
                process.send_signal(signal.SIGCONT)
    return rates


def main() -> None:
    rounds = []
    for _ in range(ROUNDS):
        with tempfile.TemporaryDirectory() as folder:
            rounds.append(measure(pathlib.Path(folder)))
    for name in rounds[0]:
        rates = [rates[name] for rates in rounds]
        print(
            f"{name:40} {statistics.median(rates):7.0f} per second ({min(rates):.0f} to {max(rates):.0f})"
        )


if __name__ == "__main__":
    main()
