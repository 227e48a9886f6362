"""Divides exact numbers so that the DOUBLE compares and rounds as PostgreSQL's quotient does.

PostgreSQL computes at least 16 digits. It estimates the size of a quotient from the first digits of its operands, in
base 10,000, and adds four decimals if those are equal. So 3.98 / 3 is 1.32666666666666666667, and less than 7.96 / 6,
1.3266666666666667. Where a query depends on such an order, the former moves to the next DOUBLE in that direction.

Source: select_div_scale in PostgreSQL's numeric.c.
"""

from __future__ import annotations

from functools import partial
from typing import LiteralString

from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tree import arguments
from dwd.features.sql.worker.postgres.translation.context import Context
from dwd.features.sql.worker.postgres.translation.precision import let
from dwd.features.sql.worker.syntax.expressions import call, cast, constant, copied, digits_of, fill, mapped

SCALE_MAX = 9
_DIGITS = {"TINYINT": 3, "SMALLINT": 5, "INTEGER": 10}
_MANTISSA: LiteralString = "round(abs($1) / pow(10000, floor(log10(abs($1)) / 4)), 11)"
_WEIGHT: LiteralString = "floor(log10(abs($1)) / 4)::INT"
_PLACES: LiteralString = "greatest(14 - floor(log10(abs($1)))::INT, 0)"
"""The decimals of a number with 15 digits."""
_OF_WIDE: LiteralString = """CASE WHEN greatest(abs($1), abs($2)) < 1e15::DOUBLE OR $1 = 0 OR $2 = 0 THEN $1 / $2
    WHEN abs($2) < 1e22::DOUBLE AND abs($1) < 1e28::DOUBLE AND abs($1 / $2) BETWEEN 1e-8::DOUBLE AND 9e15::DOUBLE
    THEN $3 WHEN abs($1 / $2) < 9e15::DOUBLE THEN sign($1 / $2) * $4 ELSE $1 / $2 END"""
_REDUCED: LiteralString = """CASE WHEN greatest($1, $2) > 9e15::DOUBLE
    AND abs($1 / $2 - round($1 / $2, 11 - floor(log10($1 / $2))::INT)) < $1 / $2 * 1e-15::DOUBLE
    THEN '#range: the operands of a numeric quotient have too many digits; cast one to float8'::DOUBLE
    ELSE $1 / $2 END"""
"""Takes operands without a common factor. It fails where they are rounded, and the result is near a short decimal."""
_BETWEEN_DECIMALS: LiteralString = """CASE WHEN $4 THEN $1 / $3 WHEN $5 THEN ($1 + 1) / $3
    ELSE least(greatest(($1 + $2) / $3, nextafter($1 / $3, 1e300::DOUBLE)), nextafter(($1 + 1) / $3, 0)) END"""
"""Takes 15 digits as an integer, the fraction after them, their unit, and whether PostgreSQL rounds down or up."""
_MOVED: LiteralString = "CASE WHEN $2 < 10 THEN $1 WHEN $2 < 50005 THEN nextafter($1, $1 * 2) ELSE nextafter($1, 0) END"
"""Takes a quotient, and its five decimals after the usual ones, plus 5 for rounding."""
_ORDERED: LiteralString = """CASE WHEN abs($1) NOT BETWEEN 1e-15::DOUBLE AND 1e15::DOUBLE OR abs($2) > 8e16::DOUBLE
    OR abs($1 * $2) > 1e28::DOUBLE THEN $1 WHEN $3 THEN $4 ELSE $1 END"""


def quotient(context: Context, dividend: Node, divisor: Node) -> Node:
    """Takes exact numbers with up to SCALE_MAX decimals. `with_exact_quotients` completes the result."""
    kinds = list(map(context.type_of, (dividend, divisor)))
    scale = max(digits_of(one)[1] for one in kinds)
    whole = max(digits_of(one)[0] - digits_of(one)[1] or _DIGITS.get(one, 19) for one in kinds)
    node = fill("$1 / $2", cast(dividend, "DOUBLE"), cast(divisor, "DOUBLE"))
    return node | {"postgres_kind": "numeric", "scale": scale, "is_wide": whole + scale > 15}


def operands_of(node: Node) -> list[Node]:
    return list(map(copied, arguments(node)))


def has_more_decimals(dividend: Node, divisor: Node) -> Node:
    """Takes two variables, and returns whether their quotient gets the four decimals. Most need no logarithm."""
    sql: LiteralString = """CASE WHEN $1 = 0 OR $2 = 0 OR abs($1 / $2) BETWEEN 2 AND 9999
        OR abs($1 / $2) BETWEEN 2e-4::DOUBLE AND 0.9999::DOUBLE THEN false ELSE $3 END"""
    given = [cast(one, "DOUBLE") for one in (dividend, divisor)]
    mantissas = (fill(_MANTISSA, one) for one in given)
    return fill(sql, *given, let(lambda *both: fill("floor($1) = floor($2) AND $1 >= $2", *both), *mantissas))


def with_exact_quotients(tree: Node, *, are_ordered: bool) -> Node:
    """Changes all quotients alike, so that each still matches its repetition in GROUP BY."""

    def change(node: Node) -> Node | None:
        if "scale" not in node:
            return None
        given = [mapped(one["child"], change) for one in arguments(node)]
        if are_ordered:
            result = let(lambda *both: let(partial(_ordered, node), _divided(node, *both), *both), *given)
        else:
            result = let(partial(_divided, node), *given) if node["is_wide"] else _divided(node, *given)
        return result | {"alias": node.get("alias", "")}

    return mapped(tree, change)


def _divided(node: Node, *given: Node) -> Node:
    """A quotient of whole numbers is rounded only once, so 0.3 / 0.1 is 3. Beyond 15 digits, they need integers."""
    whole = [_whole(node, one) for one in given]
    if not node["is_wide"]:
        return fill("$1 / $2", *whole)
    exact = let(partial(_of_integers, node), fill("$1 / $2", *whole), *given)
    return fill(_OF_WIDE, *whole, exact, let(_reduced, *(_integer(node, one) for one in given)))


def _reduced(*given: Node) -> Node:
    """Divides integers that are too large to be shifted by 15 digits."""
    parts = (fill("($1 // gcd($2, $3))::DOUBLE", one, *given) for one in given)
    return let(lambda *both: fill(_REDUCED, *both), *parts)


def _of_integers(node: Node, estimate: Node, dividend: Node, divisor: Node) -> Node:
    """The result is on the same side of each decimal of 15 digits as PostgreSQL's."""
    places, integer = fill(_PLACES, estimate), _integer(node, divisor)
    shifted = _shifted(_integer(node, dividend), places)
    sql: LiteralString = "greatest(16 - 4 * $1 + 4 * $2::INT, $3) - $4"
    further = fill(sql, fill(_WEIGHT, estimate), has_more_decimals(dividend, divisor), constant(node["scale"]), places)

    def result(shifted: Node, integer: Node, unit: Node, twice_kept: Node) -> Node:
        parts = (
            fill("($1 // $2)::DOUBLE", shifted, integer),
            fill("($1 % $2)::DOUBLE / $2::DOUBLE", shifted, integer),
            unit,
            fill("$1 % $2 * $3 < $2", shifted, integer, twice_kept),
            fill("($2 - $1 % $2) * $3 <= $2", shifted, integer, twice_kept),
        )
        return fill(_BETWEEN_DECIMALS, *parts)

    given = shifted, integer, fill("pow(10, $1)", places), _shifted(constant(2), further)
    return fill("sign($1) * $2", estimate, let(result, *given))


def _ordered(node: Node, value: Node, dividend: Node, divisor: Node) -> Node:
    shifted = _shifted(_integer(node, dividend), fill("21 - 4 * $1", fill(_WEIGHT, value)))
    further = fill("(($1 // $2 + 5) % 100000)::INT", shifted, _integer(node, divisor))
    moved = let(lambda *both: fill(_MOVED, *both), value, further)
    return fill(_ORDERED, value, _whole(node, divisor), has_more_decimals(dividend, divisor), moved)


def _whole(node: Node, operand: Node) -> Node:
    value = cast(operand, "DOUBLE")
    return call("round", fill("$1 * $2", value, constant(10 ** node["scale"]))) if node["scale"] else value


def _integer(node: Node, operand: Node) -> Node:
    """Returns the operand without its sign and its point."""
    return fill("(abs($1) * $2)::HUGEINT", cast(operand, f"DECIMAL(38,{node['scale']})"), constant(10 ** node["scale"]))


def _shifted(integer: Node, places: Node) -> Node:
    return fill("$1 * ('1' || repeat('0', $2))::HUGEINT", integer, places)
