"""A request's path, query and JSON body as the message that a method takes.

Source: google/api/http.proto: what the path does not name comes in the body, or in the query where there is none.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from google.protobuf import json_format
from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import Message

from dwd.base.errors import InvalidArgument
from dwd.base.units import KIB
from dwd.base.validation.json_read import Json
from dwd.objects.core.content_validator import DOCUMENT_BYTES_MAX

BODY_BYTES_MAX = DOCUMENT_BYTES_MAX * 4 // 3 + 64 * KIB
"""The largest carries a document in base64, to be tried by the rules of a bucket."""
_TRUTH = {"true": True, "false": False}


def read_body(message: Message, found: dict[str, Json]) -> None:
    """Raises InvalidArgument rest.bad_body."""
    _fill(message, found, "rest.bad_body", "the body")


def read_query(message: Message, pairs: Iterable[tuple[str, str]]) -> None:
    """Raises InvalidArgument rest.bad_query."""
    found: dict[str, Any] = {}
    for name, text in pairs:
        field = message.DESCRIPTOR.fields_by_name[name]
        value = _TRUTH.get(text, text) if field.type == FieldDescriptor.TYPE_BOOL else text
        if field.is_repeated:
            found.setdefault(name, []).append(value)
        else:
            found[name] = value
    _fill(message, found, "rest.bad_query", "the query")


def read_path(message: Message, variables: Mapping[str, str]) -> None:
    """Raises InvalidArgument rest.bad_path, also where the body names something else."""
    for name, text in variables.items():
        given = getattr(message, name)
        if given and str(given) != text:
            raise InvalidArgument(
                "rest.bad_path", f"path and body differ in {name}", hint="leave out of the body what the path names"
            )
    _fill(message, dict(variables), "rest.bad_path", "the path")


def _fill(message: Message, document: dict[str, Any], code: str, what: str) -> None:
    try:
        json_format.ParseDict(document, message)
    except (json_format.Error, ValueError) as error:
        raise InvalidArgument(code, f"{what} is not as declared: {str(error)[:500]}") from None
