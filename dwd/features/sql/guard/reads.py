"""Replaces each `read(...)` call and file URL in a query with the name of a view.

The patterns and options are passed as values to the code that creates those views.
"""

import re
from bisect import bisect_left
from collections.abc import Callable, Mapping, Sequence
from decimal import Decimal
from itertools import pairwise

from dwd.base.sql_text import quote_identifier
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.statements import Value
from dwd.features.sql.guard.checked import Node, Read
from dwd.features.sql.guard.edits import Edit
from dwd.features.sql.guard.tokens import Token, fold_case

READS_MAX = 64
PATTERNS_MAX = 1000
URL_READ = "url#"
"""The prefix of the generated view name for a table that is written as a URL."""
_BEFORE_A_BARE_TABLE = frozenset({"desc", "describe", "show", "summarize", "table"})
"""Keywords after which a table can have no alias. DuckDB's tree gives no position for such a table."""
_STEM = re.compile(r"/([\w -]{1,200})\.[^/]*\Z")
_TYPE_NAMES: Mapping[type, tuple[str, ...]] = {
    str: ("text", "varchar"),
    int: ("int", "integer", "bigint", "int4", "int8"),
    bool: ("bool", "boolean"),
}


def parse_read_call(call: Node, name: str, values: Mapping[str, Value], position: int) -> Read:
    """Parses a TABLE_FUNCTION node into a `Read`. Raises a DwError unless all arguments are constant."""
    if call.get("with_ordinality") == "WITH_ORDINALITY":
        hint = "number the rows with row_number() OVER ()"
        raise Failure.NOT_SUPPORTED.error("read() does not support WITH ORDINALITY", hint=hint, position=position)
    plain: list[Value] = []
    options: dict[str, Value] = {}
    for argument in call["function"].get("arguments", ()):
        option, expression = _split_argument(argument)
        value = _evaluate(expression, values, position)
        if option in options:
            raise Failure.INVALID_READ.error(f"read() option {option:.80} is specified twice", position=position)
        if option:
            options[option] = value
        else:
            plain.append(value)
    given = plain[0] if len(plain) == 1 else ()
    listed = given if isinstance(given, tuple) else (given,)
    patterns = tuple(pattern for pattern in listed if isinstance(pattern, str) and pattern)
    if not 0 < len(patterns) == len(listed) <= PATTERNS_MAX:
        message = f"read() takes one pattern or a list of at most {PATTERNS_MAX}, followed by named options"
        raise Failure.INVALID_READ.error(message, position=position)
    return Read(name=name, patterns=patterns, options=options, position=position)


def build_view_edit(call: Node, read: Read, found: Sequence[Token]) -> Edit:
    """Returns the edit that replaces a `read(...)` call with its view's name. `found` holds the query's tokens."""
    first = bisect_left(found, read.position - 1, key=lambda token: token.start)
    depth, start = 0, -1
    for index in range(first, len(found) - 1):
        # An alias or LATERAL may stand before the call.
        if start < 0 and found[index].name == "read" and found[index + 1].word == "(":
            start = found[index - 1 if found[index - 1].word == "lateral" else index].start
        if start >= 0:
            depth += (found[index + 1].word == "(") - (found[index + 1].word == ")")
            if not depth:
                alias = " " if call.get("alias") else " AS read "
                return Edit(start, found[index + 1].end, f" {quote_identifier(read.name)}{alias}")
    raise Failure.INVALID_READ.error("read() is not allowed here", position=read.position)


def extract_url_reads(
    tables: Sequence[Node], found: Sequence[Token], at: Callable[[int], int]
) -> list[tuple[Read, Edit]]:
    """Returns a `Read` for each table that is written as a URL, with the edit that replaces the URL with its view."""
    places: dict[Token, tuple[str, str]] = {}
    for table in tables:
        url = table["table_name"]
        spellings = {quote + url.replace(quote, quote * 2) + quote for quote in "'\""}
        if "at_clause" in table:
            raise Failure.NOT_SUPPORTED.error("files cannot be read AT a version or a time")
        if "query_location" in table:
            start = at(table["query_location"]) - 1
            written = [lexeme for lexeme in found if lexeme.start >= start and lexeme.text in spellings][:1]
            stem = _STEM.search(url)  # DuckDB names such a table after its file
            alias = "" if table.get("alias") else f"AS {quote_identifier(stem[1] if stem else 'read')} "
        else:
            pairs, alias = pairwise(found), ""
            written = [
                lexeme for before, lexeme in pairs if lexeme.text in spellings and before.word in _BEFORE_A_BARE_TABLE
            ]
        places |= dict.fromkeys(written, (url, alias))
    reads = []
    for number, (token, (url, alias)) in enumerate(places.items(), 1):
        read = Read(name=f"{URL_READ}{number}", patterns=(url,), options={}, position=token.start + 1)
        reads.append((read, Edit(token.start, token.end, f" {quote_identifier(read.name)} {alias}")))
    return reads


def _split_argument(argument: Node) -> tuple[str, Node]:
    """Returns an argument's name and expression.

    It also accepts `name = value`, which DuckDB parses as a comparison rather than as a named argument.
    """
    expression = argument["expression"]
    if "name" not in argument and expression["type"] == "COMPARE_EQUAL":
        column = expression["left"].get("column_names", ())
        if len(column) == 1:
            return fold_case(column[0]), expression["right"]
    return fold_case(argument.get("name", "")), expression


def _has_type(value: Value, kind: Node) -> bool:
    """Returns whether `value` already has the type `kind`, so that a cast would change nothing.

    SQLAlchemy adds such casts to parameters.
    """
    name, details = fold_case(kind.get("type_name", "")), kind.get("children", ())
    if isinstance(value, tuple):
        return name == "list" and len(details) == 1 and all(_has_type(item, details[0]) for item in value)
    return not details and name in _TYPE_NAMES.get(type(value), ())


def _evaluate(node: Node, values: Mapping[str, Value], position: int) -> Value:
    """Returns the value of a literal, a parameter, or a list or struct of literals and parameters.

    A struct is returned as a tuple of (name, value) pairs.
    """
    if node["class"] == "PARAMETER":
        return values[node["identifier"]]
    if node["class"] == "CAST" and _has_type(value := _evaluate(node["child"], values, position), node["type_expr"]):
        return value
    if node["type"] == "ARRAY_CONSTRUCTOR":
        return tuple(_evaluate(item, values, position) for item in node.get("children", ()))
    arguments = node.get("arguments", ())
    if node.get("function_name") == "list_value":
        return tuple(_evaluate(item["expression"], values, position) for item in arguments)
    if node.get("function_name") == "struct_pack":
        return tuple((item.get("name", ""), _evaluate(item["expression"], values, position)) for item in arguments)
    return _parse_literal(node, position)


def _parse_literal(node: Node, position: int) -> Value:
    text: str = node.get("literal", {}).get("text", "")
    match node.get("literal", {}).get("kind"):
        case "STRING":
            return text
        case "BOOLEAN":
            return text == "true"
        case "INTEGER":
            return int(Decimal(text))
        case _:
            hint = "build the value in your program and send it as a parameter: read($pattern)"
            message = "read() accepts only strings, integers, booleans, parameters, and lists or structs of them"
            raise Failure.INVALID_READ.error(message, hint=hint, position=position)
