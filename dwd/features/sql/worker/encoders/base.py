"""Defines the interface of result encoders, and their shared helpers."""

from collections.abc import Callable
from typing import Any, Protocol, cast

import duckdb
import pyarrow as pa
import pyarrow.compute as pc
from duckdb import DuckDBPyRelation, Expression, SQLExpression
from duckdb.sqltypes import DuckDBPyType

type Encoded = bytes | memoryview
type Values = Any
"""An Arrow array.

It is typed as Any, because the stubs of Arrow's compute functions reject a mix of arrays and constants.
"""


class Encoder(Protocol):
    """Writes the rows of one result."""

    def select(self, relation: DuckDBPyRelation) -> DuckDBPyRelation:
        """Returns the same rows in the form that `encode` takes."""
        ...

    def encode(self, batch: pa.RecordBatch) -> Encoded:
        """Encodes a batch of rows. The first call also emits the format's header."""
        ...

    def finish(self) -> bytes:
        """Returns the format's trailer, preceded by its header if there were no rows."""
        ...


def columns_of(relation: DuckDBPyRelation) -> list[Expression]:
    """Returns a positional reference to each column, because two columns may have the same name."""
    return [SQLExpression(f"#{position}") for position in range(1, len(relation.columns) + 1)]


def join_row_pieces(pieces: list[Values], *, null: Values) -> memoryview:
    """Concatenates the pieces of every row into one buffer, writing `null` for each NULL.

    Source: Arrow columnar format, "Variable-size Binary Layout".
    """
    join: Callable[..., Values] = pc.binary_join_element_wise
    rows = join(*pieces, null[:0], null_handling="replace", null_replacement=null)
    return memoryview(rows.buffers()[2])[: pc.sum(pc.binary_length(rows)).as_py()].cast("B")


def map_leaf_types(kind: DuckDBPyType, replace: Callable[[DuckDBPyType], DuckDBPyType]) -> DuckDBPyType:
    """Returns a type of the same structure, with `replace` applied to each non-nested type in it."""
    if kind.id not in {"list", "array", "map", "struct", "tuple", "union"}:
        return replace(kind)
    children: list[tuple[str, Any]] = kind.children[1:] if kind.id == "union" else kind.children  # without the tag
    inner = [(name, map_leaf_types(child, replace)) for name, child in children if isinstance(child, DuckDBPyType)]
    if all(str(new) == str(old) for (_, new), (_, old) in zip(inner, children, strict=False)):
        return kind
    return _rebuild_type(kind, inner)


def _rebuild_type(kind: DuckDBPyType, inner: list[tuple[str, DuckDBPyType]]) -> DuckDBPyType:
    match kind.id:
        case "list":
            return duckdb.list_type(inner[0][1])
        case "array":
            return duckdb.array_type(inner[0][1], cast("int", kind.children[1][1]))
        case "map":
            return duckdb.map_type(inner[0][1], inner[1][1])
        case "union":
            return duckdb.union_type(dict(inner))
        case "struct":
            return duckdb.struct_type(dict(inner))
        case _:
            return duckdb.sqltype(f"TUPLE({', '.join(str(child) for _, child in inner)})")
