"""Older data is encrypted under a single-Region key, which no other Region can use.

Such a key can't be converted. The data must be re-encrypted while its Region is still up.
"""

from gallery import IS_FIXED, KEY_ID, Failover, admin, serve

setup = admin("kms")
old_key = setup.create_key()["KeyMetadata"]["KeyId"]
stored = setup.encrypt(KeyId=old_key, Plaintext=b"order")["CiphertextBlob"]
if IS_FIXED:
    stored = setup.re_encrypt(CiphertextBlob=stored, DestinationKeyId=KEY_ID)["CiphertextBlob"]

kms = Failover()
serve(Decrypt=lambda: kms.call("decrypt", CiphertextBlob=stored))
