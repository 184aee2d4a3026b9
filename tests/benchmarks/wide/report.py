"""Prints the rows as multiples of their yardsticks, worst first."""

import dataclasses
from collections.abc import Sequence

from wide.rows import Failure, Results, Row, Timing

LEGEND = """\
one, many   the servers' CPU time per request, with one client and with up to 64 (fewer if the
            requests are slow or costly to prepare)
wall        the median wall time with one client
x           the same three figures as multiples of the yardstick, or - if one doesn't apply
goal        the multiples that we aim for; they are ambitious, and don't affect the exit status
gap         the highest multiple divided by its goal; above 1, the row misses the goal
yardstick   "OpenSSL ... + Encrypt" adds the cost of a request to that of the bare algorithm.
            SM2 is compared with P-256, and ML_KEM_512 with ML_KEM_768.
large data  20,000 keys and 200,000 audit records, instead of 100 of each

The time to generate an RSA key is random, so those rows vary severalfold between runs.
"""


@dataclasses.dataclass(frozen=True)
class Comparison:
    row: Row
    timing: Timing
    multiples: list[float | None]

    def gap(self) -> float:
        pairs = zip(self.multiples, self.row.goal, strict=True)
        return max(multiple / goal for multiple, goal in pairs if multiple is not None and goal)


def compare(row: Row, results: Results) -> Comparison | None:
    """Returns None if the case or its yardstick has failed."""
    timing, *yardsticks = (results[case.name] for case in row.cases())
    if any(isinstance(result, Failure) for result in (timing, *yardsticks)):
        return None
    multiples = [
        None if figure is None or None in parts else figure / sum(parts)
        for figure, *parts in zip(timing, *yardsticks, strict=True)
    ]
    return Comparison(row, timing, multiples)


def format_line(comparison: Comparison, name_width: int) -> str:
    row = comparison.row
    times = "".join(
        f"{'-':>11}" if seconds is None else f"{seconds * 1e6:11,.0f}"
        for seconds in comparison.timing
    )
    multiples = "".join(
        f"{'-':>9}" if multiple is None else f"{multiple:9.2f}" for multiple in comparison.multiples
    )
    goal = "/".join("-" if limit is None else f"{limit:g}" for limit in row.goal)
    yardstick = " + ".join(case.name for case in row.yardsticks())
    name = f"{row.case.name:{name_width}}"
    return f"{comparison.gap():7.2f}  {name}{times}{multiples}  {goal:12} {yardstick}"


def print_table(rows: Sequence[Row], results: Results) -> None:
    comparisons = [comparison for row in rows if (comparison := compare(row, results))]
    name_width = max(len(row.case.name) for row in rows)
    figures = ("one", "many", "wall")
    times = "".join(f"{figure + ' µs':>11}" for figure in figures)
    multiples = "".join(f"{figure + ' x':>9}" for figure in figures)
    print(LEGEND)
    print(f"{'gap':>7}  {'row':{name_width}}{times}{multiples}  {'goal':12} yardstick")
    for comparison in sorted(comparisons, key=Comparison.gap, reverse=True):
        print(format_line(comparison, name_width))
    missed = sum(comparison.gap() > 1 for comparison in comparisons)
    print(f"\n{missed} of {len(rows)} rows miss their goal.")
    if failed := len(rows) - len(comparisons):
        print(f"{failed} rows have no figures, because the case or its yardstick FAILED.")


def print_failures(results: Results) -> int:
    """Returns the number of failed cases."""
    failures = {name: result for name, result in results.items() if isinstance(result, Failure)}
    for name, failure in failures.items():
        print(f"FAILED: {name}: {failure.reason}")
    return len(failures)
