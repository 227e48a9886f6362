"""Field types and validation shared by the entries of a configuration file."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Annotated, Any

from pydantic import BeforeValidator, Field, JsonValue, SecretStr

from dwd.api.admin.context import AdminContext
from dwd.api.admin.kinds.handler import InvalidField, Secret
from dwd.base.errors import InvalidArgument
from dwd.base.ids import CONTROL_GROUP
from dwd.base.quantities import parse_bytes, parse_duration
from dwd.meta.core.command_versions import version_needed_error

_PLAIN_NAME = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9._-]{0,62}")


def _build_unit_validator(parse: Callable[[str], int]) -> BeforeValidator:
    def convert(value: object) -> object:
        try:
            return (int(value) if value.isdecimal() else parse(value)) if isinstance(value, str) else value
        except InvalidArgument as error:
            raise ValueError(f"{error.message}; {error.hint}" if error.hint else error.message) from None

    return BeforeValidator(convert, json_schema_input_type=int | str)


def _decode_json(value: object) -> object:
    try:
        return json.loads(value.removeprefix("\ufeff")) if isinstance(value, str) else value
    except RecursionError:
        raise ValueError("the document is nested too deeply") from None


Count = Annotated[int, Field(ge=0, lt=2**32)]
Seconds = Annotated[int, Field(ge=0, lt=2**32, strict=True), _build_unit_validator(parse_duration)]
Bytes = Annotated[int, Field(ge=0, lt=2**63, strict=True), _build_unit_validator(parse_bytes)]
PolicyDocument = Annotated[
    dict[str, JsonValue], BeforeValidator(_decode_json, json_schema_input_type=dict[str, Any] | str)
]
"""A policy, given as a mapping or as JSON text. Whitespace and the order of keys make no difference."""


def encode_policy(document: PolicyDocument) -> str:
    """Returns the policy as compact JSON, so that an exported policy stays within the size limit."""
    return json.dumps(document, separators=(",", ":"), ensure_ascii=False)


def wrap_secret(text: str) -> Secret:
    return SecretStr(text) if text else None


@contextmanager
def attribute_errors_to(field_name: str) -> Iterator[None]:
    """Turns an InvalidArgument into an InvalidField, so that the error can point to the field's line in the file."""
    try:
        yield
    except InvalidArgument as error:
        raise InvalidField(field_name, error.message, hint=error.hint) from None


def check_plain_name(name: str) -> None:
    """Raises InvalidArgument unless `name` is valid for a remote S3 server or a named encryption key."""
    if not _PLAIN_NAME.fullmatch(name):
        hint = "use 1 to 63 letters, digits, dots, dashes and underscores"
        raise InvalidArgument("config.invalid", f"{name[:64]!r} is not a valid name", hint=hint)


def require_version(context: AdminContext, what: str, version: int) -> None:
    """Raises Conflict meta.version_needed unless the cluster has activated this version of its Raft commands."""
    if context.meta.version(CONTROL_GROUP) < version:
        raise version_needed_error(what, version)


def reserve_name(names: set[str], name: str, limit: int, what: str) -> None:
    """Adds a name to the set of names in use. Raises InvalidField if that would exceed `limit`."""
    if name not in names and len(names) >= limit:
        raise InvalidField("", f"at most {limit} {what} are allowed", hint="remove some before you add others")
    names.add(name)
