"""Checks of refusals, key states and pages, for the tests of all services."""

import contextlib

import botocore.config
import botocore.exceptions
import pytest

from processes import wait_until


@contextlib.contextmanager
def refused(code, message=None):
    """The call inside is refused with this code and, where the wording is a contract, exactly this message."""
    with pytest.raises(botocore.exceptions.ClientError) as caught:
        yield caught
    error = caught.value.response["Error"]
    assert error["Code"] == code, error
    if message is not None:
        assert error["Message"] == message


def key_state(kms, key_id):
    """The state of a key."""
    return kms.describe_key(KeyId=key_id)["KeyMetadata"]["KeyState"]


def wait_for_state(kms, key_id, state):
    """Waits until a key is in this state; the key itself may still be on its way into the Region."""

    def arrived():
        try:
            return key_state(kms, key_id) == state
        except kms.exceptions.NotFoundException:
            return False

    wait_until(arrived, f"{key_id} to be {state}")


def pages(operation, member, **request):
    """Every page of a list operation, following the markers."""
    found = []
    while True:
        answer = operation(**request)
        found.append(answer[member])
        if not answer["Truncated"]:
            assert "NextMarker" not in answer
            return found
        request["Marker"] = answer["NextMarker"]
