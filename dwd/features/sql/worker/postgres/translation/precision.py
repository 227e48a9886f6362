"""Tracks how many digits a DOUBLE has lost to cancellation, as in 1000000.333 - 1000000.

The *size* of a value is that of the largest term it was computed from; its error is about 1e-16 times its size. A
result that may have lost digits is *marked*: rounded to an odd multiple of its error. Its lowest set bit then tells
the size, also after it has passed through subqueries, CASE or min(). Short decimals are exact and stay unmarked, as
do values from 1e9 on, whose cents do not fit into a short decimal.

Source: significance arithmetic (Metropolis and Ashenhurst, 1958).
Hazard: an unmarked 1 / 1024 / 1024 looks like a value without any precision. Where marked and unmarked values share a
column, their size may therefore cause an error, but must not hide their digits.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import LiteralString

from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tree import arguments
from dwd.features.sql.worker.postgres.translation.context import Context, branches
from dwd.features.sql.worker.syntax.expressions import call, constant, digits_of, fill

UNDECIDED: LiteralString = (
    "'#range: the result depends on digits of a numeric quotient, average or power beyond the 15th; "
    "divide last, or first round to more decimals, as in round(round(x, 9), 2)'"
)
SHORT_DIGITS_MAX = 12
IS_SHORT: LiteralString = "$1 = round($1, 11 - floor(log10(abs($1) + 1e-11::DOUBLE))::INT)"
_CHOOSES_A_VALUE = frozenset(
    {"abs", "-", "min", "max", "greatest", "least", "nullif", "lag", "lead", "first_value", "last_value"}
)


def let(body: Callable[..., Node], *values: Node) -> Node:
    """Returns `body` of variables for the values, so that each is evaluated once. The body sees no outer variables."""
    variables = (fill('"#terms"[$1]', constant(at)) for at in range(1, len(values) + 1))
    return fill('list_transform([$1], lambda "#terms": $2)[1]', call("row", *values), body(*variables))


def marked(value: Node, size: Node) -> Node:
    """Takes two variables. Returns the value, moved by about its error."""
    sql: LiteralString = f"""CASE WHEN NOT abs($1) < 1e9::DOUBLE OR $1 = 0 THEN $1
        WHEN {IS_SHORT} AND $2 < 9e15::DOUBLE
        AND $1 = round($1, greatest(14 - floor(log10($2 + 1e-11::DOUBLE))::INT, 0)) THEN $1 ELSE $3 END"""
    error = fill("sign($1) * pow(2::DOUBLE, floor(log2(greatest(abs($1), $2))) - 52)", value, size)
    return fill(sql, value, size, let(_odd_multiple, value, error))


def _odd_multiple(value: Node, error: Node) -> Node:
    """The result must not be short. If the next multiple is short too, the error is too large to be marked."""
    odd = fill("(2 * floor($1 / $2 / 2) + 1) * $2", value, error)

    def unless_short(first: Node, second: Node) -> Node:
        sql: LiteralString = f"CASE WHEN $3 THEN CASE WHEN $4 THEN {UNDECIDED}::DOUBLE ELSE $2 END ELSE $1 END"
        return fill(sql, first, second, fill(IS_SHORT, first), fill(IS_SHORT, second))

    return let(unless_short, odd, fill("$1 + 2 * $2", odd, error))


def size_of(value: Node) -> Node:
    """Takes a variable. The factor lies between 2^52 and 2^53, so that sizes neither grow nor shrink on average."""
    mantissa = fill("(abs($1) / pow(2::DOUBLE, floor(log2(abs($1))) - 54))::BIGINT", value)
    lowest_bit = let(lambda bits: fill("($1 & -$1)::DOUBLE / $1", bits), mantissa)
    sql: LiteralString = (
        f"abs($1) * CASE WHEN NOT abs($1) < 1e9::DOUBLE THEN 1 WHEN {IS_SHORT} THEN 1 ELSE $2 * 6.5e15::DOUBLE END"
    )
    return fill(sql, value, lowest_bit)


def may_be_marked(context: Context, node: Node) -> bool:
    return context.may_have_numerics and True in _marks(context, node)


def is_marked(context: Context, node: Node) -> bool:
    return may_be_marked(context, node) and False not in _marks(context, node)


def _marks(context: Context, node: Node) -> set[bool]:
    """Returns, for each expression that the value may come from, whether it is marked. Short decimals do not count."""
    if context.kind(node) != "numeric":
        digits, scale = digits_of(context.type_of(node))
        return {False} if scale and digits > SHORT_DIGITS_MAX else set()
    found = {False} if context.has_untraced_columns and node["class"] == "COLUMN_REF" else set()
    for origin in (context.scopes.definition(one) for one in (node, *context.scopes.united(node))):
        if "is_marked" in origin or origin["class"] == "STAR":
            found.add("is_marked" in origin)
        elif context.kind(origin) != "numeric":
            found |= _marks(context, origin)
        elif branches(origin) or origin.get("function_name") in _CHOOSES_A_VALUE:
            found.update(*(_marks(context, one) for one in branches(origin) or arguments(origin)))
        else:
            found.add(False)
    return found
