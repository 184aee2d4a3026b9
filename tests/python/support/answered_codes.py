"""Which codes the operations of KMS were answered with, held against the exceptions that the public model lists for them.

The server counts its answers itself (`meridian_requests_total`), so that nothing that any test was told is missed.
"""

import re
import urllib.request

from service_model import OPERATIONS

COUNTER = re.compile(r'^meridian_requests_total\{region="[^"]*",operation="(\w+)",code="(\w+)"\} [1-9]', re.MULTILINE)
# AWS KMS API Reference, "Common Error Types", and what is refused before an operation looks at anything else.
COMMON = {
    "AccessDeniedException", "IncompleteSignatureException", "InvalidSignatureException", "MissingAuthenticationTokenException",
    "NotAuthorizedException", "RequestEntityTooLargeException", "SerializationException", "ThrottlingException",
    "UnrecognizedClientException", "ValidationException",
}


def surprising_codes(endpoint):
    """Every `(operation, code)` since the start that no client expects."""
    with urllib.request.urlopen(f"{endpoint}/metrics", timeout=30) as answer:
        answered = set(COUNTER.findall(answer.read().decode()))
    modelled = {(name, error["shape"]) for name, operation in OPERATIONS.items() for error in operation["errors"]}
    return sorted(
        (operation, code)
        for operation, code in answered - modelled
        if operation in OPERATIONS and code not in COMMON | {"OK"}
    )
