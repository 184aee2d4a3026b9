"""Verifies signatures with the public key when KMS is down. Needs `pip install cryptography`."""

from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from gallery import AWS_ERRORS, Failover, admin, serve

issuer = admin("kms")
key = issuer.create_key(KeySpec="ECC_NIST_P256", KeyUsage="SIGN_VERIFY")["KeyMetadata"]["KeyId"]
token = {"KeyId": key, "Message": b"token", "SigningAlgorithm": "ECDSA_SHA_256"}
signature = issuer.sign(**token)["Signature"]

kms = Failover().clients[0]
public_key = serialization.load_der_public_key(kms.get_public_key(KeyId=key)["PublicKey"])


def verify() -> None:
    try:
        kms.verify(**token, Signature=signature)
    except AWS_ERRORS:
        assert isinstance(public_key, ec.EllipticCurvePublicKey)
        public_key.verify(signature, b"token", ec.ECDSA(hashes.SHA256()))


serve(Verify=verify)
