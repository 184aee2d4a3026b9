"""Uses the AWS Encryption SDK with a multi-Region key, and switches Regions when one fails.

pip install 'aws-encryption-sdk[MPL]'
meridian chaos run aws-outage -- python failover_encryption_sdk.py
"""

import os
import time
from collections.abc import Callable
from typing import Any

import aws_encryption_sdk
import boto3
from aws_cryptographic_material_providers.mpl import AwsCryptographicMaterialProviders
from aws_cryptographic_material_providers.mpl.config import MaterialProvidersConfig
from aws_cryptographic_material_providers.mpl.models import CreateAwsKmsMrkKeyringInput
from botocore.exceptions import ClientError
from failover_boto3 import IMPATIENT, PATIENCE_SECONDS, is_outage


class FailoverKeyrings:
    """Keeps a keyring per Region, because a multi-keyring can't encrypt if any Region is down."""

    def __init__(self, regions: list[str], account: str, key_id: str) -> None:
        providers = AwsCryptographicMaterialProviders(MaterialProvidersConfig())
        self.keyrings: list[Any] = []
        self.has_outage = False
        for region in regions:
            client = boto3.client("kms", region, config=IMPATIENT)
            # The Encryption SDK's errors don't distinguish outages from refusals, so ask boto3.
            client.meta.events.register("after-call", self.note_response)
            client.meta.events.register("after-call-error", self.note_error)
            arn = f"arn:aws:kms:{region}:{account}:key/{key_id}"
            settings = CreateAwsKmsMrkKeyringInput(kms_key_id=arn, kms_client=client)
            self.keyrings.append(providers.create_aws_kms_mrk_keyring(settings))

    def note_response(self, parsed: dict[str, Any], **_: Any) -> None:
        self.has_outage = "Error" in parsed and is_outage(ClientError(parsed, "KMS"))

    def note_error(self, exception: Exception, **_: Any) -> None:
        self.has_outage = is_outage(exception)

    def call(self, operation: Callable[..., tuple[bytes, Any]], source: bytes) -> bytes:
        """Runs an `EncryptionSDKClient`'s `encrypt` or `decrypt` method in a working Region."""
        deadline = time.monotonic() + PATIENCE_SECONDS
        while True:
            self.has_outage = False
            try:
                return operation(source=source, keyring=self.keyrings[0])[0]
            except Exception as error:
                if not self.has_outage or time.monotonic() > deadline:
                    raise
                print(f"trying the next Region: {error}", flush=True)
                self.keyrings = [*self.keyrings[1:], self.keyrings[0]]
                time.sleep(0.05)


def main() -> None:
    regions = os.environ["MERIDIAN_REGIONS"].split(",")
    keyrings = FailoverKeyrings(regions, "000000000000", os.environ["MERIDIAN_KEY_ID"])
    sdk = aws_encryption_sdk.EncryptionSDKClient()
    while True:
        message = keyrings.call(sdk.encrypt, b"hello")
        assert keyrings.call(sdk.decrypt, message) == b"hello"
        time.sleep(-time.monotonic() % 0.1)  # ten jobs a second


if __name__ == "__main__":
    main()
