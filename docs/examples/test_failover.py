"""Failover tests that use Meridian's pytest fixture. Run them with `pytest test_failover.py`."""

import pytest
from botocore.exceptions import ClientError
from failover_boto3 import FailoverKms
from meridian_kms import Cluster

REGIONS = ["us-east-1", "eu-west-1"]

pytestmark = pytest.mark.meridian(regions=REGIONS)


@pytest.fixture
def key_id(meridian: Cluster) -> str:
    return meridian.replicated_key()


@pytest.mark.parametrize("kind", ["stop", "freeze", "error", "throttle", "reset", "lose-response"])
def test_the_other_region_decrypts(meridian: Cluster, key_id: str, kind: str) -> None:
    kms = FailoverKms(REGIONS)
    blob = kms.call("encrypt", KeyId=key_id, Plaintext=b"hello")["CiphertextBlob"]
    with meridian.faults.during(kind, target="us-east-1") as fault:
        decrypted = kms.call("decrypt", CiphertextBlob=blob)
    assert decrypted["Plaintext"] == b"hello" and ":eu-west-1:" in decrypted["KeyId"]
    assert meridian.faults.hits(fault) > 0


def test_a_disabled_key_is_no_reason_to_fail_over(meridian: Cluster, key_id: str) -> None:
    meridian.kms().disable_key(KeyId=key_id)
    with pytest.raises(ClientError, match="DisabledException"):
        FailoverKms(REGIONS).call("encrypt", KeyId=key_id, Plaintext=b"hello")
