"""Stores a cluster that has been through a failover; golden/README.md describes it.

Usage: MERIDIAN_BIN=path/to/meridian python released_failover.py VERSION
"""

import pathlib
import shutil
import sys
import tempfile

from own_deployment import Json, eventually
from own_regions import EU, US, WEST
from paths import GOLDEN
from planned_regions import Planned, enable, planned
from processes import wait_until
from released_data import encoded
from released_regions import pack

PERIOD_DAYS = 100


def fail_over(cluster: Planned, folder: pathlib.Path) -> Json:
    """Causes a takeover, a restore and a pending rotation."""
    us, eu, west = cluster.regions
    key_id = us.share_key(eu, west)
    us.client("iam").create_user(UserName="ann")
    access = us.client("iam").create_access_key(UserName="ann")["AccessKey"]
    messages = [us.encrypt(key_id)]
    enable(us, EU, WEST)
    cluster.await_rest(us)
    shutil.copy(us.backup("backup"), folder)

    us.lose(1)
    wait_until(lambda: eu.primary(key_id) == EU, "the takeover", 60)
    eu.kms().enable_key_rotation(KeyId=key_id, RotationPeriodInDays=PERIOD_DAYS)
    iam = eu.client("iam")
    iam.update_access_key(UserName="ann", AccessKeyId=access["AccessKeyId"], Status="Inactive")
    iam.create_user(UserName="bob")

    us.restore(folder / "backup")
    us.start(1)
    eu.command("region", "admit", "--yes")
    messages.append(eu.rotate(key_id))
    enable(eu, US, WEST)
    cluster.await_rest(eu)

    west.kill(1)
    eventually(lambda: eu.kms().rotate_key_on_demand(KeyId=key_id))
    assert len(eu.kms().list_key_rotations(KeyId=key_id)["Rotations"]) == 1
    return {
        "keyId": key_id,
        "ciphertexts": [encoded(message["CiphertextBlob"]) for message in messages],
        "inactiveAccessKey": [access["AccessKeyId"], access["SecretAccessKey"]],
    }


def store(scratch: pathlib.Path, folder: pathlib.Path) -> None:
    folder.mkdir()
    with planned(scratch, plans=False) as cluster:
        known = fail_over(cluster, folder)
    pack(cluster.regions, known, folder)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory:
        store(pathlib.Path(directory), GOLDEN / f"{sys.argv[1]}-failover")
