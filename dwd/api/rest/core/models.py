"""Pydantic models for query strings and JSON bodies. One declaration both validates and documents the input."""

import ast
import inspect
import sys
from collections.abc import Iterable, Iterator, Mapping
from itertools import pairwise
from typing import Any, Literal, Self

from pydantic import BaseModel, BeforeValidator, ConfigDict, GetJsonSchemaHandler, ValidationError
from pydantic.json_schema import JsonSchemaValue
from pydantic_core import CoreSchema

from dwd.api.rest.core.operations import REFERENCE, Content, Location, Parameter, Schema
from dwd.base.errors import InvalidArgument
from dwd.base.parse_limits import list_errors
from dwd.base.validation.json_read import Json

FAULTS_MAX = 8
"""The most validation errors reported for one request."""


class Document(BaseModel):
    """The base class of the API's JSON documents. Later releases may add fields to a response."""

    model_config = ConfigDict(frozen=True)

    @classmethod
    def __get_pydantic_json_schema__(cls, schema: CoreSchema, handler: GetJsonSchemaHandler) -> JsonSchemaValue:
        """Adds each field's docstring to the schema.

        Pydantic's own option does this at class creation and searches all modules for the source, which is slow.
        """
        json_schema = handler(schema)
        properties = handler.resolve_ref_schema(json_schema)["properties"]
        for base in cls.__mro__[: cls.__mro__.index(Document)]:
            for name, text in _read_field_docstrings(base):
                properties[cls.model_fields[name].alias or name].setdefault("description", text)
        return json_schema


class Problem(Document):
    """Why a request failed (RFC 9457)."""

    type: Literal["about:blank"] = "about:blank"
    """Always `about:blank`. See `code` for the type of error."""
    title: str
    """The HTTP reason phrase."""
    status: int
    detail: str
    """A human-readable description of the error."""
    code: str
    """A stable, machine-readable error code."""
    next: str
    """The recommended next step."""
    retryable: bool
    """Whether a retry may succeed and is safe even if this request takes effect."""
    request_id: str
    """Identifies the request in the node's log."""
    fields: dict[str, str | int | float | bool]
    """Additional details, which depend on the code."""


def _read_field_docstrings(model: type) -> Iterator[tuple[str, str]]:
    """Yields each field's name and docstring.

    The source code is read through the module's loader, not by path, because an upgrade may have replaced the file on
    disk.
    """
    loader: Any = sys.modules[model.__module__].__loader__
    classes = (
        node for node in ast.walk(ast.parse(loader.get_source(model.__module__))) if isinstance(node, ast.ClassDef)
    )
    definition = next(node for node in classes if node.name == model.__name__)
    for before, after in pairwise(ast.iter_child_nodes(definition)):
        match before, after:
            case ast.AnnAssign(target=ast.Name(id=name)), ast.Expr(value=ast.Constant(value=str(text))):
                yield name, inspect.cleandoc(text)
            case _:
                pass


class RequestBody(Document):
    """The base class of JSON request bodies. Unknown fields are rejected."""

    model_config = ConfigDict(extra="forbid")

    @classmethod
    def parse(cls, found: Mapping[str, Json]) -> Self:
        """Validates a decoded JSON body. Raises InvalidArgument rest.bad_body."""
        try:
            return cls.model_validate(found, strict=True)
        except ValidationError as error:
            raise _convert_error("rest.bad_body", "the body", error) from None


def _require_digits(value: object) -> object:
    """Rejects numbers that are not plain digits, such as `1_0` or ` 1`."""
    if isinstance(value, str) and not (value.isascii() and value.isdigit()):
        raise ValueError("must be a whole number written in digits")
    return value


DIGITS = BeforeValidator(_require_digits)
"""A validator that accepts only plain digits. Add it to each numeric query field, after the field's bounds."""


class Query(RequestBody):
    """The base class of models for a URL's query parameters."""

    @classmethod
    def read(cls, pairs: Iterable[tuple[str, str]]) -> Self:
        """Validates the query parameters. Raises InvalidArgument rest.bad_query."""
        try:
            return cls.model_validate_strings(dict(pairs))
        except ValidationError as error:
            raise _convert_error("rest.bad_query", "the query", error) from None


def query_parameters(model: type[Query]) -> tuple[Parameter, ...]:
    """Describes a query model's fields as OpenAPI parameters."""
    schema = model.model_json_schema()
    required = schema.get("required", ())
    return tuple(
        Parameter(
            name=name,
            place=Location.QUERY,
            schema={key: value for key, value in described.items() if key not in {"description", "examples", "title"}},
            description=described.get("description", ""),
            required=name in required,
            example=next(iter(described.get("examples", ())), None),
        )
        for name, described in schema.get("properties", {}).items()
    )


def json_content(model: type[BaseModel], example: Mapping[str, object] | None = None) -> Content:
    """Describes a JSON body for OpenAPI, as a `$ref` to the model's schema. `schemas_of` provides that schema."""
    return Content(schema={"$ref": REFERENCE + model.__name__}, example=example)


def schemas_of(*models: type[BaseModel]) -> dict[str, Schema]:
    """Returns the schemas of the models and of all models that they reference, by name."""
    schemas: dict[str, Schema] = {}
    for model in models:
        schema: dict[str, Any] = model.model_json_schema(ref_template=REFERENCE + "{model}", mode="serialization")
        schemas |= {name: _strip_titles(inner) for name, inner in schema.pop("$defs", {}).items()}
        schemas[model.__name__] = _strip_titles(schema)
    return schemas


def _strip_titles(schema: Any) -> Any:
    """Removes the titles that pydantic generates from names."""
    if isinstance(schema, list):
        return [_strip_titles(part) for part in schema]
    if not isinstance(schema, dict):
        return schema
    return {key: _strip_titles(part) for key, part in schema.items() if key != "title" or not isinstance(part, str)}


def _convert_error(code: str, what: str, error: ValidationError) -> InvalidArgument:
    """Converts a pydantic error to InvalidArgument.

    The first validation failure fills the error's `field`, `rule` and `allowed`, as in `dwd.base.validation`.
    """
    faults = list_errors(error)[:FAULTS_MAX]
    described = "; ".join(f"{_format_location(fault['loc'])}: {fault['msg']}" for fault in faults)
    first = faults[0]
    return InvalidArgument(
        code,
        f"{what} is not valid: {described}",
        field=_format_location(first["loc"]),
        rule=first["type"],
        allowed=first["msg"],
    )


def _format_location(location: tuple[int | str, ...]) -> str:
    return ".".join(str(part)[:64] for part in location) or "body"
