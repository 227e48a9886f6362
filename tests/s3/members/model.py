"""Lists the input members of botocore's S3 model, and registers the probes that account for them."""

import re
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from typing import Any

import botocore.session

from dwd.api.s3.core.head import parse_head
from dwd.api.s3.core.routing import route
from dwd.base.errors import InvalidArgument

MODEL = botocore.session.get_session().get_service_model("s3")
PAST, FUTURE = datetime(2001, 1, 1, tzinfo=UTC), datetime(2090, 1, 1, tzinfo=UTC)
OBEYED, REFUSED, IGNORED = "obeyed", "refused", "ignored"
_OTHER_HOSTS = {"ListDirectoryBuckets", "WriteGetObjectResponse"}
"""AWS tells these from other operations by the host name alone."""

Probe = Callable[[Any], str | None]
"""Takes a `Trial`, and fails unless it sees the verdict that it returns. None means OBEYED."""


class Probes(dict[str, Probe]):
    """Probes by a regular expression for "Operation Member.Nested"."""

    def of(self, operations: str, members: str) -> Callable[[Probe], Probe]:
        return lambda probe: self.setdefault(f"({operations}) ({members})", probe)

    def find(self, operation: str, member: str) -> Probe | None:
        """Returns the first that matches."""
        return next((probe for pattern, probe in self.items() if re.fullmatch(pattern, f"{operation} {member}")), None)


def offered() -> Iterator[str]:
    """Yields the operations that the gateway routes. Deprecated ones are other names for the same requests."""
    for name in MODEL.operation_names:
        model = MODEL.operation_model(name)
        target = model.http["requestUri"]
        if model.input_shape and "UploadId" in model.input_shape.members:
            target += "&uploadId=1" if "?" in target else "?uploadId=1"
        try:
            route(parse_head(model.http["method"], target, {}))
        except InvalidArgument:
            continue
        if name not in _OTHER_HOSTS and not model.deprecated:
            yield name


def input_of(operation: str) -> Any:
    return MODEL.operation_model(operation).input_shape


def leaves(shape: Any, path: tuple[str, ...] = ()) -> Iterator[str]:
    """Yields the dotted path of each member that has no members."""
    if shape.type_name == "list":
        yield from leaves(shape.member, path)
    elif shape.type_name == "structure" and shape.members:
        for name, member in shape.members.items():
            yield from leaves(member, (*path, name))
    else:
        yield ".".join(path)


def values_at(value: Any, path: list[str]) -> list[Any]:
    if isinstance(value, list):
        return [found for one in value for found in values_at(one, path)]
    if not path:
        return [value]
    return values_at(value[path[0]], path[1:]) if path[0] in value else []


def with_sample(shape: Any, value: Any, path: list[str]) -> Any:
    """Returns `value` with a sample at `path`, and with the members that the model requires beside it."""
    if shape.type_name == "list":
        return [with_sample(shape.member, value[0] if value else None, path)]
    if shape.type_name == "structure":
        made = {name: with_sample(shape.members[name], None, []) for name in shape.required_members} | (value or {})
        if path:
            made[path[0]] = with_sample(shape.members[path[0]], made.get(path[0]), path[1:])
        return made
    if shape.type_name == "string":
        return value or (shape.enum[0] if shape.enum else "sample")
    return {"boolean": True, "timestamp": PAST}.get(shape.type_name, 1)
