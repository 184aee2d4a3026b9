"""The alias exists in every Region, but leads to a different key in the standby.

Nothing fails during the outage. Afterwards, the first Region can't read what was written then.
"""

import uuid

from gallery import IS_FIXED, KEY_ID, REGIONS, Failover, admin, serve

alias = f"alias/orders-{uuid.uuid4()}"
for region in REGIONS:
    setup = admin("kms", region)
    is_right = IS_FIXED or region == REGIONS[0]
    key = KEY_ID if is_right else setup.create_key()["KeyMetadata"]["KeyId"]
    setup.create_alias(AliasName=alias, TargetKeyId=key)

kms = Failover()
serve(GenerateDataKey=lambda: kms.call("generate_data_key", KeyId=alias, KeySpec="AES_256"))
