"""Tells whether a DOUBLE holds all digits of an exact number, or of a product."""

from __future__ import annotations

from collections.abc import Sequence
from typing import LiteralString

from dwd.features.sql.guard.checked import Node
from dwd.features.sql.worker.postgres.translation.context import Context
from dwd.features.sql.worker.postgres.translation.precision import let
from dwd.features.sql.worker.syntax.expressions import cast, constant, digits_of, fill

DIGITS_MAX = 14
"""A DOUBLE has 15 digits, and a computation may spoil the last one."""
HAS_MANY_DIGITS: LiteralString = "length(trim(replace($1::VARCHAR, '.', ''), '-0')) > 14"
IS_NEARLY_SHORT: LiteralString = (
    "abs($1 - round($1, 11 - floor(log10(abs($1) + 1e-11::DOUBLE))::INT)) <= abs($1) * 1e-15::DOUBLE"
)
PLACES: LiteralString = """CASE WHEN abs($1) BETWEEN 1e14::DOUBLE AND 4e15::DOUBLE THEN 0
    ELSE 14 - floor(log10(abs($1)))::INT END"""
"""The decimals of a number with 15 digits, or of an integer that a DOUBLE can tell from a fraction."""
_OF_INTEGERS = {"TINYINT": 3, "SMALLINT": 5, "INTEGER": 10}
_NEAREST: LiteralString = "round($1::DOUBLE, 13 - floor(log10(abs($1::DOUBLE)))::INT)"
_AS_DOUBLE: LiteralString = f"""CASE WHEN abs($1::DOUBLE) < $2::DOUBLE THEN $1::DOUBLE
    WHEN abs($1::DOUBLE - {_NEAREST}) > abs($1::DOUBLE) * 4e-16::DOUBLE THEN $1::DOUBLE
    WHEN {HAS_MANY_DIGITS} THEN {_NEAREST} * (1 + 1 / 4503599627370496) ELSE {_NEAREST} END"""
_AS_INTEGER: LiteralString = "try_cast($1 * pow(10, 13 - floor(log10(abs($1) + 1e-11::DOUBLE))) AS BIGINT)"


def _digits_of_exact(context: Context, node: Node) -> tuple[int, int]:
    """Returns the precision and the scale of an integer or a decimal."""
    name = context.type_of(node)
    precision, scale = digits_of(name)
    return precision or _OF_INTEGERS.get(name, 19), scale


def may_have_many_digits(context: Context, node: Node) -> bool:
    if context.kind(node) not in {"int", "decimal"}:
        return False
    if text := node.get("literal", {}).get("text"):
        return len(text.replace(".", "").strip("-0")) > DIGITS_MAX
    return _digits_of_exact(context, node)[0] > DIGITS_MAX


def has_many_digits(context: Context, given: Sequence[Node]) -> bool:
    """Returns whether a computed `numeric` is compared with an exact number that a DOUBLE may not hold."""
    kinds = map(context.kind, given) if context.may_have_numerics else ()
    return "numeric" in kinds and any(may_have_many_digits(context, one) for one in given)


def as_double(context: Context, node: Node) -> Node:
    """Returns a DOUBLE that is a decimal of 14 digits only if the number is. A cast rounds 10^18 + 1 to 10^18."""
    if not may_have_many_digits(context, node):
        return cast(node, "DOUBLE")
    least = constant(f"1e{DIGITS_MAX - _digits_of_exact(context, node)[1]}")
    return let(lambda one: fill(_AS_DOUBLE, one, least), node) | {"is_as_double": True, "bound_type": "DOUBLE"}


def is_product_short(*factors: Node) -> Node:
    """Takes two variables with 14 digits, and returns whether their product has at most 15."""
    return fill("$1::HUGEINT * $2 % 10000000000000 = 0", *(fill(_AS_INTEGER, one) for one in factors))
