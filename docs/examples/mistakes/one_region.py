"""The key has replicas, but the application knows only one Region.

Replicating a key doesn't redirect anything: the SDKs keep calling the Region that you gave them.
"""

from gallery import IS_FIXED, KEY_ID, REGIONS, Failover, serve

kms = Failover(regions=REGIONS if IS_FIXED else REGIONS[:1])
serve(Encrypt=lambda: kms.call("encrypt", KeyId=KEY_ID, Plaintext=b"order"))
