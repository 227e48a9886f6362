"""Describes the REST API's operations, parameters, bodies and responses in OpenAPI's terms.

Schemas are JSON Schema (2020-12), which OpenAPI 3.1 accepts unchanged. Named schemas appear once in `schemas` and
are referenced elsewhere.
"""

from collections.abc import Iterable, Mapping
from dataclasses import field
from enum import Enum

from dwd.api.rest.core.routing import Template
from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen

Schema = Mapping[str, object]
TEXT: Schema = {"type": "string"}
BYTES: Schema = {"type": "string", "format": "binary"}
JSON = "application/json"
JSON_LINES = "application/jsonl"
OCTETS = "application/octet-stream"
BLOBS = "blobs"
"""The tag of the operations on blobs and their buckets."""
REFERENCE = "#/components/schemas/"


class Location(Enum):
    """The part of a request that carries a parameter."""

    PATH = "path"
    QUERY = "query"
    HEADER = "header"


@frozen
class Parameter:
    name: str
    place: Location
    schema: Schema = field(default_factory=lambda: TEXT)
    description: str = ""
    required: bool = False
    example: object = None


@frozen
class Content:
    """A request or response body."""

    media_type: str = JSON
    schema: Schema
    example: object = None
    required: bool = True
    """Whether a request must have a body."""


@frozen(kw_only=False)
class Answer:
    """One response of an operation. `headers` maps header names to their descriptions."""

    description: str
    content: Content | None = None
    headers: Mapping[str, str] = field(default_factory=dict)
    alternatives: tuple[Content, ...] = ()
    """Other content types that the Accept header can select."""


@frozen
class Operation:
    """One REST operation, with a unique `name`.

    `answers` lists the responses other than errors, by status. Empty `roles` means that no token is needed. Tokens are
    checked against this node's copy of the cluster-wide state, which the control Raft group replicates. If
    `without_control` is set, the call is allowed even while that copy is stale.
    """

    name: str
    method: str
    path: Template
    tag: str
    summary: str
    description: str = ""
    parameters: tuple[Parameter, ...] = ()
    body: Content | None = None
    answers: Mapping[int, Answer]
    roles: tuple[str, ...] = ()
    without_control: bool = False
    schemas: Mapping[str, Schema] = field(default_factory=dict)

    def check_query(self, pairs: Iterable[tuple[str, str]]) -> None:
        """Raises InvalidArgument rest.bad_query for an unknown parameter, or a repeated one that is not an array."""
        repeatable = {
            parameter.name: parameter.schema.get("type") == "array"
            for parameter in self.parameters
            if parameter.place is Location.QUERY
        }
        visited = set[str]()
        for name, _ in pairs:
            if name not in repeatable:
                offered = ", ".join(sorted(repeatable)) or "none"
                raise InvalidArgument(
                    "rest.bad_query", f"unknown query parameter {name[:64]!r}", hint=f"valid parameters: {offered}"
                )
            if name in visited and not repeatable[name]:
                raise InvalidArgument(
                    "rest.bad_query", f"query parameter {name} is specified twice", hint="specify it only once"
                )
            visited.add(name)


def path_parameter(name: str, description: str, example: str, **limits: object) -> Parameter:
    return Parameter(
        name=name,
        place=Location.PATH,
        schema={**TEXT, "minLength": 1, **limits},
        description=description,
        required=True,
        example=example,
    )
