"""The console's access check, its findings, and the pages of identities."""

import json
import os
import pathlib
import shlex
import subprocess

import pytest

from console_browser import MARKUP, Browser, Chromium, DevConsole, View, dev_console, every_view
from operated_regions import allow, allow_account, policy

pytestmark = pytest.mark.browser
PUBLIC, BROAD = "Public key policies", "Decryption allowed on all keys"


def decide(page: Browser, **fields: str) -> str:
    for label, text in fields.items():
        page.fill(label, text)
    page.follow("Check access")
    return page.card("Decision")


@every_view
def test_decisions(chromium: Chromium, tmp_path: pathlib.Path, view: View) -> None:
    with dev_console(tmp_path) as dev, chromium.tab(dev.url, tmp_path, view) as page:
        kms = dev.client()
        for_web = {"StringEquals": {"kms:EncryptionContext:app": MARKUP}}
        never = allow("kms:DisableKey", Sid="KeepEnabled", Effect="Deny")
        ann = dev.user("ann", allow("kms:Decrypt", Sid="ForWeb", Condition=for_web), never)
        key = kms.create_key()["KeyMetadata"]["KeyId"]
        kms.create_alias(AliasName="alias/payments", TargetKeyId=key)
        kms.create_grant(KeyId=key, GranteePrincipal=ann, Operations=["Encrypt"], Name="backup")
        page.open(f"access?key={key}")
        assert "Describe a request" in page.card("Decision") and page.value("Key") == key

        assert "Denied." in decide(page, Principal="user/ann", Key="alias/payments")
        assert "is not met" in page.card("Decision") and not page.texts(".deciding")
        page.inspect("access-denied")
        assert "Allowed." in decide(page, Context=f"kms:EncryptionContext:app={MARKUP}")
        assert "ForWeb" in page.text(".deciding") and "Key policy" in page.text(".deciding")
        page.inspect("access-allowed")
        _, *words = shlex.split(page.text(".commands pre"))
        command = [os.environ["MERIDIAN_BIN"], *words, "--json"]
        assert json.loads(subprocess.run(command, check=True, capture_output=True).stdout)[
            "allowed"
        ]

        page.choose("Action", "kms:DisableKey")
        assert "Denied." in decide(page, Context="") and "KeepEnabled" in page.text(".deciding")
        page.open(f"access?principal={ann}&permission=kms:Encrypt&key={key}")
        assert "backup" in page.text(".deciding")
        page.choose("Action", "kms:DeleteAlias")
        decide(page)
        assert "Required for kms:DeleteAlias." in page.mistake()
        assert "Denied." in decide(page, Alias="alias/payments")

        for label in ("Principal", "Key", "Context"):
            page.open(f"access?principal={ann}&key={key}")
            decide(page, **{label: MARKUP})
            assert page.text(f"#about-{label.lower()} .mistake"), page.card("Decision")
            assert page.value(label) == MARKUP

        page.act_as(ann)
        page.open(f"access?principal={ann}&key={key}")
        assert "You need iam:SimulatePrincipalPolicy" in page.card("Decision")


@every_view
def test_findings_and_identities(chromium: Chromium, tmp_path: pathlib.Path, view: View) -> None:
    with dev_console(tmp_path) as dev, chromium.tab(dev.url, tmp_path, view) as page:
        kms, iam = dev.client(), dev.client("iam")
        page.open("access?tab=findings")
        assert "None found" in page.card(PUBLIC)
        page.open("identities?tab=roles")
        assert "No roles in this account yet." in page.text()

        doomed = kms.create_key()["KeyMetadata"]
        kms.schedule_key_deletion(KeyId=doomed["KeyId"])
        account = doomed["AWSAccountId"]
        for_all = policy(allow_account(account), allow("kms:Encrypt", Principal="*"))
        public = kms.create_key(Policy=for_all)["KeyMetadata"]["KeyId"]
        kms.enable_key_rotation(KeyId=public)
        unrotated = kms.create_key()["KeyMetadata"]["KeyId"]
        marked = {"StringEquals": {"kms:EncryptionContext:app": MARKUP}}
        ann = dev.user("ann", allow("kms:De*", Condition=marked))
        dev.user("bob", allow("kms:Decrypt", doomed["Arn"]))
        wide = iam.create_policy(PolicyName="wide", PolicyDocument=policy(allow("kms:*")))
        limit = iam.create_policy(PolicyName="limit", PolicyDocument=policy(allow("*", Sid="Most")))
        iam.put_user_permissions_boundary(
            UserName="ann", PermissionsBoundary=limit["Policy"]["Arn"]
        )
        iam.create_group(GroupName="staff")
        iam.add_user_to_group(GroupName="staff", UserName="ann")
        iam.attach_group_policy(GroupName="staff", PolicyArn=wide["Policy"]["Arn"])
        listing = policy(allow("kms:ListKeys"))
        iam.put_group_policy(GroupName="staff", PolicyName="listing", PolicyDocument=listing)
        trust = policy({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": ann}})
        iam.create_role(RoleName="deploy", AssumeRolePolicyDocument=trust, Description=MARKUP)
        iam.attach_role_policy(RoleName="deploy", PolicyArn=wide["Policy"]["Arn"])

        page.open("access?tab=findings")
        page.inspect("access-findings")
        for title, key in [
            (PUBLIC, public),
            ("Pending deletions", doomed["KeyId"]),
            ("Rotation off", unrotated),
        ]:
            assert page.texts(f"[data-card='{title}'] tbody code") == [key]
        assert page.texts(f"[data-card='{BROAD}'] td:first-child") == ["wide", "own"]
        assert "group/staff, role/deploy" in page.card(BROAD)

        page.follow("role/deploy")
        assert MARKUP in page.card("Details") and ann in page.card("Trust policy")
        assert json.loads(page.text("[aria-label='Policy document']")) == json.loads(
            policy(allow("kms:*"))
        )
        page.follow("Identities")
        page.follow("Users")
        page.fill("Name or path", MARKUP)
        page.await_text("Nothing matches these filters.")
        page.follow("Clear filters")
        page.follow("ann")
        shown = page.texts("[data-card=Policies] td:first-child")
        assert shown == ["own", "listing", "wide", "limit"]
        assert json.dumps(MARKUP) in page.card("Policy document")
        for name, text in [("listing", "kms:ListKeys"), ("limit", "Most")]:
            page.follow(name)
            assert text in page.card("Policy document")
        page.follow("Check access")
        assert page.value("Principal") == ann

        for number in range(50):
            iam.create_user(UserName=f"service-{number:02}")
        page.open("identities")
        page.follow("Next")
        assert page.texts("tbody td:first-child") == ["service-48", "service-49"]

        page.act_as(dev.user("eve", allow("iam:GetUser")))
        page.open("identities")
        assert "You need iam:ListUsers" in page.card("Users")
        page.open("identities/users/ann")
        assert "You need iam:ListUserPolicies" in page.card("Policies")
        page.open("access?tab=findings")
        assert "You need iam:GetAccountAuthorizationDetails" in page.card(BROAD)


def test_the_check_names_its_permission_before_it_is_used(dev: DevConsole, page: Browser) -> None:
    of_roles = allow("iam:SimulatePrincipalPolicy", "arn:aws:iam::*:role/*")
    for name, statements in [("ann", [of_roles]), ("bob", [])]:
        page.act_as(dev.user(name, *statements))
        page.open("access")
        assert page.control("Check access", "button").is_enabled() == bool(statements)
    assert "You need iam:SimulatePrincipalPolicy." in page.card("Request")
