"""The application fails over while it runs, but needs the first Region to start.

You won't notice until a deployment or a crash restarts it during an outage.
"""

from gallery import IS_FIXED, KEY_ID, REGIONS, Failover, serve

Failover(regions=REGIONS if IS_FIXED else REGIONS[:1]).call("describe_key", KeyId=KEY_ID)

kms = Failover()
serve(Encrypt=lambda: kms.call("encrypt", KeyId=KEY_ID, Plaintext=b"order"))
