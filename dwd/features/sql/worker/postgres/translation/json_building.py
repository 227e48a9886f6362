"""Translates the functions that build JSON.

The JSON is concatenated as text, so that its spacing and digits match PostgreSQL's.
"""

from typing import LiteralString

from dwd.features.sql.core.errors import Failure
from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tree import function_name
from dwd.features.sql.worker.postgres.translation.context import Context, Rules, as_kind, kind_of
from dwd.features.sql.worker.postgres.translation.text_forms import (
    as_text,
    build_list_transform,
    element_variable,
    fields_of,
    format_by_type,
    join_texts,
)
from dwd.features.sql.worker.syntax.expressions import call, cast, constant, fill

_KEY: LiteralString = "coalesce(to_json($1)::VARCHAR, error('the key of a JSON object is NULL'))"
_SORTED: LiteralString = """list_transform(list_sort(list_transform(map_entries(map_from_entries($1)),
    lambda "#pair": (strlen("#pair".key), "#pair".key, "#pair".value))), lambda "#pair": ("#pair"[2], "#pair"[3]))"""
"""SQL that sorts key-value pairs as `jsonb` does, shorter keys first. A repeated key is an error."""


def _is_jsonb_call(context: Context) -> bool:
    return "jsonb" in context.node["function_name"].lower()


def _as_document(context: Context, text: Node) -> Node:
    return as_kind("jsonb" if _is_jsonb_call(context) else "json", cast(text, "JSON"))


def _encode(context: Context, value: Node) -> Node:
    """Returns the JSON of a value as text, and NULL for NULL."""
    name = context.type_of(value)
    match kind_of(name):
        case "json" | "decimal":
            return format_by_type(context, value)
        case "float" | "real":
            return fill(r"""regexp_replace($1, '^-?[IN].*', '"\0"')""", format_by_type(context, value))
        case "array":
            return _encode_array(context, value, name, ",")
        case "struct" | "tuple" if '"NULL"' not in name:
            pairs = [(constant(key), field) for key, field in fields_of(context, value).items()]
            return fill("CASE WHEN $1 IS NOT NULL THEN $2 END", value, _encode_object(context, pairs, ":", ","))
        case "timestamp" | "timestamptz":
            value = fill(r"regexp_replace(replace($1::VARCHAR, ' ', 'T'), '[+-]\d\d$', '\0:00')", value)
        case "bytea" | "interval":
            value = format_by_type(context, value)
        case _:
            pass
    return fill("to_json($1)::VARCHAR", value)


def _encode_member(context: Context, value: Node) -> Node:
    return fill("coalesce($1, 'null')", _encode(context, value))


def _encode_array(context: Context, values: Node, array_type: str, comma: str) -> Node:
    texts = build_list_transform(values, _encode_member(context, element_variable(array_type)))
    return fill("'[' || $1 || ']'", join_texts(texts, constant(", " if _is_jsonb_call(context) else comma)))


def _encode_object(context: Context, pairs: list[tuple[Node, Node]], colon: str, comma: str) -> Node:
    if _is_jsonb_call(context):
        known = {(context.constant_text(key) or "").encode(): (key, value) for key, value in pairs}
        if b"" in known:
            return _encode_pairs(context, call("list_value", *(_make_pair(context, *pair) for pair in pairs)))
        pairs, colon, comma = [known[key] for key in sorted(known, key=lambda key: (len(key), key))], ": ", ", "
    members = (
        call("concat", fill(_KEY, as_text(context, k)), constant(colon), _encode_member(context, v)) for k, v in pairs
    )
    return fill("'{' || $1 || '}'", call("concat_ws", constant(comma), constant(None), *members))


def _make_pair(context: Context, key: Node, value: Node) -> Node:
    return call("row", as_text(context, key), _encode_member(context, value))


def _encode_pairs(context: Context, pairs: Node) -> Node:
    space = constant("" if _is_jsonb_call(context) else " ")
    member = fill("""$1 || $2 || ': ' || "#element"[2]""", fill(_KEY, fill('"#element"[1]')), space)
    members = build_list_transform(fill(_SORTED, pairs) if _is_jsonb_call(context) else pairs, member)
    return fill("'{' || $2 || $1 || $2 || '}'", join_texts(members, constant(", ")), space)


def _translate_builder(context: Context, *given: Node) -> Node:
    if function_name(context.node).endswith("array"):
        members = call("concat_ws", constant(", "), constant(None), *(_encode_member(context, item) for item in given))
        return _as_document(context, fill("'[' || $1 || ']'", members))
    if len(given) % 2:
        raise Failure.INVALID_QUERY.error("a key of a JSON object has no value", hint="give keys and values in turn")
    return _as_document(context, _encode_object(context, list(zip(given[::2], given[1::2], strict=True)), " : ", ", "))


def _translate_aggregate(context: Context, *given: Node) -> Node:
    if given[1:]:
        return _as_document(
            context, _encode_pairs(context, call("list", _make_pair(context, *given), like=context.node))
        )
    comma = ", \n " if context.kind(given[0]) in {"array", "struct", "tuple"} else ", "
    values = call("list", *given, like=context.node)
    return _as_document(context, _encode_array(context, values, f"{context.type_of(given[0])}[]", comma))


RULES: Rules = {
    "to_json to_jsonb row_to_json array_to_json(_)": lambda context, value: _as_document(
        context, _encode(context, value)
    ),
    "json_agg jsonb_agg(_)": _translate_aggregate,
    "json_object_agg jsonb_object_agg(_, _)": _translate_aggregate,
    "json_build_object jsonb_build_object json_build_array jsonb_build_array(...)": _translate_builder,
}
