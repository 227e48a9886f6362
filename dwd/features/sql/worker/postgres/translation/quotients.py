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
from dwd.features.sql.worker.postgres.translation.digits import PLACES, digits_of_exact
from dwd.features.sql.worker.postgres.translation.precision import let
from dwd.features.sql.worker.syntax.expressions import call, cast, constant, copied, fill, mapped

SCALE_MAX = 9
_MANTISSA: LiteralString = "round(abs($1) / pow(10000, floor(log10(abs($1)) / 4)), 11)"
_WEIGHT: LiteralString = "floor(log10(abs($1)) / 4)::INT"
_ESTIMATE: LiteralString = """CASE WHEN greatest(abs($1), abs($2)) < 2e15::DOUBLE OR $1 = 0 OR $2 = 0 THEN $1 / $2
    ELSE sign($1 / $2) * $3 END"""
_REDUCED: LiteralString = """CASE WHEN $1 > $4::DOUBLE
    OR $3 >= 1e22::DOUBLE AND greatest($1, $2) > 9e15::DOUBLE
    AND abs($1 / $2 - round($1 / $2, 11 - floor(log10($1 / $2))::INT)) < $1 / $2 * 1e-15::DOUBLE
    THEN '#range: the operands of a numeric quotient have too many digits; cast one to float8'::DOUBLE
    ELSE $1 / $2 END"""
"""Takes operands without a common factor, the divisor with it, and the largest dividend that is accepted.

It also fails near a short decimal, if the divisor is too large for `_beside_decimals`.
"""
_IF_NEAR_DECIMAL: LiteralString = f"""CASE WHEN abs($2) < 1e9::DOUBLE AND $1 = round($1 * 1000000) / 1000000
    OR abs($3) >= 1e22::DOUBLE OR abs($1) NOT BETWEEN 1e-8::DOUBLE AND 1e36::DOUBLE THEN $1
    WHEN abs($1 - round($1, {PLACES})) <= abs($1) * 4e-16::DOUBLE THEN sign($1) * $4 ELSE $1 END"""
"""Takes an estimate and its whole operands. With a small dividend, a quotient near millionths is exact."""
_BETWEEN_DECIMALS: LiteralString = """CASE WHEN $4 THEN $2 WHEN $5 THEN $3
    ELSE least(greatest(abs($1), nextafter($2, 1e300::DOUBLE)), nextafter($3, 0)) END"""
"""Takes an estimate, the decimals below and above the quotient, and whether PostgreSQL rounds down or up to them."""
_DECIMAL: LiteralString = "$1::DOUBLE * pow(10, greatest(-$2, 0)) / pow(10, greatest($2, 0))"
_MOVED: LiteralString = "CASE WHEN $2 < 10 THEN $1 WHEN $2 < 50005 THEN nextafter($1, $1 * 2) ELSE nextafter($1, 0) END"
"""Takes a quotient, and its five decimals after the usual ones, plus 5 for rounding."""
_ORDERED: LiteralString = """CASE WHEN abs($1) NOT BETWEEN 1e-15::DOUBLE AND 1e15::DOUBLE OR abs($2) > 8e16::DOUBLE
    OR abs($1 * $2) > 1e28::DOUBLE THEN $1 WHEN $3 THEN $4 ELSE $1 END"""


def quotient(context: Context, dividend: Node, divisor: Node) -> Node:
    """Takes exact numbers with up to SCALE_MAX decimals. `with_exact_quotients` completes the result."""
    digits = [digits_of_exact(context, one) for one in (dividend, divisor)]
    scale, whole = max(scale for _, scale in digits), max(precision - scale for precision, scale in digits)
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


def with_exact_quotients(context: Context) -> Node:
    """Returns the query with all quotients changed alike, so that each still matches its repetition in GROUP BY."""

    def change(node: Node) -> Node | None:
        if "scale" not in node:
            return None
        given = [mapped(one["child"], change) for one in arguments(node)]
        divided = partial(_divided, node, context.compares_quotients and _is_constant(given[1]))
        if context.compares_quotients and not context.checks_quotients:
            result = let(lambda *both: let(partial(_ordered, node), divided(*both), *both), *given)
        else:
            result = let(divided, *given)
        return result | {"alias": node.get("alias", "")}

    return mapped(context.tree, change)


def _is_constant(node: Node) -> bool:
    return _is_constant(node["child"]) if node["class"] == "CAST" else node["class"] in {"CONSTANT", "PARAMETER"}


def _divided(node: Node, must_differ: bool, *given: Node) -> Node:
    """A quotient of whole numbers is rounded only once, so 0.3 / 0.1 is 3. Beyond 15 digits, they are reduced first.

    With `must_differ`, it fails where the next dividend would give the same DOUBLE, as nanoseconds / 1e9 do.
    """

    def reduced(*both: Node) -> Node:
        parts = (fill("($1 // gcd($2, $3))::DOUBLE", one, *both) for one in both)
        limit = constant("4e15" if must_differ else "inf")
        return let(lambda *each: fill(_REDUCED, *each, limit), *parts, cast(both[1], "DOUBLE"))

    def exact(estimate: Node, *both: Node) -> Node:
        whole = (_whole(node, one) for one in both)
        return fill(_IF_NEAR_DECIMAL, estimate, *whole, _beside_decimals(node, estimate, *both))

    whole = [_whole(node, one) for one in given]
    if node["is_wide"]:
        return let(exact, fill(_ESTIMATE, *whole, let(reduced, *(_integer(node, one) for one in given))), *given)
    return let(exact, fill("$1 / $2", *whole), *given)


def _beside_decimals(node: Node, estimate: Node, dividend: Node, divisor: Node) -> Node:
    """Returns the magnitude of the quotient, on the same side of each decimal of 15 digits as PostgreSQL's."""
    places = fill(PLACES, estimate)
    sql: LiteralString = "greatest(16 - 4 * $1 + 4 * $2::INT, $3) - $4"
    further = fill(sql, fill(_WEIGHT, estimate), has_more_decimals(dividend, divisor), constant(node["scale"]), places)

    def result(estimate: Node, places: Node, shifted: Node, integer: Node, twice_kept: Node) -> Node:
        ends = (fill(_DECIMAL, fill("$1 // $2 + $3", shifted, integer, constant(at)), places) for at in (0, 1))
        rounds_down = fill("$1 % $2 * $3 < $2", shifted, integer, twice_kept)
        rounds_up = fill("($2 - $1 % $2) * $3 <= $2", shifted, integer, twice_kept)
        return fill(_BETWEEN_DECIMALS, estimate, *ends, rounds_down, rounds_up)

    shifted = _shifted(_integer(node, dividend), places), _shifted(_integer(node, divisor), fill("-$1", places))
    return let(result, estimate, places, *shifted, _shifted(constant(2), further))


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
