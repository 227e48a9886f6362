"""What an encoder is."""

from __future__ import annotations

from typing import Protocol

import pyarrow as pa
from duckdb import DuckDBPyRelation, Expression, SQLExpression


class Encoder(Protocol):
    """Writes the rows of one result."""

    def select(self, relation: DuckDBPyRelation) -> DuckDBPyRelation:
        """Returns the same rows in the form that `encode` takes."""
        ...

    def encode(self, batch: pa.RecordBatch) -> bytes:
        """Writes some rows of the selected relation, and before the first of all whatever precedes them."""
        ...

    def finish(self) -> bytes:
        """Returns what follows the last row. If there was none, it also returns what would have preceded it."""
        ...


def columns_of(relation: DuckDBPyRelation) -> list[Expression]:
    """Returns the columns by their positions, because two may have the same name."""
    return [SQLExpression(f"#{position}") for position in range(1, len(relation.columns) + 1)]
