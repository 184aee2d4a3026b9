"""Imported material in multi-Region keys."""

import os

from key_import import (
    FOR_EVER,
    external,
    import_material,
    in_days,
    listed_versions,
    metadata,
    parameters,
    wrap,
)
from kms_checks import key_state, refused, wait_for_state
from processes import wait_until


def test_a_replica_waits_for_the_material_of_its_primary(kms, client_for, account):
    there = client_for(account, "eu-west-1")
    primary = external(kms, MultiRegion=True)
    with refused("KMSInvalidStateException", f"{primary['Arn']} is pending import."):
        kms.replicate_key(KeyId=primary["KeyId"], ReplicaRegion="eu-west-1")
    material = os.urandom(32)
    material_id = import_material(kms, primary["KeyId"], material, ValidTo=in_days(30))["KeyMaterialId"]
    kms.replicate_key(KeyId=primary["KeyId"], ReplicaRegion="eu-west-1")
    wait_for_state(there, primary["KeyId"], "PendingImport")
    replica = metadata(there, primary["KeyId"])
    assert (replica["Origin"], replica["Enabled"]) == ("EXTERNAL", False)
    assert not {"ExpirationModel", "ValidTo"} & set(replica)

    given = parameters(kms, primary["KeyId"])
    encrypted = wrap("RSAES_OAEP_SHA_256", given["PublicKey"], material)
    with refused("InvalidImportTokenException"):  # each Region has its own wrapping keys
        there.import_key_material(
            KeyId=primary["KeyId"], ImportToken=given["ImportToken"], EncryptedKeyMaterial=encrypted, **FOR_EVER
        )
    with refused("IncorrectKeyMaterialException"):
        import_material(there, primary["KeyId"], os.urandom(32))
    assert import_material(there, primary["KeyId"], material)["KeyMaterialId"] == material_id
    replica = metadata(there, primary["KeyId"])
    assert (replica["KeyState"], replica["ExpirationModel"]) == ("Enabled", "KEY_MATERIAL_DOES_NOT_EXPIRE")
    blob = kms.encrypt(KeyId=primary["KeyId"], Plaintext=b"both")["CiphertextBlob"]
    assert there.decrypt(CiphertextBlob=blob)["Plaintext"] == b"both"

    # Each key has its material for itself.
    kms.delete_imported_key_material(KeyId=primary["KeyId"])
    assert there.decrypt(CiphertextBlob=blob)["Plaintext"] == b"both"
    there.delete_imported_key_material(KeyId=primary["KeyId"])
    import_material(there, primary["KeyId"], material)
    assert (key_state(kms, primary["KeyId"]), key_state(there, primary["KeyId"])) == ("PendingImport", "Enabled")
    with refused("IncorrectKeyMaterialException"):
        import_material(kms, primary["KeyId"], os.urandom(32))


def test_a_set_is_rotated_to_material_that_was_imported_everywhere(kms, client_for, account):
    there = client_for(account, "eu-west-1")
    key_id = external(kms, MultiRegion=True)["KeyId"]
    first, second = os.urandom(32), os.urandom(32)
    former = import_material(kms, key_id, first)["KeyMaterialId"]
    kms.replicate_key(KeyId=key_id, ReplicaRegion="eu-west-1")
    wait_for_state(there, key_id, "PendingImport")
    import_material(there, key_id, first)

    current = import_material(kms, key_id, second, ImportType="NEW_KEY_MATERIAL")["KeyMaterialId"]
    waits = "PENDING_MULTI_REGION_IMPORT_AND_ROTATION"
    assert listed_versions(kms, key_id)[current] == (waits, "IMPORTED")
    with refused("KMSInvalidStateException"):
        kms.rotate_key_on_demand(KeyId=key_id)
    wait_until(lambda: listed_versions(there, key_id).get(current) == (waits, "PENDING_IMPORT"), "the replica to know")
    with refused("UnsupportedOperationException"):
        import_material(there, key_id, os.urandom(32), ImportType="NEW_KEY_MATERIAL")
    import_material(there, key_id, second, ImportType="EXISTING_KEY_MATERIAL")
    for client in (kms, there):
        wait_until(lambda client=client: listed_versions(client, key_id)[current][0] == "PENDING_ROTATION", "the primary to know")

    kms.rotate_key_on_demand(KeyId=key_id)
    for client in (kms, there):
        wait_until(lambda client=client: metadata(client, key_id)["CurrentKeyMaterialId"] == current, "the rotation everywhere")
        assert listed_versions(client, key_id) == {former: ("NON_CURRENT", "IMPORTED"), current: ("CURRENT", "IMPORTED")}
    blob = there.encrypt(KeyId=key_id, Plaintext=b"after")["CiphertextBlob"]
    assert kms.decrypt(CiphertextBlob=blob)["Plaintext"] == b"after"
