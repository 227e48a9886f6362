"""Parses SQL with DuckDB's own parser, so that the security checks interpret a query exactly as DuckDB will run it.

Parsing uses a separate DuckDB connection, which has no data and no external access. The query text is passed to that
connection only as a parameter value, so it is never executed there.
"""

import json
from collections.abc import Callable, Iterator
from functools import cache

import duckdb

from dwd.base.errors import DwError
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.guard.checked import Node

MESSAGE_CHARACTERS_MAX = 200
PLAIN_SELECT = {
    "type": "SELECT_NODE",
    "cte_map": {},
    "from_table": {"type": "EMPTY"},
    "aggregate_handling": "STANDARD_HANDLING",
}
"""The node of a SELECT without clauses. The select list is omitted."""
_SERIALIZE = "SELECT json_serialize_sql(?::VARCHAR, skip_null := true, skip_empty := true, skip_default := true)"


def parse(text: str, position: Callable[[int], int]) -> Node:
    """Returns the tree of one SELECT, and raises a DwError for any other text.

    `position` turns a byte offset into the position to report in an error.
    """
    try:
        ((written,),) = _get_connection().execute(_SERIALIZE, [text]).fetchall()
        answer = json.loads(written)
    except RecursionError, duckdb.OutOfMemoryException:
        raise Failure.TOO_COMPLEX.error("the query is nested too deeply") from None
    if answer.get("error"):
        raise _build_parse_error(answer, position)
    if len(answer.get("statements", ())) != 1:
        raise Failure.SEVERAL_STATEMENTS.error("the query must contain exactly one statement")
    tree: Node = answer["statements"][0]["node"]
    return tree


def walk_nodes(tree: Node) -> Iterator[Node]:
    """Yields a node and all its descendants, parents first."""
    waiting = [tree]
    while waiting:
        node = waiting.pop()
        yield node
        waiting += [child for _, child in children(node)][::-1]


def children(node: Node) -> Iterator[tuple[str, Node]]:
    """Yields the nodes right below a node, each with the name of its field."""
    for field, value in node.items():
        if isinstance(value, dict):
            yield field, value
        elif isinstance(value, list):
            yield from ((field, child) for child in _flatten(value))


def function_name(node: Node) -> str:
    """Returns the name of a plain call or of an operator. It is empty for anything else, such as `key.lower()`."""
    if node.get("class") != "FUNCTION" or any("name" in argument for argument in node.get("arguments", ())):
        return ""
    return ".".join(node["qualified_name"]["path"]).lower()


def arguments(call: Node) -> list[Node]:
    return [argument["expression"] for argument in call.get("arguments", ())]


def _flatten(values: list[object]) -> Iterator[Node]:
    for value in values:
        if isinstance(value, dict):
            yield value
        elif isinstance(value, list):
            yield from _flatten(value)


def _build_parse_error(answer: Node, position: Callable[[int], int]) -> DwError:
    message = str(answer.get("error_message", "")).partition("\n")[0][:MESSAGE_CHARACTERS_MAX]
    if message.startswith("Only SELECT"):
        # DuckDB runs a PIVOT without values as two statements, and the first makes a type.
        hint = "only queries are supported; a PIVOT must list its values: PIVOT t ON c IN ('a', 'b') USING sum(n)"
        return Failure.NOT_SUPPORTED.error("the statement requires write access", hint=hint)
    if message.startswith("Max expression depth"):
        return Failure.TOO_COMPLEX.error("the query is nested too deeply")
    if message.startswith("Mixing named"):
        return Failure.MIXED_PARAMETERS.error("the query mixes parameter styles")
    return Failure.SYNTAX.error(message, position=position(int(answer["position"])) if "position" in answer else 0)


@cache
def _get_connection() -> duckdb.DuckDBPyConnection:
    """Returns the DuckDB connection that is used for parsing.

    Hazard: the connection must start no threads. This process forks the query workers, and threads do not survive a
    fork.
    """
    return duckdb.connect(
        config={
            "threads": 1,
            "async_threads": 0,
            "memory_limit": "128MiB",
            "enable_external_access": False,
            "autoinstall_known_extensions": False,
            "autoload_known_extensions": False,
            "lock_configuration": True,
        }
    )
