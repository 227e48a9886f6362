"""Translates the operators and functions on `json` and `jsonb`.

`Rewriter` has already renamed the operators ->, #> and #>> to ~>, ~/> and ~/>>.

DuckDB's functions would round JSON numbers by converting them to doubles. If a document has a number that would change,
its numbers are temporarily replaced by strings that begin with NUL. These cannot be confused with real values, because
PostgreSQL never extracts a string that contains NUL.
"""

from functools import partial, reduce
from typing import LiteralString

from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tree import function_name
from dwd.features.sql.worker.postgres.translation.context import (
    Context,
    Rules,
    as_kind,
    template_rule,
    unsupported_error,
)
from dwd.features.sql.worker.postgres.translation.literals import coerce_untyped
from dwd.features.sql.worker.postgres.translation.text_forms import (
    build_list_transform,
    element_variable,
    format_as_text,
    join_texts,
)
from dwd.features.sql.worker.syntax.expressions import call, cast, constant, evaluate_once, fill

_EXTRACTING = ("~>", "->>", "~/>", "jsonb_extract", "jsonb_array", "jsonb_typeof")
_ARRAY: LiteralString = "CASE WHEN json_type($1) <> 'ARRAY' THEN error('the JSON value is not an array') ELSE $1 END"
_OBJECT: LiteralString = "CASE WHEN json_type($1) <> 'OBJECT' THEN error('the JSON value is not an object') ELSE $1 END"
_POINTER: LiteralString = "'/' || replace(replace($1, '~', '~0'), '/', '~1')"
_STEP: LiteralString = f"if($1 ~ '^-[0-9]+$', '#data: a path takes no negative index; use ->'::INT::TEXT, {_POINTER})"
_SPACED: LiteralString = r"""
    regexp_replace($1::VARCHAR || ',', '(?:"(?:[^"\\]|\\.)*"|[^",:])*[,:]', '\0 ', 'g')[:-3]"""
"""Puts a space after each comma and colon of compact JSON, as `jsonb` does."""
_WITH_LENGTHS: LiteralString = r"""list_transform(regexp_extract_all($1, '"(?:[^"\\]|\\.)*"|[^"]+'), lambda "#token":
    CASE WHEN regexp_matches("#token", '^"\\u0000[-.\d]+[eE]') THEN '"0000000000\u0000' || $2 || '"'
    WHEN prefix("#token", '"') THEN printf('"%010d', strlen("#token" ->> '$')) || "#token"[2:]
    ELSE "#token" END)"""
_SORTED: LiteralString = r"""regexp_replace(json_normalize($1::JSON), '"\d{10}((?:[^"\\]|\\.)*")', '"\1', 'g')"""
"""SQL that sorts object keys as `jsonb` does, shorter keys first.

Each string in the input must start with its length as ten digits, which makes the keys sort by length. This SQL removes
those digits after sorting.
"""
_UNSIGNED_ZEROS: LiteralString = r"""
    regexp_replace($1, '("(?:[^"\\]|\\.)*")|-(0(?:\.0+)?(?:[,\]}]|$))', '\1\2', 'g')"""
_AS_WRITTEN: LiteralString = f"""CASE WHEN $1 IS NULL OR $1[1] NOT IN ('[', '{{') THEN $1
    WHEN contains($2::VARCHAR, $1) THEN $1 WHEN json_type(json_extract($2, $3)) = 'VARCHAR' THEN $1
    WHEN contains($2::VARCHAR, {_SPACED}) THEN {_SPACED} WHEN $4 = 'json_extract' THEN $1
    ELSE '#data: this part of a json value would lose its spaces or escapes; cast the value to jsonb'::INT::TEXT END"""
"""SQL that restores the original spacing of an extracted `json` value.

DuckDB extracts compact JSON, but PostgreSQL keeps the document's text.
"""
# The appended number makes the last match end with the text, so that no match begins inside a string.
_PROTECTED: LiteralString = r"""CASE WHEN list_bool_or(list_transform(json_keys(concat('[', $1::VARCHAR, ']'), '$..*'),
        lambda "#keys": CASE WHEN len("#keys") > 1 THEN list_unique("#keys") < len("#keys") END))
    THEN '#data: a JSON object repeats a key; json_extract() takes its first value'::INT::VARCHAR
    WHEN json_type(json_extract($1, $2)) IN ('DOUBLE', 'ARRAY', 'OBJECT')
    AND regexp_matches($1::VARCHAR,
        '(^|[:,\[])\s*-?(\d+\.\d+0|0\.0000\d+|[\d.]{17,}|[\d.]+[eE][-+]?\d+)\s*([,\]}]|$)')
    THEN regexp_replace($1::VARCHAR || ' 0',
        '((?:"(?:[^"\\]|\\.)*"|[^"\d])*?)(-?\d+(?:\.\d+)?(?:[eE][-+]?\d+)?)', '\1"\\u0000\2"', 'g')[:-11]
    ELSE $1::VARCHAR END"""
_POINT: LiteralString = r"""len(regexp_extract($1, '\d+')) + regexp_extract($1, '[eE](.*)', 1)::DECIMAL(3)::INT"""
_DIGITS: LiteralString = r"regexp_replace($1, '[eE].*|\D', '', 'g')"
_SHIFTED: LiteralString = r"""regexp_replace(regexp_extract($1, '^-') || '0' || rpad($2, greatest($3, 0)::INT, '0')
    || '.' || repeat('0', -$3) || $2[greatest($3, 0) + 1:], '^(-?)0*(\d+(?:\.\d+)?)\.?$', '\1\2')"""


def normalize_jsonb(context: Context, node: Node) -> Node:
    """Converts a computed `jsonb` value to its canonical form, so that it prints and groups correctly.

    This is skipped if the value is only the input to an extraction, such as the -> operator.
    """
    if node.get("postgres_kind") != "jsonb" or function_name(node) == "unnest":
        return node
    is_extracted = any(function_name(parent).startswith(_EXTRACTING) for parent in context.place.parents[-1:])
    # A key of GROUP BY must look the same everywhere.
    if (is_extracted and not context.is_grouped_by_json) or context.is_untyped(node.get("child", {})):
        return node
    return as_kind("jsonb", cast(_format_jsonb(node), "JSON"))


def _format_jsonb(document: Node) -> Node:
    number = expand_exponent(fill('"#token"[8:-2]'))
    with_lengths = join_texts(fill(_WITH_LENGTHS, quote_json_numbers(document), number), constant(""))
    return fill(_SPACED, fill(_UNSIGNED_ZEROS, unquote_json_numbers(fill(_SORTED, with_lengths))))


def _translate_arrow(context: Context, document: Node, key: Node) -> Node:
    member = _extract_member(context, "json_extract", document, key)
    return as_kind("jsonb" if context.is_jsonb(document) else "json", member)


def _extract_at_path(context: Context, document: Node, path: Node) -> Node:
    steps = build_list_transform(
        cast(coerce_untyped(context, path, "VARCHAR[]"), "VARCHAR[]"), fill(_STEP, element_variable("VARCHAR[]"))
    )
    pointer = fill("array_to_string($1, '')", steps)
    return _extract_at_pointer(context, document, pointer, is_text=function_name(context.node) == "~/>>")


def _extract_at_pointer(context: Context, document: Node, pointer: Node, *, is_text: bool) -> Node:
    if not context.is_jsonb(document):
        return _extract(context, "json_extract_string" if is_text else "json_extract", document, pointer)
    member = _extract(context, "json_extract", document, pointer)
    return _unquote(member) if is_text else as_kind("jsonb", member)


def _extract(context: Context, function: str, document: Node, path: Node) -> Node:
    if context.kind(document) not in {"json", "jsonb", "text"} or context.kind(path) == "array":
        return call(function, document, path)
    part = unquote_json_numbers(call(function, quote_json_numbers(document, path), path))
    if context.kind(document) == "json":
        part = evaluate_once(fill(_AS_WRITTEN, part, document, path, constant(function)), [document, path])
    return cast(part, "JSON" if function == "json_extract" else "VARCHAR")


def _extract_member(context: Context, function: str, document: Node, key: Node) -> Node:
    """Extracts a member. A key such as '/a/b' is tried literally and then as a path; '$.a' is always a path."""
    text = context.constant_text(key) or ""
    if text.startswith(("$.", "$[")):
        return call(function, document, key)
    if not text and context.kind(key) == "text":
        key = fill(f"if($1[:1] IN ('', '/'), {_POINTER}, $1)", key)
    by_path = _extract(context, function, document, key)
    if not text.startswith(("/", "$")) or text == "$":
        return by_path
    by_key = _extract(context, function, document, fill(_POINTER, key))
    return by_key if text[0] == "$" else fill("coalesce($1, $2)", by_key, by_path)


def _extract_member_text(context: Context, document: Node, key: Node) -> Node:
    if not context.is_jsonb(document) or "*" in (context.constant_text(key) or ""):
        return _extract_member(context, "json_extract_string", document, key)
    return _unquote(_extract_member(context, "json_extract", document, key))


def _unquote(member: Node) -> Node:
    """Builds an expression that converts a `jsonb` value to text. A JSON string loses its quotes."""
    sql: LiteralString = "CASE WHEN json_type($1) IN ('ARRAY', 'OBJECT', 'DOUBLE') THEN $2 ELSE ($1 ->> '$') END"
    value = element_variable("JSON[]")
    return fill("$1[1]", build_list_transform(call("list_value", member), fill(sql, value, _format_jsonb(value))))


def _extract_by_keys(context: Context, document: Node, *keys: Node) -> Node | None:
    if not keys[1:] and (
        context.kind(keys[0]) != "text" or (context.constant_text(keys[0]) or "$").startswith(("$", "/"))
    ):
        return None
    path = reduce(partial(fill, "$1 || $2"), (fill(_STEP, key) for key in keys))
    return _extract_at_pointer(context, document, path, is_text=function_name(context.node).endswith("text"))


def _unnest_elements(context: Context, document: Node) -> Node:
    name = function_name(context.node)
    is_text, is_binary = name.endswith("text"), name.startswith("jsonb")
    function = "json_extract_string" if is_text and not is_binary else "json_extract"
    parts = call(function, quote_json_numbers(fill(_ARRAY, cast(document, "JSON"))), constant("$[*]"))
    part = cast(
        unquote_json_numbers(element_variable("VARCHAR[]")), "JSON" if function == "json_extract" else "VARCHAR"
    )
    if is_binary:
        part = _unquote(part) if is_text else cast(_format_jsonb(part), "JSON")
    rows = call("unnest", build_list_transform(parts, part))
    return as_kind("jsonb", rows) if is_binary and not is_text else rows


def _concatenate(context: Context, *given: Node) -> Node:
    if all(context.is_untyped(operand) or context.kind(operand) == "jsonb" for operand in given):
        raise unsupported_error("|| on jsonb", "json_merge_patch() merges objects")
    return fill("$1 || $2", *(format_as_text(context, operand) for operand in given))


RULES: Rules = {
    "~>(_, _)": _translate_arrow,
    "~/> ~/>>(_, _)": _extract_at_path,
    "->>(_, _)": _extract_member_text,
    "||(jsonb, _)": _concatenate,
    "||(_, jsonb)": _concatenate,
    "json_extract_path jsonb_extract_path json_extract_path_text jsonb_extract_path_text(_, _, ...)": _extract_by_keys,
    "json_typeof jsonb_typeof(_)": template_rule("""
        replace(regexp_replace(lower(json_type($1)), '.*int|double', 'number'), 'varchar', 'string')"""),
    "json_array_length jsonb_array_length(_)": template_rule(f"json_array_length({_ARRAY})::INT"),
    "json_array_elements jsonb_array_elements json_array_elements_text jsonb_array_elements_text(_)": _unnest_elements,
    "json_object_keys(_)": template_rule(f"unnest(json_keys({_OBJECT}))"),
}


def expand_exponent(number: Node) -> Node:
    """Builds an expression that rewrites a number's text without its exponent, as `jsonb` prints it.

    An exponent of more than three digits is an error.
    """
    return fill(_SHIFTED, number, fill(_DIGITS, number), fill(_POINT, number))


def quote_json_numbers(document: Node, path: Node | None = None) -> Node:
    """Builds an expression for a document's text in which the numbers are quoted, so that they keep their digits.

    To save time, they are quoted only if the value at `path` can contain a number. The expression fails if an object
    repeats a key, because DuckDB would take the first value and PostgreSQL the last.
    """
    return fill(_PROTECTED, document, path or constant("$"))


def unquote_json_numbers(part: Node) -> Node:
    """Undoes `quote_json_numbers` on an extracted value, and returns its text as JSON or as a string."""
    return fill(r"""regexp_replace($1::VARCHAR, '^\x00([-+.\deE]+)$|"\\u0000([-+.\deE]+)"', '\1\2', 'g')""", part)
