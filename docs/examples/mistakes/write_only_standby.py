"""In the standby, the application may create data keys, but may not decrypt them.

It only writes during the outage, so no request is refused.
"""

import uuid

from gallery import IS_FIXED, KEY_ID, REGIONS, Failover, admin, serve

iam = admin("iam")
user = iam.create_user(UserName=f"orders-{uuid.uuid4()}")["User"]
access_key = iam.create_access_key(UserName=user["UserName"])["AccessKey"]
for region in REGIONS:
    may_read = IS_FIXED or region == REGIONS[0]
    operations = ["GenerateDataKey", "Decrypt"] if may_read else ["GenerateDataKey"]
    admin("kms", region).create_grant(
        KeyId=KEY_ID, GranteePrincipal=user["Arn"], Operations=operations
    )

kms = Failover(
    aws_access_key_id=access_key["AccessKeyId"],
    aws_secret_access_key=access_key["SecretAccessKey"],
)
serve(GenerateDataKey=lambda: kms.call("generate_data_key", KeyId=KEY_ID, KeySpec="AES_256"))
