"""Automatic failover under faults, with a check of the history of clients in all Regions.

MERIDIAN_FAILOVER_MINUTES and MERIDIAN_FAILOVER_SEED set duration and seed of the random faults.
"""

import contextlib
import itertools
import os
import random
import signal
import time
import uuid

import pytest

from disk_snapshots import DATA_LOSS, roll_back, take_snapshot
from named_remedies import follow_the_status
from own_deployment import eventually, meridian, run
from own_regions import EU, US, WEST
from planned_regions import AFTER_SECONDS, enable, failover, planned
from processes import wait_until
from role_history import IDENTITIES, Attempt, Workload, checked, moves, possible_values

OWNER, STANDBY, WITNESS = US, EU, WEST
DIRECTIONS = list(itertools.permutations((OWNER, STANDBY, WITNESS), 2))
CUTS = [cuts for count in range(7) for cuts in itertools.combinations(DIRECTIONS, count)]
PARTS = 4
# A cut that must cause no takeover, and one that must cause one.
SAMPLE = [((OWNER, STANDBY),), ((OWNER, STANDBY), (WITNESS, OWNER))]
LONGER_THAN_A_TAKEOVER = AFTER_SECONDS + 4


def acknowledged(region, start, end, value=None):
    return Attempt(region, IDENTITIES, value, start, end, is_acknowledged=True)


def test_the_checker_finds_two_owners_and_lost_settings():
    first, late = acknowledged(US, 0, 1, 90), acknowledged(US, 4, 5, 92)
    other = acknowledged(EU, 2, 3, 91)
    assert moves([first, other]) == 1
    assert moves([first, other, acknowledged(US, 2.5, 5)]) == 1
    assert moves([first, other, late]) == 2
    assert possible_values([first, other, late]) == {92}


def fail_back(cluster, *protected):
    cluster.regions[0].command("failover", "fail-back", f"--to={OWNER}")
    cluster.await_rest(*protected)


def survivor(cuts):
    """The Region that accepts changes during these cuts."""

    def talk(one, other):
        return (one, other) not in cuts and (other, one) not in cuts

    if talk(OWNER, STANDBY) or talk(OWNER, WITNESS):
        return OWNER
    return STANDBY if talk(STANDBY, WITNESS) else None


@pytest.mark.slow
@pytest.mark.parametrize(
    "combinations",
    [SAMPLE, *(pytest.param(CUTS[part::PARTS], marks=pytest.mark.long) for part in range(PARTS))],
)
def test_one_way_cuts(tmp_path, combinations):
    with planned(tmp_path, plans=False) as cluster:
        owner = cluster.regions[0]
        enable(owner, STANDBY, WITNESS)
        workload = Workload(cluster.regions)
        for cuts in combinations:
            print(cuts, flush=True)
            before = cluster.takeovers()
            with checked(cluster, workload, protected=[owner]):
                for direction in cuts:
                    cluster.faults.add("partition", between=direction, oneWay=True, duration="5m")
                let_the_time_of_a_takeover_pass()
                if survivor(cuts):
                    workload.await_changes(survivor(cuts))
                else:
                    assert workload.acknowledgers(IDENTITIES, time.monotonic() - 5) == set()
            # If nobody could continue, the first one to reach the witness again does.
            expected = {OWNER: {0}, STANDBY: {1}, None: {0, 1}}[survivor(cuts)]
            assert cluster.takeovers() - before in expected
            fail_back(cluster, owner)


def let_the_time_of_a_takeover_pass():
    end = time.monotonic() + LONGER_THAN_A_TAKEOVER
    wait_until(lambda: time.monotonic() > end, "the time of a takeover")


def has_ended(cluster, fault_id):
    return all(fault["id"] != fault_id for fault in cluster.faults.active())


@contextlib.contextmanager
def killed(region):
    region.kill(*region.nodes)
    yield
    for node in region.nodes:
        region.spawn(node)


@contextlib.contextmanager
def frozen(region, *nodes):
    processes = [region.processes[node] for node in nodes or region.nodes]
    for process in processes:
        process.send_signal(signal.SIGSTOP)
    yield
    for process in processes:
        process.send_signal(signal.SIGCONT)


@pytest.mark.parametrize("lost", [killed, pytest.param(frozen, marks=pytest.mark.slow)])
@pytest.mark.real_timers
def test_a_lost_region_is_taken_over_with_a_witness_process(tmp_path, lost):
    with planned(tmp_path, (US, EU)) as cluster:
        us, eu = cluster.regions
        workload = Workload(cluster.regions)
        with checked(cluster, workload), lost(us):
            workload.await_changes(EU)
        assert (cluster.takeovers(), us.primary(workload.common)) == (1, EU)
        fail_back(cluster)
        assert (eu.primary(workload.common), eu.status()["identityHome"]) == (US, US)

        def recorded(folder):
            return "".join(file.read_text() for file in folder.glob("audit/*.jsonl"))

        assert '"eventName":"BeginTakeover"' in recorded(eu.file("data"))
        assert '"eventName":"DecideFailover"' in recorded(cluster.witness.folder / "data")


@pytest.mark.slow
def test_elections_restarts_and_a_lost_witness_cause_no_takeover(tmp_path):
    with planned(tmp_path, (US, EU), nodes=3) as cluster:
        workload = Workload(cluster.regions)
        with checked(cluster, workload):
            for region in cluster.regions:
                for node in region.nodes:
                    region.kill(node)
                    region.start(node)
                    workload.await_changes(US)
                leader = wait_until(lambda it=region: it.status()["leader"], "a leader")
                with frozen(region, leader):
                    let_the_time_of_a_takeover_pass()
            cluster.await_protection()
            cluster.witness.kill()
            obstacle = wait_until(lambda: failover(cluster.regions[0])["obstacle"], "an obstacle")
            assert "witness" in obstacle
            workload.await_changes(US)
            cluster.witness.start()
        assert cluster.takeovers() == 0


@pytest.mark.slow
@pytest.mark.real_timers
def test_flapping_links_move_no_role_twice(tmp_path):
    with planned(tmp_path) as cluster:
        workload = Workload(cluster.regions)
        with checked(cluster, workload):
            for seconds in (1, 4, 5, 6, 2, 7, 5, 7):
                cluster.faults.add("partition", between=[US], duration=f"{seconds}s")
                cluster.await_end_of_faults()
                workload.await_changes()
        assert cluster.takeovers() <= 1


def random_fault(cluster, chance):
    """Begins a fault that ends by itself."""
    one, other = chance.sample([region.region for region in cluster.regions], 2)
    kind, settings = chance.choice(
        [
            ("partition", {"between": [one]}),
            ("partition", {"between": [one, other], "oneWay": chance.random() < 0.5}),
            ("delay", {"between": [one], "time": f"{chance.choice([50, 400, 1500])}ms"}),
            ("freeze", {"target": one}),
            ("stop", {"target": one}),
        ]
    )
    duration = f"{chance.randint(500, 12_000)}ms"
    print(kind, settings, duration, flush=True)
    return cluster.faults.add(kind, duration=duration, **settings)


def random_round(cluster, workload, chance):
    for _ in range(chance.randint(1, 3)):
        faults = [random_fault(cluster, chance) for _ in range(chance.randint(1, 2))]
        with contextlib.ExitStack() as lost:
            if chance.random() < 0.5:
                kind, region = chance.choice([killed, frozen]), chance.choice(cluster.regions)
                print(kind.__name__, region.region, flush=True)
                lost.enter_context(kind(region))
            wait_until(lambda first=faults[0]: has_ended(cluster, first), "the end of a fault")
        if chance.random() < 0.3:
            to = chance.choice(cluster.regions)
            command = chance.choice(["fail-back", "move-identities"])
            print(command, to.region, flush=True)
            # It may be refused, or move only some roles.
            run("region", command, f"--to={to.region}", to.socket())
            workload.planned_moves += 1
    cluster.await_end_of_faults()


def recover(region, _other, _workload):
    region.kill(1)
    meridian("node", "recover", region.config(), "--yes")
    region.start(1)


def restore(region, other, workload, *, promotes=False):
    backup = region.backup(f"backup-{time.monotonic_ns()}")
    workload.await_changes()
    was_home = region.status()["identityHome"] == region.region
    region.kill(1)
    if promotes:
        selection = [f"--region={other.region}", f"--from={region.region}", "--yes"]
        other.command("region", "promote", *selection, *["--identities"] * was_home)
    region.restore(backup, "--replace-data")
    region.start(1)


def promote_and_restore(region, other, workload):
    restore(region, other, workload, promotes=True)


def roll_back_the_disk(region, other, workload):
    take_snapshot(region)
    region.share_key(other)
    workload.await_changes()
    roll_back(region)
    region.await_output(DATA_LOSS)


def delete_the_audit_file(region, _other, _workload):
    max(region.file("data/audit").glob("*.jsonl")).unlink()
    region.await_output("were deleted, moved or damaged")


MISHAPS = [recover, restore, promote_and_restore, roll_back_the_disk, delete_the_audit_file]


def repair_as_told(cluster, workload, mishap, chance):
    """The other Regions have every acknowledged change, so the named remedies must lose none."""
    region, other = chance.sample(cluster.regions, 2)
    print(mishap.__name__, region.region, "beside", other.region, flush=True)
    with workload:
        mishap(region, other, workload)
        affected_first = sorted(cluster.regions, key=lambda each: each is not region)
        follow_the_status(affected_first, trusted=other)
        workload.await_changes()
    cluster.await_rest()
    workload.check(takeovers=1)


def move_the_identities(cluster, workload, chance):
    """A move that reports success has worked. One cut can make it fail, but causes no takeover."""
    to = chance.choice(cluster.regions)
    for direction in chance.sample(DIRECTIONS, chance.randint(0, 1)):
        cluster.faults.add("partition", between=direction, oneWay=True, duration="5s")
    done = run("region", "move-identities", f"--to={to.region}", to.socket())
    print(done.stdout, done.stderr, flush=True)
    workload.planned_moves += 1
    if done.returncode == 0:
        workload.iam[to.region].create_group(GroupName=f"after-{uuid.uuid4()}")


def lose_a_protected_region(cluster, workload, chance):
    """Loses the identity home during a lasting fault, if its status promises a takeover."""
    by_name = {region.region: region for region in cluster.regions}
    home = by_name[cluster.regions[0].status()["identityHome"]]
    keys = [key for key in (workload.common, *workload.own.values()) if home.primary(key) == home.region]
    standby = by_name[failover(home)["plan"]["terms"]["standby"]]
    cuts = chance.sample(DIRECTIONS, chance.randint(0, 2))
    for direction in cuts:
        cluster.faults.add("partition", between=direction, oneWay=True, duration="5m")
    let_the_time_of_a_takeover_pass()
    claim = failover(home)
    is_promised = claim["isProtected"]
    print("cuts", cuts, "promise of", home.region, is_promised, flush=True)
    if is_promised:
        with killed(home):
            wait_until(lambda: standby.status()["identityHome"] == standby.region, "the identities")
            wait_until(lambda: all(standby.primary(key) == standby.region for key in keys), "the keys")
            if not claim["plan"]["standbyWouldRefuseChanges"]:
                iam = standby.client("iam")
                eventually(lambda: iam.create_group(GroupName=f"after-{uuid.uuid4()}"))


@pytest.mark.slow
def test_a_round_of_random_faults(tmp_path):
    with planned(tmp_path) as cluster:
        workload = Workload(cluster.regions)
        with checked(cluster, workload):
            random_round(cluster, workload, random.Random(1))
        with checked(cluster, workload):
            lose_a_protected_region(cluster, workload, random.Random(2))
        with checked(cluster, workload):
            move_the_identities(cluster, workload, random.Random(3))


@pytest.mark.slow
def test_the_remedies_in_the_status_work(tmp_path):
    with planned(tmp_path) as cluster:
        workload = Workload(cluster.regions)
        for mishap in (roll_back_the_disk, restore, delete_the_audit_file):
            repair_as_told(cluster, workload, mishap, random.Random(1))


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.real_timers
def test_random_faults(tmp_path):
    seed = int(os.environ.get("MERIDIAN_FAILOVER_SEED") or time.time())
    print(f"MERIDIAN_FAILOVER_SEED={seed}")
    chance = random.Random(seed)
    end = time.monotonic() + 60 * float(os.environ.get("MERIDIAN_FAILOVER_MINUTES", "5"))
    with planned(tmp_path) as cluster:
        workload = Workload(cluster.regions)
        while time.monotonic() < end:
            with checked(cluster, workload):
                random_round(cluster, workload, chance)
            print(len(workload.attempts), "requests;", cluster.takeovers(), "takeovers", flush=True)
            if chance.random() < 0.5:
                repair_as_told(cluster, workload, chance.choice(MISHAPS), chance)
            else:
                check_claim = chance.choice([lose_a_protected_region, move_the_identities])
                with checked(cluster, workload):
                    check_claim(cluster, workload, chance)
