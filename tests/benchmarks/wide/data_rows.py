"""Rows for operator commands, console pages and lists, on the small and the large data set."""

import functools
from collections.abc import Callable, Iterator

from console_requests import Visitor
from own_deployment import Json, run
from wide import vault_cases
from wide.api_cases import ENCRYPT, MESSAGE, Parameters, adding, api_case, no_parameters, shared_key
from wide.data_sets import ALIAS, SMALL, large_region, small_region
from wide.meter import REPEATED, Load, wall_timing
from wide.rows import INTERACTIVE, LARGE, LIST, READ, VAULT, WHOLE_DATA, Case, Goal, Row, Timing
from wide.servers import Meridian, Servers, Starter, new_name
from wrk_load import Request

COMMAND_SECONDS = 0.15
PAGE_LOAD = Load(10, 16, clients=8, seconds=0.15)

#: The arguments of each command, by row name. `placeholders` defines the values in braces.
COMMANDS = {
    "status": "{socket}",
    "health": "--url={url}/readyz",
    "member list": "{socket}",
    "account list": "{socket}",
    "quota list": "--account={account} {socket}",
    "quota set": "CreateCustomKeyStore 20 --account={account} {socket}",
    "region lost-changes": "{socket}",
    "node reload": "{socket}",
    "config check": "{config}",
    "policy check": "{socket}",
    "policy simulate": "--principal={principal} --action=kms:Decrypt --key-id={key} {socket}",
    "audit search": "{socket}",
    "audit search --summary": "{socket}",
    "audit search --error": "{socket}",
    "audit search --changes": "{socket}",
    "audit search --key": "{key} {socket}",
    "audit search --summary --key": "{key} {socket}",
    "audit verify": "--audit-trail={audit_trail}",
    "backup create": "{new_file} {socket}",
    "backup inspect": "{backup}",
    "backup verify": "{backup} {recovery_key} --root-key={root_key}",
    "backup drill": "{backup} {recovery_key} {config}",
}
WHOLE_DATA_ROWS = {
    f"meridian {command}"
    for command in ("audit verify", "backup create", "backup verify", "backup drill")
}
KEY_TABS = ("policy", "grants", "aliases", "tags", "material", "regions", "activity", "delete")
#: Paths below /console.
PAGES = [
    "/",
    "/regions",
    "/replication",
    "/recovery",
    "/search?q=card",
    "/keys",
    "/keys?q=card",
    "/keys?q=nothing",
    "/keys?state=Enabled&sort=-created",
    "/keys/new",
    "/keys/{key}",
    *(f"/keys/{{key}}/{tab}" for tab in KEY_TABS),
    "/aliases",
    "/key-stores",
    "/access?permission=Decrypt&key={key}",
    "/identities",
    "/identities/users/{user}",
    "/audit",
    "/metrics",
    "/alarms",
    "/events",
    "/events/topics",
    "/quotas",
]


def placeholders(meridian: Meridian) -> dict[str, object]:
    region, leader = meridian.region, meridian.leader
    return {
        "account": meridian.caller.account,
        "audit_trail": region.file("data/audit", leader),
        "backup": region.folder / "shared.backup",
        "config": region.config(leader),
        "key": meridian.key(),
        "new_file": region.folder / new_name(),
        "principal": meridian.principal,
        "recovery_key": region.recovery_key,
        "root_key": region.file("root.key", leader),
        "socket": region.socket(leader),
        "url": meridian.url,
        "user": meridian.principal.rpartition("/")[2],
    }


def run_command(meridian: Meridian, template: str) -> None:
    values = placeholders(meridian)
    done = run(*(word.format_map(values) for word in template.split()))
    if done.returncode != 0:
        raise RuntimeError(f"exit code {done.returncode}: {done.stderr or done.stdout}")


@functools.cache
def create_shared_backup(meridian: Meridian) -> None:
    run_command(meridian, "backup create {backup} {socket}")


def command_case(command: str, name: str, start: Starter[Meridian]) -> Case:
    template = f"{command} {COMMANDS[command]}"

    def measure(servers: Servers) -> Timing:
        meridian = servers.meridian(start)
        if "{backup}" in template:
            create_shared_backup(meridian)
        return wall_timing(lambda: run_command(meridian, template), COMMAND_SECONDS)

    return Case(name, measure)


@functools.cache
def session_cookies(meridian: Meridian) -> str:
    visitor = Visitor(meridian.url)
    visitor.sign_in(meridian.region.access_key)
    assert visitor.is_signed_in(), "can't sign in to the console"
    return "; ".join(f"{name}={value}" for name, value in visitor.cookies.items())


def page_case(path: str, name: str, start: Starter[Meridian]) -> Case:
    def measure(servers: Servers) -> Timing:
        meridian = servers.meridian(start)
        url = f"{meridian.url}/console{path.format_map(placeholders(meridian))}"
        request = Request(url, headers={"Cookie": session_cookies(meridian)})
        return meridian.meter.measure(lambda _: [request], PAGE_LOAD)

    return Case(name, measure)


def request_case(parameters: Parameters, name: str, start: Starter[Meridian]) -> Case:
    return api_case(name, parameters, REPEATED, start)


def on_both_data_sets(
    name: str, build: Callable[[str, Starter[Meridian]], Case], goal: Goal, yardstick: Case
) -> Iterator[Row]:
    small = build(name, small_region)
    yield Row(small, goal, yardstick)
    large_goal = WHOLE_DATA if name in WHOLE_DATA_ROWS else LARGE
    yield Row(build(f"{name} (large data)", large_region), large_goal, small)


def retirable_grants(meridian: Meridian) -> Json:
    return {"RetiringPrincipal": meridian.principal}


def request_rows() -> Iterator[Row]:
    requests: list[tuple[str, Parameters, Goal, Case]] = [
        ("ListKeys", no_parameters, VAULT, vault_cases.list_keys(SMALL.keys)),
        ("ListAliases", no_parameters, LIST, ENCRYPT),
        ("ListAliases by key", shared_key, READ, ENCRYPT),
        ("ListGrants", shared_key, LIST, ENCRYPT),
        ("ListRetirableGrants", retirable_grants, LIST, ENCRYPT),
        ("iam:ListUsers", no_parameters, LIST, ENCRYPT),
        ("Encrypt by alias", adding(no_parameters, KeyId=ALIAS, Plaintext=MESSAGE), READ, ENCRYPT),
    ]
    for name, parameters, goal, yardstick in requests:
        build = functools.partial(request_case, parameters)
        yield from on_both_data_sets(name, build, goal, yardstick)


def rows() -> Iterator[Row]:
    """The requests come last, because they add many records to the small audit trail."""
    for command in COMMANDS:
        build = functools.partial(command_case, command)
        yield from on_both_data_sets(f"meridian {command}", build, INTERACTIVE, ENCRYPT)
    for path in PAGES:
        build = functools.partial(page_case, path)
        yield from on_both_data_sets(f"console {path}", build, INTERACTIVE, ENCRYPT)
    yield from request_rows()
