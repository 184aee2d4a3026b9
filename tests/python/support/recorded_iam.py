"""Steps and responses of the table in `test_recorded_iam.py`."""

from typing import Any, NamedTuple

ANY = "<any>"
ARN = "arn:aws:iam::{account}:"

TRUST = {
    "Version": "2012-10-17",
    "Statement": [
        {
            "Effect": "Allow",
            "Principal": {"Service": "ec2.amazonaws.com"},
            "Action": "sts:AssumeRole",
        }
    ],
}
POLICY = {
    "Version": "2012-10-17",
    "Statement": [{"Effect": "Allow", "Action": "s3:ListBucket", "Resource": "*"}],
}
TAGS = [{"Key": "somekey", "Value": "somevalue"}, {"Key": "someotherkey", "Value": ""}]
NO_MORE = {"IsTruncated": False}


class Refusal(NamedTuple):
    """An expected error."""

    code: str
    message: str


class Step(NamedTuple):
    """One call; `None` accepts every response."""

    action: str
    parameters: dict[str, Any]
    response: dict[str, Any] | Refusal | None = None


def missing(message: str) -> Refusal:
    """The error for something that does not exist."""
    return Refusal("NoSuchEntity", message)


def violation(text: str) -> Refusal:
    """The error for a parameter that breaks the model."""
    return Refusal("ValidationError", f"1 validation error detected: {text}")


def described(kind: str, name: str, path: str = "/", **others: Any) -> dict[str, Any]:
    """The members that all kinds of identities have."""
    title = "".join(word.title() for word in kind.split("-"))
    return {
        "Arn": f"{ARN}{kind}{path}{name}",
        "CreateDate": ANY,
        "Path": path,
        f"{title}Id": ANY,
        f"{title}Name": name,
        **others,
    }


def role(name: str, path: str = "/", **others: Any) -> dict[str, Any]:
    """A role as other resources show it."""
    return described("role", name, path, AssumeRolePolicyDocument=TRUST, **others)


def policy(name: str, **others: Any) -> dict[str, Any]:
    """A managed policy in a list."""
    counts = {"AttachmentCount": 0, "PermissionsBoundaryUsageCount": 0}
    fixed = {"DefaultVersionId": "v1", "IsAttachable": True, "UpdateDate": ANY}
    return described("policy", name, **{**counts, **fixed, **others})


def create_role(name: str, **others: Any) -> Step:
    """A step that creates a role."""
    return Step("CreateRole", {"RoleName": name, "AssumeRolePolicyDocument": TRUST, **others})


def create_policy(name: str, **others: Any) -> Step:
    """A step that creates a managed policy."""
    return Step("CreatePolicy", {"PolicyName": name, "PolicyDocument": POLICY, **others})


def filled(value: Any, account: str) -> Any:
    """The value with the account in place of its name."""
    if isinstance(value, str):
        return value.replace("{account}", account)
    if isinstance(value, list):
        return [filled(item, account) for item in value]
    if isinstance(value, dict):
        return {name: filled(item, account) for name, item in value.items()}
    return value


def simplified(expected: Any, found: Any) -> Any:
    """What was found, with `ANY` where every value is right."""
    if expected == ANY:
        return ANY
    if isinstance(expected, dict) and isinstance(found, dict):
        return {name: simplified(expected.get(name), item) for name, item in found.items()}
    if isinstance(expected, list) and isinstance(found, list) and len(expected) == len(found):
        return [simplified(*pair) for pair in zip(expected, found, strict=True)]
    return found
