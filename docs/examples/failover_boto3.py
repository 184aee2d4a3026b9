"""Encrypts and decrypts with a multi-Region key, and switches Regions when one fails.

meridian chaos run aws-outage -- python failover_boto3.py
"""

import os
import time
from typing import Any

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError, ConnectionError, HTTPClientError

# With boto3's default timeouts and retries, a call to an unresponsive Region takes minutes.
IMPATIENT = Config(
    connect_timeout=1, read_timeout=1, retries={"mode": "standard", "total_max_attempts": 1}
)
PATIENCE_SECONDS = 10
THROTTLING_CODES = ("ThrottlingException", "Throttling")  # KMS uses the first, and STS the second


def is_outage(error: BaseException | None) -> bool:
    """Returns whether to try another Region.

    A refusal is not an outage. If someone disabled the key, switching Regions would bypass that.
    """
    if isinstance(error, ClientError):
        status: int = error.response["ResponseMetadata"]["HTTPStatusCode"]
        return status >= 500 or error.response["Error"]["Code"] in THROTTLING_CODES
    return isinstance(error, ConnectionError | HTTPClientError)


class FailoverKms:
    """A KMS client that stays in one Region until that Region fails."""

    def __init__(self, regions: list[str]) -> None:
        self.clients = [boto3.client("kms", region, config=IMPATIENT) for region in regions]

    def call(self, operation: str, **parameters: Any) -> Any:
        """Use this only for operations that are safe to retry, such as `encrypt` and `decrypt`."""
        deadline = time.monotonic() + PATIENCE_SECONDS
        while True:
            client = self.clients[0]
            try:
                return getattr(client, operation)(**parameters)
            except (ClientError, ConnectionError, HTTPClientError) as error:
                if not is_outage(error) or time.monotonic() > deadline:
                    raise
                print(f"{client.meta.region_name}: {error}", flush=True)
                self.clients = [*self.clients[1:], client]
                time.sleep(0.05)


def main() -> None:
    kms = FailoverKms(os.environ["MERIDIAN_REGIONS"].split(","))
    key_id = os.environ["MERIDIAN_KEY_ID"]  # unlike the ARN, the ID works in every Region
    while True:
        blob = kms.call("encrypt", KeyId=key_id, Plaintext=b"hello")["CiphertextBlob"]
        assert kms.call("decrypt", KeyId=key_id, CiphertextBlob=blob)["Plaintext"] == b"hello"
        time.sleep(-time.monotonic() % 0.1)  # ten jobs a second


if __name__ == "__main__":
    main()
