"""Times every KMS operation, common IAM and STS calls, console pages and operator commands.

Prints each as a multiple of its yardstick (Encrypt, OpenSSL, Vault or the small case), worst first.
"""

import argparse
import sys
from collections.abc import Sequence

import wrk_load
from signed_calls import model
from wide import crypto_rows, data_rows, identity_rows, management_rows, report, size_rows
from wide.api_cases import ENCRYPT
from wide.rows import Case, Failure, Results, Row, Timing
from wide.servers import Servers

ROW_MODULES = (crypto_rows, management_rows, identity_rows, size_rows, data_rows)
KEY_STORE_OPERATIONS = [
    f"{verb}CustomKeyStore" for verb in ("Connect", "Create", "Delete", "Disconnect", "Update")
]
LEFT_OUT = dict.fromkeys(KEY_STORE_OPERATIONS, "needs a key store; see benchmark_key_stores.py")


def check_coverage(rows: Sequence[Row]) -> None:
    """Exits if a KMS operation has neither a row nor a reason to be left out."""
    covered = {row.case.name.split()[0] for row in rows}
    if missing := set(model("kms").operation_names) - covered - set(LEFT_OUT):
        sys.exit(f"These KMS operations have no row: {', '.join(sorted(missing))}")


def measure(case: Case, servers: Servers) -> Timing | Failure:
    try:
        return case.measure(servers)
    except (AssertionError, OSError, RuntimeError) as error:
        failure = Failure(" ".join(str(error).split())[:300])
        print(f"  FAILED: {failure.reason}", file=sys.stderr)
        return failure


def measure_all(rows: Sequence[Row]) -> Results:
    """Measures each case once, even if it is the yardstick of several rows."""
    cases = {case.name: case for row in rows for case in row.cases()}
    results: Results = {}
    with Servers() as servers:
        measure(ENCRYPT, servers)  # a cold start would inflate the most common yardstick
        for number, (name, case) in enumerate(cases.items(), 1):
            print(f"{number}/{len(cases)} {name}", file=sys.stderr)
            results[name] = measure(case, servers)
    return results


def main() -> int:
    parser = argparse.ArgumentParser(prog="cargo benchmark wide --", description=__doc__)
    parser.add_argument(
        "--only", nargs="+", default=[], metavar="TEXT", help="select the rows that contain a TEXT"
    )
    only = parser.parse_args().only
    rows = [row for module in ROW_MODULES for row in module.rows()]
    check_coverage(rows)
    selected = [row for row in rows if not only or any(text in row.case.name for text in only)]
    if not selected:
        parser.error(f"--only: no row contains {' or '.join(only)}")
    results = measure_all(selected)
    report.print_table(selected, results)
    if not only:
        for operation, reason in LEFT_OUT.items():
            print(f"Left out: {operation} ({reason})")
    return 0 if report.print_failures(results) == 0 else 1


if __name__ == "__main__":
    wrk_load.run(main)
