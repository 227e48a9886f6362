"""Builds nodes of DuckDB's syntax tree, and prints a tree as SQL."""

import json
import re
import secrets
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from functools import lru_cache
from typing import Any, LiteralString

import duckdb
from duckdb.sqltypes import DuckDBPyType

from dwd.features.sql.core.errors import Failure
from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tree import PLAIN_SELECT, children, function_name, parse, walk_nodes

REPEATED_NODES_MAX = 40
"""The largest operand, in syntax tree nodes, that may be copied when an SQL template uses it more than once.

A larger operand is evaluated once into a variable. This stops nested templates from growing exponentially.
"""
PRINTED_DEPTH_MAX = 100
STAR: Node = {"class": "STAR", "type": "STAR"}
_VOLATILE = frozenset({"random", "uuid", "uuidv4", "uuidv7", "gen_random_uuid"})
_DECIMAL = re.compile(r"DECIMAL\((\d+),(\d+)\)")
_SHORT_NAMES = {"TIMESTAMP WITH TIME ZONE": "TIMESTAMPTZ", "TIME WITH TIME ZONE": "TIMETZ"}


def constant(value: str | int | None) -> Node:
    kind = "NULL_LITERAL" if value is None else "STRING" if isinstance(value, str) else "INTEGER"
    literal = {"kind": kind, "text": "" if value is None else str(value)}
    return {"class": "CONSTANT", "type": "VALUE_CONSTANT", "literal": literal}


def literal_of(node: Node, kind: str) -> str | None:
    """Returns the text of a literal of one kind, such as "STRING", "INTEGER" or "NUMERIC"."""
    literal = node.get("literal", {})
    return str(literal.get("text", "")) if literal.get("kind") == kind else None


def call(name: str, *given: Node, like: Node | None = None) -> Node:
    """Builds a function call node. It copies DISTINCT, ORDER BY, FILTER and OVER from the call `like`."""
    plain: Node = {"class": "FUNCTION", "type": "FUNCTION", "order_bys": {"type": "ORDER_MODIFIER"}}
    return (strip_bound_type(like) if like else plain) | {
        "function_name": name,
        "qualified_name": {"path": [name]},
        "arguments": [{"expression": argument} for argument in given],
    }


def strip_bound_type(node: Node) -> Node:
    """Returns a shallow copy of the node without "bound_type", the field that caches its DuckDB type."""
    return {field: value for field, value in node.items() if field != "bound_type"}


def cast(child: Node, kind: str) -> Node:
    return {
        "class": "CAST",
        "type": "OPERATOR_CAST",
        "child": child,
        "type_expr": _build_type(kind),
        "bound_type": kind,
    }


def column(*path: str) -> Node:
    return {"class": "COLUMN_REF", "type": "COLUMN_REF", "column_names": list(path)}


def conjunction(word: str, *tests: Node) -> Node:
    return {"class": "CONJUNCTION", "type": f"CONJUNCTION_{word}", "children": list(tests)} if tests[1:] else tests[0]


def select(*items: Node, **clauses: object) -> Node:
    return {**PLAIN_SELECT, "select_list": list(items), **clauses}


def get_precision_and_scale(kind: str) -> tuple[int, int]:
    """Returns the precision and scale of a DECIMAL, and zeros for any other type."""
    match = _DECIMAL.fullmatch(kind)
    return (int(match[1]), int(match[2])) if match else (0, 0)


def operands(node: Node) -> Iterator[Node]:
    """Yields a node's direct subexpressions, skipping type expressions and the bodies of subqueries."""
    for field, child in children(node):
        if field not in {"type_expr", "subquery"}:
            yield from (child,) if "class" in child else operands(child)


def map_tree(node: Node, change: Callable[[Node], Node | None]) -> Node:
    """Returns a copy of the tree in which each node is replaced by the result of `change`.

    If `change` returns None, the node is copied and its children are visited.
    """

    def copy(value: Any) -> Any:
        if isinstance(value, dict):
            return change(value) or dict(zip(value, map(copy, value.values()), strict=True))
        return list(map(copy, value)) if isinstance(value, list) else value

    result: Node = copy(node)
    return result


def copy_tree(node: Node) -> Node:
    return map_tree(node, lambda _: None)


def fill(template: LiteralString, *given: Node) -> Node:
    """Parses a SQL template into an expression, and substitutes the given nodes for $1, $2 and so on."""
    places = {str(number): node for number, node in enumerate(given, 1)}
    filled = map_tree(_parse_template(template), lambda node: places.get(node.get("identifier", "")))
    if all(template.count(f"${number}") < 2 or _may_repeat(node) for number, node in places.items()):
        return filled
    return _bind_variables(filled, given)


def evaluate_once(expression: Node, given: Sequence[Node]) -> Node:
    """Returns an equivalent expression in which each large or volatile operand of `given` is evaluated only once."""
    known = {id(operand): operand for operand in given}

    def find_uses(node: Node) -> list[int]:
        return [id(node)] if id(node) in known else [use for operand in operands(node) for use in find_uses(operand)]

    repeated = {
        use for use, count in Counter(find_uses(expression)).items() if count > 1 and not _may_repeat(known[use])
    }
    if not repeated:
        return expression
    part = expression  # the smallest one with all repetitions, because a lambda can hold no unnest
    while len(inner := [operand for operand in operands(part) if not repeated.isdisjoint(find_uses(operand))]) == 1:
        (part,) = inner
    if part.get("distinct"):  # its ORDER BY must repeat the argument
        return expression
    new = _bind_variables(part, [known[use] for use in dict.fromkeys(find_uses(part))])
    new |= {field: part[field] for field in part.keys() & {"bound_type", "postgres_kind"}}
    return map_tree(expression, lambda node: new if node is part else known.get(id(node)))


def _bind_variables(expression: Node, given: Sequence[Node]) -> Node:
    computed = [node for node in given if node["class"] not in {"CONSTANT", "PARAMETER"}]
    variables = {id(node): fill('"#operands"[$1]', constant(index)) for index, node in enumerate(computed, 1)}
    body = map_tree(expression, lambda node: variables.get(id(node)))
    return fill('list_transform([$1], lambda "#operands": $2)[1]', call("row", *computed), body)


def render_sql(connection: duckdb.DuckDBPyConnection, query: Node) -> str:
    """Renders a query tree as SQL.

    DuckDB reads only 256 levels of JSON, so deeper expressions are rendered separately and then inserted.
    """
    deep = {f"#{secrets.token_hex(16)}": node for node in _find_deep_nodes(query, 0)}
    if deep:
        marks = {id(node): column(name) | {"alias": node.get("alias", "")} for name, node in deep.items()}
        query = map_tree(query, lambda node: marks.get(id(node)))
    written = json.dumps({"error": False, "statements": [{"node": query}]})
    try:
        text = str(connection.execute("SELECT json_deserialize_sql(?::JSON)", [written]).fetchall()[0][0])
    except duckdb.SerializationException:
        raise Failure.TOO_COMPLEX.error("the query is nested too deeply") from None
    for name, node in deep.items():
        _, _, part = render_sql(connection, select(node | {"alias": ""})).partition(" ")
        text = text.replace(f'"{name}"', f"({part})")
    return text


def _find_deep_nodes(node: Node, depth: int) -> Iterator[Node]:
    for field, child in children(node):
        if depth > PRINTED_DEPTH_MAX and field != "function" and child.get("class") in {"FUNCTION", "CASE", "CAST"}:
            yield child
        else:
            yield from _find_deep_nodes(child, depth + 1)


@lru_cache(maxsize=512)
def _parse_template(template: LiteralString) -> Node:
    expression: Node = parse("SELECT " + template, int)["select_list"][0]
    for node in walk_nodes(expression):
        node.pop("query_location", None)
    return expression


def is_volatile(node: Node) -> bool:
    return function_name(node) in _VOLATILE


def _may_repeat(operand: Node) -> bool:
    parts = enumerate(walk_nodes(operand))
    return all(index < REPEATED_NODES_MAX and not is_volatile(part) for index, part in parts)


def _build_type(kind: str) -> Node:
    name = _SHORT_NAMES.get(kind, kind)
    parts: list[Node] = []
    if kind.endswith("]"):
        name, parts = "list", [_build_type(kind.rpartition("[")[0])]
    elif kind.startswith("DECIMAL("):
        name, parts = "DECIMAL", list(map(constant, get_precision_and_scale(kind)))
    elif kind.startswith(("STRUCT(", "MAP(", "TUPLE(", "UNION(")):
        name = kind.partition("(")[0]
        fields = DuckDBPyType(kind).children[name == "UNION" :]
        parts = [
            _build_type(str(child)) | {"alias": "" if name in {"MAP", "TUPLE"} else field} for field, child in fields
        ]
    elif kind.startswith(("ENUM", "VARCHAR")):
        name = "VARCHAR"
    return {"class": "TYPE", "type": "TYPE", "type_name": name, "qualified_name": {"path": [name]}, "children": parts}
