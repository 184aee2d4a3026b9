"""Restores and resets by an operator who uses the wrong node, the wrong file, or is interrupted."""

import http.server
import json
import os
import posixpath
import shutil
import subprocess
import threading
import typing
import urllib.parse

import pytest

import aws_clients
from local_cluster import await_later_second, free_ports
from own_deployment import REGION, OwnDeployment, deployed, meridian, run
from processes import wait_until

XMLNS = 'xmlns="http://s3.amazonaws.com/doc/2006-03-01/"'


def client(own, service, credentials=None):
    return aws_clients.client(
        own.url(), key=credentials or own.access_key, service=service, attempts=5
    )


def approve(own, action, *options):
    meridian("approval", "sign", action, f"--operator={own.files}/admin", *options)


def test_a_restore_names_the_period_that_it_lacks_until_that_is_acknowledged(tmp_path):
    with deployed(tmp_path) as own:
        kms, iam = own.kms(), client(own, "iam")
        disabled, kept = (own.message()["KeyId"] for _ in range(2))
        iam.create_user(UserName="app")
        gone = iam.create_access_key(UserName="app")["AccessKey"]["AccessKeyId"]
        kms.schedule_key_deletion(KeyId=kept, PendingWindowInDays=7)
        backup = own.backup("backup")

        kms.disable_key(KeyId=disabled)
        kms.cancel_key_deletion(KeyId=kept)
        iam.delete_access_key(UserName="app", AccessKeyId=gone)
        own.command("region", "renew-session-keys")
        own.kill(1)

        planned = json.loads(own.restore(backup, "--replace-data", "--dry-run", "--json"))
        assert "may be missing" in planned["lostChanges"][0] and "ticket" not in planned
        assert not list(own.file("data").glob("reset-*"))
        restore = ["node", "restore", backup, own.config(), own.recovery_key, "--replace-data"]
        period = json.loads(run(*restore, "--yes", "--json").stdout)["lostChanges"][0]
        own.start(1)
        metadata = kms.describe_key(KeyId=kept)["KeyMetadata"]
        assert (metadata["DeletionDate"] - metadata["CreationDate"]).days == 30
        assert [risk for risk in own.status()["risks"] if risk.startswith(period)]
        assert period in own.command("region", "lost-changes")

        search = run(*period.split("`")[1].split()[1:], "--json", own.socket())
        found = {entry["record"]["eventName"] for entry in json.loads(search.stdout)["records"]}
        assert {"DisableKey", "CancelKeyDeletion", "DeleteAccessKey", "RenewSessionKeys"} <= found
        assert not {"Encrypt", "DescribeKey"} & found

        own.command("region", "acknowledge", "--yes")
        assert "may be missing" not in own.command("status")


def test_the_configuration_lets_an_administrator_in_whose_new_access_key_is_lost(tmp_path):
    with deployed(tmp_path) as own:
        message, backup = own.message(), own.backup("backup")
        own.kill(1)
        own.restore(backup, "--replace-data")
        own.access_key = ["AKIAEMERGENCY0000001", "a secret only for this emergency"]
        own.configure(
            f'[[credentials]]\naccess_key_id = "{own.access_key[0]}"\naccount = "000000000000"\n'
            f'secret_access_key = "{own.access_key[1]}"'
        )
        own.start(1)
        key = client(own, "iam").create_access_key(UserName="admin")["AccessKey"]
        own.access_key = [key["AccessKeyId"], key["SecretAccessKey"]]
        own.assert_decrypts(message)


def test_the_backups_of_a_region_that_started_empty_are_not_taken(tmp_path):
    with deployed(tmp_path, start=False) as own:
        own.configure('[backup]\ndirectory = "backups"\ninterval = "1s"')
        folder = own.file("backups")
        folder.mkdir()

        def newest():
            return max(folder.glob("*.backup"), default=None)

        def await_backup(keys):
            def has_keys():
                found = newest() and json.loads(meridian("backup", "inspect", newest(), "--json"))
                return found and found["keys"] == keys

            wait_until(has_keys, f"a backup with {keys} keys")

        own.start(1)
        message = own.message()
        await_backup(1)
        own.lose(1)
        full = newest()
        await_later_second()
        own.spawn(1)
        own.found_anyway()
        await_backup(0)
        own.kill(1)

        drill = ["backup", "drill", own.config(), own.recovery_key]
        meridian("backup", "fetch", tmp_path / "fetched", own.config(), fails=full.name)
        meridian(*drill, fails="started without its data")
        assert "Keys:          0" in meridian(*drill, "--allow-fewer-keys", "--dry-run")
        own.restore(newest(), "--replace-data", fails="--allow-fewer-keys")
        assert f"the newest is {newest().name}" in own.restore(full, "--replace-data")
        own.start(1)
        own.assert_decrypts(message)


def test_backups_pass_through_pipes(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def piped(*arguments, given=b""):
        command = [os.environ["MERIDIAN_BIN"], *map(str, arguments)]
        return subprocess.run(command, input=given, capture_output=True, timeout=300, check=True)

    with deployed(tmp_path) as own:
        message = own.message()
        created = piped("backup", "create", "-", own.socket(), "--json")
        inspected = piped("backup", "inspect", "-", "--json", given=created.stdout)
        assert json.loads(inspected.stdout)["checksum"] == json.loads(created.stderr)["checksum"]
        assert not (tmp_path / "-").exists()
        own.lose(1)
        piped("node", "restore", "-", own.config(), own.recovery_key, "--yes", given=created.stdout)
        own.start(1)
        own.assert_decrypts(message)


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
def test_root_restores_a_node_of_another_user(tmp_path):
    with deployed(tmp_path) as own:
        own.message()
        backup, data = own.backup("backup"), own.file("data")
        own.lose(1)

        def owners():
            return {(it.stat().st_uid, it.stat().st_gid) for it in [data, *data.rglob("*")]}

        data.mkdir()
        os.chown(data, 1234, 1235)
        own.restore(backup, "--dry-run")
        assert owners() == {(1234, 1235)}
        own.restore(backup)
        assert owners() == {(1234, 1235)}
        shutil.rmtree(data)
        os.chown(own.file("root.key"), 1236, 1236)
        own.restore(backup)
        assert owners() == {(1236, 1236)}

        # The user of the node cannot get files of root through links.
        foreign = tmp_path / "foreign"
        foreign.mkdir()
        for name in ("first", "second"):
            (foreign / name).touch()
        (data / "folder").symlink_to(foreign)
        (data / "file").hardlink_to(foreign / "first")
        own.restore(backup, "--replace-data")
        assert {it.stat().st_uid for it in [foreign, *foreign.iterdir()]} == {0}


@pytest.mark.skipif(not shutil.which("strace"), reason="install strace")
def test_killed_commands_leave_no_clear_key_and_can_be_repeated(tmp_path):
    def killed_at_rename(number, *arguments):
        inject = f"inject=/^rename:signal=KILL:when={number}"
        command = ["strace", "-f", "-o", os.devnull, "-e", inject, os.environ["MERIDIAN_BIN"]]
        return subprocess.run([*command, *map(str, arguments)], timeout=300, check=False).returncode

    with deployed(tmp_path) as own:
        assert killed_at_rename(1, "backup", "create", tmp_path / "f", own.socket())
        assert (tmp_path / "f.part").exists()
        own.backup("f")

        slot = ["deployment", "slot", f"--directory={own.files}", f"--region={REGION}"]
        meridian(*slot, "add", "shamir", "--threshold=2", "--shares=2", f"--out={tmp_path}")
        remove = [*slot, "remove", "file", *(f"--share-file={tmp_path}/share-{n}" for n in (1, 2))]
        number = 1
        while killed_at_rename(number, *remove):
            assert not list(own.files.rglob("*.old")) and number < 20
            number += 1
        assert number > 2
        assert not [it for it in own.files.rglob("root.key*") if b'"file"' in it.read_bytes()]


def test_the_status_names_the_reason_why_there_is_no_leader(tmp_path):
    with deployed(tmp_path, 3) as own:
        message = own.message()
        leader = own.status()["leader"]
        survivor, third = sorted({1, 2, 3} - {leader})
        own.assert_decrypts(message, survivor)
        own.lose(third, leader)
        own.spawn(leader)
        own.await_output(f"from node {third}, and node {leader} must first copy the data", survivor)
        own.spawn(third)
        own.await_output(f"all nodes and run `meridian node recover` on node {survivor}", leader)

        own.kill(survivor)
        meridian("node", "reset", own.config(survivor), fails="the last copy")
        meridian("node", "recover", own.config(survivor), "--yes")
        own.kill(leader, third)  # they would join at once
        own.start(survivor)
        own.command("node", "seal", node=survivor)
        own.await_output(f"only node {survivor} could be elected", survivor)
        own.spawn(third)
        own.await_output(f"this node is not in the same Raft group as node {survivor}", third)


def test_the_status_says_how_emptied_nodes_begin_a_new_region(tmp_path):
    with deployed(tmp_path, 3) as own:
        own.kill(2)
        own.lose(1, 3)
        own.renew_files(1, 3)
        own.spawn(2)
        own.await_output("too few nodes can vote", 2)
        own.spawn(1)
        wait_until(lambda: "the Raft group already exists" in own.log(), "node 1 to see data")
        own.lose(2)
        own.renew_files(2)
        own.spawn(2)
        own.spawn(3)
        own.await_output("lowest-numbered node starts; restart that node")
        own.kill(1)
        own.spawn(1)
        own.await_conversion()


class NormalizingBucket(http.server.BaseHTTPRequestHandler):
    """Like SeaweedFS, it stores objects under their normalized path, and lists them by it."""

    protocol_version = "HTTP/1.1"
    objects: typing.ClassVar = {}

    def answer(self, body=""):
        body = body if isinstance(body, bytes) else body.encode()
        self.send_response(200)
        self.send_header("ETag", '"1"')
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def parsed(self):
        path, _, query = self.path.partition("?")
        body = self.rfile.read(int(self.headers["Content-Length"]))
        name = posixpath.normpath(urllib.parse.unquote(path)).removeprefix("/backups/")
        return name, urllib.parse.parse_qs(query, keep_blank_values=True), body

    def do_POST(self):
        name, query, _ = self.parsed()
        kind = "Initiate" if "uploads" in query else "Complete"
        members = f"<Location>l</Location><Bucket>b</Bucket><Key>{name}</Key><ETag>1</ETag>"
        result = f"{kind}MultipartUploadResult"
        self.answer(f"<{result} {XMLNS}>{members}<UploadId>1</UploadId></{result}>")

    def do_PUT(self):
        name, _, body = self.parsed()
        self.objects[name] = body
        self.answer()

    def do_GET(self):
        name, query, _ = self.parsed()
        if "prefix" in query:
            assert not [it for it in self.objects if it.startswith(query["prefix"][0])]
            self.answer(f"<ListBucketResult {XMLNS}></ListBucketResult>")
        else:
            self.answer(self.objects[name])


def test_a_backup_that_its_bucket_does_not_list_does_not_count(tmp_path):
    with (
        http.server.ThreadingHTTPServer(("127.0.0.1", 0), NormalizingBucket) as bucket,
        deployed(tmp_path, start=False) as own,
    ):
        threading.Thread(target=bucket.serve_forever, daemon=True).start()
        own.configure(
            '[backup]\ninterval = "1s"\n[backup.s3]\nregion = "us-east-1"\nbucket = "backups"\n'
            f'endpoint = "http://127.0.0.1:{bucket.server_port}"\n'
            'prefix = "./kms/"\ncredentials_file = "../../admin/credentials"'
        )
        own.start(1)
        own.await_output("cannot be read back: it is missing from the list of backups")
        assert own.status()["recovery"]["lastBackupAtMs"] is None
        bucket.shutdown()


def test_a_new_deployment_can_listen_for_operators(tmp_path):
    address = f"127.0.9.1:{free_ports(1)}"
    own = OwnDeployment(tmp_path, api=f"--admin-listen={address}")
    own.spawn(1)
    try:
        status = ["status", f"--connect={address}", f"--operator={own.files}/admin"]
        wait_until(lambda: run(*status).returncode == 0, "the status")
    finally:
        own.kill(1)
