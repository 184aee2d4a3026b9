"""Decrypts its database password once, and doesn't need KMS again."""

from gallery import KEY_ID, Failover, admin, serve

stored = admin("kms").encrypt(KeyId=KEY_ID, Plaintext=b"password")["CiphertextBlob"]
password = Failover().call("decrypt", CiphertextBlob=stored)["Plaintext"]
serve(query=lambda: password)
