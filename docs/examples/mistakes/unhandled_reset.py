"""The application fails over when a Region answers with an error, but not when it doesn't answer.

In boto3, a reset connection or a timeout is not a ClientError.
"""

from botocore.exceptions import ClientError
from gallery import IS_FIXED, KEY_ID, Failover, is_outage, serve

kms = Failover(
    moves_on=lambda error: is_outage(error) and (IS_FIXED or isinstance(error, ClientError))
)
serve(Encrypt=lambda: kms.call("encrypt", KeyId=KEY_ID, Plaintext=b"order"))
