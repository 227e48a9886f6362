"""Divides exact numbers so that the DOUBLE compares and rounds as PostgreSQL's quotient does.

PostgreSQL computes at least 16 digits. It estimates the size of a quotient from the first digits of its operands, in
base 10,000, and adds four decimals if those are equal. So 3.98 / 3 is 1.32666666666666666667, and less than 7.96 / 6,
1.3266666666666667. Where a query depends on such an order, the former moves to the next DOUBLE in that direction.

Two quotients of small operands are equal, or several DOUBLEs apart. Those of large operands can share a DOUBLE. A query
that compares such a quotient fails with LARGE_OPERANDS, and then runs again with checks.

Source: select_div_scale in PostgreSQL's numeric.c.
"""

from __future__ import annotations

from functools import partial
from typing import LiteralString

from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tree import arguments
from dwd.features.sql.worker.postgres.translation.context import Context
from dwd.features.sql.worker.postgres.translation.digits import PLACES
from dwd.features.sql.worker.postgres.translation.precision import let
from dwd.features.sql.worker.syntax.expressions import call, cast, constant, copied, digits_of, fill, mapped
from dwd.features.sql.worker.syntax.scopes import outline

SCALE_MAX = 9
LARGE_OPERANDS: LiteralString = "#range: compared numeric quotients have too many digits; round them, or cast to float8"
_SMALL_MAX: LiteralString = "1e15::DOUBLE"
"""Fractions a / b and c / d differ by at least 1 / (a * d) of their value. This bounds the products a * b and c * d."""
_MANTISSA: LiteralString = "round(abs($1) / pow(10000, floor(log10(abs($1)) / 4)), 11)"
_WEIGHT: LiteralString = "floor(log10(abs($1)) / 4)::INT"
_DIVIDED: LiteralString = """coalesce(CASE WHEN $1 = 0 OR $2 = 0 THEN $1 / $2
    WHEN greatest(abs($1), abs($2)) >= 2e15::DOUBLE THEN NULL
    WHEN $1::BIGINT * 1000 % $2::BIGINT = 0 OR abs($1 / $2) < 1e-8::DOUBLE THEN $1 / $2 ELSE $3 END, $4)"""
"""Takes whole operands, the quick result for small ones, and the slow one, which is right for all."""
_REDUCED: LiteralString = """CASE WHEN $3 >= 1e22::DOUBLE AND greatest($1, $2) > 9e15::DOUBLE
    AND abs($1 / $2 - round($1 / $2, 11 - floor(log10($1 / $2))::INT)) < $1 / $2 * 1e-15::DOUBLE
    THEN '#range: the operands of a numeric quotient have too many digits; cast one to float8'::DOUBLE
    ELSE $1 / $2 END"""
"""Takes operands without a common factor, and the divisor with it.

It fails near a short decimal, if the divisor is too large for `_beside_decimals`.
"""
_EXCESS: LiteralString = "($2::BIGINT::HUGEINT * $4::HUGEINT - ($1 * $4)::BIGINT::HUGEINT * $3::BIGINT)::DOUBLE / $3"
"""Takes a quotient, its operands and a power of ten. Returns by how much it exceeds its nearest 15 digits."""
_OF_SMALL: LiteralString = """CASE WHEN $2 = 0 THEN $1 WHEN abs($2) <= 0.005::DOUBLE THEN NULL
    WHEN $1 = round($1 * $3) / $3 THEN nextafter($1, $2 * 1e300::DOUBLE) ELSE $1 END"""
"""Takes a quotient, its excess and that power. Gives NULL where PostgreSQL may round the excess away."""
_OF_LARGE: LiteralString = """CASE WHEN abs($2) >= 1e22::DOUBLE OR abs($1) NOT BETWEEN 1e-8::DOUBLE AND 1e36::DOUBLE
    THEN $1 ELSE $3 END"""
"""Takes an estimate, its whole divisor, and the result that needs integers of 38 digits."""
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
    scales = [digits_of(context.type_of(one))[1] for one in (dividend, divisor)]
    node = fill("$1 / $2", cast(dividend, "DOUBLE"), cast(divisor, "DOUBLE"))
    node |= {"identity": hash((outline(node), *scales)), "scale": max(scales), "scales": scales}
    return node | {"postgres_kind": "numeric", "will_grow": True}


def hash_of_quotient(node: Node) -> Node:
    """Is equal for quotients that have the same digits in PostgreSQL, is even, and has their sign."""
    sql: LiteralString = f"CASE WHEN abs($1::DOUBLE * $2) < {_SMALL_MAX} THEN hash(abs($1 / nullif($2, 0))) ELSE $3 END"

    def of_reduced(*both: Node) -> Node:
        return fill(sql, *both, call("hash", call("hash", both[0]), both[1]))

    def of_operands(*given: Node) -> Node:
        large = let(lambda *both: let(of_reduced, *_reduced(*both)), *(_integer(node, one) for one in given))
        fraction = fill(sql, *(_whole(node, one) for one in given), large)
        return fill("sign($1) * sign($2) * hash($3, $4)::HUGEINT * 2", *given, fraction, _has_more_decimals(*given))

    return let(of_operands, *(copied(one["child"]) for one in arguments(node)))


def with_exact_quotients(context: Context) -> Node:
    """Returns the query with all quotients changed alike, so that each still matches its repetition in GROUP BY."""

    def change(node: Node) -> Node | None:
        if "scale" not in node:
            return None
        given = [mapped(one["child"], change) for one in arguments(node)]
        if context.compares_quotients and not context.checks_quotients:
            result = let(partial(_compared, context, node), *given)
        else:
            is_plain = all(one["class"] in {"COLUMN_REF", "CONSTANT"} for one in given)  # a lambda costs time
            result = _divided(node, *given) if is_plain else let(partial(_divided, node), *given)
        return result | {"alias": node.get("alias", "")}

    return mapped(context.tree, change)


def _compared(context: Context, node: Node, *given: Node) -> Node:
    ordered = let(partial(_ordered, node), _divided(node, *given), *given)
    if node["identity"] not in context.compared_quotients:
        return ordered
    factors, scales = [cast(one, "DOUBLE") for one in given], [node["scale"]] * 2
    if len(context.compared_quotients) == 1:  # a factor that all compared quotients share does not count
        count = 1 if _is_constant(arguments(node)[1]) else 2
        factors, scales = [*factors[:count], constant(1)][:2], node["scales"][:count]
    sql: LiteralString = f"CASE WHEN abs($1 * $2) * $3 >= {_SMALL_MAX} THEN '{LARGE_OPERANDS}'::DOUBLE ELSE $4 END"
    return fill(sql, *factors, constant(10 ** sum(scales)), ordered)


def _has_more_decimals(dividend: Node, divisor: Node) -> Node:
    """Takes two variables, and returns whether their quotient gets the four decimals. Most need no logarithm."""
    sql: LiteralString = """CASE WHEN $1 = 0 OR $2 = 0 OR abs($1 / $2) BETWEEN 2 AND 9999
        OR abs($1 / $2) BETWEEN 2e-4::DOUBLE AND 0.9999::DOUBLE THEN false ELSE $3 END"""
    given = [cast(one, "DOUBLE") for one in (dividend, divisor)]
    mantissas = (fill(_MANTISSA, one) for one in given)
    return fill(sql, *given, let(lambda *both: fill("floor($1) = floor($2) AND $1 >= $2", *both), *mantissas))


def _is_constant(node: Node) -> bool:
    return _is_constant(node["child"]) if node["class"] == "CAST" else node["class"] in {"CONSTANT", "PARAMETER"}


def _divided(node: Node, *given: Node) -> Node:
    """A quotient of whole numbers is rounded only once, so 0.3 / 0.1 is 3."""
    whole = [_whole(node, one) for one in given]
    unit = fill("pow(10, greatest(14 - floor(log10(abs($1 / $2))), 0))", *whole)
    quick = let(_of_small, fill("$1 / $2", *whole), *whole, unit)
    return fill(_DIVIDED, *whole, quick, let(partial(_of_integers, node), *given))


def _of_small(value: Node, dividend: Node, divisor: Node, unit: Node) -> Node:
    return let(lambda *each: fill(_OF_SMALL, *each), value, fill(_EXCESS, value, dividend, divisor, unit), unit)


def _of_integers(node: Node, *given: Node) -> Node:
    """Reduces the fraction, so that equal quotients give the same DOUBLE."""

    def reduced(*both: Node) -> Node:
        return let(lambda *each: fill(_REDUCED, *each), *(cast(one, "DOUBLE") for one in (*_reduced(*both), both[1])))

    def exact(estimate: Node, *both: Node) -> Node:
        return fill(_OF_LARGE, estimate, _whole(node, both[1]), _beside_decimals(node, estimate, *both))

    size = let(reduced, *(_integer(node, one) for one in given))
    return let(exact, fill("sign($1) * sign($2) * $3", *given, size), *given)


def _reduced(*integers: Node) -> list[Node]:
    return [fill("$1 // gcd($2, $3)", one, *integers) for one in integers]


def _beside_decimals(node: Node, estimate: Node, dividend: Node, divisor: Node) -> Node:
    """Returns the estimate, moved to the same side of each decimal of 15 digits as PostgreSQL's."""
    places = fill(PLACES, estimate)
    sql: LiteralString = "greatest(16 - 4 * $1 + 4 * $2::INT, $3) - $4"
    further = fill(sql, fill(_WEIGHT, estimate), _has_more_decimals(dividend, divisor), constant(node["scale"]), places)

    def result(estimate: Node, places: Node, shifted: Node, integer: Node, twice_kept: Node) -> Node:
        ends = (fill(_DECIMAL, fill("$1 // $2 + $3", shifted, integer, constant(at)), places) for at in (0, 1))
        rounds_down = fill("$1 % $2 * $3 < $2", shifted, integer, twice_kept)
        rounds_up = fill("($2 - $1 % $2) * $3 <= $2", shifted, integer, twice_kept)
        return fill(_BETWEEN_DECIMALS, estimate, *ends, rounds_down, rounds_up)

    shifted = _shifted(_integer(node, dividend), places), _shifted(_integer(node, divisor), fill("-$1", places))
    return fill("sign($1) * $2", estimate, let(result, estimate, places, *shifted, _shifted(constant(2), further)))


def _ordered(node: Node, value: Node, dividend: Node, divisor: Node) -> Node:
    shifted = _shifted(_integer(node, dividend), fill("21 - 4 * $1", fill(_WEIGHT, value)))
    further = fill("(($1 // $2 + 5) % 100000)::INT", shifted, _integer(node, divisor))
    moved = let(lambda *both: fill(_MOVED, *both), value, further)
    return fill(_ORDERED, value, _whole(node, divisor), _has_more_decimals(dividend, divisor), moved)


def _whole(node: Node, operand: Node) -> Node:
    value = cast(operand, "DOUBLE")
    return call("round", fill("$1 * $2", value, constant(10 ** node["scale"]))) if node["scale"] else value


def _integer(node: Node, operand: Node) -> Node:
    """Returns the operand without its sign and its point."""
    return fill("(abs($1) * $2)::HUGEINT", cast(operand, f"DECIMAL(38,{node['scale']})"), constant(10 ** node["scale"]))


def _shifted(integer: Node, places: Node) -> Node:
    return fill("$1 * ('1' || repeat('0', $2))::HUGEINT", integer, places)
