"""The application uses an alias that was created only for the primary key.

ReplicateKey doesn't copy aliases.
"""

import uuid

from gallery import IS_FIXED, KEY_ID, REGIONS, Failover, admin, serve

alias = f"alias/orders-{uuid.uuid4()}"
for region in REGIONS if IS_FIXED else REGIONS[:1]:
    admin("kms", region).create_alias(AliasName=alias, TargetKeyId=KEY_ID)

kms = Failover()
serve(GenerateDataKey=lambda: kms.call("generate_data_key", KeyId=alias, KeySpec="AES_256"))
