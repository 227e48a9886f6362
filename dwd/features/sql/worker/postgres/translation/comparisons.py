"""Translates comparisons of rows, `real`, `numeric`, `char(n)` and `jsonb`."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import LiteralString

from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tree import arguments, function_name, nodes
from dwd.features.sql.worker.postgres.translation.context import Context, Rules, unsupported
from dwd.features.sql.worker.postgres.translation.digits import HAS_MANY_DIGITS, has_many_digits, may_have_many_digits
from dwd.features.sql.worker.postgres.translation.fingerprints import fingerprint, is_false_tie
from dwd.features.sql.worker.postgres.translation.keys import joined_rows
from dwd.features.sql.worker.postgres.translation.literals import coerce_operands
from dwd.features.sql.worker.postgres.translation.numerics import (
    as_float,
    failing_if,
    is_tie,
    may_be_inexact,
    may_lose_digits,
    needs_check,
    note_compared,
    number_failing_if,
)
from dwd.features.sql.worker.postgres.translation.precision import let, may_be_marked
from dwd.features.sql.worker.postgres.translation.text_forms import fields_of, is_whole_row
from dwd.features.sql.worker.syntax.expressions import (
    call,
    cast,
    connected,
    constant,
    evaluating_once,
    fill,
    is_volatile,
    literal_of,
    mapped,
    operands,
)

_Failing = Callable[[Node, Node], Node]
_EQUAL = "COMPARE_EQUAL"
_TIES_WITH_MANY_DIGITS: LiteralString = f"""CASE WHEN abs($1::DOUBLE - $2) < abs($2) * 4e-16::DOUBLE
    THEN {HAS_MANY_DIGITS} AND (abs($2) >= $3::DOUBLE OR $1 <> round($1)) END"""
"""Takes an exact number, a computed one, and the size from which that does not tell an integer from a fraction."""
_COMPARABLE: LiteralString = r"""regexp_replace(json_normalize($1::JSON), '("(?:[^"\\]|\\.)*")|\.0\b', '\1', 'g')"""


def comparison(context: Context, node: Node) -> Node | None:
    """Translates a comparison, BETWEEN or IN."""
    given = list(operands(node))
    if all(function_name(one) == "row" for one in given):
        return _of_rows(context, node["type"], [arguments(one) for one in given])
    origins = [context.scopes.definition(one) for one in given]
    changed = {}
    if _needs_check(context, given):
        is_exact = not _has_float(context, given)
        if is_exact and context.is_filter() and context.place.clause != "having" and joined_rows(context, node):
            return node | {"is_join": True}  # it stays a hash join, and its query gets a check
        return _compared(context, node, given)
    if has_many_digits(context, given):
        if node["type"] != _EQUAL or not context.is_filter() or any(one["class"] == "CONSTANT" for one in given):
            return _compared(context, node, given)
        changed = {id(one): _with_few_digits(context, one) for one in given}  # it stays a hash join
    elif any(map(context.is_jsonb, given)):
        require_sortable(context, given if "THAN" in node["type"] or "BETWEEN" in node["type"] else [])
        changed = {id(one): fill(_COMPARABLE, one) for one in given}
    elif any("padded_to" in one for one in origins):
        changed = {id(one): call("rtrim", one, constant(" ")) for one in given if context.is_untyped(one)}
    elif node["class"] != "OPERATOR":
        fractions = [one for one in given if literal_of(one, "NUMERIC")]
        if fractions and any(context.kind(one) == "real" for one in given if one not in fractions):
            changed = {id(one): cast(one, "DOUBLE") for one in fractions}
    return mapped(node, lambda one: changed.get(id(one))) if changed else None


def _needs_check(context: Context, given: Sequence[Node]) -> bool:
    """A quotient that is compared only with exact numbers needs neither a check nor an order."""
    kinds = list(map(context.kind, given)) if context.may_have_numerics else []
    if "numeric" in kinds and _has_float(context, given):
        return True
    if kinds.count("numeric") > 1:
        return note_compared(context, *given)
    return any(may_be_inexact(context, one) or may_lose_digits(context, one) for one in given)


def _with_few_digits(context: Context, node: Node) -> Node:
    if not may_have_many_digits(context, node):
        return node
    return let(lambda one: number_failing_if(fill(HAS_MANY_DIGITS, one), one), node)


def _has_float(context: Context, given: Sequence[Node]) -> bool:
    return any(context.kind(one) in {"float", "real"} for one in given)


def _compared(context: Context, node: Node, given: Sequence[Node], failing: _Failing = failing_if) -> Node:
    """Returns a comparison, BETWEEN or IN that fails where two values are too close to be told apart."""
    if _has_float(context, given):
        changed = {id(one): as_float(context, one) for one in given}
        return mapped(node, lambda one: changed.get(id(one)))
    (first, *others), tests, fingerprints = given, [], list[Node]()
    for other in others:
        if has_many_digits(context, (first, other)):
            pair = (first, other) if context.kind(other) == "numeric" else (other, first)
            least = constant("0" if may_be_inexact(context, pair[1]) else "4e15")
            tests.append(let(lambda *each: fill(_TIES_WITH_MANY_DIGITS, *each), *pair, least))
        is_traced = context.kind(first) == context.kind(other) or any(
            may_lose_digits(context, one) for one in (first, other)
        )
        if any((needs_check if is_traced else may_be_inexact)(context, one) for one in (first, other)):
            tests.append(is_tie(context, first, other))
            if is_traced:
                fingerprints += (fingerprint(context, one, ungrouped=context.is_ungrouped()) for one in (first, other))
                is_false = is_false_tie((first, other), (fingerprints[-2], fingerprints[-1]))
                tests.append(fill("CASE WHEN $1 = $2 THEN $3 END", first, other, is_false))
    if not tests:
        return node
    if context.place.clause in {"where_clause", "condition"}:  # in the lambda, only ties compute them
        fingerprints = [one for one in fingerprints if any("subquery" in part for part in nodes(one))]
    return evaluating_once(failing(connected("OR", *tests), node), [*given, *fingerprints])


def _nullif(context: Context, *given: Node) -> Node | None:
    if not context.may_have_numerics or context.kind(given[0]) != "numeric" or not _needs_check(context, given):
        is_changing = any(map(is_volatile, nodes(given[0])))  # DuckDB would compute it twice
        return let(lambda *both: call("nullif", *both), *given) if is_changing else None
    checked = _compared(context, context.node, given, number_failing_if)
    return checked | {"is_marked": True} if may_be_marked(context, given[0]) else checked


def require_sortable(context: Context, keys: list[Node]) -> None:
    """DuckDB would sort JSON by its text, and so 10 before 9."""
    origins = map(context.scopes.definition, keys)
    if any(one.get("postgres_kind") in {"json", "jsonb"} or _is_cast_to_json(one) for one in origins):
        raise unsupported("sorting JSON, or comparing it by size,", "use ->>, as in (j ->> 'price')::numeric")


def _is_cast_to_json(node: Node) -> bool:
    return str(node.get("type_expr", {}).get("type_name", "")).lower() == "json"


def null_test(context: Context, node: Node) -> Node | None:
    """A row is NULL, or is not NULL, if that holds for all of its fields."""
    (row,) = node["children"]
    fields = arguments(row) if function_name(row) == "row" else []
    if is_whole_row(context, row):
        fields = list(fields_of(context, row).values())
    return connected("AND", *(node | {"children": [one]} for one in fields)) if fields else None


def _of_rows(context: Context, how: str, rows: list[list[Node]]) -> Node | None:
    """Compares field by field, because DuckDB takes a NULL in a row for an ordinary value."""
    left, *others = rows
    if not left or any(len(one) != len(left) for one in others) or "DISTINCT" in how or "BETWEEN" in how:
        return None

    def test(kind: str, one: Node, other: Node) -> Node:
        one, other = (dict(side) if context.is_untyped(side) else side for side in (one, other))
        node = {"class": "COMPARISON", "type": kind, "left": one, "right": other}
        coerce_operands(context, node)
        is_checked = _needs_check(context, [one, other]) or has_many_digits(context, [one, other])
        return _compared(context, node, [one, other]) if is_checked else node

    if "THAN" not in how:
        each = [connected("AND", *(test(_EQUAL, *pair) for pair in zip(left, row, strict=True))) for row in others]
        return fill("NOT $1" if "NOT" in how else "$1", connected("OR", *each))
    *pairs, last = zip(left, others[0], strict=True)
    result = test(how, *last)
    for pair in reversed(pairs):
        result = fill("$1 OR $2 AND $3", test(how.removesuffix("OREQUALTO"), *pair), test(_EQUAL, *pair), result)
    return result


RULES: Rules = {"nullif(_, _)": _nullif}
