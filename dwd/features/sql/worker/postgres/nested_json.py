"""Preserves JSON values that are nested in structs, maps and lists.

DuckDB would round their numbers when serializing them, so they are cast to strings and restored afterward.
"""

from __future__ import annotations

import json
from typing import Any

from duckdb.sqltypes import VARCHAR, DuckDBPyType

from dwd.features.sql.worker.encoders.base import map_leaf_types


def replace_json_types(kind: DuckDBPyType) -> DuckDBPyType:
    """Returns the type with VARCHAR in the place of JSON."""
    return map_leaf_types(kind, lambda leaf: VARCHAR if str(leaf) == "JSON" else leaf)


def restore_nested_json(text: str, kind: DuckDBPyType) -> str:
    """Turns the strings in `text` that stand for nested JSON values back into JSON.

    `text` is the JSON form of a value of type `kind` that was cast to `replace_json_types(kind)`.
    """
    return _serialize(json.loads(text, parse_float=str.encode, parse_int=str.encode, object_pairs_hook=tuple), kind)


def _serialize(value: object, kind: DuckDBPyType) -> str:
    """Serializes a parsed JSON value, in which numbers are bytes and objects are tuples of pairs."""
    if isinstance(value, bytes):
        return value.decode()
    if isinstance(value, list):
        return "[" + ",".join(_serialize(item, _child_type(kind, index, "")) for index, item in enumerate(value)) + "]"
    if isinstance(value, tuple):
        pairs = (
            f"{_serialize(name, VARCHAR)}:{_serialize(item, _child_type(kind, index, name))}"
            for index, (name, item) in enumerate(value)
        )
        return "{" + ",".join(pairs) + "}"
    return value if isinstance(value, str) and str(kind) == "JSON" else json.dumps(value, ensure_ascii=False)


def _child_type(kind: DuckDBPyType, position: int, name: str) -> DuckDBPyType:
    child: Any = None
    if kind.id == "union":
        child = dict(kind.children).get(name)
    elif (index := {"list": 0, "array": 0, "map": 1, "struct": position, "tuple": position}.get(kind.id)) is not None:
        child = kind.children[index][1]
    return child if isinstance(child, DuckDBPyType) else VARCHAR
