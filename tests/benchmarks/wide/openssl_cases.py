"""Times OpenSSL's primitives in this process, through the `cryptography` package."""

import functools
import time
from collections.abc import Callable
from typing import Any

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, mldsa, mlkem, padding, rsa

from key_import import CURVES
from wide import key_specs
from wide.api_cases import MESSAGE
from wide.meter import REPEATED, key_generation_load
from wide.rows import Case, Timing
from wide.servers import Servers

SECONDS = 0.1
#: The package lacks these specs, so the closest one stands in. The case's name shows which.
STAND_INS = {"SM2": "ECC_NIST_P256", "ML_KEM_512": "ML_KEM_768"}
KEY_CLASSES = {
    key_specs.ED25519: ed25519.Ed25519PrivateKey,
    "ML_DSA_44": mldsa.MLDSA44PrivateKey,
    "ML_DSA_65": mldsa.MLDSA65PrivateKey,
    "ML_DSA_87": mldsa.MLDSA87PrivateKey,
    "ML_KEM_768": mlkem.MLKEM768PrivateKey,
    "ML_KEM_1024": mlkem.MLKEM1024PrivateKey,
}
OAEP = padding.OAEP(padding.MGF1(hashes.SHA256()), hashes.SHA256(), None)

Primitive = Callable[[], object]


def new_private_key(spec: str) -> Any:
    if spec in key_specs.RSA:
        return rsa.generate_private_key(65537, int(spec.removeprefix("RSA_")))
    if spec in CURVES:
        return ec.generate_private_key(CURVES[spec]())
    return KEY_CLASSES[spec].generate()


private_key = functools.cache(new_private_key)


def signature_options(spec: str) -> tuple[object, ...]:
    """The choice of padding and hash makes no measurable difference for a short message."""
    if spec in key_specs.RSA:
        return padding.PKCS1v15(), hashes.SHA256()
    return (ec.ECDSA(hashes.SHA256()),) if spec in CURVES else ()


def generate(spec: str) -> Primitive:
    return functools.partial(new_private_key, spec)


def sign(spec: str) -> Primitive:
    return functools.partial(private_key(spec).sign, MESSAGE, *signature_options(spec))


def verify(spec: str) -> Primitive:
    public_key, signature = private_key(spec).public_key(), sign(spec)()
    return functools.partial(public_key.verify, signature, MESSAGE, *signature_options(spec))


def encrypt(spec: str) -> Primitive:
    return functools.partial(private_key(spec).public_key().encrypt, MESSAGE, OAEP)


def decrypt(spec: str) -> Primitive:
    return functools.partial(private_key(spec).decrypt, encrypt(spec)(), OAEP)


def derive(spec: str) -> Primitive:
    return functools.partial(private_key(spec).exchange, ec.ECDH(), private_key(spec).public_key())


def encapsulate(spec: str) -> Primitive:
    return private_key(spec).public_key().encapsulate


def decapsulate(spec: str) -> Primitive:
    _, ciphertext = encapsulate(spec)()
    return functools.partial(private_key(spec).decapsulate, ciphertext)


def mean_cpu_time(primitive: Primitive, count_min: int) -> Timing:
    began, count = time.thread_time(), 0
    while count < count_min or time.thread_time() - began < SECONDS:
        primitive()
        count += 1
    seconds = (time.thread_time() - began) / count
    return Timing(seconds, seconds, seconds)


def case(prepare: Callable[[str], Primitive], spec: str) -> Case:
    spec = STAND_INS.get(spec, spec)

    def measure(_: Servers) -> Timing:
        primitive = prepare(spec)
        if prepare is generate and spec in key_specs.RSA:
            return mean_cpu_time(primitive, 2 * key_generation_load(spec, REPEATED).count_one)
        primitive()  # The first use of a key precomputes values.
        return mean_cpu_time(primitive, 1)

    return Case(f"OpenSSL {prepare.__name__} {spec}", measure)
