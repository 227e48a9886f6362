"""Makes arithmetic on floats fail where it overflows or underflows. It checks a chain of operators only once."""

from __future__ import annotations

from collections.abc import Iterator
from typing import LiteralString

from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tree import arguments, function_name, nodes
from dwd.features.sql.worker.syntax.expressions import call, connected, evaluating_once, fill, mapped
from dwd.features.sql.worker.syntax.scopes import group_keys

# The cast fails, and `worker.failures` takes the message from it.
_CHECKED: LiteralString = "CASE WHEN $1 THEN '#range: a float is out of range'::FLOAT ELSE $2 END"


def without_overflow(query: Node) -> Node:
    """Returns the query with a check of the nodes that rules have marked with "may_overflow"."""
    if not any(one.get("may_overflow") for one in nodes(query)):
        return query
    keys = {_outline(key) for one in nodes(query) for key in group_keys(one)}

    def chain(node: Node, terms: list[Node]) -> Node:
        """A key of GROUP BY must look the same everywhere, and an infinite divisor gives zero. Both end a chain."""
        given = []
        for at, one in enumerate(arguments(node)):
            is_inner = all(each.get("may_overflow") and each.get("is_operator") for each in (node, one))
            if is_inner and (function_name(node), at) != ("/", 1) and not (keys and _outline(one) in keys):
                given.append(chain(one, terms))
            else:
                given.append(mapped(one, checked))
                terms.append(given[-1])
        rest = mapped(node | {"arguments": [], "alias": "", "may_overflow": False}, checked)
        return call(node["function_name"], *given, like=rest)

    def checked(node: Node) -> Node | None:
        if not node.get("may_overflow"):
            return None
        terms: list[Node] = []
        value = chain(node, terms)
        tests = [fill("isfinite($1::DOUBLE)", one) for one in terms]
        test = fill("NOT isfinite($1)", value)
        if node.get("is_operator"):
            test = connected("OR", connected("AND", test, *tests), *_underflows(value, terms))
        elif any("subquery" in one for one in nodes(value)):
            terms = [value]  # with a second aggregate, each level would repeat the next
        else:
            test, terms = connected("AND", test, call("bool_and", *tests, like=value | {"distinct": False})), []
        return evaluating_once(fill(_CHECKED, test, value), terms) | {"alias": node.get("alias", "")}

    return mapped(query, checked)


def _underflows(node: Node, terms: list[Node]) -> Iterator[Node]:
    """Yields a test for each product in a chain: it is zero, although none of its factors is."""
    if any(node is one for one in terms):
        return
    parts = arguments(node)
    if function_name(node) in {"*", "/"}:
        parts = _factors(node, terms)
        tests = (fill("$1::DOUBLE::BOOLEAN AND isfinite($2::DOUBLE)", one, one) for one in parts)
        yield connected("AND", fill("NOT $1::BOOLEAN", node), *tests)
    for one in parts:
        yield from _underflows(one, terms)


def _factors(node: Node, terms: list[Node]) -> list[Node]:
    if function_name(node) not in {"*", "/"} or any(node is one for one in terms):
        return [node]
    return [factor for one in arguments(node) for factor in _factors(one, terms)]


def _outline(node: Node) -> tuple[str, ...]:
    """Equal expressions have equal outlines."""
    return tuple(function_name(one) for one in nodes(node) if one.get("may_overflow"))
