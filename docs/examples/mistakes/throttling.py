"""The application fails over after server errors, but not when a Region throttles it.

KMS sends ThrottlingException with HTTP status 400, so it looks like the client's own fault.
"""

from botocore.exceptions import ClientError
from gallery import IS_FIXED, KEY_ID, Failover, is_outage, serve


def is_server_error(error: Exception) -> bool:
    if not isinstance(error, ClientError):
        return True
    return bool(error.response["ResponseMetadata"]["HTTPStatusCode"] >= 500)


kms = Failover(moves_on=is_outage if IS_FIXED else is_server_error)
serve(Encrypt=lambda: kms.call("encrypt", KeyId=KEY_ID, Plaintext=b"order"))
