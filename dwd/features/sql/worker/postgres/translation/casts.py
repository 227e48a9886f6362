"""Translates PostgreSQL's casts into DuckDB expressions that give the same results.

Two kinds of cast keep DuckDB's behavior: TRY_CAST, and casts to type names that only DuckDB has.
"""

import re
from decimal import Decimal
from typing import LiteralString

from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tree import arguments, function_name
from dwd.features.sql.worker.postgres.translation.context import Context, as_kind, branches, kind_of, unsupported_error
from dwd.features.sql.worker.postgres.translation.literals import build_typed_array, parse_literal
from dwd.features.sql.worker.postgres.translation.rounding import (
    DIGITS,
    as_float,
    is_exact_quotient,
    is_numeric,
    round_digits,
    round_unless_exact,
)
from dwd.features.sql.worker.postgres.translation.text_forms import (
    FREE_SCALE,
    as_text,
    build_list_transform,
    element_variable,
)
from dwd.features.sql.worker.syntax.expressions import (
    call,
    cast,
    constant,
    fill,
    get_precision_and_scale,
    literal_of,
    strip_bound_type,
)

FREE_NUMERIC = f"DECIMAL(38,{FREE_SCALE})"
_INTEGERS = frozenset({"smallint", "integer", "bigint", "int", "int2", "int4", "int8"})
_MOMENTS = frozenset({"date", "timestamp", "timestamptz"})
_READ = _INTEGERS | _MOMENTS | {"bool", "boolean", "time", "interval", "bytea", "jsonb"}
_MODIFIER = re.compile(r"\(\s*(\d{1,8})\s*\)")
_PADDED = re.compile(r"(?i)(char|character|nchar|bpchar)\b(?!\s+varying)")
# These two make the cast itself fail. A call of error() would keep DuckDB from pushing the filter down.
_WHOLE: LiteralString = r"regexp_replace($1, '^[-+\s\d]*[.eE].*', '(not an integer) \0')"
_ISO: LiteralString = (
    r"regexp_replace($1, '^\s*\d\d?[-/ ].*|^.*( [AaPp][Mm]| \w[ES]T| UTC[-+].*)$', '(not ISO 8601) \0')"
)
_BYTES: LiteralString = r"""CASE WHEN regexp_full_match($1, '\\x([[:xdigit:]]{2})*') THEN unhex($1[3:])
    WHEN contains($1, '\') THEN error('a computed bytea needs the hex format') ELSE encode($1) END"""
_FITS: LiteralString = """CASE WHEN abs($1::DECIMAL(38, 19)::DOUBLE - $1::DOUBLE) > abs($1::DOUBLE) * 1e-14
    THEN error('a numeric has more than 19 decimals; cast to numeric(38, n) or float8') ELSE $1 END"""
_IN_RANGE: LiteralString = """CASE WHEN abs($2) IN (0, 'inf'::FLOAT) AND regexp_matches($1::VARCHAR, '^[^eE]*[1-9]')
    THEN '#range: a float is out of range'::FLOAT ELSE $3 END"""
_JSON_NUMBER: LiteralString = r"""regexp_replace($1::VARCHAR, '(?s)^[^-\d].*',
    '#data: this jsonb value is not a number; use ->> and cast the text')"""
_JSON_BOOLEAN: LiteralString = r"""regexp_replace($1::VARCHAR, '(?s)^[^tf].*',
    '#data: this jsonb value is not a boolean; use ->> and cast the text')"""
_AMOUNT: LiteralString = """CASE WHEN abs($1) BETWEEN $2 AND 1e14 THEN round($1, 14 - floor(log10(abs($1)))::INT)
    ELSE $3 END"""
"""Rounds $1 to 15 significant digits if its magnitude is between $2 and 1e14. Otherwise the result is $3."""
_AMOUNT_SCALE_MAX = 4
_ROUNDED_TIME: LiteralString = "$1 + to_microseconds((microsecond($1) + $2 // 2) // $2 * $2 - microsecond($1))"


def translate_cast(context: Context, node: Node) -> Node | None:
    if node.get("try_cast"):
        return None
    if context.is_jsonb(node["child"]) and (scalar := _cast_jsonb(context, node)):
        return scalar
    return _to_array(context, node) if node["type_expr"]["type_name"] == "list" else _cast_by_type_name(context, node)


def _cast_jsonb(context: Context, node: Node) -> Node | None:
    """Casts `jsonb` to a number or boolean only if it has that JSON type. DuckDB would also convert strings."""
    kind = kind_of(context.type_of(node))
    if kind not in {"int", "decimal", "float", "real", "bool"}:
        return None
    text = fill(_JSON_BOOLEAN if kind == "bool" else _JSON_NUMBER, node["child"]) | {"bound_type": "VARCHAR"}
    node = node | {"child": text}
    return node if kind == "int" else _cast_by_type_name(context, node) or node


def _cast_by_type_name(context: Context, node: Node) -> Node | None:
    target, child = node["type_expr"], node["child"]
    word, spelling = context.first_word(target), context.source_text(target)
    modifier = int(match[1]) if (match := _MODIFIER.search(spelling)) else None
    name = target["type_name"].lower()
    if spelling == '"char"':
        if context.place.clause == "select_list" and not context.place.parents and not context.reads_catalogue:
            raise unsupported_error('a column of the type "char"', "cast it to text")
        return _to_text(context, child, 1, is_padded=False)
    if name in {"varchar", "text", "bpchar"}:
        is_padded = bool(_PADDED.match(spelling))
        return _to_text(context, child, modifier or int(is_padded and name != "bpchar"), is_padded=is_padded)
    if name in {"decimal", "numeric"}:
        return _to_numeric(context, node)
    if word in {"float", "float4", "float8", "real", "double"}:
        return _to_float(context, child, "FLOAT" if word in {"float4", "real"} or (modifier or 53) <= 24 else "DOUBLE")
    if modifier is not None and word in {"time", "timestamp", "timestamptz"} and modifier <= 6:
        zone = "TZ" if "with" in spelling.lower().split() else ""
        value = cast(child, word.upper() + zone)
        return value if modifier == 6 else fill(_ROUNDED_TIME, value, constant(10 ** (6 - modifier)))
    if modifier is not None and word == "bit":
        raise unsupported_error("bit(n)", "use bin() or the operators on integers")
    return _to_scalar(context, node, name) if name in _READ or word in _READ else None


def cast_numerics_to_real(context: Context, node: Node) -> None:
    """Casts `numeric` operands to `real`, in place, where CASE, COALESCE, least() or greatest() mixes the two types.

    PostgreSQL gives such an expression the type `real`.
    """
    is_extreme = function_name(node) in {"greatest", "least"}
    given = (arguments(node) if is_extreme else branches(node)) if context.may_have_numerics else []
    if not any(is_numeric(context, value) for value in given):
        return
    kinds = list(map(context.kind, given))
    for operand, kind in zip(given, kinds, strict=True):
        if kind == "numeric" and "real" in kinds and "float" not in kinds:
            new = _to_float(context, dict(operand), "FLOAT")
            operand.clear()
            operand.update(new)


def format_significant(context: Context, node: Node, scale: int = 0) -> Node:
    """Builds an expression that formats a float as text, omitting the last digits, which are rounding errors.

    A PostgreSQL `numeric` that is computed as a DOUBLE normally keeps 14 significant digits. A large value keeps 15 if
    the 15th is within the first `scale` decimal places. A large amount of money then does not lose its cents.
    """
    if is_exact_quotient(context, node):
        return cast(node, "VARCHAR")
    if context.kind(node) == "numeric":
        size = constant(10 ** (DIGITS - min(scale, _AMOUNT_SCALE_MAX)))
        return cast(fill(_AMOUNT, node, size, round_digits(context, node)), "VARCHAR")
    return call("printf", constant("%.6g" if context.kind(node) == "real" else "%.15g"), cast(node, "DOUBLE"))


def round_to_whole(context: Context, name: str, node: Node) -> Node:
    """Applies the function `name` (round, trunc, floor or ceil) to a `numeric` that is computed as a DOUBLE.

    The value's floating-point error is rounded away first, because it could move the result to the wrong integer.
    """
    return call(name, round_unless_exact(context, node))


def _to_scalar(context: Context, node: Node, name: str) -> Node | None:
    child = node["child"]
    if (text := context.constant_text(child)) is not None:
        return parse_literal(context, text, "JSONB" if name == "jsonb" else context.type_of(node), child)
    if name == "jsonb":
        return as_kind("jsonb", cast(child, "JSON"))
    if name == "bytea" and context.kind(child) == "text":
        return fill(_BYTES, child)
    if name in _INTEGERS | _MOMENTS and context.kind(child) == "text":
        return node | {"child": fill(_WHOLE if name in _INTEGERS else _ISO, child)}
    if name in _INTEGERS and context.kind(child) == "numeric":
        return node | {"child": round_to_whole(context, "round", child)}
    return None


def _to_float(context: Context, child: Node, target: str) -> Node:
    """Casts to a float with a range check, because DuckDB would silently return zero or infinity."""
    child = as_float(context, child)
    value, text = cast(child, target), context.constant_text(child)
    if text is None:
        is_safe = context.kind(child) != "text" and (context.type_of(child), target) != ("DOUBLE", "FLOAT")
    else:
        is_safe = len(text) < 38 and "e" not in text.lower()
    return value if is_safe else cast(fill(_IN_RANGE, child, value, value), target)


def _to_text(context: Context, child: Node, length: int, *, is_padded: bool) -> Node:
    """Casts to text. A char(n) loses its trailing spaces, which are restored only on output."""
    if (known := context.constant_text(child)) is not None:
        known = known[: length or None]
        text = context.make_string(known.rstrip(" ") if is_padded else known, child)
    else:
        text = call("left", as_text(context, child), constant(length)) if length else as_text(context, child)
        text = call("rtrim", text, constant(" ")) if is_padded else text
    return cast(text, "VARCHAR") | ({"padded_to": length} if is_padded and length else {})


def _to_numeric(context: Context, node: Node) -> Node | None:
    child: Node = node["child"]
    kind = context.kind(child)
    is_long_literal = kind == "float" and literal_of(child, "NUMERIC")
    scale = get_precision_and_scale(context.type_of(node))[1] if kind == "numeric" else 0
    digits = format_significant(context, child, scale) if kind in {"float", "real", "numeric"} else child
    if node["type_expr"].get("children"):
        return None if digits is child else node | {"child": as_text(context, child) if is_long_literal else digits}
    if isinstance(value := context.value(child), str | Decimal):
        return parse_literal(context, str(value), FREE_NUMERIC, child)
    if context.is_null(child):
        return None
    if kind == "numeric" or is_long_literal or context.type_of(child).startswith("DECIMAL"):
        return child
    if kind in {"int", "decimal", "bool"}:
        return cast(child, "DECIMAL(38,0)" if "HUGE" in context.type_of(child) else "DECIMAL(20,0)")
    is_rounded = any(function_name(parent) in {"round", "trunc"} for parent in context.place.parents[-1:])
    return cast(digits if is_rounded else fill(_FITS, digits), FREE_NUMERIC)


def _to_array(context: Context, node: Node) -> Node | None:
    """Translates a cast to an array type. Elements are cast one by one if DuckDB's cast differs from PostgreSQL's."""
    child, element = node["child"], node["type_expr"]["children"][0]
    scalar = strip_bound_type(node) | {"type_expr": element}
    null = scalar | {"child": constant(None)}
    null = translate_cast(context, null) or null
    value = context.value(child)
    texts = [item for item in value if isinstance(item, str | None)] if isinstance(value, tuple) else []
    if isinstance(value, str) or any(texts):
        name = context.type_of(null) or "VARCHAR"
        child = (
            parse_literal(context, value, f"{name}[]", child)
            if isinstance(value, str)
            else build_typed_array(context, texts, name, child)
        )
        if not element.get("children"):
            return child
    if context.kind(child) == "array" and '"NULL"' not in context.type_of(child):
        variable = element_variable(context.type_of(child))
        converted = translate_cast(context, scalar | {"child": variable})
        if converted and not (converted.get("child") is variable and context.kind(converted) == "text"):
            return build_list_transform(child, converted)
    plain = null.get("type_expr", element)
    return node | {"child": child, "type_expr": node["type_expr"] | {"children": [plain]}}
