"""Clients in three Regions go on encrypting here and decrypting there while primaries move, keys rotate and Regions die.

Real processes, real sockets. What a client is told is either right or an error that may be tried again; nothing that it was given
is ever lost. Bounded in count, not in time: each phase ends when every client has done its rounds.
"""

import threading
import traceback

import aws_encryption_sdk
import botocore.exceptions
import pytest
from aws_cryptographic_material_providers.mpl import AwsCryptographicMaterialProviders
from aws_cryptographic_material_providers.mpl.config import MaterialProvidersConfig
from aws_cryptographic_material_providers.mpl.models import CreateAwsKmsMrkKeyringInput
from aws_encryption_sdk import CommitmentPolicy

from kms_checks import wait_for_state
from own_regions import linked
from processes import wait_until

HOME, WEST, EUROPE = REGIONS = ("us-east-1", "us-west-2", "eu-west-1")
ROUNDS_PER_PHASE = 4
WAIT_SECONDS = 120
# What a change of a set answers while another one is under way.
BUSY = {"KMSInvalidStateException", "ConflictException"}


@pytest.fixture
def regions(tmp_path):
    with linked(tmp_path, REGIONS, nodes=3) as started:
        yield dict(zip(REGIONS, started, strict=True))


class Answers:
    """What one boto3 client was answered and told, noted below the SDK that uses it."""

    def __init__(self, kms):
        self.failures = []
        kms.meta.events.register("after-call.kms", self._answered)
        kms.meta.events.register("after-call-error.kms", self._unanswered)

    def _answered(self, http_response, parsed, **_):
        if http_response.status_code >= 400:
            self.failures.append((http_response.status_code, parsed["Error"]["Code"]))

    def _unanswered(self, exception, **_):
        self.failures.append((0, type(exception).__name__))

    def take(self):
        """The failures since the last time."""
        taken, self.failures = self.failures, []
        return taken


def may_be_retried(failure):
    """Whether a client's retry is the right answer to this failure: nobody answered, or the service itself failed."""
    status, _ = failure
    return status == 0 or status >= 500


class Client(threading.Thread):
    """Encrypts in its own Region and decrypts in all of them, with the Encryption SDK and with boto3 in turns."""

    def __init__(self, cluster, region, key_arn, board):
        super().__init__(name=f"client in {region}", daemon=True)
        self.region, self.board = region, board
        self.sdk = aws_encryption_sdk.EncryptionSDKClient(commitment_policy=CommitmentPolicy.REQUIRE_ENCRYPT_REQUIRE_DECRYPT)
        providers = AwsCryptographicMaterialProviders(config=MaterialProvidersConfig())
        self.kms = {there: cluster[there].kms() for there in REGIONS}
        self.answers = {there: Answers(kms) for there, kms in self.kms.items()}
        self.arns = {there: key_arn.replace(HOME, there) for there in REGIONS}
        self.keyrings = {
            there: providers.create_aws_kms_mrk_keyring(
                CreateAwsKmsMrkKeyringInput(kms_key_id=self.arns[there], kms_client=self.kms[there])
            )
            for there in REGIONS
        }
        self.rounds = 0
        self.messages = []

    def run(self):
        try:
            while not self.board.is_over.is_set():
                self.one_round()
                self.rounds += 1
        except Exception:  # noqa: BLE001  # whatever it is, it is the result of the test
            self.board.wrong.append(f"{self.name}: {traceback.format_exc()}")

    def one_round(self):
        plaintext = f"{self.region}, round {self.rounds}".encode()
        with_sdk = self.rounds % 2 == 0
        message = self.attempt(self.region, lambda: self.encrypt(plaintext, with_sdk))
        if message is None:
            return
        self.messages.append((plaintext, message, with_sdk))
        for there in REGIONS:
            self.check(there, plaintext, message, with_sdk)

    def check(self, there, plaintext, message, with_sdk):
        """Whether the message opened there; a wrong answer is noted, whatever else it is."""
        opened = self.attempt(there, lambda: self.decrypt(there, message, with_sdk))
        if opened is not None and opened != plaintext:
            self.board.wrong.append(f"{there} opens what was {plaintext} to {opened}")
        return opened == plaintext

    def attempt(self, there, call):
        """What `call` returns; None if it failed in a way that may be tried again."""
        self.answers[there].take()
        try:
            result = call()
        except Exception as error:  # noqa: BLE001  # each SDK wraps what it was told in classes of its own
            failures = self.answers[there].take()
            self.board.failures.extend(failures)
            if not failures or not all(may_be_retried(failure) for failure in failures):
                self.board.wrong.append(f"{self.name}, in {there}: {failures}: {error!r}")
            return None
        self.board.successes += 1
        return result

    def encrypt(self, plaintext, with_sdk):
        if with_sdk:
            return self.sdk.encrypt(source=plaintext, keyring=self.keyrings[self.region])[0]
        return self.kms[self.region].encrypt(KeyId=self.arns[self.region], Plaintext=plaintext)["CiphertextBlob"]

    def decrypt(self, there, message, with_sdk):
        if with_sdk:
            return self.sdk.decrypt(source=message, keyring=self.keyrings[there])[0]
        return self.kms[there].decrypt(KeyId=self.arns[there], CiphertextBlob=message)["Plaintext"]


class Board:
    """What all clients find."""

    def __init__(self):
        self.is_over = threading.Event()
        self.wrong = []
        self.failures = []
        self.successes = 0


class Scene:
    """A set in three Regions, its clients, and what is done to it."""

    def __init__(self, cluster):
        self.board = Board()
        self.control = {region: cluster[region].kms() for region in REGIONS}
        wait_until(lambda: all(self.knows_administrator(region) for region in REGIONS), "the administrator", WAIT_SECONDS)
        key = self.control[HOME].create_key(MultiRegion=True)["KeyMetadata"]
        self.key_id = key["KeyId"]
        for region in (WEST, EUROPE):
            self.change(HOME, lambda kms, region=region: kms.replicate_key(KeyId=self.key_id, ReplicaRegion=region))
            wait_for_state(self.control[region], self.key_id, "Enabled")
        self.clients = [Client(cluster, region, key["Arn"], self.board) for region in REGIONS]

    def knows_administrator(self, region):
        try:
            return self.control[region].list_keys(Limit=1) is not None
        except (botocore.exceptions.ClientError, botocore.exceptions.BotoCoreError):
            return False

    def change(self, region, call):
        """Asks until a change is taken: while another one is under way, or a new leader is found, it is refused for now."""

        def is_done():
            try:
                call(self.control[region])
            except botocore.exceptions.ClientError as caught:
                status, code = caught.response["ResponseMetadata"]["HTTPStatusCode"], caught.response["Error"]["Code"]
                assert status >= 500 or code in BUSY | {"AlreadyExistsException"}, caught.response
                return code == "AlreadyExistsException"
            except botocore.exceptions.BotoCoreError:
                return False
            return True

        wait_until(is_done, f"a change in {region}", WAIT_SECONDS)

    def rotate(self, region):
        self.change(region, lambda kms: kms.rotate_key_on_demand(KeyId=self.key_id))

    def move(self, region, to):
        """Moves the primary, and waits until every Region that runs says so."""
        self.change(region, lambda kms: kms.update_primary_region(KeyId=self.key_id, PrimaryRegion=to))
        self.wait_agreed(lambda metadata: metadata["MultiRegionConfiguration"]["PrimaryKey"]["Region"] == to)

    def wait_agreed(self, holds, regions=REGIONS):
        """Waits until each Region tells of an enabled key for which `holds`."""

        def is_agreed():
            try:
                told = [self.control[region].describe_key(KeyId=self.key_id)["KeyMetadata"] for region in regions]
            except (botocore.exceptions.ClientError, botocore.exceptions.BotoCoreError):
                return False
            return all(metadata["KeyState"] == "Enabled" and holds(metadata) for metadata in told)

        wait_until(is_agreed, "all Regions to agree", WAIT_SECONDS)

    def current(self, region):
        return self.control[region].describe_key(KeyId=self.key_id)["KeyMetadata"]["CurrentKeyMaterialId"]

    def wait_rotated(self, former):
        """Waits until every Region encrypts with one version, another one than `former`."""

        def is_rotated():
            try:
                versions = {self.current(region) for region in REGIONS}
            except (botocore.exceptions.ClientError, botocore.exceptions.BotoCoreError):
                return False
            return len(versions) == 1 and former not in versions

        wait_until(is_rotated, "the new version everywhere", WAIT_SECONDS)

    def let_clients_work(self):
        """Until each client has done its rounds, with whatever is going on."""
        wanted = {client: client.rounds + ROUNDS_PER_PHASE for client in self.clients}

        def are_done():
            assert self.board.wrong == [], "\n".join(self.board.wrong)
            return all(client.rounds >= rounds for client, rounds in wanted.items())

        wait_until(are_done, "the clients' rounds", WAIT_SECONDS)

    def end(self):
        self.board.is_over.set()
        for client in self.clients:
            client.join(WAIT_SECONDS)
            assert not client.is_alive(), f"{client.name} hangs"

    def check_everything(self):
        """Every message opens in every Region, now that all of them are back."""
        for client in self.clients:
            assert len(client.messages) >= ROUNDS_PER_PHASE, f"{client.name} got only {len(client.messages)} ciphertexts"
            for plaintext, message, with_sdk in client.messages:
                for there in REGIONS:
                    self.check_opens(client, there, plaintext, message, with_sdk)

    @staticmethod
    def check_opens(client, there, *message):
        wait_until(lambda: client.check(there, *message), f"{message[0]} to open in {there}", WAIT_SECONDS)


def test_encrypt_here_and_decrypt_there_whatever_happens(regions):
    scene = Scene(regions)
    for client in scene.clients:
        client.start()
    scene.let_clients_work()

    # The primary moves and the key rotates under load.
    first = scene.current(HOME)
    scene.rotate(HOME)
    scene.wait_rotated(first)
    scene.move(HOME, EUROPE)
    scene.let_clients_work()
    second = scene.current(EUROPE)
    scene.rotate(EUROPE)
    scene.move(EUROPE, HOME)
    scene.wait_rotated(second)
    scene.let_clients_work()

    # A node of the primary's Region dies and returns.
    regions[HOME].kill(3)
    scene.let_clients_work()
    regions[HOME].start(3)

    # A Region with a replica dies: a rotation waits for it, and nothing else does.
    third = scene.current(HOME)
    regions[WEST].kill(1, 2, 3)
    scene.rotate(HOME)
    scene.let_clients_work()
    assert scene.current(HOME) == scene.current(EUROPE) == third, "new material encrypts before every Region holds it"
    regions[WEST].start(1, 2, 3)
    scene.wait_rotated(third)
    scene.let_clients_work()

    # The Region of the primary dies: the others go on without one, and it is the primary when it is back.
    fourth = scene.current(WEST)
    scene.move(HOME, WEST)
    regions[WEST].kill(1, 2, 3)
    scene.let_clients_work()
    regions[WEST].start(1, 2, 3)
    scene.rotate(WEST)
    scene.wait_rotated(fourth)
    scene.move(WEST, EUROPE)
    scene.let_clients_work()

    # It dies for good, as far as an operator can tell, and another Region takes the role by force; then it returns, and is a replica.
    fifth = scene.current(HOME)
    regions[EUROPE].kill(1, 2, 3)
    regions[HOME].command("region", "promote", f"--region={HOME}", f"--from={EUROPE}", "--yes")
    scene.rotate(HOME)
    scene.let_clients_work()
    regions[EUROPE].start(1, 2, 3)
    scene.wait_agreed(lambda metadata: metadata["MultiRegionConfiguration"]["PrimaryKey"]["Region"] == HOME)
    scene.wait_rotated(fifth)
    scene.let_clients_work()

    scene.end()
    scene.check_everything()
    print(f"{scene.board.successes} right answers, {len(scene.board.failures)} failures: {sorted(set(scene.board.failures))}")
    assert scene.board.wrong == []
    assert scene.board.failures, "no client noticed that a Region was gone: this tested nothing"
