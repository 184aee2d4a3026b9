"""Accounts with users and keys, for the tests of who may use a key."""

import contextlib
import itertools
import json

import botocore.exceptions

from kms_checks import refused

NUMBERS = itertools.count(1)
ROOT = "arn:aws:iam::{}:root"


def policy(*statements):
    return json.dumps({"Version": "2012-10-17", "Statement": list(statements)})


def allow(actions, resource="*", **more):
    return {"Effect": "Allow", "Action": actions, "Resource": resource, **more}


def deny(actions, resource="*", **more):
    return {**allow(actions, resource, **more), "Effect": "Deny"}


class Account:
    """An account, its root user, and users that come with an access key and at most one policy."""

    def __init__(self, client_for, account):
        self.id = account
        self.client_for = client_for
        self.root = client_for(account)
        self.iam = client_for(account, service="iam")

    def user(self, *statements, boundary=None):
        """A new user with a policy of these statements: its name, its ARN and its clients."""
        user = User(self, f"user-{next(NUMBERS)}", boundary)
        if statements:
            user.may(*statements)
        return user

    def delegating(self, *statements):
        """A key policy that lets the account use IAM policies, and more."""
        return policy({**allow("kms:*"), "Principal": {"AWS": ROOT.format(self.id)}}, *statements)

    def key(self, *statements, **members):
        """The metadata of a new key with that policy."""
        members.setdefault("Policy", self.delegating(*statements))
        return self.root.create_key(**members)["KeyMetadata"]


class User:
    def __init__(self, account, name, boundary):
        self.account, self.name = account, name
        members = {"PermissionsBoundary": boundary} if boundary else {}
        self.arn = account.iam.create_user(UserName=name, **members)["User"]["Arn"]
        self.access_key = account.iam.create_access_key(UserName=name)["AccessKey"]
        self.kms = self.client()

    def client(self, region="us-east-1", service="kms"):
        key = self.access_key
        return self.account.client_for(key["AccessKeyId"], region, service, secret=key["SecretAccessKey"])

    def may(self, *statements):
        """Replaces the policy of the user."""
        self.account.iam.put_user_policy(UserName=self.name, PolicyName="inline", PolicyDocument=policy(*statements))

    def named(self, effect, actions, **more):
        """A statement of a key policy about this user."""
        return {"Effect": effect, "Principal": {"AWS": self.arn}, "Action": actions, "Resource": "*", **more}


@contextlib.contextmanager
def denied(action, why=None):
    """The call inside is denied."""
    with refused("AccessDeniedException") as caught:
        yield
    message = caught.value.response["Error"]["Message"]
    assert f"is not authorized to perform: kms:{action} on resource: " in message, message
    assert why is None or message.endswith(why), message


def permitted(call):
    """Whether a call succeeds, and is not denied: policies of identities take a moment to the other Regions."""
    try:
        call()
    except botocore.exceptions.ClientError as caught:
        assert caught.response["Error"]["Code"] == "AccessDeniedException"
        return False
    return True


def no_policy(kind, action):
    return f"because no {kind} policy allows the kms:{action} action"


# What is said of a key of another account, whether it exists or not.
HIDDEN = (
    "because the resource does not exist in this Region, no resource-based policies allow access, or a resource-based policy "
    "explicitly denies access"
)


def encrypt(user, key, **members):
    return user.kms.encrypt(KeyId=key if isinstance(key, str) else key["Arn"], Plaintext=b"x", **members)


def pinned_role(home, name):
    """A role that anybody of the account may assume, and what its sessions get."""
    trust = policy({"Effect": "Allow", "Principal": {"AWS": ROOT.format(home.id)}, "Action": "sts:AssumeRole"})
    return home.iam.create_role(RoleName=name, AssumeRolePolicyDocument=trust)["Role"]
