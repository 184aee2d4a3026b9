"""Completes requests with the largest values that botocore's models allow, and sends them."""

from botocore.model import Shape

from capped_nodes import CappedNode
from own_deployment import Json
from signed_calls import CONSOLE, OK, Caller, Response, model
from worst_inputs import name, names, tags

#: For one request to the unoptimized binary.
CPU_SECONDS_MAX = 5
PAGE_SIZES = {"Limit", "MaxItems", "MaxRecords", "MaxResults"}
#: Members for which any value of the right size is valid.
FREE_MEMBERS = PAGE_SIZES | {
    "AlarmDescription",
    "Description",
    "ExternalId",
    "GrantTokens",
    "KeyMaterialDescription",
    "NumberOfBytes",
    "Plaintext",
    "RoleSessionName",
    "SourceIdentity",
    "StateReason",
}


def largest(shape: Shape, number: int = 0) -> object:
    size = shape.metadata["max"]
    match shape.type_name:
        case "list":
            return [largest(shape.member, position) for position in range(size)]
        case "string":
            return name(size, number)
        case "blob":
            return bytes(size)
        case _:
            return size


class Cases:
    """Sends the cases of one service under the node's caps, and remembers their operations.

    Use `caller` for requests that only prepare a case.
    """

    def __init__(self, node: CappedNode, caller: Caller, service: str, is_full: bool) -> None:
        self.node, self.caller, self.service, self.is_full = node, caller, service, is_full
        self.covered: set[str] = set()
        #: Values for every request that has a member of that name.
        self.defaults: Json = {"Tags": tags(service), "TagKeys": names(50, 128)}

    def page(self, size: int) -> range:
        """Numbers the resources that fill a page. A quick run creates only a few of them."""
        return range(size if self.is_full else 3)

    def complete(self, operation: str, given: Json) -> Json:
        if self.service == CONSOLE:
            return given
        shape = model(self.service).operation_model(operation).input_shape
        shapes = shape.members if shape else {}
        members = {it: largest(shapes[it]) for it in FREE_MEMBERS if it in shapes}
        members |= {it: value for it, value in self.defaults.items() if it in shapes}
        return {it: value for it, value in (members | given).items() if value is not None}

    def run(self, operation: str, *outcomes: str, **given: object) -> Response:
        """Requires success, unless other outcomes are named. `None` leaves a member out."""
        call = self.caller.sign(self.service, operation, **self.complete(operation, given))
        with self.node.cpu_cap(CPU_SECONDS_MAX, operation):
            response = call.expect(*outcomes or [OK])
        self.covered.add(operation)
        return response

    def run_each(self, *operations: str, **given: object) -> None:
        for operation in operations:
            self.run(operation, **given)
