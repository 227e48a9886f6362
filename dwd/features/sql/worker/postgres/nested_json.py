"""Keeps JSON values inside structs, maps and lists exact. DuckDB would round their numbers, so they pass as strings."""

from __future__ import annotations

import json
from typing import Any

from duckdb.sqltypes import VARCHAR, DuckDBPyType

from dwd.features.sql.worker.encoders.base import with_leaves


def with_strings(kind: DuckDBPyType) -> DuckDBPyType:
    """Returns the type with VARCHAR in the place of JSON."""
    return with_leaves(kind, lambda leaf: VARCHAR if str(leaf) == "JSON" else leaf)


def unquoted(text: str, kind: DuckDBPyType) -> str:
    """Takes the JSON of a value that was cast to `with_strings(kind)`, and puts its JSON values back."""
    return _written(json.loads(text, parse_float=str.encode, parse_int=str.encode, object_pairs_hook=tuple), kind)


def _written(value: object, kind: DuckDBPyType) -> str:
    """A number comes as its digits in bytes, and an object as a tuple of pairs."""
    if isinstance(value, bytes):
        return value.decode()
    if isinstance(value, list):
        return "[" + ",".join(_written(one, _child(kind, at, "")) for at, one in enumerate(value)) + "]"
    if isinstance(value, tuple):
        pairs = (
            f"{_written(name, VARCHAR)}:{_written(one, _child(kind, at, name))}" for at, (name, one) in enumerate(value)
        )
        return "{" + ",".join(pairs) + "}"
    return value if isinstance(value, str) and str(kind) == "JSON" else json.dumps(value, ensure_ascii=False)


def _child(kind: DuckDBPyType, position: int, name: str) -> DuckDBPyType:
    child: Any = None
    if kind.id == "union":
        child = dict(kind.children).get(name)
    elif (at := {"list": 0, "array": 0, "map": 1, "struct": position, "tuple": position}.get(kind.id)) is not None:
        child = kind.children[at][1]
    return child if isinstance(child, DuckDBPyType) else VARCHAR
