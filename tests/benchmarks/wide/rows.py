"""What a row of the benchmark consists of, and the goal for each kind of row."""

import dataclasses
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from wide.servers import Servers


class Timing(NamedTuple):
    """Seconds per request. `None` means that the figure doesn't apply."""

    #: The servers' CPU time, with one client and with many.
    cpu_one: float | None
    cpu_many: float | None
    #: The median wall time with one client.
    wall: float


class Goal(NamedTuple):
    """The highest acceptable multiple of the yardstick, for each figure of a `Timing`."""

    cpu_one: float | None
    cpu_many: float | None
    wall: float | None


VAULT = Goal(0.5, 0.5, 0.5)
VAULT_COMMON = Goal(0.5, 0.1, 0.5)
OPENSSL = Goal(1.5, 1.5, None)
READ = Goal(2, 2, None)
#: A list returns up to 100 items.
LIST = Goal(5, 5, None)
#: Three nodes store and apply each change.
WRITE = Goal(10, 10, None)
#: A multi-Region operation takes several changes in each Region.
TWO_REGIONS = Goal(40, 40, None)
#: Pages and commands only have to feel instant.
INTERACTIVE = Goal(None, None, 200)
SAME_WORK = Goal(1.2, 1.2, None)
LARGE = Goal(3, 3, 3)
#: For a command that must read everything. The large data set has at least 200 times as much.
WHOLE_DATA = Goal(None, None, 200)
#: Ten requests at once should take no longer than ten in a row.
TEN_AT_ONCE = Goal(None, None, 10)


@dataclasses.dataclass(frozen=True)
class Failure:
    reason: str


#: Results by case name.
Results = dict[str, Timing | Failure]


@dataclasses.dataclass(frozen=True)
class Case:
    """One thing to measure. Cases with the same name share their result."""

    name: str
    measure: Callable[["Servers"], Timing]


@dataclasses.dataclass(frozen=True)
class Row:
    case: Case
    goal: Goal
    yardstick: Case
    #: Added to a yardstick that runs in-process, for the cost of handling a request.
    overhead: Case | None = None

    def yardsticks(self) -> list[Case]:
        return [self.yardstick, self.overhead] if self.overhead else [self.yardstick]

    def cases(self) -> Iterator[Case]:
        yield self.case
        yield from self.yardsticks()
