"""Translates the operators and functions on `json` and `jsonb`. The rewriting has renamed ->, #> and #>>."""

from __future__ import annotations

from functools import partial, reduce
from typing import LiteralString

from dwd.features.sql.guard.checked import Node
from dwd.features.sql.worker.postgres.translation.context import Context, Rules, as_kind, template, unsupported
from dwd.features.sql.worker.postgres.translation.json_numbers import protected, restored
from dwd.features.sql.worker.postgres.translation.literals import typed
from dwd.features.sql.worker.postgres.translation.text_forms import SPACED_JSON, element_of, for_each, output
from dwd.features.sql.worker.syntax.expressions import call, cast, constant, fill
from dwd.features.sql.worker.tables.constants import function_name

_ARRAY: LiteralString = "CASE WHEN json_type($1) <> 'ARRAY' THEN error('the JSON value is not an array') ELSE $1 END"
_OBJECT: LiteralString = "CASE WHEN json_type($1) <> 'OBJECT' THEN error('the JSON value is not an object') ELSE $1 END"
_POINTER: LiteralString = "'/' || replace(replace($1, '~', '~0'), '/', '~1')"
_STEP: LiteralString = f"if($1 ~ '^-[0-9]+$', error('a path takes no negative index; use ->'), {_POINTER})"


def _arrow(context: Context, document: Node, key: Node) -> Node:
    member = _member(context, "json_extract", document, key)
    return as_kind("jsonb", member) if _is_binary(context, document) else member


def _at_path(context: Context, document: Node, path: Node) -> Node:
    steps = for_each(cast(typed(context, path, "VARCHAR[]"), "VARCHAR[]"), fill(_STEP, element_of("VARCHAR[]")))
    member = _extracted(context, "json_extract", document, fill("array_to_string($1, '')", steps))
    member = as_kind("jsonb", member) if _is_binary(context, document) else member
    return _member_text(context, member, constant("$")) if function_name(context.node) == "~/>>" else member


def _is_binary(context: Context, node: Node) -> bool:
    return context.scopes.definition(node).get("postgres_kind") == "jsonb"


def _extracted(context: Context, function: str, document: Node, path: Node) -> Node:
    if context.kind(document) not in {"json", "jsonb", "text"} or context.kind(path) == "array":
        return call(function, document, path)
    part = restored(call(function, protected(document, path), path))
    return cast(part, "JSON" if function == "json_extract" else "VARCHAR")


def _member(context: Context, function: str, document: Node, key: Node) -> Node:
    """A key such as '$.a' or '/a/b' is DuckDB's path, unless the document has that very key."""
    text = context.text(key) or ""
    if text.startswith(("$.", "$[")):
        return call(function, document, key)
    if not text and context.kind(key) == "text":
        key = fill(f"if($1[:1] IN ('', '/'), {_POINTER}, $1)", key)
    by_path = _extracted(context, function, document, key)
    if not text.startswith(("/", "$")) or text == "$":
        return by_path
    by_key = _extracted(context, function, document, fill(_POINTER, key))
    return by_key if text[0] == "$" else fill("coalesce($1, $2)", by_key, by_path)


def _member_text(context: Context, document: Node, key: Node) -> Node:
    if not _is_binary(context, document) or "*" in (context.text(key) or ""):
        return _member(context, "json_extract_string", document, key)
    sql = f"""CASE WHEN json_type($1) IN ('ARRAY', 'OBJECT') THEN {SPACED_JSON}
        WHEN json_type($1) = 'DOUBLE' THEN $1::VARCHAR ELSE ($1 ->> '$') END"""
    return fill(sql, _member(context, "json_extract", document, key))


def _path(context: Context, document: Node, *keys: Node) -> Node | None:
    if not keys[1:] and (context.kind(keys[0]) != "text" or (context.text(keys[0]) or "$").startswith(("$", "/"))):
        return None
    path = reduce(partial(fill, "$1 || $2"), (fill(_STEP, key) for key in keys))
    is_text = function_name(context.node).endswith("text")
    return _extracted(context, "json_extract_string" if is_text else "json_extract", document, path)


def _elements(context: Context, document: Node) -> Node:
    is_text = function_name(context.node).endswith("text")
    function = "json_extract_string" if is_text else "json_extract"
    parts = call(function, protected(fill(_ARRAY, cast(document, "JSON"))), constant("$[*]"))
    return call("unnest", for_each(parts, cast(restored(element_of("VARCHAR[]")), "VARCHAR" if is_text else "JSON")))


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
    "json_typeof jsonb_typeof(_)": template("""
        replace(regexp_replace(lower(json_type($1)), '.*int|double', 'number'), 'varchar', 'string')"""),
    "json_array_length jsonb_array_length(_)": template(f"json_array_length({_ARRAY})::INT"),
    "json_array_elements jsonb_array_elements json_array_elements_text jsonb_array_elements_text(_)": _elements,
    "json_object_keys(_)": template(f"unnest(json_keys({_OBJECT}))"),
}
