"""An Encryption SDK multi-keyring has a keyring for each Region, and needs all of them to encrypt.

Any one Region is enough to decrypt, which makes it look like a failover. Needs
`pip install 'aws-encryption-sdk[MPL]'`.
"""

from typing import Any

import aws_encryption_sdk
from aws_cryptographic_material_providers.mpl import AwsCryptographicMaterialProviders, models
from aws_cryptographic_material_providers.mpl.config import MaterialProvidersConfig
from gallery import IS_FIXED, KEY_ID, Failover, serve

providers = AwsCryptographicMaterialProviders(MaterialProvidersConfig())
sdk = aws_encryption_sdk.EncryptionSDKClient()


def keyring_of(client: Any) -> Any:
    arn = f"arn:aws:kms:{client.meta.region_name}:000000000000:key/{KEY_ID}"
    settings = models.CreateAwsKmsMrkKeyringInput(kms_key_id=arn, kms_client=client)
    return providers.create_aws_kms_mrk_keyring(settings)


keyrings = [keyring_of(client) for client in Failover().clients]
everywhere = providers.create_multi_keyring(
    models.CreateMultiKeyringInput(generator=keyrings[-1], child_keyrings=keyrings[:-1])
)


def encrypt_in_any_region() -> None:
    try:
        sdk.encrypt(source=b"order", keyring=keyrings[0])
    except Exception:  # noqa: BLE001 - failover_encryption_sdk.py shows how to be more precise
        keyrings.append(keyrings.pop(0))
        sdk.encrypt(source=b"order", keyring=keyrings[0])


def encrypt_in_all_regions() -> None:
    sdk.encrypt(source=b"order", keyring=everywhere)


serve(Encrypt=encrypt_in_any_region if IS_FIXED else encrypt_in_all_regions)
