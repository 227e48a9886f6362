"""Translates PostgreSQL's arithmetic and rounding into DuckDB expressions that give the same results.

Float arithmetic is checked, so that it fails on overflow or underflow. A chain of operators, such as a * b * c, is
checked once as a whole, not after each operator.
"""

import re
from collections.abc import Iterator
from typing import LiteralString

from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tree import arguments, function_name, walk_nodes
from dwd.features.sql.worker.postgres.translation.casts import format_significant, round_to_whole
from dwd.features.sql.worker.postgres.translation.context import Context, Rules, as_kind, template_rule
from dwd.features.sql.worker.postgres.translation.literals import coerce_untyped
from dwd.features.sql.worker.postgres.translation.macros import as_numeric, call_macro
from dwd.features.sql.worker.postgres.translation.rounding import DIGITS, as_float, is_exact_quotient, round_digits
from dwd.features.sql.worker.postgres.translation.text_forms import FREE_SCALE
from dwd.features.sql.worker.syntax.expressions import (
    call,
    cast,
    conjunction,
    constant,
    evaluate_once,
    fill,
    get_precision_and_scale,
    literal_of,
    map_tree,
)
from dwd.features.sql.worker.syntax.scopes import group_keys

_NUMBERS = frozenset({"int", "decimal", "numeric", "float", "real"})
_EXACT = frozenset({"int", "decimal", "numeric"})
"""The type categories for which PostgreSQL uses exact decimal arithmetic."""
_QUICK_SCALE_MAX = 3
"""The most decimals for which a rounded quotient is cast directly to DECIMAL.

With more decimals it is converted through text, because a direct cast would add floating-point error.
"""
_POWER_OF_TEN = re.compile(r"1(0+)(?:\.0*)?")
_OPERATORS = frozenset("+-*/")
_BUCKET: LiteralString = """CASE WHEN $4 <= 0 THEN error('the count of buckets must be positive')
    WHEN $1 + $2 + $3 + $4 IS NOT NULL
    THEN least(greatest(floor($5), -1), $4)::INT + 1 END"""
_NARROWED: LiteralString = """CASE WHEN $1 <> $1::DECIMAL(28, 9)
    THEN error('a product has too many decimals; cast its factors to numeric(38, n) or float8')
    ELSE $1::DECIMAL(28, 9) END"""
# The cast fails, and `worker.failures` takes the message from it.
_CHECKED: LiteralString = "CASE WHEN $1 THEN '#range: a float is out of range'::FLOAT ELSE $2 END"


def _widen(context: Context, given: list[Node]) -> list[Node]:
    """Widens operands as PostgreSQL does: a `real` combined with another numeric type becomes a double."""
    kinds = [context.kind(operand) for operand in given]
    if not {"float", "real", "interval"}.isdisjoint(kinds):
        given = [as_float(context, operand) for operand in given]
    if {"int", "decimal"}.isdisjoint(kinds):
        return given
    return [cast(operand, "DOUBLE") if kind == "real" else operand for operand, kind in zip(given, kinds, strict=True)]


def _translate_operator(context: Context, left: Node, right: Node) -> Node:
    name = function_name(context.node)
    left, right = _widen(context, [_coerce(context, left, right), _coerce(context, right, left)])
    kinds = {context.kind(left), context.kind(right)}
    widths, scales = zip(*(get_precision_and_scale(context.type_of(side)) for side in (left, right)), strict=True)
    if name == "-" and "timestamptz" in kinds and kinds <= {"timestamptz", "timestamp", "date"}:
        # DuckDB would count a day of 23 or 25 hours in the session's zone as a whole day.
        return fill("timezone('UTC', $1::TIMESTAMPTZ) - timezone('UTC', $2::TIMESTAMPTZ)", left, right)
    if kinds <= _EXACT and ("numeric" in kinds or (name == "/" and "decimal" in kinds)):
        return _translate_numeric_op(context, left, right)
    if name == "/" and kinds <= {"int", ""}:
        name = "//"
    elif name == "*" and min(scales) >= FREE_SCALE:
        left, right = fill(_NARROWED, left), fill(_NARROWED, right)
    elif name == "*" and kinds <= {"int", "decimal"} and 0 < max(widths) <= 18 < sum(side or 10 for side in widths):
        # DuckDB would keep the product within 18 digits.
        factors = zip((left, right), widths, scales, strict=True)
        left, right = (cast(side, f"DECIMAL(19,{scale})") if width else side for side, width, scale in factors)
    may_overflow = name in _OPERATORS and kinds <= _NUMBERS and not kinds.isdisjoint({"float", "real"})
    return call(name, left, right, like=context.node) | {"may_overflow": may_overflow}


def _translate_numeric_op(context: Context, left: Node, right: Node) -> Node:
    name = function_name(context.node)
    if name == "/" and (quotient := _divide_by_power_of_ten(context, left, right)):
        return quotient
    if name in {"*", "/"}:
        return as_numeric(call(name, _as_double(context, left), _as_double(context, right), like=context.node))
    if name in {"%", "mod"}:
        right = fill("$1 * $2", _truncate_quotient(context, left, right), right)
    return call_macro(context, "#add", left, right if name == "+" else fill("-$1", _as_double(context, right)))


def _divide_by_power_of_ten(context: Context, dividend: Node, divisor: Node) -> Node | None:
    """Returns None for other divisors, and for dividends that are inexact or too short to lose digits by rounding."""
    while divisor["class"] == "CAST":
        divisor = divisor["child"]
    if not (power := _POWER_OF_TEN.fullmatch(str(divisor.get("literal", {}).get("text")))):
        return None
    places = len(power[1])
    if function_name(dividend) == "#shift":
        if any(node.get("group_expressions") for node in walk_nodes(context.tree)):  # the dividend may be a key
            return call_macro(context, "#shift", call_macro(context, "#text", dividend), constant(places))
        dividend, earlier = arguments(dividend)
        return call_macro(context, "#shift", dividend, fill("$1 + $2", earlier, constant(places)))
    name = context.type_of(dividend)
    is_long = name.endswith(("BIGINT", "HUGEINT")) or get_precision_and_scale(name)[0] > DIGITS
    return call_macro(context, "#shift", dividend, constant(places)) if is_long else None


def _negate(context: Context, value: Node) -> Node | None:
    """Keeps an exact quotient from becoming a negative zero. Rounding does that for other values."""
    return call_macro(context, "#negate", value) if is_exact_quotient(context, value) else None


def _as_double(context: Context, value: Node) -> Node:
    return value if context.kind(value) == "numeric" else cast(value, "DOUBLE")


def _truncate_quotient(context: Context, dividend: Node, divisor: Node) -> Node:
    return round_to_whole(context, "trunc", fill("$1 / $2", dividend, divisor))


def _translate_div(context: Context, *given: Node) -> Node:
    if "numeric" in map(context.kind, given):
        return cast(_truncate_quotient(context, *given), "DECIMAL(38,0)")
    return fill("(($1 - $1 % $2) // $2)::DECIMAL(38, 0)", *given)


def _translate_width_bucket(context: Context, *given: Node) -> Node:
    position = fill("($1 - $2) * $4 / ($3 - $2)", *given)
    is_exact = set(map(context.kind, given)) <= _EXACT
    return fill(_BUCKET, *given, round_digits(context, position) if is_exact else position)


def _coerce(context: Context, node: Node, other: Node) -> Node:
    """Gives an untyped operand the type of the other operand."""
    is_unbound = "identifier" in node and context.is_null(node)
    if not (is_unbound or context.is_untyped(node)):
        return node
    kind = context.kind(other)
    target = "DECIMAL(18,3)" if kind in {"decimal", "numeric"} else context.type_of(other)
    if kind in _NUMBERS:
        return cast(node, target) if is_unbound else coerce_untyped(context, node, target)
    is_difference = function_name(context.node) == "-" and kind in {"date", "timestamp", "timestamptz"}
    return coerce_untyped(context, node, target) if is_difference else node


def _round_to_integer(context: Context, value: Node) -> Node:
    return as_kind("decimal", cast(round_to_whole(context, function_name(context.node), value), "BIGINT"))


def _round_to_digits(context: Context, value: Node, digits: Node) -> Node:
    name, scale = function_name(context.node), int(literal_of(digits, "INTEGER") or -1)
    if context.kind(value) == "numeric" and digits["class"] not in {"CONSTANT", "PARAMETER"}:
        unit = fill("pow(10, $1)", digits)
        return as_numeric(fill("$1 / $2", round_to_whole(context, name, fill("$1 * $2", value, unit)), unit))
    if context.kind(value) != "numeric" or not 0 <= scale <= _QUICK_SCALE_MAX:
        return _round_as_decimal(context, value, digits, scale)
    target = f"DECIMAL(38,{scale})"
    if is_exact_quotient(context, value):
        limit, small = 9 * 10**15, _round_as_decimal(context, value, digits, scale)
    else:
        units = round_to_whole(context, name, fill("$1 * $2", value, constant(10**scale)))
        limit, small = 9 * 10 ** (15 - scale), cast(fill("$1 / $2", units, constant(10**scale)), target)
    large = cast(cast(round_digits(context, value), "VARCHAR"), target)
    return fill("CASE WHEN abs($1) < $2 THEN $3 ELSE $4 END", value, constant(limit), small, large)


def _round_as_decimal(context: Context, value: Node, digits: Node, scale: int) -> Node:
    name = function_name(context.node)
    if context.kind(value) == "numeric":
        known = given if isinstance(given := context.value(digits), int) else int(literal_of(digits, "INTEGER") or 0)
        places = min(max(known, 0) + 15, max(known, 22), 37)  # room for the digits that decide the rounding
        value = cast(format_significant(context, value, max(known, 0)), f"DECIMAL(38,{places})")
    if not 0 <= scale < FREE_SCALE:
        return as_kind("decimal", call(name, value, digits))
    return cast(call(name, value, digits), f"DECIMAL(38,{scale})")


def _translate_power(context: Context, *given: Node) -> Node:
    result: LiteralString = "pow($1, $2)" if given[1:] else "exp($1)"
    check = f"(NOT isfinite({result}) OR {result} = 0 AND $1 <> 0) AND isfinite($1::DOUBLE) AND isfinite($2::DOUBLE)"
    sql = f"CASE WHEN {check} THEN '#range: a power is out of range or not a real number'::DOUBLE ELSE $3 END"
    return as_kind(context.kind(context.node), fill(sql, *(*given, constant(0))[:2], fill(result, *given)))


RULES: Rules = {
    "-(time, time)": template_rule("(DATE '2000-01-01' + $1) - (DATE '2000-01-01' + $2)"),
    "*(int, interval)": template_rule("$1::DOUBLE * $2"),  # DuckDB would cast the factor to 32 bits
    "+ - * / % mod(_, _)": _translate_operator,
    "-(numeric)": _negate,
    "log(int|decimal|numeric, int|decimal|numeric)": lambda context, *_: as_numeric(context.node),
    "div(_, _)": _translate_div,
    "round(float|real)": template_rule("if(abs($1 - trunc($1)) = 0.5, round($1::DOUBLE / 2) * 2, round($1::DOUBLE))"),
    "round trunc floor ceil ceiling(numeric)": _round_to_integer,
    "round trunc floor ceil ceiling(int)": lambda context, _: as_kind("decimal", context.node),
    "sign(_)": lambda context, _: as_kind("decimal", context.node),
    "round trunc(int|decimal|numeric, _)": _round_to_digits,
    "^ pow power(_, _)": _translate_power,
    "exp(_)": _translate_power,
    "width_bucket(_, _, _, _)": _translate_width_bucket,
}


def add_overflow_checks(query: Node) -> Node:
    """Returns the query with an overflow check around each expression that is marked with "may_overflow"."""
    if not any(part.get("may_overflow") for part in walk_nodes(query)):
        return query
    keys = {_fingerprint(key) for part in walk_nodes(query) for key in group_keys(part)}

    def collect_chain(node: Node, terms: list[Node]) -> Node:
        """Collects a chain of operators to check once, and appends its operands to `terms`.

        A chain ends at a GROUP BY key, which must look the same everywhere. It also ends at a divisor, where an
        infinity would vanish as zero.
        """
        given = []
        for index, part in enumerate(arguments(node)):
            is_inner = all(item.get("may_overflow") and item.get("is_operator") for item in (node, part))
            if is_inner and (function_name(node), index) != ("/", 1) and not (keys and _fingerprint(part) in keys):
                given.append(collect_chain(part, terms))
            else:
                given.append(map_tree(part, add_check))
                terms.append(given[-1])
        rest = map_tree(node | {"arguments": [], "alias": "", "may_overflow": False}, add_check)
        return call(node["function_name"], *given, like=rest)

    def add_check(node: Node) -> Node | None:
        if not node.get("may_overflow"):
            return None
        terms: list[Node] = []
        value = collect_chain(node, terms)
        tests = [fill("isfinite($1::DOUBLE)", part) for part in terms]
        test = fill("NOT isfinite($1)", value)
        if node.get("is_operator"):
            test = conjunction("OR", conjunction("AND", test, *tests), *_build_underflow_tests(value, terms))
        elif any("subquery" in part for part in walk_nodes(value)):
            terms = [value]  # with a second aggregate, each level would repeat the next
        else:
            test, terms = conjunction("AND", test, call("bool_and", *tests, like=value | {"distinct": False})), []
        return evaluate_once(fill(_CHECKED, test, value), terms) | {"alias": node.get("alias", "")}

    return map_tree(query, add_check)


def _build_underflow_tests(node: Node, terms: list[Node]) -> Iterator[Node]:
    """Yields an underflow test for each product in a chain.

    The test is true if the product is zero although no factor is zero.
    """
    if any(node is part for part in terms):
        return
    parts = arguments(node)
    if function_name(node) in {"*", "/"}:
        parts = _find_factors(node, terms)
        tests = (fill("$1::DOUBLE::BOOLEAN AND isfinite($2::DOUBLE)", part, part) for part in parts)
        yield conjunction("AND", fill("NOT $1::BOOLEAN", node), *tests)
    for part in parts:
        yield from _build_underflow_tests(part, terms)


def _find_factors(node: Node, terms: list[Node]) -> list[Node]:
    if function_name(node) not in {"*", "/"} or any(node is part for part in terms):
        return [node]
    return [factor for part in arguments(node) for factor in _find_factors(part, terms)]


def _fingerprint(node: Node) -> tuple[str, ...]:
    """Returns the names of an expression's operations that may overflow, for comparison with GROUP BY keys."""
    return tuple(function_name(part) for part in walk_nodes(node) if part.get("may_overflow"))
