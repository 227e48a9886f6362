"""Builds DuckDB expressions that format values as text exactly as PostgreSQL does.

They are used for casts to text, and for functions such as concat() that accept any type.
"""

from collections.abc import Mapping
from decimal import Decimal
from typing import LiteralString

from duckdb.sqltypes import DuckDBPyType

from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tokens import fold_case
from dwd.features.sql.guard.tree import arguments, function_name
from dwd.features.sql.worker.postgres.translation.context import Context, as_kind, branches, kind_of
from dwd.features.sql.worker.postgres.translation.macros import call_macro
from dwd.features.sql.worker.postgres.translation.rounding import round_unless_exact
from dwd.features.sql.worker.syntax.expressions import (
    call,
    cast,
    constant,
    fill,
    get_precision_and_scale,
    literal_of,
    map_tree,
)
from dwd.features.sql.worker.syntax.scopes import alias_of, tables_of

FREE_SCALE = 19
"""The DECIMAL scale that represents an unconstrained `numeric`. Its trailing zeros are not printed."""
_ERA = ((r" \(BC\)(.*)", r"\1 BC"),)
_CORRECTIONS: Mapping[str, tuple[tuple[str, str], ...]] = {
    "date": _ERA,
    "timestamp": _ERA,
    "timestamptz": _ERA,
    "interval": (("month", "mon"), (r"(-1 (?:year|mon|day))\b", r"\1s"), (r"(-\d+ [a-z]+ )(\d)", r"\1+\2")),
}
_FLOAT: LiteralString = r"""CASE WHEN isnan($1) THEN 'NaN' WHEN isinf($1) THEN replace($1::VARCHAR, 'inf', 'Infinity')
    WHEN abs($1) >= $2 AND abs($1) < 1e16 THEN regexp_replace(regexp_replace(replace($1::VARCHAR, '.', ''),
        '^(-?\d)', '\1.'), '\.?0*$', '') || printf('e+%02d', strpos(abs($1)::VARCHAR, '.') - 2)
    ELSE regexp_replace($1::VARCHAR, '\.0$', '') END"""
_ELEMENT: LiteralString = r"""CASE WHEN regexp_matches($1, '(?i)^$|^null$|[\s{},"\\]')
    THEN '"' || regexp_replace($1, '["\\]', '\\\0', 'g') || '"' ELSE coalesce($1, 'NULL') END"""
_FIELD: LiteralString = r"""CASE WHEN regexp_matches($1, '^$|[\s(),"\\]')
    THEN '"' || regexp_replace($1, '["\\]', '\0\0', 'g') || '"' ELSE coalesce($1, '') END"""


def text_corrections(name: str) -> tuple[tuple[str, str], ...]:
    """Returns the regex replacements that turn DuckDB's text for a value of type `name` into PostgreSQL's text."""
    width, scale = get_precision_and_scale(name)
    if width and width == scale:
        return ((r"^(-?)\.", r"\10."),)
    return ((r"\.?0+$", ""),) if scale == FREE_SCALE else _CORRECTIONS.get(kind_of(name), ())


def as_text(context: Context, node: Node) -> Node:
    """Builds a cast to text. Booleans become "true" and "false", whereas `format_as_text` gives "t" and "f"."""
    return cast(node, "VARCHAR") if context.type_of(node) == "BOOLEAN" else format_as_text(context, node)


def format_as_text(context: Context, node: Node) -> Node:
    """Returns an expression that formats the value as PostgreSQL's output function would."""
    kind = context.kind(node)
    if kind == "decimal" and branches(node) and not context.is_grouped:  # each branch has its own scale
        texts = {id(branch): format_as_text(context, branch) for branch in branches(node)}
        return map_tree(node, lambda branch: texts.get(id(branch))) | {"bound_type": "VARCHAR", "postgres_kind": "text"}
    if kind == "numeric":
        text = call_macro(context, "#text", round_unless_exact(context, node))
        return as_kind("text", text) | {"bound_type": "VARCHAR"}
    if kind == "float" and (number := literal_of(node, "NUMERIC")):
        return constant(f"{Decimal(number):f}")
    if is_whole_row(context, node):
        row = call("row", *fields_of(context, node).values()) | {"bound_type": "TUPLE", "postgres_kind": "tuple"}
        return fill("CASE WHEN $1 IS NOT NULL THEN $2 END", node, format_by_type(context, row))
    return format_by_type(context, node)


def is_whole_row(context: Context, node: Node) -> bool:
    """Returns whether the node uses a table's name as a value, as `t` does in SELECT t FROM t."""
    scope, path = context.scopes.get_scope(node), [fold_case(part) for part in node.get("column_names", ())]
    if not any([fold_case(alias_of(table))] == path and "function" not in table for table in tables_of(scope.source)):
        return False
    return context.kind(node) == "struct" and path[0] not in map(fold_case, context.columns(scope, scope.source or {}))


def fields_of(context: Context, row: Node) -> dict[str, Node]:
    is_named, fields = context.kind(row) == "struct", DuckDBPyType(context.type_of(row)).children
    return {
        name if is_named else f"f{index}": call("struct_extract_at", row, constant(index)) | {"bound_type": str(kind)}
        for index, (name, kind) in enumerate(fields, 1)
    }


def format_by_type(context: Context, node: Node) -> Node:
    """Returns an expression that formats a value based only on its DuckDB type."""
    name = context.type_of(node)
    match kind_of(name):
        case "text":
            return node
        case "bool":
            text = fill("left($1::VARCHAR, 1)", node)
        case "bytea":
            text = fill(r"'\x' || lower(hex($1))", node)
        case "float" | "real":
            text = fill(_FLOAT, node, constant(10**15 if name == "DOUBLE" else 10**6))
        case "array":
            item = format_as_text(context, element_variable(name))
            item = item if name.endswith("][]") else fill(_ELEMENT, item)
            text = fill("'{' || $1 || '}'", join_texts(build_list_transform(node, item), constant(",")))
        case _ if function_name(node) == "row":
            fields = (fill(_FIELD, format_as_text(context, field)) for field in arguments(node))
            text = fill("'(' || $1 || ')'", call("concat_ws", constant(","), *fields))
        case _:
            text = cast(node, "VARCHAR")
            for pattern, replacement in text_corrections(name):
                text = call("regexp_replace", text, constant(pattern), constant(replacement), constant("g"))
    return text | {"bound_type": "VARCHAR"}


def element_variable(array_type: str) -> Node:
    """Returns the variable that `build_list_transform` sets to each element."""
    return fill('"#element"') | {"bound_type": array_type.rpartition("[")[0]}


def build_list_transform(array: Node, result: Node) -> Node:
    return fill('list_transform($1, lambda "#element": $2)', array, result)


def join_texts(texts: Node, separator: Node) -> Node:
    """Joins texts with a separator. It uses a lambda because DuckDB's array_to_string macro repeats its argument."""
    return fill('list_transform([$1], lambda "#texts": array_to_string("#texts", $2))[1]', texts, separator)
