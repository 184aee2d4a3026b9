"""An external key store at the scripted proxy."""



from key_store_support import (
    Json,
    Region,
    client,
    connect,
)
from scripted_proxy import CREDENTIAL, ScriptedProxy


class Store:
    """A key store in an account and at a path of its own."""

    def __init__(self, region: Region, proxy: ScriptedProxy, account: str) -> None:
        self.kms = client(region.url, account)
        self.tenant = proxy.tenants[account]
        self.path = f"/{account}/kms/xks/v1"

    def create(self, host: str = "a", **changes: object) -> str:
        members = {
            "CustomKeyStoreName": "store",
            "CustomKeyStoreType": "EXTERNAL_KEY_STORE",
            "XksProxyConnectivity": "PUBLIC_ENDPOINT",
            "XksProxyUriEndpoint": f"https://{host}.xks.test",
            "XksProxyUriPath": self.path,
            "XksProxyAuthenticationCredential": CREDENTIAL,
        } | changes
        given = {name: value for name, value in members.items() if value is not None}
        self.id = self.kms.create_custom_key_store(**given)["CustomKeyStoreId"]
        return self.id

    def update(self, **changes: object) -> None:
        self.kms.update_custom_key_store(CustomKeyStoreId=self.id, **changes)

    def create_key(self, name: str = "second", **changes: object) -> Json:
        members = {"Origin": "EXTERNAL_KEY_STORE", "CustomKeyStoreId": self.id, "XksKeyId": name}
        return self.kms.create_key(**members | changes)["KeyMetadata"]

    def open(self, host: str = "a") -> None:
        assert connect(self.kms, self.create(host)) == "CONNECTED"
        self.key = self.create_key("first")["Arn"]
        self.tenant.requests.clear()

    def encrypt(self) -> Json:
        return self.kms.encrypt(KeyId=self.key, Plaintext=b"hello")
