"""Tracks how many digits a DOUBLE has lost to cancellation, as in 1000000.333 - 1000000.

The *size* of a value is that of the largest term it was computed from; its error is about 1e-16 times its size. A
result that has lost digits is *marked*: its lost bits become a zero followed by ones. These tell the size, also
after the value has passed through subqueries, CASE or min(). *Short* decimals are exact and stay unmarked. They have
up to 12 digits, and from 1e9 on up to 14, which leaves room for cents.

Source: significance arithmetic (Metropolis and Ashenhurst, 1958).
Hazard: a plain quotient in the same column looks marked once in 4,096 times, and then shows fewer digits. Zeros would
not do as the mark, because every count of bytes divided by 1024 ends in them.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import LiteralString

from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tree import arguments
from dwd.features.sql.worker.postgres.translation.context import Context, branches
from dwd.features.sql.worker.syntax.expressions import call, constant, fill

IS_SHORT: LiteralString = (
    "$1 = round($1, 11 + 2 * (abs($1) >= 1e9::DOUBLE)::INT - floor(log10(abs($1) + 1e-11::DOUBLE))::INT)"
)
_MARK: LiteralString = "4096"
"""The least loss that a mark can tell. With fewer bits, many values would end in a mark by chance."""
_MAY_END_IN_MARK: LiteralString = """(($1 * 4097 - ($1 * 4097 - $1) - $1) / ($1 + 1e-300::DOUBLE)
    BETWEEN 1e-17::DOUBLE AND 3e-16::DOUBLE)"""
"""A quick test: rounding off twelve bits (Veltkamp's splitting) moves the value just one or two steps from zero."""
_CHOOSES_A_VALUE = frozenset(
    {"abs", "-", "min", "max", "greatest", "least", "nullif", "lag", "lead", "first_value", "last_value"}
)


def let(body: Callable[..., Node], *values: Node) -> Node:
    """Returns `body` of variables for the values, so that each is evaluated once. The body sees no outer variables."""
    variables = (fill('"#terms"[$1]', constant(at)) for at in range(1, len(values) + 1))
    return fill('list_transform([$1], lambda "#terms": $2)[1]', call("row", *values), body(*variables))


def values_of_let(node: Node) -> list[Node]:
    """Returns the values of the variables, if the node has that form."""
    given = arguments(node["children"][0]) if node["type"] == "ARRAY_EXTRACT" else []
    is_let = given[1:] and given[1].get("lhs", {}).get("column_names") in (["#terms"], ["#operands"])
    return arguments(arguments(given[0])[0]) if is_let else []


def marked(value: Node, size: Node) -> Node:
    """Takes two variables. A value that has lost under six bits stays as it is, unless it happens to end in a mark."""
    sql: LiteralString = f"""CASE WHEN $2 <= 64 * abs($1) AND NOT {_MAY_END_IN_MARK} THEN $1
        WHEN $1 IS NULL OR $1 = 0 OR NOT abs($1) < 1e36::DOUBLE THEN $1
        WHEN {IS_SHORT} AND $1 = round($1, 13 - floor(log10($2 + 1e-11::DOUBLE))::INT) THEN $1
        WHEN $2 > 64 * abs($1) THEN $3 WHEN $4 >= {_MARK} THEN nextafter($1, 0::DOUBLE) ELSE $1 END"""
    error = fill(f"sign($1) * pow(2::DOUBLE, floor(log2(greatest({_MARK} * abs($1), $2))) - 52)", value, size)
    return fill(sql, value, size, let(_with_mark, value, error), _loss(value))


def _with_mark(value: Node, error: Node) -> Node:
    """Takes the DOUBLE before an odd multiple of the error, or before the next one if that would look exact."""
    sql: LiteralString = "nextafter((2 * floor($1 / $2 / 2) + $3) * $2, 0::DOUBLE)"
    candidates = (fill(sql, value, error, constant(step)) for step in (1, 3))
    return let(lambda *both: fill(f"CASE WHEN {IS_SHORT} THEN $2 ELSE $1 END", *both), *candidates)


def size_of(value: Node) -> Node:
    """Takes a variable, whose value may be marked."""
    loss = let(lambda one: fill(f"CASE WHEN $1 >= {_MARK} THEN $1 ELSE 1 END", one), _loss(value))
    sql: LiteralString = f"""abs($1) * CASE WHEN NOT ({_MAY_END_IN_MARK} AND abs($1) < 1e36::DOUBLE) THEN 1
        WHEN {IS_SHORT} THEN 1 ELSE $2 END"""
    return fill(sql, value, loss)


def _loss(value: Node) -> Node:
    """Returns between 2^n and 2^(n + 1) for a value that ends in n ones."""
    sql: LiteralString = "(nextafter(abs($1), 1e300::DOUBLE) / pow(2::DOUBLE, floor(log2(abs($1))) - 54))::BIGINT"
    return let(lambda bits: fill("($1 & -$1)::DOUBLE / $1 * 9007199254740992::DOUBLE", bits), fill(sql, value))


def choices(node: Node) -> list[Node]:
    """Returns the expressions of which the node takes one value, apart from its sign."""
    return arguments(node) if node.get("function_name") in _CHOOSES_A_VALUE else branches(node)


def may_be_marked(context: Context, node: Node) -> bool:
    if not context.may_have_numerics or context.kind(node) != "numeric":
        return False
    for origin in (context.scopes.definition(one) for one in (node, *context.scopes.united(node))):
        if "is_marked" in origin or any(may_be_marked(context, one) for one in choices(origin)):
            return True
    return False
