"""Translates comparisons of rows, `real`, `char(n)` and `jsonb`, so that DuckDB gives PostgreSQL's results."""

from typing import LiteralString

from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tree import arguments, function_name, walk_nodes
from dwd.features.sql.worker.postgres.translation.context import Context, Rules, unsupported_error
from dwd.features.sql.worker.postgres.translation.literals import coerce_operands
from dwd.features.sql.worker.postgres.translation.macros import as_numeric
from dwd.features.sql.worker.postgres.translation.rounding import is_numeric, round_digits
from dwd.features.sql.worker.postgres.translation.text_forms import fields_of, is_whole_row
from dwd.features.sql.worker.syntax.expressions import (
    call,
    cast,
    conjunction,
    constant,
    fill,
    is_volatile,
    literal_of,
    map_tree,
    operands,
)

_EQUAL = "COMPARE_EQUAL"
_COMPARABLE: LiteralString = r"""regexp_replace(json_normalize($1::JSON), '("(?:[^"\\]|\\.)*")|\.0\b', '\1', 'g')"""


def translate_comparison(context: Context, node: Node) -> Node | None:
    """Translates a comparison, BETWEEN or IN."""
    given = list(operands(node))
    if all(function_name(operand) == "row" for operand in given):
        return _compare_rows(context, node["type"], [arguments(operand) for operand in given])
    origins = [context.scopes.find_definition(operand) for operand in given]
    changed = {}
    if any(map(context.is_jsonb, given)):
        require_sortable(context, given if "THAN" in node["type"] or "BETWEEN" in node["type"] else [])
        changed = {id(operand): fill(_COMPARABLE, operand) for operand in given}
    elif any("padded_to" in operand for operand in origins):
        changed = {
            id(operand): call("rtrim", operand, constant(" ")) for operand in given if context.is_untyped(operand)
        }
    elif node["class"] != "OPERATOR":
        fractions = [operand for operand in given if literal_of(operand, "NUMERIC")]
        if fractions and any(context.kind(operand) == "real" for operand in given if operand not in fractions):
            changed = {id(operand): cast(operand, "DOUBLE") for operand in fractions}
    return map_tree(node, lambda operand: changed.get(id(operand))) if changed else None


def _translate_nullif(context: Context, value: Node, other: Node) -> Node | None:
    if is_numeric(context, value) or is_numeric(context, other):
        sql: LiteralString = "CASE WHEN $1 = $2 THEN NULL ELSE $3 END"
        result = fill(sql, round_digits(context, value), round_digits(context, other), value)
        return as_numeric(result) if is_numeric(context, value) else result
    if any(map(is_volatile, walk_nodes(value))):  # DuckDB would compute it twice
        return fill("CASE WHEN $1 = $2 THEN NULL ELSE $1 END", value, other)
    return None


def require_sortable(context: Context, keys: list[Node]) -> None:
    """Rejects JSON sort keys. DuckDB would sort them as text, putting 10 before 9."""
    origins = map(context.scopes.find_definition, keys)
    if any(origin.get("postgres_kind") in {"json", "jsonb"} or _is_cast_to_json(origin) for origin in origins):
        raise unsupported_error("sorting JSON, or comparing it by size,", "use ->>, as in (j ->> 'price')::numeric")


def _is_cast_to_json(node: Node) -> bool:
    return str(node.get("type_expr", {}).get("type_name", "")).lower() == "json"


def translate_null_test(context: Context, node: Node) -> Node | None:
    """Expands IS NULL or IS NOT NULL on a row into the same test on all of its fields."""
    (row,) = node["children"]
    fields = arguments(row) if function_name(row) == "row" else []
    if is_whole_row(context, row):
        fields = list(fields_of(context, row).values())
    return conjunction("AND", *(node | {"children": [field]} for field in fields)) if fields else None


def _compare_rows(context: Context, how: str, rows: list[list[Node]]) -> Node | None:
    """Compares rows field by field, because DuckDB treats a NULL in a row as an ordinary value."""
    left, *others = rows
    if not left or any(len(row) != len(left) for row in others) or "DISTINCT" in how or "BETWEEN" in how:
        return None

    def build_comparison(kind: str, first: Node, second: Node) -> Node:
        first, second = (dict(side) if context.is_untyped(side) else side for side in (first, second))
        node = {"class": "COMPARISON", "type": kind, "left": first, "right": second}
        coerce_operands(context, node)
        return node

    if "THAN" not in how:
        row_tests = [
            conjunction("AND", *(build_comparison(_EQUAL, *pair) for pair in zip(left, row, strict=True)))
            for row in others
        ]
        return fill("NOT $1" if "NOT" in how else "$1", conjunction("OR", *row_tests))
    *pairs, last = zip(left, others[0], strict=True)
    result = build_comparison(how, *last)
    for pair in reversed(pairs):
        result = fill(
            "$1 OR $2 AND $3",
            build_comparison(how.removesuffix("OREQUALTO"), *pair),
            build_comparison(_EQUAL, *pair),
            result,
        )
    return result


RULES: Rules = {"nullif(_, _)": _translate_nullif}
