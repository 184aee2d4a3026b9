"""The public models of AWS KMS, IAM and STS hold nothing that the server does not know.

A new version of the models fails here with the names of what is new. The server is asked about
operations, members of requests and values of enums: it names a member only if it reads it, and
lists the values that it accepts. Members of answers and codes of errors are looked up in its
source, because no request shows all of them.

`MERIDIAN_API_MODELS` chooses other models than those of the pinned version, see `service_model`.
"""

import itertools
import re
from collections.abc import Iterator

import pytest

import service_model
from paths import ROOT
from raw_wire import Wire

CRATES = ROOT / "crates"
MODELS = {service: service_model.load(service) for service in ("kms", "iam", "sts")}
QUERY_ACTIONS = [
    (service, action) for service in ("iam", "sts") for action in MODELS[service]["operations"]
]

SIGN_IN = "there are no sign-in sessions"
UNDOCUMENTED = "the public documentation does not say what it does"
PROPAGATION = "there is no trusted identity propagation"
REFUSED = "refused as a whole, with InvalidInput"
ONE_DECISION = "a simulation has one decision, not one for each type of policy"
NO_POSITIONS = "parsed policies do not keep the positions of their statements"
# Members of supported operations that the server does not read, with the reason.
IGNORED = {
    ("CreateRole", "MaxSigninSessionDuration"): SIGN_IN,
    ("UpdateRole", "MaxSigninSessionDuration"): SIGN_IN,
    ("UpdateRole", "ResetMaxSigninSessionDuration"): SIGN_IN,
    ("AssumeRole", "ProvidedContexts"): "refused as a whole, with UnsupportedOperation",
    ("AssumeRole", "MinimumSessionTokenSize"): UNDOCUMENTED,
    ("GetFederationToken", "MinimumSessionTokenSize"): UNDOCUMENTED,
    ("GetSessionToken", "MinimumSessionTokenSize"): UNDOCUMENTED,
    ("AssumeRoleWithWebIdentity", "MinimumSessionTokenSize"): UNDOCUMENTED,
    ("CreateOpenIDConnectProvider", "ContextProvider"): PROPAGATION,
    ("CreateOpenIDConnectProvider", "IdentityCenterInstanceArn"): PROPAGATION,
    ("ListServiceSpecificCredentials", "ServiceName"): "the list is always empty",
    ("SimulateCustomPolicy", "OrderedOrganizationPolicyInputList"): REFUSED,
    ("SimulatePrincipalPolicy", "PolicyExclusionList"): REFUSED,
}
# The server has one limit for the names of existing users. The model has two: 64 and 128.
LENGTHS = {
    (action, "UserName"): 128
    for action in (
        "AttachUserPolicy",
        "DeleteLoginProfile",
        "DeleteUserPermissionsBoundary",
        "DetachUserPolicy",
        "GetLoginProfile",
        "ListAttachedUserPolicies",
        "ListSSHPublicKeys",
        "ListServiceSpecificCredentials",
        "PutUserPermissionsBoundary",
    )
}
# The model has no limit for the value of a condition key in a simulation.
CONTEXT_VALUE_MAX = 8192
# Values that clients cannot set, although the model has them.
REFUSED_VALUES = {("UpdateAccessKey", "Status"): {"Expired"}}
# Actions about things that do not exist here: the list is empty, or the answer is an error.
ALWAYS_EMPTY = {
    "DeleteLoginProfile",
    "GetAccountPasswordPolicy",
    "GetLoginProfile",
    "ListMFADevices",
    "ListSAMLProviders",
    "ListSSHPublicKeys",
    "ListServerCertificates",
    "ListServiceSpecificCredentials",
    "ListSigningCertificates",
    "ListVirtualMFADevices",
}
# Members that answers never have, with the reason.
NOT_ANSWERED = {
    ("AssumeRoleWithWebIdentityResponse", "TrustedIdentityPropagationContext"): PROPAGATION,
    ("EvaluationResult", "EvalDecisionDetails"): ONE_DECISION,
    ("GetOpenIDConnectProviderResponse", "ContextProvider"): PROPAGATION,
    ("GetOpenIDConnectProviderResponse", "IdentityCenterInstanceArn"): PROPAGATION,
    ("GetOpenIDConnectProviderResponse", "IdentityStoreArn"): PROPAGATION,
    ("OpenIDConnectProviderListEntry", "IsTrustedIdentityPropagationEnabled"): PROPAGATION,
    ("ResourceSpecificResult", "EvalDecisionDetails"): ONE_DECISION,
    ("Role", "MaxSigninSessionDuration"): SIGN_IN,
    ("Role", "SourceRoleTemplate"): "there are no role templates",
    ("Statement", "EndPosition"): NO_POSITIONS,
    ("Statement", "StartPosition"): NO_POSITIONS,
    ("User", "PasswordLastUsed"): "there are no passwords",
    ("GetServiceLinkedRoleDeletionStatusResponse", "Reason"): "a deletion never fails later",
}
# Codes of supported operations that the server never gives, with the reason.
NEVER_GIVEN = {
    "EntityTemporarilyUnmodifiable": "a change is visible at once",
    "InvalidContextAssertion": "ProvidedContexts are refused",
    "NotSupportedService": "there are no service-specific credentials",
    "OpenIdIdpCommunicationError": "nodes do not connect to the address of a provider",
    "PolicyEvaluation": "a policy that was parsed can always be evaluated",
    "RegionDisabledException": "every Region issues credentials",
    "ReportExpired": "a credential report is made when it is read",
    "ReportInProgress": "a credential report is made when it is read",
    "ReportNotPresent": "a credential report is made when it is read",
}
ENUM_VALUES = re.compile(r"Member must satisfy enum value set: \[([^]]*)\]")
# Longer texts are not sent.
LENGTH_MAX = 10_000
# The service records a limited number of refusals of one account at a time.
REQUESTS_OF_AN_ACCOUNT = 100
_REQUESTS = itertools.count()

Leaf = tuple[tuple[str, ...], dict]


def next_account() -> str:
    """The root access key of an account that has not sent many requests yet."""
    return f"{700_000_000_000 + next(_REQUESTS) // REQUESTS_OF_AN_ACCOUNT}"


def leaves(service: str, shape_name: str, path: tuple[str, ...] = ()) -> Iterator[Leaf]:
    """Every scalar within a request, with its path. `[]` stands for the first item of a list."""
    shape = MODELS[service]["shapes"][shape_name]
    match shape["type"]:
        case "structure":
            for name, member in shape["members"].items():
                yield from leaves(service, member["shape"], (*path, name))
        case "list":
            yield from leaves(service, shape["member"]["shape"], (*path, "[]"))
        case _:
            yield path, shape


def members_read(service: str, operation: str) -> list[Leaf]:
    """The scalars of a request that the server has to read."""
    model = MODELS[service]["operations"][operation]
    found = leaves(service, model["input"]["shape"]) if "input" in model else ()
    return [(path, shape) for path, shape in found if (operation, path[0]) not in IGNORED]


def shown(path: tuple[str, ...]) -> str:
    """A path as messages of the server show it: `Tags[].Key` is `tags.1.member.key`.

    Messages about a text in a list show the path of the list.
    """
    path = path[:-1] if path[-1] == "[]" else path
    steps = ["1.member" if step == "[]" else step[0].lower() + step[1:] for step in path]
    return ".".join(steps)


def missing_values(shape: dict, message: str) -> set[str]:
    """The values of an enum that the server does not accept."""
    accepted = {value for found in ENUM_VALUES.findall(message) for value in found.split(", ")}
    return set(shape.get("enum", ())) - accepted


@pytest.mark.parametrize("operation", MODELS["kms"]["operations"])
def test_kms_knows_every_member_and_value(wire: Wire, operation: str) -> None:
    _, answer = wire.call(operation, [], key=next_account())
    assert answer["__type"] == "SerializationException", "the operation is unknown"
    for path, shape in members_read("kms", operation):
        value = "NO_SUCH_VALUE" if "enum" in shape else "x" if shape["type"] == "map" else []
        for step in reversed(path):
            value = [value] if step == "[]" else {step: value}
        _, answer = wire.call(operation, value, key=next_account())
        if "enum" in shape:
            assert missing_values(shape, answer.get("message", "")) == set(), path
        else:
            assert answer.get("__type") == "SerializationException", f"{path} is not read"


def violation(shape: dict) -> tuple[str, str]:
    """A value that the model does not allow, and what the server says about it."""
    if "enum" in shape or shape["type"] == "boolean":
        return "NO_SUCH_VALUE", "enum value set"
    if shape.get("max", LENGTH_MAX + 1) <= LENGTH_MAX or shape["type"] == "integer":
        most = shape["max"]
        value = str(most + 1) if shape["type"] == "integer" else "a" * (most + 1)
        return value, f"less than or equal to {most}"
    if shape.get("min", 0) > 0:
        return "", f"greater than or equal to {shape['min']}"
    return "\N{SNOWMAN}", "pattern"


def ask(wire: Wire, service: str, action: str, **members: str) -> str:
    """The XML of the answer to a request with these members."""
    version = MODELS[service]["metadata"]["apiVersion"]
    parameters = {"Action": action, "Version": version, **members}
    return wire.query(service, parameters, key=next_account())[1]


@pytest.mark.parametrize(("service", "action"), QUERY_ACTIONS)
def test_iam_and_sts_know_every_action_member_and_value(
    wire: Wire, service: str, action: str
) -> None:
    for path, shape in members_read(service, action) or [((), {})]:
        name = ".".join(path).replace("[]", "member.1")
        member = (action, *path[:1])
        if member in LENGTHS:
            shape = {**shape, "max": LENGTHS[member]}
        if path[-2:] == ("ContextKeyValues", "[]"):
            shape = {**shape, "max": CONTEXT_VALUE_MAX}
        value, refusal = violation(shape) if path else ("", "")
        answer = ask(wire, service, action, **({name: value} if path else {}))
        assert "<Code>InvalidAction</Code>" not in answer, "the action is unknown"
        if "<Code>UnsupportedOperation</Code>" in answer:
            return
        if path:
            assert shown(path) in answer, f"{path} is not read"
            assert refusal in answer, path
            assert missing_values(shape, answer) <= REFUSED_VALUES.get(member, set()), path


def supported_actions(wire: Wire, service: str) -> list[str]:
    """The actions that the server offers. Each one is called, mostly with an invalid parameter."""
    actions = MODELS[service]["operations"]
    unsupported = "<Code>UnsupportedOperation</Code>"
    return [
        action for action in actions if unsupported not in ask(wire, service, action, MaxItems="x")
    ]


def answered_members(service: str, action: str) -> set[tuple[str, str]]:
    """The members of an answer and of the structures in it, except within `NOT_ANSWERED`."""
    shapes = MODELS[service]["shapes"]
    found: set[tuple[str, str]] = set()

    def walk(shape_name: str) -> None:
        shape = shapes[shape_name]
        if shape["type"] == "list":
            walk(shape["member"]["shape"])
        for name, member in shape.get("members", {}).items():
            place = (shape_name, name)
            if place not in found and place not in NOT_ANSWERED:
                found.add(place)
                walk(member["shape"])

    output = MODELS[service]["operations"][action].get("output")
    if output:
        walk(output["shape"])
    return found


@pytest.mark.parametrize("service", ["iam", "sts"])
def test_answers_of_iam_and_sts_have_every_member(wire: Wire, service: str) -> None:
    """The members of answers of KMS are compared in `test_declared_shapes`."""
    sources = (CRATES / "services/service/src/iam").rglob("*.rs")
    written = {name for source in sources for name in re.findall(r'"(\w+)"', source.read_text())}
    members = {
        member
        for action in set(supported_actions(wire, service)) - ALWAYS_EMPTY
        for member in answered_members(service, action)
    }
    assert sorted(place for place in members if place[1] not in written) == []


@pytest.mark.parametrize("service", ["kms", "iam", "sts"])
def test_every_code_of_an_error_is_known(wire: Wire, service: str) -> None:
    declarations = "core/model/src/error.rs" if service == "kms" else "platform/aws_protocol/src/query/error.rs"
    source = (CRATES / declarations).read_text()
    known = set(re.findall(r'^\s+(?:\w+ =)?\s*"(\w+)", \d+;', source, re.MULTILINE))
    model = MODELS[service]
    operations = model["operations"] if service == "kms" else supported_actions(wire, service)
    errors = {
        error["shape"]
        for name in operations
        for error in model["operations"][name].get("errors", ())
    }
    codes = {model["shapes"][name].get("error", {}).get("code", name) for name in errors}
    assert sorted(codes - known - set(NEVER_GIVEN)) == []
