"""The application's permission is a grant, which was created only for the primary key.

Grants aren't replicated, and neither are later changes to the key policy.
"""

import uuid

from gallery import IS_FIXED, KEY_ID, REGIONS, Failover, admin, serve

iam = admin("iam")
user = iam.create_user(UserName=f"orders-{uuid.uuid4()}")["User"]
access_key = iam.create_access_key(UserName=user["UserName"])["AccessKey"]
for region in REGIONS if IS_FIXED else REGIONS[:1]:
    admin("kms", region).create_grant(
        KeyId=KEY_ID, GranteePrincipal=user["Arn"], Operations=["Encrypt"]
    )

kms = Failover(
    aws_access_key_id=access_key["AccessKeyId"],
    aws_secret_access_key=access_key["SecretAccessKey"],
)
serve(Encrypt=lambda: kms.call("encrypt", KeyId=KEY_ID, Plaintext=b"order"))
