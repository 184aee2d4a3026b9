"""One of two keys was created with MultiRegion, but never replicated.

The other key keeps working, so Encrypt as a whole seems to have failed over.
"""

from gallery import IS_FIXED, KEY_ID, REGIONS, Failover, admin, serve

setup = admin("kms")
invoices = setup.create_key(MultiRegion=True)["KeyMetadata"]["KeyId"]
for region in REGIONS[1:] if IS_FIXED else []:
    setup.replicate_key(KeyId=invoices, ReplicaRegion=region)

kms = Failover()
serve(
    orders=lambda: kms.call("encrypt", KeyId=KEY_ID, Plaintext=b"order"),
    Encrypt=lambda: kms.call("encrypt", KeyId=invoices, Plaintext=b"invoice"),
)
