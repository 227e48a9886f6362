"""Defines DuckDB macros for arithmetic on PostgreSQL `numeric` values that DuckDB holds as DOUBLEs.

The macros keep the translated query short. They use lambdas so that each argument is evaluated once.
"""

from collections.abc import Mapping
from typing import LiteralString

from dwd.features.sql.guard.checked import Node
from dwd.features.sql.worker.postgres.translation.context import Context
from dwd.features.sql.worker.syntax.expressions import call

_MAGNITUDE: LiteralString = 'floor(log10("#s"[2]))::INT'
_CORRECT_SUM: LiteralString = f"""lambda "#s": CASE
    WHEN abs("#s"[1]) * 4 >= "#s"[2] OR "#s"[2] NOT BETWEEN 1e-280 AND 1e14 THEN "#s"[1]
    ELSE round("#s"[1], CASE WHEN abs("#s"[1] - round("#s"[1], 13 - {_MAGNITUDE})) < "#s"[2] * 7e-16 THEN 13
        WHEN abs("#s"[1]) * 1000 < "#s"[2] THEN 14 ELSE 20 END - {_MAGNITUDE}) END"""
"""A SQL lambda that removes rounding error from a sum, given the sum and the magnitude of its terms.

Results are shown with 14 significant digits. When terms nearly cancel, their rounding errors appear within those
digits: 1.0005 - 1 is 0.00049999999999994. The lambda rounds such a sum to a shorter decimal, if the difference is no
larger than the rounding errors. If there is no such decimal, it drops the digits beyond the precision of the terms.
"""
_DEFINITIONS: Mapping[str, LiteralString] = {
    # Rounds to 14 significant digits, but keeps the whole digits below 9e15. round() is exact only up to 22 decimals.
    "#round": """CREATE OR REPLACE TEMP MACRO "#round"(x) AS list_transform([x::DOUBLE], lambda "#x": CASE
        WHEN abs("#x") BETWEEN 1e-9 AND 9e15 THEN round("#x", greatest(13 - floor(log10(abs("#x"))), 0)::INT)
        WHEN "#x" = 0 THEN 0 ELSE printf('%.14g', "#x")::DOUBLE END)[1]""",
    # Keeps all digits, unless the value is a decimal of 12 digits apart from its rounding error.
    # Larger values may be Unix times, whose microseconds are no error.
    "#float": """CREATE OR REPLACE TEMP MACRO "#float"(x) AS list_transform([x::DOUBLE], lambda "#x": CASE
        WHEN abs("#x") NOT BETWEEN 1e-9 AND 1e9 THEN "#x" + 0
        WHEN abs("#x" - round("#x", 11 - floor(log10(abs("#x")))::INT)) > abs("#x") * 1e-15 THEN "#x"
        ELSE round("#x", 11 - floor(log10(abs("#x")))::INT) END)[1]""",
    # Divides by a power of ten, and gives the DOUBLE nearest to the exact quotient. Parsing rounds only once, and so
    # does the faster division if DOUBLEs hold both operands exactly.
    # From 1e15 on a DOUBLE holds no decimal place, so there the result is rounded like that of any other division.
    "#shift": """CREATE OR REPLACE TEMP MACRO "#shift"(x, places) AS list_transform([x], lambda "#x": CASE
        WHEN typeof("#x") LIKE '%INT' AND places <= 22 AND abs("#x"::DOUBLE) < 9e15 THEN "#x"::DOUBLE / pow(10, places)
        WHEN abs("#x"::DOUBLE) >= pow(10, 15 + places) THEN "#round"("#x"::DOUBLE / pow(10, places))
        ELSE ("#x"::VARCHAR || ('e-' || places))::DOUBLE END)[1]""",
    # A `numeric` has no negative zero.
    "#negate": """CREATE OR REPLACE TEMP MACRO "#negate"(x) AS 0 - x""",
    # Writes a number without an exponent.
    "#text": r"""CREATE OR REPLACE TEMP MACRO "#text"(x) AS list_transform([split(x::VARCHAR, 'e')], lambda "#x": CASE
        WHEN "#x"[2] IS NULL THEN regexp_replace("#x"[1], '\.0$', '')
        ELSE regexp_extract("#x"[1], '^-?') || CASE
            WHEN "#x"[2]::INT > 0 THEN rpad(translate("#x"[1], '-.', ''), "#x"[2]::INT + 1, '0')
            ELSE rpad('0.', 1 - "#x"[2]::INT, '0') || translate("#x"[1], '-.', '') END END)[1]""",
    "#add": f"""CREATE OR REPLACE TEMP MACRO "#add"(x, y) AS list_transform(list_transform([(x::DOUBLE, y::DOUBLE)],
        lambda "#x": ("#x"[1] + "#x"[2], abs("#x"[1]))), {_CORRECT_SUM})[1]""",
    "#total": f"""CREATE OR REPLACE TEMP MACRO "#total"(x, size) AS list_transform([(x, size)], {_CORRECT_SUM})[1]""",
}
_DEPENDENCIES: Mapping[str, tuple[str, ...]] = {"#shift": ("#round",)}


def call_macro(context: Context, name: str, *given: Node) -> Node:
    """Returns a call of the macro, and defines the macro on first use."""
    for needed in (*_DEPENDENCIES.get(name, ()), name):
        if needed not in context.macros:
            context.connection.execute(_DEFINITIONS[needed])
            context.macros.add(needed)
    return as_numeric(call(name, *given))


def as_numeric(node: Node) -> Node:
    return node | {"postgres_kind": "numeric", "bound_type": "DOUBLE"}
