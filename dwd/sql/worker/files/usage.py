"""Tells which columns of its files a statement may depend on. In doubt, it depends on a column."""

from __future__ import annotations

from functools import cached_property

from dwd.sql.guard.checked import Node
from dwd.sql.guard.tree import nodes, parse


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
                or any(name.lower() in tables for name in node.get("column_names", ())[-1:])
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

    @cached_property
    def _nodes(self) -> list[Node]:
        return list(nodes(parse(self._text, lambda _: 0)))


def _table_fields(node: Node) -> tuple[str, ...]:
    return ("alias", "table_name") if node.get("type") == "BASE_TABLE" else ()


def _names(node: Node) -> list[str]:
    return [name.lower() for name in (*node.get("column_names", ()), *node.get("using_columns", ()))]
