"""Divides exact numbers, and puts equal quotients into PostgreSQL's order.

PostgreSQL estimates the size of a quotient from the first digits of its operands, in base 10,000. If those are equal,
it computes four more decimals. So 3.98 / 3 is 1.32666666666666666667, and less than 7.96 / 6, 1.3266666666666667.
Both are one DOUBLE, so the one with more decimals moves to the next DOUBLE in the direction of that difference.

Source: select_div_scale in PostgreSQL's numeric.c.
"""

from __future__ import annotations

from typing import LiteralString

from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tree import arguments
from dwd.features.sql.worker.postgres.translation.precision import let
from dwd.features.sql.worker.syntax.expressions import cast, constant, copied, fill, mapped

_MANTISSA: LiteralString = "round(abs($1) / pow(10000, floor(log10(abs($1)) / 4)), 11)"
_FURTHER_DECIMALS: LiteralString = """((abs($2)::HUGEINT
    * ('1' || repeat('0', 21 - 4 * floor(log10(abs($1)) / 4)::INT))::HUGEINT // abs($3)::HUGEINT + 5) % 100000)::INT"""
"""Takes a quotient and its whole operands. Returns the five decimals after the usual ones, plus 5 for rounding."""
_MOVED: LiteralString = "CASE WHEN $2 < 10 THEN $1 WHEN $2 < 50005 THEN nextafter($1, $1 * 2) ELSE nextafter($1, 0) END"
_ORDERED: LiteralString = """CASE WHEN abs($1) NOT BETWEEN 1e-15::DOUBLE AND 1e15::DOUBLE
    OR greatest(abs($2), abs($3)) > 9e15::DOUBLE THEN $1 WHEN $4 THEN $5 ELSE $1 END"""


def quotient(dividend: Node, divisor: Node, scale: int) -> Node:
    """Takes exact numbers with up to `scale` decimals. It divides whole numbers, so that 0.3 / 0.1 is 3."""
    sql: LiteralString = "round($1::DOUBLE * $3) / round($2::DOUBLE * $3)" if scale else "$1 / $2"
    return fill(sql, dividend, divisor, constant(10**scale)) | {"postgres_kind": "numeric", "scale": scale}


def operands_of(node: Node) -> list[Node]:
    """Returns copies of the dividend and the divisor of a quotient."""
    return [_unscaled(node, copied(one)) for one in arguments(node)]


def has_more_decimals(dividend: Node, divisor: Node) -> Node:
    """Takes two variables, and returns whether their quotient gets the four decimals. Most need no logarithm."""
    sql: LiteralString = """CASE WHEN $1 = 0 OR $2 = 0 OR abs($1 / $2) BETWEEN 2 AND 9999
        OR abs($1 / $2) BETWEEN 2e-4::DOUBLE AND 0.9999::DOUBLE THEN false ELSE $3 END"""
    mantissas = (fill(_MANTISSA, one) for one in (dividend, divisor))
    begin_alike = let(lambda *both: fill("floor($1) = floor($2) AND $1 >= $2", *both), *mantissas)
    return fill(sql, dividend, divisor, begin_alike)


def with_ordered_quotients(tree: Node) -> Node:
    """Changes all quotients alike, so that each still matches its repetition in GROUP BY."""

    def change(node: Node) -> Node | None:
        if "scale" not in node:
            return None

        def ordered(*whole: Node) -> Node:
            value = fill("$1 / $2", *whole)
            moved = let(lambda *both: fill(_MOVED, *both), value, fill(_FURTHER_DECIMALS, value, *whole))
            return fill(_ORDERED, value, *whole, has_more_decimals(*(_unscaled(node, one) for one in whole)), moved)

        given = (cast(mapped(one, change), "DOUBLE") for one in arguments(node))
        return let(ordered, *given) | {"alias": node.get("alias", "")}

    return mapped(tree, change)


def _unscaled(node: Node, operand: Node) -> Node:
    return fill("$1::DOUBLE / $2", operand, constant(10 ** node["scale"]))
