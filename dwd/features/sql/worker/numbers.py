"""Refuses a parameter whose numbers DuckDB would round.

DuckDB converts a decimal with more than 38 digits to a double, and gives all items of a list one type.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from decimal import Decimal

import duckdb

from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.statements import Value


def require_exact(connection: duckdb.DuckDBPyConnection, values: Mapping[str, Value]) -> None:
    """Raises sql.invalid_parameter if DuckDB would round a parameter's value.

    To find out, it passes each decimal and each list of mixed number types through DuckDB, and compares the result.
    """
    for name, value in values.items():
        given = list(_flatten(value))
        kinds = set(map(type, given))
        if kinds <= {int, float, Decimal} and (Decimal in kinds or len(kinds) > 1):
            taken = _flatten(connection.execute("SELECT ?", [value]).fetchall()[0][0])
            if any(sent != back and str(sent).lower() != "nan" for sent, back in zip(given, taken, strict=True)):
                hint = (
                    "a decimal can have at most 38 digits, and the numbers in a list share one type; use fewer "
                    "digits or send a float"
                )
                raise Failure.INVALID_PARAMETER.error(f"parameter ${name:.80} would be rounded", hint=hint)


def _flatten(value: object) -> Iterator[object]:
    if isinstance(value, tuple | list):
        for item in value:
            yield from _flatten(item)
    elif value is not None:
        yield value
