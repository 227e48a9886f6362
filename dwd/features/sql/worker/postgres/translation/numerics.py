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
from dwd.features.sql.worker.syntax.expressions import call, cast, connected, constant, digits_of, evaluating_once, fill

_UNDECIDED: LiteralString = (
    "'#range: the result depends on digits of a numeric quotient, average or power beyond the 15th; "
    "round it first, as in round(x, 6), or divide last'"
)
_NEAREST: LiteralString = 'round("#n"[1], 13 - floor(log10("#n"[2]))::INT)'
_CORRECTED: LiteralString = f"""list_transform([row($1, $2, $3)], lambda "#n":
    CASE WHEN "#n"[2] NOT BETWEEN 1e-9::DOUBLE AND 1e12::DOUBLE THEN "#n"[1]
    WHEN abs("#n"[1] - {_NEAREST}) > "#n"[2] * 1e-15::DOUBLE THEN "#n"[1]
    WHEN "#n"[3] OR "#n"[1] = 0 THEN {_NEAREST} + 0 WHEN {_NEAREST} = 0 THEN {_UNDECIDED}::DOUBLE
    ELSE {_NEAREST} * (1 + 1 / 4503599627370496) END)[1]"""
"""Takes a result, the size of its largest term, and whether all terms were exact."""
_SHORTENED: LiteralString = "round($1, 11 - floor(log10(abs($1) + 1e-11::DOUBLE))::INT)"
_IS_SHORT: LiteralString = f"$1 = {_SHORTENED}"
_IS_CLOSE: LiteralString = "abs($1::DOUBLE - $2::DOUBLE) < abs($1::DOUBLE) * 2e-15::DOUBLE"
_NEAR_TIE: LiteralString = f"{_IS_CLOSE} AND $1::DOUBLE <> $2::DOUBLE"
_TIE: LiteralString = f"{_IS_CLOSE} AND NOT ($1 = $2 AND {_IS_SHORT})"
"""Two formulas can give the same DOUBLE where PostgreSQL's last digits differ."""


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
    result = fill(_CORRECTED, value, size, connected("AND", *tests or [fill("true")]))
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
    size = call(name, call("abs", value), like=like | {"distinct": False})
    is_exact = call("bool_and", fill(_IS_SHORT, value), like=like | {"distinct": False})
    result = fill(_CORRECTED, call(f"f{name}", value, like=like), size, is_exact)
    return _numeric(result)


def _has_sum(node: Node) -> bool:
    return any(one.get("function_name") in {"fsum", "favg"} for one in nodes(node))


def _numeric(node: Node) -> Node:
    return node | {"postgres_kind": "numeric", "bound_type": "DOUBLE"}


def compared(context: Context, node: Node, given: list[Node]) -> Node:
    """Returns a comparison, BETWEEN or IN that fails where two values are too close to be told apart."""
    first, *others = given
    pairs = [(first, one) for one in others if may_be_inexact(context, first) or may_be_inexact(context, one)]
    tests = (fill(_TIE if all(map(_is_computed_here, pair)) else _NEAR_TIE, *pair) for pair in pairs)
    checked = fill(f"CASE WHEN $1 THEN {_UNDECIDED}::BOOLEAN ELSE $2 END", connected("OR", *tests), node)
    return checked | {"bound_type": "BOOLEAN"}


def distinct_from_short(value: Node) -> Node:
    """Returns a value that is compared with many others. It fails where that is just beside a short decimal."""
    sql: LiteralString = f"CASE WHEN $2 THEN {_UNDECIDED}::DOUBLE ELSE $1 END"
    checked = fill(sql, value, fill(_NEAR_TIE, value, fill(_SHORTENED, value)))
    return _numeric(evaluating_once(checked, [value]))


def _is_computed_here(node: Node) -> bool:
    return "is_formula" in node or function_name(node) == "/"


def decided(context: Context, value: Node, scale: int, *, to_nearest: bool) -> Node:
    """Returns the value. It fails where that is too close to a point at which its rounding to `scale` changes."""
    if not may_be_inexact(context, value):
        return value
    units: LiteralString = "($1 * $2::DOUBLE + $3::DOUBLE)"
    sql: LiteralString = f"""CASE WHEN abs({units} - round({units})) < abs({units}) * 2e-15::DOUBLE
        AND $1 <> round($1, $4) THEN {_UNDECIDED}::DOUBLE ELSE $1 END"""
    shift = constant("0.5" if to_nearest else "0")
    return _numeric(fill(sql, value, constant(f"1e{scale}"), shift, constant(scale + 1)))
