"""Tells which columns of its files a statement may depend on. In doubt, it depends on a column."""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import cached_property

from dwd.sql.guard.checked import Node
from dwd.sql.guard.tree import nodes, parse

_BY_MAGNITUDE = re.compile(r"sum|avg|mean|min|max|median|quantile\w*|greatest|least|round|abs|[-+*/]")
_BY_SECOND_ARGUMENT = re.compile(r"arg_?(min|max)\w*|(min|max)_by")
_ALL = "*"
_INEQUALITIES = ("COMPARE_LESS", "COMPARE_GREATER", "COMPARE_BETWEEN")


class Usage:
    """Parses the statement only when it is first asked. All names are in lower case."""

    def __init__(self, text: str) -> None:
        self._text = text

    @cached_property
    def columns(self) -> frozenset[str] | None:
        """The columns that the statement names, or None if it can see columns without naming them."""
        tables = {str(node.get(field, "")).lower() for node in self._nodes for field in _table_fields(node)}
        for node in self._nodes:
            if (
                node.get("class") in {"STAR", "POSITIONAL_REFERENCE"}
                or node.get("type") in ("PIVOT", "SHOW_REF")
                or node.get("ref_type") == "NATURAL"
                or node.get("column_name_alias")
                or any(name.lower() in tables for name in _path(node)[-1:])
            ):
                return None
        return frozenset(name for node in self._nodes for name in _names(node))

    def needs(self, column: str) -> bool:
        return self.columns is None or column.lower() in self.columns

    @cached_property
    def filtered(self) -> frozenset[str]:
        """The columns in its conditions."""
        clauses = (node[key] for node in self._nodes for key in ("where_clause", "condition", "having") if key in node)
        return frozenset(name for clause in clauses for node in nodes(clause) for name in _names(node))

    def orders(self, column: str) -> bool:
        """Tells whether it sorts the column, compares it by size or calculates with it, without a cast."""
        return not self._ordered_names.isdisjoint((column.lower(), _ALL))

    @cached_property
    def _ordered_names(self) -> frozenset[str]:
        names = {name for node in self._nodes for one in _ordered(node) for name in _column(one)}
        for node in self._nodes:
            alias, value = (node["key"], node.get("value")) if "key" in node else (node.get("alias"), node)
            if str(alias).lower() in names and isinstance(value, dict) and "class" in value:
                names.update(_column(value))
                if any(one.get("class") == "CAST" for one in nodes(value)):
                    names.remove(str(alias).lower())
        return frozenset(names)

    @cached_property
    def _nodes(self) -> list[Node]:
        return list(nodes(parse(self._text, lambda _: 0)))


def _table_fields(node: Node) -> tuple[str, ...]:
    return ("alias", "table_name") if node.get("type") == "BASE_TABLE" else ()


def _names(node: Node) -> list[str]:
    return [name.lower() for name in (*_path(node), *node.get("using_columns", ()))]


def _path(node: Node) -> list[str]:
    """Returns the parts of a column's name. In `price.round()` they are parsed as the function's schema."""
    qualifiers = node.get("qualified_name", {}).get("path", ())[:-1] if "function_name" in node else ()
    return list(node.get("column_names", qualifiers))


def _column(node: Node) -> list[str]:
    if node.get("class") == "STAR":
        return [_ALL]
    return [name.lower() for name in node.get("column_names", ())[-1:]]


def _ordered(node: Node) -> Iterator[Node]:
    function, selected = node.get("function_name", "").lower(), node.get("select_list", ())
    if _BY_MAGNITUDE.fullmatch(function):
        yield from (one["expression"] for one in node.get("arguments", ()))
    elif _BY_SECOND_ARGUMENT.fullmatch(function):
        yield from (one["expression"] for one in node.get("arguments", ())[1:])
    elif node.get("class") in {"COMPARISON", "BETWEEN"} and node["type"].startswith(_INEQUALITIES):
        yield from (node[side] for side in ("left", "right", "input") if side in node)
    for key in (one["expression"] for owner in (node, *node.get("modifiers", ())) for one in owner.get("orders", ())):
        if key["class"] != "STAR":  # ORDER BY ALL
            yield key
        position = key.get("literal", {}).get("text")
        yield from (one for at, one in enumerate(selected, 1) if str(at) == position or key["class"] == "STAR")
