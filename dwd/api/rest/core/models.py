"""Pydantic models for query strings and JSON bodies. One declaration both validates and documents the input."""

from __future__ import annotations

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
from dwd.base.validation.json_read import Json

FAULTS_MAX = 8
"""Told of one request."""


class Document(BaseModel):
    """A JSON document of an answer. Later versions may say more in it."""

    model_config = ConfigDict(frozen=True)

    @classmethod
    def __get_pydantic_json_schema__(cls, schema: CoreSchema, handler: GetJsonSchemaHandler) -> JsonSchemaValue:
        """Describe each field by the string below it. Pydantic can do that too, but does it when the class is made, and
        searches all modules for its source, which is slow.
        """
        made = handler(schema)
        properties = handler.resolve_ref_schema(made)["properties"]
        for base in cls.__mro__[: cls.__mro__.index(Document)]:
            for name, text in _field_docstrings(base):
                properties[cls.model_fields[name].alias or name].setdefault("description", text)
        return made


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


def _field_docstrings(model: type) -> Iterator[tuple[str, str]]:
    """Asks the loader for the source, because the file may belong to another release by now."""
    loader: Any = sys.modules[model.__module__].__loader__
    classes = (one for one in ast.walk(ast.parse(loader.get_source(model.__module__))) if isinstance(one, ast.ClassDef))
    definition = next(one for one in classes if one.name == model.__name__)
    for before, after in pairwise(ast.iter_child_nodes(definition)):
        match before, after:
            case ast.AnnAssign(target=ast.Name(id=name)), ast.Expr(value=ast.Constant(value=str(text))):
                yield name, inspect.cleandoc(text)
            case _:
                pass


class RequestBody(Document):
    """A JSON document of a request: what is not declared is refused."""

    model_config = ConfigDict(extra="forbid")

    @classmethod
    def parse(cls, found: Mapping[str, Json]) -> Self:
        """Raises InvalidArgument rest.bad_body."""
        try:
            return cls.model_validate(found, strict=True)
        except ValidationError as error:
            raise _refused("rest.bad_body", "the body", error) from None


def _digits(value: object) -> object:
    """Numbers are written in digits: a query that says `1_0` or ` 1` means something else."""
    if isinstance(value, str) and not (value.isascii() and value.isdigit()):
        raise ValueError("must be a whole number written in digits")
    return value


DIGITS = BeforeValidator(_digits)
"""Goes with each number of a query, behind its bounds."""


class Query(RequestBody):
    """The parameters behind the question mark."""

    @classmethod
    def read(cls, pairs: Iterable[tuple[str, str]]) -> Self:
        """Raises InvalidArgument rest.bad_query."""
        try:
            return cls.model_validate_strings(dict(pairs))
        except ValidationError as error:
            raise _refused("rest.bad_query", "the query", error) from None


def query_parameters(model: type[Query]) -> tuple[Parameter, ...]:
    """The fields of a query as they are declared."""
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
    """A body of this model. Its schema stands among those of `schemas_of`."""
    return Content(schema={"$ref": REFERENCE + model.__name__}, example=example)


def schemas_of(*models: type[BaseModel]) -> dict[str, Schema]:
    """The models, and whatever they refer to, by name."""
    found: dict[str, Schema] = {}
    for model in models:
        schema: dict[str, Any] = model.model_json_schema(ref_template=REFERENCE + "{model}", mode="serialization")
        found |= {name: _untitled(inner) for name, inner in schema.pop("$defs", {}).items()}
        found[model.__name__] = _untitled(schema)
    return found


def _untitled(schema: Any) -> Any:
    """Without the titles that pydantic makes of names."""
    if isinstance(schema, list):
        return [_untitled(part) for part in schema]
    if not isinstance(schema, dict):
        return schema
    return {key: _untitled(part) for key, part in schema.items() if key != "title" or not isinstance(part, str)}


def _refused(code: str, what: str, error: ValidationError) -> InvalidArgument:
    """The first fault is in the fields too, as `dwd.base.validation` names them."""
    faults = error.errors(include_url=False, include_input=False)[:FAULTS_MAX]
    described = "; ".join(f"{_place(fault['loc'])}: {fault['msg']}" for fault in faults)
    first = faults[0]
    return InvalidArgument(
        code,
        f"{what} is not valid: {described}",
        field=_place(first["loc"]),
        rule=first["type"],
        allowed=first["msg"],
    )


def _place(location: tuple[int | str, ...]) -> str:
    return ".".join(str(part)[:64] for part in location) or "body"
