"""Translates PostgreSQL's array operators and functions into DuckDB expressions that give the same results."""

from typing import LiteralString

from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tree import arguments, function_name
from dwd.features.sql.worker.postgres.translation.context import Context, Rules, template_rule, unsupported_error
from dwd.features.sql.worker.postgres.translation.literals import build_typed_array, coerce_untyped
from dwd.features.sql.worker.postgres.translation.text_forms import (
    build_list_transform,
    element_variable,
    format_as_text,
)
from dwd.features.sql.worker.postgres.translation.times import cast_date_to_timestamptz
from dwd.features.sql.worker.syntax.expressions import call, constant, fill, literal_of


def translate_any_array(context: Context, node: Node) -> None:
    """Translates `x = ANY(array)` and similar forms, which the parser writes as a subquery over unnest."""
    unnest = node["subquery"]["node"].get("select_list", [{}])[0]
    if "child" not in node or function_name(unnest) != "unnest" or "query_location" in unnest:
        return
    (given,) = arguments(unnest)
    value = context.value(given)
    texts = [item for item in value if isinstance(item, str | None)] if isinstance(value, tuple) else []
    if isinstance(value, str) or any(texts):
        element = context.type_of(node["child"]) or "VARCHAR"
        given = (
            build_typed_array(context, texts, element, given)
            if texts
            else coerce_untyped(context, given, f"{element}[]")
        )
        unnest["arguments"] = [{"expression": given}]
    elif value is None and not context.is_filter() and not _is_non_null_array(context, given):
        unnest["arguments"] = [{"expression": fill("coalesce($1, [NULL])", given)}]


def check_array_constructor(context: Context, node: Node) -> None:
    for element in node.get("children", [])[:1]:
        require_one_dimension(context, element)


def require_one_dimension(context: Context, element: Node) -> None:
    """Rejects nested arrays, unless they become text or JSON. DuckDB has no true multidimensional arrays."""
    for parent in context.place.parents[-1:]:
        if "json" in function_name(parent) or (parent["class"] == "CAST" and context.kind(parent) == "text"):
            return
    if context.kind(element) == "array":
        raise unsupported_error(
            "an array of several dimensions", "[[1], [2]] and list() make lists of lists, sent as JSON"
        )


def translate_subscript(context: Context, node: Node) -> Node | None:
    """Translates an array subscript so that negative indexes do not count from the end, as they would in DuckDB.

    A subscript on the result of a function call, such as split(key, '/')[-1], is DuckDB syntax and keeps its meaning.
    """
    value, *bounds = node["children"]
    plain = [bound["class"] == "CONSTANT" or function_name(bound) == "list_value" for bound in bounds]
    is_negative = any(int(literal_of(bound, "INTEGER") or 0) < 0 for bound in bounds)
    if (all(plain) and not is_negative) or bounds[2:] or value["class"] == "FUNCTION" or context.kind(value) != "array":
        return None
    if function_name(context.scopes.find_definition(value)) in {"split", "string_split", "str_split", "list"}:
        return None
    if is_negative:
        raise unsupported_error(
            "a negative subscript", "list_extract(a, -1) and list_slice(a, -2, -1) count from the end"
        )
    clamped = (bound if stays else fill("if($1 < 0, 0, $1)", bound) for bound, stays in zip(bounds, plain, strict=True))
    return node | {"children": [value, *clamped]}


def _is_non_null_array(context: Context, node: Node) -> bool:
    if node["class"] == "CAST":
        return _is_non_null_array(context, node["child"])
    return node["type"] == "ARRAY_CONSTRUCTOR" or function_name(node) == "list_value" or bool(context.value(node))


def _unify_types(context: Context, left: Node, right: Node) -> list[Node]:
    return [
        coerce_untyped(context, left, context.type_of(right)),
        coerce_untyped(context, right, context.type_of(left)),
    ]


def _translate_concatenation(context: Context, *given: Node) -> Node:
    lists = (
        side if context.kind(side) in {"array", ""} else call("list_value", side)
        for side in _unify_types(context, *given)
    )
    return fill("CASE WHEN $1 IS NOT NULL OR $2 IS NOT NULL THEN list_concat($1, $2) END", *lists)


def _translate_contains(context: Context, *given: Node) -> Node:
    """Translates @> and <@. As in PostgreSQL, a NULL element is never contained in an array."""
    whole, part = _unify_types(context, *given)[:: 1 if function_name(context.node) == "@>" else -1]
    return fill("CASE WHEN $1 IS NOT NULL THEN list_has_all($1, $2) AND list_count($2) = len($2) END", whole, part)


def _join_elements(context: Context, given: Node, separator: Node, null: Node | None = None) -> Node:
    texts = build_list_transform(
        given,
        fill(
            "coalesce($1, $2)",
            format_as_text(context, element_variable(context.type_of(given))),
            null or constant(None),
        ),
    )
    sql: LiteralString = """array_to_string(list_filter($1, lambda "#text": "#text" IS NOT NULL), $2)"""
    return fill(sql, texts, separator)


def _translate_series(context: Context, *given: Node) -> Node | None:
    """Translates generate_series to a set of rows. As a function argument it remains a DuckDB list."""
    series = call("generate_series", *(cast_date_to_timestamptz(context, node) for node in given), like=context.node)
    place = context.place
    if place.clause == "select_list" and all(
        node["class"] == "CAST" or node.get("is_operator") for node in place.parents
    ):
        return call("unnest", series)
    return None if place.parents else series


RULES: Rules = {
    "|| array_cat(array, _)": _translate_concatenation,
    "|| array_cat(_, array)": _translate_concatenation,
    "@> <@(array|text, array|text)": _translate_contains,
    "&&(array|text, array|text)": lambda context, *given: call("list_has_any", *_unify_types(context, *given)),
    "array_length(_, _)": template_rule("nullif(array_length($1, $2), 0)::INT"),
    "array_remove(_, _)": template_rule('list_filter($1, lambda "#element": "#element" IS DISTINCT FROM $2)'),
    "array_replace(_, _, _)": template_rule(
        '[if("#element" IS DISTINCT FROM $2, "#element", $3) FOR "#element" IN $1]'
    ),
    "array_to_string(array, _, _?)": _join_elements,
    "string_to_array(_, _)": template_rule("""CASE WHEN $1 = '' THEN []
        ELSE string_split($1, CASE WHEN $2 IS NULL THEN '' WHEN $2 <> '' THEN $2 END) END"""),
    "generate_series(_, _, _?)": _translate_series,
}
