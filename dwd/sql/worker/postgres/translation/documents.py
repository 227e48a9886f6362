"""Translates the operators and functions on `json` and `jsonb`. The rewriting has renamed ->, #> and #>>."""

from __future__ import annotations

from typing import LiteralString

from duckdb.sqltypes import DuckDBPyType

from dwd.sql.guard.checked import Node
from dwd.sql.worker.postgres.translation.context import Context, Rules, as_kind, kind_of, template, unsupported
from dwd.sql.worker.postgres.translation.literals import typed
from dwd.sql.worker.postgres.translation.text_forms import SPACED_JSON, element_of, for_each, output
from dwd.sql.worker.syntax.expressions import call, cast, constant, fill
from dwd.sql.worker.tables.constants import function_name

_ARRAY: LiteralString = "CASE WHEN json_type($1) <> 'ARRAY' THEN error('the JSON value is not an array') ELSE $1 END"
_OBJECT: LiteralString = "CASE WHEN json_type($1) <> 'OBJECT' THEN error('the JSON value is not an object') ELSE $1 END"
_POINTER: LiteralString = "'/' || replace(replace($1, '~', '~0'), '/', '~1')"
_STEP: LiteralString = f"if($1 ~ '^-[0-9]+$', error('a path takes no negative index; use ->'), {_POINTER})"


def _arrow(context: Context, document: Node, key: Node) -> Node:
    member = _member(context, "json_extract", document, key)
    return as_kind("jsonb", member) if _is_binary(context, document) else member


def _at_path(context: Context, document: Node, path: Node) -> Node:
    steps = for_each(cast(typed(context, path, "VARCHAR[]"), "VARCHAR[]"), fill(_STEP, element_of("VARCHAR[]")))
    member = fill("json_extract($1, array_to_string($2, ''))", document, steps)
    member = as_kind("jsonb", member) if _is_binary(context, document) else member
    return _member_text(context, member, constant("$")) if function_name(context.node) == "~/>>" else member


def _is_binary(context: Context, node: Node) -> bool:
    return context.scopes.definition(node).get("postgres_kind") == "jsonb"


def _member(context: Context, function: str, document: Node, key: Node) -> Node:
    """A key such as '$.a' or '/a/b' is DuckDB's path, unless the document has that very key."""
    text, by_path = context.text(key) or "", call(function, document, key)
    if not text and context.kind(key) == "text":
        return call(function, document, fill(f"if($1[:1] IN ('', '/'), {_POINTER}, $1)", key))
    if not text.startswith(("/", "$")) or text[:2] in {"$", "$.", "$["}:
        return by_path
    by_key = call(function, document, fill(_POINTER, key))
    return by_key if text[0] == "$" else fill("coalesce($1, $2)", by_key, by_path)


def _member_text(context: Context, document: Node, key: Node) -> Node:
    if not _is_binary(context, document) or "*" in (context.text(key) or ""):
        return _member(context, "json_extract_string", document, key)
    sql = f"CASE WHEN json_type($1) IN ('ARRAY', 'OBJECT') THEN {SPACED_JSON} ELSE ($1 ->> '$') END"
    return fill(sql, _member(context, "json_extract", document, key))


def _path(context: Context, document: Node, *keys: Node) -> Node | None:
    if not keys[1:] and (context.kind(keys[0]) != "text" or (context.text(keys[0]) or "$").startswith(("$", "/"))):
        return None
    for key in keys:
        document = call("json_extract", document, fill(_STEP, key))
    return fill("$1 ->> '$'", document) if function_name(context.node).endswith("text") else document


def _prepared(context: Context, value: Node) -> Node:
    """Returns a value of which DuckDB writes the JSON that PostgreSQL writes of this one."""
    name = context.type_of(value)
    if not any(word in name for word in ("TIMESTAMP", "BLOB", "INTERVAL", "TUPLE")):
        return value
    match kind := kind_of(name):
        case "timestamp" | "timestamptz":
            return fill(r"regexp_replace(replace($1::VARCHAR, ' ', 'T'), '[+-]\d\d$', '\0:00')", value)
        case "array":
            return for_each(value, _prepared(context, element_of(name)))
        case "struct" | "tuple":
            pairs: list[Node] = []
            for at, (field, inner) in enumerate(DuckDBPyType(name).children, 1):
                member = call("struct_extract_at", value, constant(at)) | {"bound_type": str(inner)}
                pairs += (constant(field if kind == "struct" else f"f{at}"), _prepared(context, member))
            return fill("CASE WHEN $1 IS NOT NULL THEN $2 END", value, call("json_object", *pairs))
        case _:
            return output(context, value) if kind in {"bytea", "interval"} else value


def _built(context: Context, *given: Node) -> Node:
    name, values = context.node["function_name"].lower(), [_prepared(context, one) for one in given]
    if name.endswith("object_agg"):
        entries = call("list", call("row", cast(values[0], "VARCHAR"), values[1]), like=context.node)
        built = fill("to_json(map_from_entries($1))", entries)
    elif name.endswith("agg"):
        built = call("to_json", call("list", *values, like=context.node))
    elif name.endswith("object"):
        built = call("json_object", *(one if at % 2 else cast(one, "VARCHAR") for at, one in enumerate(values)))
    else:
        built = call("json_array" if name.endswith("array") else "to_json", *values)
    return as_kind("jsonb" if "jsonb" in name else "json", built)


def _concatenation(context: Context, *given: Node) -> Node:
    if all(context.is_untyped(one) or context.kind(one) == "jsonb" for one in given):
        raise unsupported("|| on jsonb", "json_merge_patch() merges objects")
    return fill("$1 || $2", *(output(context, one) for one in given))


RULES: Rules = {
    "~>(_, _)": _arrow,
    "~/> ~/>>(_, _)": _at_path,
    "->>(_, _)": _member_text,
    "||(jsonb, _)": _concatenation,
    "||(_, jsonb)": _concatenation,
    "json_extract_path jsonb_extract_path json_extract_path_text jsonb_extract_path_text(_, _, ...)": _path,
    "to_json to_jsonb row_to_json array_to_json json_agg jsonb_agg(_)": _built,
    "json_object_agg jsonb_object_agg(_, _)": _built,
    "json_build_object jsonb_build_object json_build_array jsonb_build_array(...)": _built,
    "json_typeof jsonb_typeof(_)": template("""
        replace(regexp_replace(lower(json_type($1)), '.*int|double', 'number'), 'varchar', 'string')"""),
    "json_array_length jsonb_array_length(_)": template(f"json_array_length({_ARRAY})::INT"),
    "json_array_elements jsonb_array_elements(_)": template(f"unnest(json_extract({_ARRAY}, '$[*]'))"),
    "json_array_elements_text jsonb_array_elements_text(_)": template(f"unnest(json_extract_string({_ARRAY}, '$[*]'))"),
    "json_object_keys(_)": template(f"unnest(json_keys({_OBJECT}))"),
}
