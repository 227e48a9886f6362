"""Translates PostgreSQL's functions on strings and byte strings into DuckDB expressions with the same results."""

import re
from collections.abc import Callable, Mapping
from typing import LiteralString

from dwd.features.sql.core.errors import Failure
from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tree import function_name
from dwd.features.sql.postgres.core.types import type_of
from dwd.features.sql.worker.postgres.translation.context import Context, Rules, template_rule, unsupported_error
from dwd.features.sql.worker.postgres.translation.literals import coerce_untyped
from dwd.features.sql.worker.postgres.translation.text_forms import as_text, format_as_text, join_texts
from dwd.features.sql.worker.syntax.expressions import call, cast, constant, fill, literal_of

_SPECIFIER = re.compile(r"%%|%(?:([1-9]\d{0,3})\$)?(-?)(\d{0,4})([sIL])|%|[^%]+")
_QUOTED: LiteralString = r"""if(contains($1, '\'), 'E''', '''') || regexp_replace($1, '[''\\]', '\0\0', 'g') || ''''"""
_CONVERSIONS: Mapping[str, LiteralString] = {
    "s": "coalesce($1, '')",
    "L": f"coalesce({_QUOTED}, 'NULL')",
    "I": "coalesce(quote_ident($1), error('NULL is not an identifier'))",
}
_CODECS: Mapping[tuple[str, str], LiteralString] = {
    ("encode", "hex"): "lower(hex($1))",
    ("encode", "base64"): r"regexp_replace(base64($1), '.{75}[^=]', '\0' || chr(10), 'g')",
    ("decode", "hex"): "CASE WHEN len($1) % 2 = 1 THEN error('hex needs an even number of digits') ELSE unhex($1) END",
    ("decode", "base64"): r"from_base64(regexp_replace($1, '\s', '', 'g'))",
    ("convert_to", "utf8"): "encode($1)",
    ("convert_from", "utf8"): "decode($1)",
}


def _translate_concat_operator(context: Context, *given: Node) -> Node:
    if "bytea" in map(context.kind, given):
        return fill("$1 || $2", *(coerce_untyped(context, side, "BLOB") for side in given)) | {"bound_type": "BLOB"}
    if "text" not in map(context.kind, given):
        return context.node
    texts = (side if context.kind(side) in {"", "date"} else as_text(context, side) for side in given)
    return call("||", *texts, like=context.node) | {"bound_type": "VARCHAR"}


def _translate_concat_call(context: Context, *given: Node) -> Node:
    texts = (arg if context.kind(arg) in {"", "date"} else format_as_text(context, arg) for arg in given)
    return call(function_name(context.node), *texts, like=context.node)


def _translate_substring(context: Context, text: Node, *bounds: Node) -> Node | None:
    """Translates substring(). DuckDB would count a negative start from the end, and a negative length backward."""
    if all((literal_of(bound, "INTEGER") or "").isdigit() for bound in bounds):
        return None
    if bounds[1:] and function_name(context.node) == "substring" and all(map(context.is_untyped, bounds)):
        raise unsupported_error("substring() with a pattern and an escape", "cast positions to int, or call substr()")
    sql: LiteralString = """CASE WHEN $3 < 0 THEN error('the length of a substring is negative')
        WHEN $2 < 1 AND $3 >= 0 THEN left($1, greatest($2 + $3 - 1, 0)) ELSE substring($1, $2, $3) END"""
    numbers = (fill("$1::BIGINT", bound) if "identifier" in bound else bound for bound in bounds)
    return fill(sql if bounds[1:] else "substring($1, if($2 < 1, 1, $2))", text, *numbers)


def _split_part(context: Context, text: Node, separator: Node, number: Node) -> Node | None:
    if context.constant_text(separator) and int(literal_of(number, "INTEGER") or 0):
        return None
    sql: LiteralString = """CASE WHEN $3 = 0 THEN error('the position of a field must not be zero')
        WHEN $2 = '' THEN repeat($1, ($3 IN (1, -1))::INT) ELSE split_part($1, $2, $3) END"""
    return fill(sql, text, separator, number)


def _translate_format(context: Context, form: Node, *given: Node) -> Node | None:
    """Translates format(). A format with braces and no %s, %I or %L keeps DuckDB's meaning."""
    if (text := context.constant_text(form)) is None:
        check: LiteralString = "if(regexp_matches($1, '%[-$0-9]*[sIL]'), error('a format cannot be computed'), $1)"
        return call("format", cast(fill(check, form), "VARCHAR"), *given)
    if "{" in text and not any(specifier[4] for specifier in _SPECIFIER.finditer(text)):
        return None
    parts, number = [constant("")], 0
    for match in _SPECIFIER.finditer(text):
        position, minus, width, conversion = match.groups()
        number = int(position or number + bool(conversion))
        if match[0] == "%" or number > len(given):
            hint = "give one argument for each %s, %I and %L, and write %% for a percent sign"
            raise Failure.INVALID_DATA.error("the format does not fit its arguments", hint=hint)
        if not conversion:
            parts.append(context.make_string(match[0].replace("%%", "%"), form))
            continue
        part = fill(_CONVERSIONS[conversion], format_as_text(context, given[number - 1]))
        padded: LiteralString = "$1 || repeat(' ', $2 - len($1))" if minus else "repeat(' ', $2 - len($1)) || $1"
        parts.append(fill(padded, part, constant(int(width))) if width else part)
    return call("concat", *parts)


def _translate_codec(context: Context, value: Node, codec: Node) -> Node | None:
    name, text = function_name(context.node), context.required_text(codec, "name of an encoding")
    if text is None:
        return cast(constant(None), "BLOB" if name in {"decode", "convert_to"} else "VARCHAR")
    if (key := (name, text.lower().replace("-", ""))) in _CODECS:
        return fill(
            _CODECS[key], coerce_untyped(context, value, "BLOB") if name in {"encode", "convert_from"} else value
        )
    if name == "decode" and context.kind(value) == "bytea":
        return None
    raise unsupported_error(f"the encoding {text[:40]!r}", "use hex or base64 for bytes, and UTF8 for text")


def _translate_sha256(context: Context, value: Node) -> Node | None:
    value = coerce_untyped(context, value, "BLOB")
    return fill("unhex(sha256($1))", value) if context.kind(value) == "bytea" or context.is_null(value) else None


def _to_hex(context: Context, number: Node) -> Node:
    return fill("right(lower(hex($1)), $2)", number, constant(8 if context.type_of(number) == "INTEGER" else 32))


def _translate_typeof(context: Context, value: Node) -> Node:
    name = "unknown" if context.is_untyped(value) else type_of(context.type_of(value)).spelled
    name = {"numeric": "numeric", "decimal": "numeric", "jsonb": "jsonb"}.get(context.kind(value), name)
    return fill("if($1 IS NULL, $2, $2)", value, constant(name))  # the operand may be the query's only aggregate


def _make_text_join_rule(pieces: LiteralString) -> Callable[[Context, Node], Node]:
    return lambda _, text: join_texts(fill(pieces, text), constant(""))


RULES: Rules = {
    "||(_, _)": _translate_concat_operator,
    "concat concat_ws(_, ...)": _translate_concat_call,
    "substring substr(_, _, _?)": _translate_substring,
    "split_part(_, _, _)": _split_part,
    "format(_, ...)": _translate_format,
    "length(bytea)": template_rule("octet_length($1)"),
    "octet_length(text)": template_rule("strlen($1)"),
    "trim btrim(_)": template_rule("trim($1, ' ')"),
    "btrim(_, _)": template_rule("trim($1, $2)"),
    "ltrim(_)": template_rule("ltrim($1, ' ')"),
    "rtrim(_)": template_rule("rtrim($1, ' ')"),
    "lpad(_, _)": template_rule("lpad($1, $2, ' ')"),
    "rpad(_, _)": template_rule("rpad($1, $2, ' ')"),
    "reverse(text)": _make_text_join_rule("list_reverse(regexp_extract_all($1, '(?s).'))"),
    "upper(_)": template_rule("replace(upper($1), 'ẞ', 'ß')"),
    "initcap(_)": _make_text_join_rule(r"""list_transform(regexp_extract_all($1, '[\pL\pN]+|[^\pL\pN]+'),
        lambda "#word": upper("#word"[1]) || lower("#word"[2:]))"""),
    "chr(_)": template_rule("CASE WHEN $1 = 0 THEN error('text cannot hold the character zero') ELSE chr($1) END"),
    "to_hex(int)": _to_hex,
    "quote_literal(_)": lambda context, value: fill(_QUOTED, as_text(context, value)),
    "quote_nullable(_)": lambda context, value: fill(_CONVERSIONS["L"], as_text(context, value)),
    "encode decode convert_to convert_from(_, _)": _translate_codec,
    "sha256(_)": _translate_sha256,
    "pg_typeof(_)": _translate_typeof,
    "pg_size_pretty(_)": template_rule("""CASE WHEN abs($1) < 10240 THEN $1 || ' bytes'
        WHEN abs($1) < 10239.5 * 2 ^ 10 THEN round($1 / 2 ^ 10)::BIGINT || ' kB'
        WHEN abs($1) < 10239.5 * 2 ^ 20 THEN round($1 / 2 ^ 20)::BIGINT || ' MB'
        WHEN abs($1) < 10239.5 * 2 ^ 30 THEN round($1 / 2 ^ 30)::BIGINT || ' GB'
        WHEN abs($1) < 10239.5 * 2 ^ 40 THEN round($1 / 2 ^ 40)::BIGINT || ' TB'
        ELSE round($1 / 2 ^ 50)::BIGINT || ' PB' END"""),
}
