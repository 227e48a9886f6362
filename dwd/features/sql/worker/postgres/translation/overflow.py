"""Adds checks that make float arithmetic fail on overflow or underflow, as it does in PostgreSQL.

A chain of operators, such as a * b * c, is checked once as a whole, not after each operator.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import LiteralString

from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tree import arguments, function_name, walk_nodes
from dwd.features.sql.worker.syntax.expressions import call, conjunction, evaluate_once, fill, map_tree
from dwd.features.sql.worker.syntax.scopes import group_keys

# The cast fails, and `worker.failures` takes the message from it.
_CHECKED: LiteralString = "CASE WHEN $1 THEN '#range: a float is out of range'::FLOAT ELSE $2 END"


def add_overflow_checks(query: Node) -> Node:
    """Returns the query with an overflow check around each expression that is marked with "may_overflow"."""
    if not any(part.get("may_overflow") for part in walk_nodes(query)):
        return query
    keys = {_fingerprint(key) for part in walk_nodes(query) for key in group_keys(part)}

    def collect_chain(node: Node, terms: list[Node]) -> Node:
        """Collects a chain of operators to check once, and appends its operands to `terms`.

        A chain ends at a GROUP BY key, which must look the same everywhere. It also ends at a divisor, where an
        infinity would vanish as zero.
        """
        given = []
        for index, part in enumerate(arguments(node)):
            is_inner = all(item.get("may_overflow") and item.get("is_operator") for item in (node, part))
            if is_inner and (function_name(node), index) != ("/", 1) and not (keys and _fingerprint(part) in keys):
                given.append(collect_chain(part, terms))
            else:
                given.append(map_tree(part, add_check))
                terms.append(given[-1])
        rest = map_tree(node | {"arguments": [], "alias": "", "may_overflow": False}, add_check)
        return call(node["function_name"], *given, like=rest)

    def add_check(node: Node) -> Node | None:
        if not node.get("may_overflow"):
            return None
        terms: list[Node] = []
        value = collect_chain(node, terms)
        tests = [fill("isfinite($1::DOUBLE)", part) for part in terms]
        test = fill("NOT isfinite($1)", value)
        if node.get("is_operator"):
            test = conjunction("OR", conjunction("AND", test, *tests), *_build_underflow_tests(value, terms))
        elif any("subquery" in part for part in walk_nodes(value)):
            terms = [value]  # with a second aggregate, each level would repeat the next
        else:
            test, terms = conjunction("AND", test, call("bool_and", *tests, like=value | {"distinct": False})), []
        return evaluate_once(fill(_CHECKED, test, value), terms) | {"alias": node.get("alias", "")}

    return map_tree(query, add_check)


def _build_underflow_tests(node: Node, terms: list[Node]) -> Iterator[Node]:
    """Yields an underflow test for each product in a chain.

    The test is true if the product is zero although no factor is zero.
    """
    if any(node is part for part in terms):
        return
    parts = arguments(node)
    if function_name(node) in {"*", "/"}:
        parts = _find_factors(node, terms)
        tests = (fill("$1::DOUBLE::BOOLEAN AND isfinite($2::DOUBLE)", part, part) for part in parts)
        yield conjunction("AND", fill("NOT $1::BOOLEAN", node), *tests)
    for part in parts:
        yield from _build_underflow_tests(part, terms)


def _find_factors(node: Node, terms: list[Node]) -> list[Node]:
    if function_name(node) not in {"*", "/"} or any(node is part for part in terms):
        return [node]
    return [factor for part in arguments(node) for factor in _find_factors(part, terms)]


def _fingerprint(node: Node) -> tuple[str, ...]:
    """Returns the names of an expression's operations that may overflow, for comparison with GROUP BY keys."""
    return tuple(function_name(part) for part in walk_nodes(node) if part.get("may_overflow"))
