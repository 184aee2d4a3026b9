"""Decrypts with a stored key ARN, and without it if the Region refuses that."""

from botocore.exceptions import ClientError
from gallery import KEY_ID, Failover, admin, serve

stored = admin("kms").encrypt(KeyId=KEY_ID, Plaintext=b"order")
kms = Failover()


def decrypt() -> None:
    try:
        kms.call("decrypt", KeyId=stored["KeyId"], CiphertextBlob=stored["CiphertextBlob"])
    except ClientError:
        kms.call("decrypt", CiphertextBlob=stored["CiphertextBlob"])


serve(Decrypt=decrypt)
