"""The KMS key specs, and the algorithms that the benchmark uses with each."""

from signed_calls import model
from wide.servers import Meridian, Starter, china_region, one_region

SYMMETRIC = "SYMMETRIC_DEFAULT"
ED25519 = "ECC_NIST_EDWARDS25519"
ALL: list[str] = model("kms").shape_for("KeySpec").enum
HMAC = [spec for spec in ALL if spec.startswith("HMAC_")]
RSA = [spec for spec in ALL if spec.startswith("RSA_")]
ML_DSA = [spec for spec in ALL if spec.startswith("ML_DSA_")]
ML_KEM = [spec for spec in ALL if spec.startswith("ML_KEM_")]
ASYMMETRIC = [spec for spec in ALL if spec not in (SYMMETRIC, *HMAC)]
KEY_AGREEMENT = ["ECC_NIST_P256", "ECC_NIST_P384", "ECC_NIST_P521", "SM2"]

#: Pairs of key spec and algorithm.
SIGNING = [
    *((spec, "RSASSA_PSS_SHA_256") for spec in RSA),
    *((spec, "RSASSA_PKCS1_V1_5_SHA_256") for spec in RSA),
    ("ECC_NIST_P256", "ECDSA_SHA_256"),
    ("ECC_NIST_P384", "ECDSA_SHA_384"),
    ("ECC_NIST_P521", "ECDSA_SHA_512"),
    ("ECC_SECG_P256K1", "ECDSA_SHA_256"),
    (ED25519, "ED25519_SHA_512"),
    (ED25519, "ED25519_PH_SHA_512"),
    *((spec, "ML_DSA_SHAKE_256") for spec in ML_DSA),
    ("SM2", "SM2DSA"),
]
ENCRYPTION = [*((spec, "RSAES_OAEP_SHA_256") for spec in RSA), ("SM2", "SM2PKE")]


def usage(spec: str) -> str:
    if spec == SYMMETRIC:
        return "ENCRYPT_DECRYPT"
    if spec in HMAC:
        return "GENERATE_VERIFY_MAC"
    return "ENCAPSULATE_DECAPSULATE" if spec in ML_KEM else "SIGN_VERIFY"


def region_for(spec: str) -> Starter[Meridian]:
    return china_region if spec == "SM2" else one_region
