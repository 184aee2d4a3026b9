"""`meridian dev` is started again with other Regions."""

import contextlib
import json
import os
import subprocess
import tempfile

from key_store_support import client
from own_deployment import run
from processes import wait_until


def test_a_new_first_region_keeps_the_identities():
    with tempfile.TemporaryDirectory() as folder:  # short enough for sockets
        for number, regions in enumerate(["eu-west-2", *["us-east-1,eu-west-2"] * 2]):
            with started(folder, regions) as url:
                iam = client(url, service="iam")
                iam.create_user(UserName=f"user{number}")
                assert len(iam.list_users()["Users"]) == number + 1


def test_a_home_that_is_left_out_is_replaced():
    with tempfile.TemporaryDirectory() as folder:
        socket = f"--socket={folder}/admin.sock"
        with started(folder, "us-east-1,eu-west-2") as url:
            client(url, service="iam").create_user(UserName="before")
            move = ["region", "move-identities", "--to=eu-west-2", socket]
            wait_until(lambda: run(*move).returncode == 0, "the move")
        with started(folder, "us-east-1") as url:
            iam = client(url, service="iam")
            iam.create_user(UserName="after")
            assert len(iam.list_users()["Users"]) == 2


@contextlib.contextmanager
def started(folder, regions):
    command = [os.environ["MERIDIAN_BIN"], "dev", "--json", "--stop-with-stdin"]
    command += ["--listen=127.0.0.1:0", "--nodes-per-region=1"]
    command += [f"--data-dir={folder}", f"--regions={regions}"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        yield json.loads(process.stdout.readline())["endpointUrl"]
        process.communicate()
