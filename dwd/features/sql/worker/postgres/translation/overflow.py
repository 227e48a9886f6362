"""Makes arithmetic on floats fail where finite operands give infinity. It checks a chain of operators only once."""

from __future__ import annotations

from typing import LiteralString

from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tokens import fold
from dwd.features.sql.guard.tree import nodes
from dwd.features.sql.worker.syntax.expressions import call, evaluating_once, fill, literal_of, mapped
from dwd.features.sql.worker.syntax.scopes import name_of
from dwd.features.sql.worker.tables.constants import arguments, function_name

# The cast fails, and `worker.failures` takes the message from it.
_CHECKED: LiteralString = "CASE WHEN $1 THEN '#range: a float is out of range'::FLOAT ELSE $2 END"


def without_overflow(query: Node) -> Node:
    """Returns the query with a check of the nodes that rules have marked with "may_overflow"."""
    if not any(one.get("may_overflow") for one in nodes(query)):
        return query
    keys = {_outline(key) for one in nodes(query) for key in _group_keys(one)}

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
        if not node.get("is_operator"):
            tests, terms = [call("bool_and", *tests, like=value | {"distinct": False})], []
        test = {
            "class": "CONJUNCTION",
            "type": "CONJUNCTION_AND",
            "children": [fill("NOT isfinite($1)", value), *tests],
        }
        return evaluating_once(fill(_CHECKED, test, value), terms) | {"alias": node.get("alias", "")}

    return mapped(query, checked)


def _group_keys(query: Node) -> list[Node]:
    keys = query.get("group_expressions", [])
    named = {literal_of(one, "INTEGER") or fold(name_of(one)) for one in keys}
    items = enumerate(query.get("select_list", ()), 1)
    return [*keys, *(item for at, item in items if named & {str(at), fold(name_of(item))})]


def _outline(node: Node) -> tuple[str, ...]:
    """Equal expressions have equal outlines."""
    return tuple(function_name(one) for one in nodes(node) if one.get("may_overflow"))
