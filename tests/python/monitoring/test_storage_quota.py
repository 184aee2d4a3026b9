"""What an account can still do once its resources fill the quota `StoredMebibytes`."""

import functools
import json
import os
from collections.abc import Callable, Iterator

import pytest
from botocore.client import BaseClient

from key_import import import_material
from kms_checks import refused
from monitored_accounts import Account
from operated_regions import VirtualRegions, allow, allow_account, new_key, policy, virtual_regions
from own_deployment import REGION, eventually
from quota_commands import change_quota
from simple_alarms import put_alarm

EXCEEDED = "LimitExceededException"
SetQuota = Callable[..., None]


@pytest.fixture(scope="module")
def dev(tmp_path_factory: pytest.TempPathFactory) -> Iterator[VirtualRegions]:
    with virtual_regions(tmp_path_factory.mktemp("storage"), regions=REGION) as dev:
        yield dev


@pytest.fixture
def kms(dev: VirtualRegions, account: str) -> BaseClient:
    return dev.client(account)


@pytest.fixture
def set_quota(dev: VirtualRegions, account: str) -> SetQuota:
    return functools.partial(change_quota, dev, account)


def large_key(user: Account) -> str:
    """Creates a key whose policy takes 30 kB."""
    return user.key(Policy=policy(allow_account(user.id) | {"Sid": os.urandom(15_000).hex()}))


def test_a_full_account_can_only_disable_revoke_and_delete(
    dev: VirtualRegions, account: str, kms: BaseClient, set_quota: SetQuota
) -> None:
    user = Account(kms.meta.endpoint_url, account)
    iam, ann, topic = user.client("iam"), user.user("ann", allow("kms:*")), user.topic()
    key, *others = (large_key(user) for _ in range(18))
    grant = {"GranteePrincipal": f"arn:aws:iam::{account}:root", "Operations": ["Decrypt"]}
    grant_id = kms.create_grant(KeyId=key, **grant)["GrantId"]
    small = user.key()
    like = {"StringLike": {"aws:UserAgent": "${a}x" * 1000}}  # short, but large once it is parsed
    costly = policy(allow_account(account), allow_account(account) | {"Condition": like})
    set_quota("StoredMebibytes", 1)
    for code, call in [
        (EXCEEDED, kms.create_key),
        (EXCEEDED, lambda: kms.put_key_policy(KeyId=small, Policy=costly)),
        (EXCEEDED, lambda: kms.create_grant(KeyId=key, **grant)),
        (EXCEEDED, lambda: kms.create_alias(AliasName="alias/a", TargetKeyId=key)),
        (EXCEEDED, lambda: kms.tag_resource(KeyId=key, Tags=[{"TagKey": "a", "TagValue": "b"}])),
        (EXCEEDED, lambda: user.events.put_rule(Name="r", EventPattern='{"source": ["aws.kms"]}')),
        ("LimitExceeded", lambda: iam.create_user(UserName="bob")),
        ("LimitExceeded", lambda: put_alarm(user, "a")),
        ("TopicLimitExceeded", lambda: user.topic("second")),
    ]:
        with refused(code):
            call()
    new_key(dev.client("9" + account[1:]))
    kms.encrypt(KeyId=key, Plaintext=b"text")
    kms.put_key_policy(KeyId=small, Policy=policy(*[allow_account(account)] * 5))
    kms.revoke_grant(KeyId=key, GrantId=grant_id)
    kms.disable_key(KeyId=key)
    iam.update_access_key(UserName="ann", AccessKeyId=ann.id, Status="Inactive")
    iam.delete_user_policy(UserName="ann", PolicyName="own")
    user.sns.delete_topic(TopicArn=topic)
    for doomed in others[:10]:
        kms.schedule_key_deletion(KeyId=doomed, PendingWindowInDays=7)
    dev.advance("8d")
    eventually(kms.create_key)


def test_a_full_account_can_import_only_material_that_its_key_has_had(
    account: str, kms: BaseClient, set_quota: SetQuota
) -> None:
    user = Account(kms.meta.endpoint_url, account)
    key, material = user.key(Origin="EXTERNAL"), os.urandom(32)
    import_material(kms, key, material)
    ciphertext = kms.encrypt(KeyId=key, Plaintext=b"text")["CiphertextBlob"]
    for _ in range(25):
        large_key(user)
    set_quota("StoredMebibytes", 1)
    with refused(EXCEEDED):
        import_material(kms, key, os.urandom(32), ImportType="NEW_KEY_MATERIAL")
    kms.delete_imported_key_material(KeyId=key)
    import_material(kms, key, material)
    assert kms.decrypt(CiphertextBlob=ciphertext)["Plaintext"] == b"text"


def test_monitoring_data_counts_towards_the_storage_quota(
    account: str, kms: BaseClient, set_quota: SetQuota
) -> None:
    user = Account(kms.meta.endpoint_url, account)
    target = {"Arn": user.topic(), "Input": json.dumps("x" * 8000)}
    targets = [target | {"Id": name} for name in "abcde"]
    for name in map(str, range(28)):
        user.events.put_rule(Name=name, EventPattern='{"source": ["aws.kms"]}', State="DISABLED")
        user.events.put_targets(Rule=name, Targets=targets)
    set_quota("StoredMebibytes", 1)
    with refused(EXCEEDED):
        kms.create_key()
    set_quota("StoredMebibytes", 4)
    kms.create_key()
