"""Keeps DuckDB's implicit casts from changing the value of a parameter.

DuckDB casts a string to the type of the other operand. So "2.5" becomes 3 next to an integer, and a timestamp loses its
time next to a date. This module gives such a parameter a type that preserves its value, or rejects it.
"""

import datetime as dt
import re
from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from decimal import Decimal

import duckdb

from dwd.base.errors import DwError
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.statements import Dialect, Value
from dwd.features.sql.guard.checked import Checked, Node
from dwd.features.sql.worker.syntax.expressions import call, get_precision_and_scale, operands
from dwd.features.sql.worker.syntax.inference import INTEGERS, TypedTree

DIGITS_MAX = 38
NUMBER = re.compile(r"\s*+[+-]?(\d[\d_]*+\.?[\d_]*+|\.\d++)([eE][+-]?\d{1,4})?\s*+", re.ASCII)
_INSTANT = re.compile(r"\s*+\d{4}[-/]\d\d?[-/]\d\d?[T ]++\d")
_RESOLUTIONS = {"DATE": 86_400_000_000, "TIMESTAMP_S": 1_000_000, "TIMESTAMP_MS": 1000}
_RESOLUTIONS |= {"TIMESTAMP": 1, "TIMESTAMP_NS": 1}
"""The resolution, in microseconds, of each date or timestamp type that has no time zone."""
_TEXT = frozenset({"", "VARCHAR"})
_EPOCH = dt.datetime(1970, 1, 1, tzinfo=dt.UTC)


def with_exact_parameters(connection: duckdb.DuckDBPyConnection, checked: Checked, dialect: Dialect) -> Checked:
    """Retypes parameters that an implicit cast would change. Raises sql.invalid_parameter if no type fits."""
    at_risk = {name for name, value in checked.values.items() if _count_decimals(value) or _is_timestamp_text(value)}
    if not at_risk:
        return checked
    typed, values = TypedTree(connection, checked), dict(checked.values)
    for name, uses in _find_uses(typed, at_risk).items():
        value = values[name]
        if _is_timestamp_text(value):
            values[name] = _preserve_timestamp(connection, name, str(value), [kind for kind, _ in uses], dialect)
        else:
            values[name] = _preserve_number(name, value, uses)
    return replace(checked, values=values)


def require_exact(connection: duckdb.DuckDBPyConnection, values: Mapping[str, Value]) -> None:
    """Raises sql.invalid_parameter if DuckDB would round a parameter's value.

    DuckDB converts a decimal with more than 38 digits to a double, and gives all items of a list one type. So this
    function passes each decimal and each list of mixed number types through DuckDB, and compares the result.
    """
    for name, value in values.items():
        given = list(_flatten(value))
        kinds = set(map(type, given))
        if kinds <= {int, float, Decimal} and (Decimal in kinds or len(kinds) > 1):
            taken = _flatten(connection.execute("SELECT ?", [value]).fetchall()[0][0])
            if any(sent != back and str(sent).lower() != "nan" for sent, back in zip(given, taken, strict=True)):
                hint = (
                    "a decimal can have at most 38 digits, and the numbers in a list share one type; use fewer "
                    "digits or send a float"
                )
                raise Failure.INVALID_PARAMETER.error(f"parameter ${name:.80} would be rounded", hint=hint)


def _flatten(value: object) -> Iterator[object]:
    if isinstance(value, tuple | list):
        for item in value:
            yield from _flatten(item)
    elif value is not None:
        yield value


def _find_uses(typed: TypedTree, names: set[str]) -> dict[str, list[tuple[str, Node]]]:
    """Returns the places where each parameter in `names` is used.

    Each use is a pair: the type to which DuckDB would cast a string there, and the enclosing syntax node.
    """
    uses = defaultdict(list)
    for parent, _ in typed.scopes.order:
        columns = zip(*parent["values"], strict=False) if parent.get("type") == "EXPRESSION_LIST" else ()
        for node in [call("list_value", *column) for column in columns] or [parent]:
            given = operands(node) if "class" in node or "limit" in node or "offset" in node else ()
            matches = [item for item in (*given, *node.get("select_list", ())) if item.get("identifier") in names]
            kinds = ["BIGINT" if _is_row_limit(node) else ""] * len(matches)
            values = [typed.values[item["identifier"]] for item in matches]
            is_cast = any(isinstance(item, str if _is_comparison(node) else str | Decimal) for item in values)
            if is_cast and node.get("class", "CAST") != "CAST":
                kinds = typed.implicit_casts(node, matches)
            for item, kind in zip(matches, kinds, strict=True):
                uses[item["identifier"]].append((kind, node))
    return uses


def _preserve_number(name: str, value: Value, uses: list[tuple[str, Node]]) -> Value:
    decimals, exact = _count_decimals(value), value
    for kind, node in uses:
        element = kind.rstrip("[]")
        width, scale = get_precision_and_scale(element)
        if (width or element in INTEGERS) and decimals > scale:
            is_too_wide = width - scale + decimals > DIGITS_MAX and not _is_comparison(node)
            stays_text = isinstance(value, str) and (not NUMBER.fullmatch(value) or _is_used_as_text(uses))
            if _is_row_limit(node) or is_too_wide or stays_text:
                raise _lossy_cast_error(name, kind)
            exact = Decimal(value) if isinstance(value, str) else value
    return exact


def _preserve_timestamp(
    connection: duckdb.DuckDBPyConnection, name: str, text: str, kinds: list[str], dialect: Dialect
) -> Value:
    for kind in sorted(_RESOLUTIONS.keys() & kinds):
        if kind == "DATE" and dialect is Dialect.POSTGRES:
            continue  # PostgreSQL reads the date alone, and node-postgres sends every date with a time
        both = "SELECT epoch_us(try_cast($1 AS TIMESTAMPTZ)), epoch_us(try_cast($1 AS TIMESTAMP))"
        ((instant, local),) = connection.execute(both, [text]).fetchall()
        # PostgreSQL's drivers send local times with an offset, and rely on the server to ignore it.
        meant = local if dialect is Dialect.POSTGRES else instant
        if meant is not None and (meant != local or meant % _RESOLUTIONS[kind]):
            if _TEXT.isdisjoint(kinds):
                with suppress(OverflowError):
                    return (_EPOCH + dt.timedelta(microseconds=meant)).replace(tzinfo=None)
            raise _lossy_cast_error(name, kind)
    return text


def _count_decimals(value: Value) -> int:
    """Returns how many decimal places a number needs. For a list of numbers written as text, it returns the maximum."""
    if isinstance(value, str) and value.lstrip().startswith("["):
        return max(map(_count_decimals, re.split(r"""[][,'"]""", value)))
    if not isinstance(value, str | float | Decimal) or not NUMBER.fullmatch(str(value)):
        return 0
    return len(f"{Decimal(str(value)):f}".partition(".")[2].rstrip("0"))


def _is_timestamp_text(value: Value) -> bool:
    return isinstance(value, str) and bool(_INSTANT.match(value))


def _is_used_as_text(uses: list[tuple[str, Node]]) -> bool:
    return any(
        kind in _TEXT and node["type"] not in {"OPERATOR_IS_NULL", "OPERATOR_IS_NOT_NULL"} for kind, node in uses
    )


def _is_comparison(node: Node) -> bool:
    return node.get("class") in {"COMPARISON", "BETWEEN"}


def _is_row_limit(node: Node) -> bool:
    return node.get("type") == "LIMIT_MODIFIER" and "PERCENT" not in node.get("limit_type", "")


def _lossy_cast_error(name: str, kind: str) -> DwError:
    hint = "send a value of that type, or cast the parameter to the intended type"
    return Failure.INVALID_PARAMETER.error(
        f"parameter ${name:.80} cannot be converted to {kind} without changing its value", hint=hint
    )
