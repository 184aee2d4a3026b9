"""The rotation and the import of key material, in a browser."""

import datetime as dt
import io
import zipfile

import pytest

import key_import
from console_browser import EU, MARKUP, dev_console, every_view, run_commands
from console_keys import card_rows, key_set, state_of
from operated_regions import allow

pytestmark = pytest.mark.browser


def wrap(page, folder, material, algorithm, wrapping_key="RSA_2048"):
    """Follows the first two steps of the page, and opens the form of the third with its files."""
    if page.value("Wrapping algorithm") != algorithm:
        page.choose("Wrapping algorithm", algorithm)
        page.until(lambda: page.texts(f'[data-action][href*="{algorithm}"]'), algorithm)
    page.follow("Download wrapping key")
    page.choose("Wrapping key", wrapping_key)
    with zipfile.ZipFile(io.BytesIO(page.download("Download"))) as archive:
        archive.extractall(folder)
    page.follow("Cancel")
    commands = page.text('[data-card="Import"] pre')
    assert commands in (folder / "README.txt").read_text()
    (folder / "PlaintextKeyMaterial.bin").write_bytes(material)
    run_commands(page, commands)
    page.follow("Import key material")
    upload(page, folder)


def upload(page, folder, material="EncryptedKeyMaterial.bin", token="ImportToken.bin"):
    page.upload("Wrapped material", (folder / material).read_bytes())
    page.upload("Token", (folder / token).read_bytes())


def delete(page):
    page.follow("Delete")
    page.fill("Type", "delete")
    page.submit()


@every_view
def test_rotation(dev, page):
    kms, key = dev.client(), key_set(dev, EU)
    page.open(f"keys/{key}/material")
    page.follow("Set rotation period")
    for wrong in (MARKUP, "89"):
        page.fill("Period", wrong)
        page.submit()
        assert page.text(".mistake")
        assert page.value("Period") == wrong
    page.fill("Period", "120")
    page.submit()
    assert kms.get_key_rotation_status(KeyId=key)["RotationPeriodInDays"] == 120
    assert "Every 120 days" in page.card("Rotation")

    page.follow("Rotate now")
    page.submit()
    page.await_text("Decrypts only")
    assert len(kms.list_key_rotations(KeyId=key)["Rotations"]) == 1
    assert "1 of 25 used" in page.card("Rotation")
    page.inspect("key-rotated")

    page.follow("Turn rotation off")
    page.submit()
    assert not kms.get_key_rotation_status(KeyId=key)["KeyRotationEnabled"]

    page.open(f"keys/{key}/material?region={EU}")
    assert "The primary key in us-east-1 rotates" in page.card("Rotation")
    page.act_as(dev.user("reader", allow("kms:DescribeKey")))
    page.open(f"keys/{key}/material?region=us-east-1")
    assert "You need kms:RotateKeyOnDemand on this key." in page.card("Rotation")


@every_view
def test_import_rotation_and_deletion(dev, page, tmp_path):
    kms, key = dev.client(), key_set(dev, Origin="EXTERNAL")
    first, second = (key_import.new_material("SYMMETRIC_DEFAULT") for _ in range(2))
    page.open(f"keys/{key}")
    page.inspect("key-pending-import")
    page.follow("Import material")
    assert "No key material has been imported yet." in page.card("Versions")

    wrap(page, tmp_path, first, "RSAES_OAEP_SHA_1")
    page.fill("Expiry", MARKUP)
    page.fill("Key material description", MARKUP)
    page.submit()
    assert page.mistake() == "Enter a time or a duration."
    assert page.value("Expiry") == MARKUP
    page.fill("Expiry", "10d")
    upload(page, tmp_path, material="PlaintextKeyMaterial.bin")
    page.submit()
    assert "not wrapped material" in page.mistake()
    upload(page, tmp_path, token="PlaintextKeyMaterial.bin")
    page.submit()
    assert "it has left your machine" in page.text("#about-ImportToken .mistake")
    upload(page, tmp_path)
    page.submit()
    assert page.text("#about-KeyMaterialDescription .mistake")
    assert page.value("Key material description") == MARKUP
    page.fill("Key material description", "From the vault")
    upload(page, tmp_path, token="README.txt")
    page.submit()
    assert page.text("#about-ImportToken .mistake")
    upload(page, tmp_path)
    page.submit()
    end = kms.describe_key(KeyId=key)["KeyMetadata"]["ValidTo"]
    assert abs(end - dt.datetime.now(dt.UTC) - dt.timedelta(days=10)) < dt.timedelta(hours=1)
    assert "Key material expires on" in page.text("main")
    assert "From the vault" in page.card("Versions")
    assert "Import new key material first." in page.card("Rotation")
    sealed = kms.encrypt(KeyId=key, Plaintext=b"x")["CiphertextBlob"]

    delete(page)
    assert state_of(dev, key, "us-east-1") == "PendingImport"
    wrap(page, tmp_path, first, "RSA_AES_KEY_WRAP_SHA_1")
    page.submit()
    assert kms.decrypt(CiphertextBlob=sealed)["Plaintext"] == b"x"

    kms.replicate_key(KeyId=key, ReplicaRegion=EU)
    page.until(lambda: state_of(dev, key, EU) == "PendingImport", "the replica")
    wrap(page, tmp_path, second, "RSAES_OAEP_SHA_256")
    page.submit()
    assert f"A rotation is waiting for {EU}." in page.text("main")
    assert page.card("Versions").count("Not imported") == 2
    page.inspect("key-import-waiting")
    page.open(f"keys/{key}/material?region={EU}")
    for material in (first, second):
        wrap(page, tmp_path, material, "RSAES_OAEP_SHA_256")
        page.submit()
        assert page.notice() == "The key material was imported."

    def is_confirmed():
        listed = kms.list_key_rotations(KeyId=key, IncludeKeyMaterial="ALL_KEY_MATERIAL")
        return listed["Rotations"][-1]["KeyMaterialState"] == "PENDING_ROTATION"

    page.until(is_confirmed, "the confirmation of the replica")
    page.open(f"keys/{key}/material?region=us-east-1")
    assert "Version 2 is ready." in page.text("main")
    page.follow("Rotate now")
    page.submit()
    page.await_text("Decrypts only")
    assert "Encrypts" in card_rows(page, "Versions")[0]
    assert len(kms.list_key_rotations(KeyId=key)["Rotations"]) == 1


@every_view
def test_import_of_a_private_key(dev, page, tmp_path):
    kms = dev.client()
    created = kms.create_key(Origin="EXTERNAL", KeySpec="RSA_2048", KeyUsage="SIGN_VERIFY")
    key = created["KeyMetadata"]["KeyId"]
    page.open(f"keys/{key}/material")
    assert "RSAES_OAEP" not in page.card("Import")
    assert "cannot be rotated" in page.card("Rotation")
    wrap(page, tmp_path, key_import.new_material("RSA_2048"), "RSA_AES_KEY_WRAP_SHA_256")
    page.submit()
    assert state_of(dev, key, "us-east-1") == "Enabled"
    assert "Current" in page.card("Versions")
    delete(page)
    assert state_of(dev, key, "us-east-1") == "PendingImport"

    # The same procedure, with only the commands that the page shows.
    page.follow("Download wrapping key")
    run_commands(page, page.text("dialog .commands pre"))
    page.follow("Cancel")
    run_commands(page, page.text('[data-card="Import"] pre'))
    page.follow("Import key material")
    page.fill("Expiry", "2d")
    page.await_text("--valid-to", "dialog")
    run_commands(page, page.text("dialog .commands pre"))
    assert kms.describe_key(KeyId=key)["KeyMetadata"]["ValidTo"]


def test_import_with_an_sm2_wrapping_key(chromium, tmp_path):
    region = "cn-north-1"
    with (
        dev_console(tmp_path, f"--regions={region}") as dev,
        chromium.tab(dev.url, tmp_path) as page,
    ):
        key = dev.client(region=region).create_key(Origin="EXTERNAL")["KeyMetadata"]["KeyId"]
        page.open(f"keys/{key}/material")
        assert "16 bytes" in page.card("Import")
        wrap(page, tmp_path, bytes(range(16)), "SM2PKE", "SM2")
        page.submit()
        assert state_of(dev, key, region) == "Enabled"
