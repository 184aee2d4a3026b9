"""The application stores the key ARN next to the ciphertext, and decrypts with it.

Encrypt returns an ARN, and an ARN names its Region. Only the key ID is the same everywhere.
"""

from gallery import IS_FIXED, KEY_ID, Failover, admin, serve

kms = Failover()
stored = admin("kms").encrypt(KeyId=KEY_ID, Plaintext=b"order")
key = stored["KeyId"].rpartition("/")[2] if IS_FIXED else stored["KeyId"]
serve(
    Encrypt=lambda: kms.call("encrypt", KeyId=KEY_ID, Plaintext=b"order"),
    Decrypt=lambda: kms.call("decrypt", KeyId=key, CiphertextBlob=stored["CiphertextBlob"]),
)
