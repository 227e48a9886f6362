"""Keeps rounding errors out of the answers about a `numeric` that DuckDB holds as a DOUBLE, such as a quotient.

Invariant: such a value is a short decimal only if PostgreSQL's is. So 0.29 * 100 is 29. A third times three, which
PostgreSQL may put on either side of 1, is one step away from it. A comparison or a rounding that depends on the side
fails.
"""

from __future__ import annotations

from typing import LiteralString

from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tree import arguments, function_name, nodes
from dwd.features.sql.worker.postgres.translation.context import Context, branches
from dwd.features.sql.worker.syntax.expressions import call, cast, connected, constant, digits_of, fill, mapped

_UNDECIDED: LiteralString = (
    "'#range: the result depends on digits of a numeric quotient, average or power beyond the 15th; "
    "divide last, or first round to more decimals, as in round(round(x, 9), 2)'"
)
_NEAREST: LiteralString = "round($1, 13 - floor(log10($2))::INT)"
_IS_FAR: LiteralString = f"""CASE WHEN $2 NOT BETWEEN 1e-9::DOUBLE AND 1e12::DOUBLE THEN $1
    WHEN abs($1 - {_NEAREST}) > $2 * 1e-15::DOUBLE THEN $1"""
_CORRECTED: LiteralString = f"""{_IS_FAR} WHEN $3 OR $1 = 0 THEN {_NEAREST} + 0
    ELSE {_NEAREST} * (1 + 1 / 4503599627370496) + 1e-200::DOUBLE END"""
"""Takes a result, the size of its largest term, and whether all terms were exact. 1e-200 is the step away from zero."""
_IS_SHORT: LiteralString = "$1 = round($1, 11 - floor(log10(abs($1) + 1e-11::DOUBLE))::INT)"
_IS_CLOSE: LiteralString = "abs($1::DOUBLE - $2::DOUBLE) < abs($1::DOUBLE) * 1e-11::DOUBLE + 1e-100::DOUBLE"
"""The margin allows for four digits that a subtraction has cancelled."""
_ARE_SHORT: LiteralString = """$1::DOUBLE = round($1::DOUBLE, 11 - floor(log10(abs($1::DOUBLE) + 1e-11::DOUBLE))::INT)
    AND $2::DOUBLE = round($2::DOUBLE, 11 - floor(log10(abs($2::DOUBLE) + 1e-11::DOUBLE))::INT)"""
_TIE: LiteralString = f"CASE WHEN {_IS_CLOSE} THEN NOT ({_ARE_SHORT}) END"
_NEAR_TIE: LiteralString = f"CASE WHEN {_IS_CLOSE} AND $1::DOUBLE <> $2::DOUBLE THEN NOT ({_ARE_SHORT}) END"


def is_whole(context: Context, node: Node) -> bool:
    """Returns whether the value is an integer by its type or by rounding, so that a DOUBLE holds all of its digits."""
    if context.kind(node) != "numeric":
        return context.is_null(node) or not digits_of(context.type_of(node))[1]
    origin = context.scopes.definition(node)
    name = function_name(origin)
    if given := arguments(origin) if name in {"+", "-", "*", "%", "abs", "min", "max", "sum"} else branches(origin):
        return all(is_whole(context, one) for one in given)
    return name in {"round", "trunc", "floor", "ceil", "ceiling"}


def may_be_inexact(context: Context, node: Node) -> bool:
    """A single quotient or average of exact numbers is the nearest DOUBLE, which compares and rounds rightly."""
    if not context.may_have_numerics or context.kind(node) != "numeric":
        return False
    origins = (context.scopes.definition(one) for one in (node, *context.scopes.united(node)))
    return not all(function_name(one) in {"/", "avg"} or is_whole(context, one) for one in origins)


def computed(context: Context, name: str, left: Node, right: Node) -> Node:
    """Returns the result of an operator or a function of two numbers, without the rounding error."""
    given = (left, right)
    first, second = variables = fill('"#terms"[1]'), fill('"#terms"[2]')
    value = call(name, first, second) | {"is_operator": not name.isalpha()}
    size = fill("greatest(abs($1), abs($2))", first, second) if name in {"+", "-", "%"} else call("abs", value)
    tests = [fill(_IS_SHORT, one) for one, at in zip(variables, given, strict=True) if context.kind(at) == "numeric"]
    is_exact = connected("AND", *tests or [fill("true")])
    result = fill(_CORRECTED, value, size, fill("$1 = $2 OR $3", *variables, is_exact) if name == "/" else is_exact)
    terms = call("row", *(cast(one, "DOUBLE") for one in given))
    return _numeric(fill('list_transform([$1], lambda "#terms": $2)[1]', terms, result)) | {"is_formula": True}


def aggregated(context: Context, value: Node) -> Node | None:
    """Translates sum and avg. PIVOT allows no expression around them, and nested ones would triple the query."""
    name, like = context.node["function_name"].lower(), context.node
    is_nested = any("subquery" in one and _has_sum(one) for one in nodes(value))
    if (
        is_nested
        or is_whole(context, value)
        or context.place.clause not in {"select_list", "having", "modifiers", "qualify"}
    ):
        return None
    # Each aggregate gets a copy, because a repeated operand would move into a lambda around them.
    first, second, third = (mapped(value, lambda _: None) for _ in range(3))
    size = call(name, call("abs", second), like=like | {"distinct": False})
    is_exact = call("bool_and", fill(_IS_SHORT, third), like=like | {"distinct": False})
    parts = call("row", call(f"f{name}", first, like=like), size, is_exact)
    result = fill(_CORRECTED, fill('"#n"[1]'), fill('"#n"[2]'), fill('"#n"[3]'))
    return _numeric(fill('list_transform([$1], lambda "#n": $2)[1]', parts, result))


def _has_sum(node: Node) -> bool:
    return any(one.get("function_name") in {"fsum", "favg"} for one in nodes(node))


def _numeric(node: Node) -> Node:
    return node | {"postgres_kind": "numeric", "bound_type": "DOUBLE"}


def compared(context: Context, node: Node, given: list[Node]) -> Node:
    """Returns a comparison, BETWEEN or IN that fails where two values are too close to be told apart."""
    first, *others = given
    if any(context.kind(one) in {"float", "real"} for one in given):
        return _with_operands(node, {id(one): as_float(context, one) for one in given})
    if node["type"] == "COMPARE_EQUAL" and all(one["class"] == "COLUMN_REF" for one in given):  # keeps a hash join
        return _with_operands(node, {id(one): as_key(context, one) for one in given})
    pairs = [(first, one) for one in others if may_be_inexact(context, first) or may_be_inexact(context, one)]
    tests = (fill(_TIE if _are_two_formulas(*pair) else _NEAR_TIE, *pair) for pair in pairs)
    checked = fill(f"CASE WHEN $1 THEN {_UNDECIDED}::BOOLEAN ELSE $2 END", connected("OR", *tests), node)
    return checked | {"bound_type": "BOOLEAN"}


def _with_operands(node: Node, changed: dict[int, Node]) -> Node:
    return mapped(node, lambda one: changed.get(id(one)))


def _are_two_formulas(*pair: Node) -> bool:
    """Two formulas can give the same DOUBLE where PostgreSQL's last digits differ."""
    first, second = ([function_name(part) for part in nodes(one)] for one in pair)
    return first != second and all("is_formula" in one or function_name(one) == "/" for one in pair)


def as_float(context: Context, value: Node) -> Node:
    """Returns the value without its step away from a short decimal, for a conversion to a float or for the client."""
    if not may_be_inexact(context, value):
        return value
    sql: LiteralString = f"CASE WHEN abs($1) < 1e-100::DOUBLE THEN 0 ELSE {_IS_FAR} ELSE {_NEAREST} END END"
    return _numeric(fill('list_transform([$1], lambda "#n": $2)[1]', value, fill(sql, fill('"#n"'), fill('abs("#n")'))))


def as_key(context: Context, value: Node) -> Node:
    """Returns a value that is compared with many others. It fails where that is just beside a number of six digits."""
    if not may_be_inexact(context, value):
        return value
    variable = fill('"#n"')
    rounded = fill("round($1, 5 - floor(log10(abs($1) + 1e-11::DOUBLE))::INT)", variable)
    sql: LiteralString = f"""CASE WHEN $1 <> $2 AND abs($1 - $2) < abs($1) * 2e-15::DOUBLE + 1e-100::DOUBLE
        THEN {_UNDECIDED}::DOUBLE ELSE $1 END"""
    return _numeric(fill('list_transform([$1], lambda "#n": $2)[1]', value, fill(sql, variable, rounded)))


def decided(context: Context, value: Node, scale: int, *, to_nearest: bool) -> Node:
    """Returns the value. It fails where that is too close to a point at which its rounding to `scale` changes."""
    if not may_be_inexact(context, value):
        return value
    units: LiteralString = "($1 * $2::DOUBLE + $3::DOUBLE)"
    sql: LiteralString = f"""CASE WHEN abs({units} - round({units}))
        < greatest(abs({units}) * 2e-15::DOUBLE, least(abs({units}), 1) * 1e-10::DOUBLE, 1e-100::DOUBLE)
        AND $1 <> round($1, $4) THEN {_UNDECIDED}::DOUBLE ELSE $1 END"""
    shift = constant("0.5" if to_nearest else "0")
    return _numeric(fill(sql, value, constant(f"1e{scale}"), shift, constant(scale + 1)))
