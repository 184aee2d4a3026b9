"""One of two jobs has a typo in its alias, and has never worked.

Its errors are the same before and during the outage, so they look normal.
"""

import uuid

from gallery import IS_FIXED, KEY_ID, REGIONS, Failover, admin, serve

alias = f"alias/invoices-{uuid.uuid4()}"
for region in REGIONS:
    admin("kms", region).create_alias(AliasName=alias, TargetKeyId=KEY_ID)

name = alias if IS_FIXED else alias.replace("invoices", "invoice")
kms = Failover()
serve(
    Encrypt=lambda: kms.call("encrypt", KeyId=KEY_ID, Plaintext=b"order"),
    GenerateDataKey=lambda: kms.call("generate_data_key", KeyId=name, KeySpec="AES_256"),
)
