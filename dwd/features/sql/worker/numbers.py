"""Refuses a parameter whose numbers DuckDB would round.

It makes a double of a decimal with more than 38 digits, and gives all items of a list one type.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from decimal import Decimal

import duckdb

from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.statements import Value


def require_exact(connection: duckdb.DuckDBPyConnection, values: Mapping[str, Value]) -> None:
    """Has DuckDB give back each value that is in danger. Raises sql.invalid_parameter."""
    for name, value in values.items():
        given = list(_items(value))
        kinds = set(map(type, given))
        if kinds <= {int, float, Decimal} and (Decimal in kinds or len(kinds) > 1):
            taken = _items(connection.execute("SELECT ?", [value]).fetchall()[0][0])
            if any(one != other and str(one).lower() != "nan" for one, other in zip(given, taken, strict=True)):
                hint = (
                    "a decimal can have at most 38 digits, and the numbers in a list share one type; use fewer "
                    "digits or send a float"
                )
                raise Failure.INVALID_PARAMETER.error(f"parameter ${name:.80} would be rounded", hint=hint)


def _items(value: object) -> Iterator[object]:
    if isinstance(value, tuple | list):
        for one in value:
            yield from _items(one)
    elif value is not None:
        yield value
