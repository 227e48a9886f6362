"""Analyzes which file columns a statement may depend on. When unsure, it assumes a dependency."""

import re
from collections.abc import Iterator, Mapping
from functools import cached_property

from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tree import arguments, parse, walk_nodes
from dwd.features.sql.worker.syntax.scopes import is_plain_star, sort_keys

_BY_MAGNITUDE = re.compile(r"sum|avg|mean|min|max|median|quantile\w*|greatest|least|round|abs|[-+*/]")
_BY_SECOND_ARGUMENT = re.compile(r"arg_?(min|max)\w*|(min|max)_by")
_ALL = "*"
_PARSERS = frozenset({"strptime", "try_strptime", "to_date", "to_timestamp"})
_POSITION = re.compile(r"[0-9]{1,5}")
_INEQUALITIES = ("COMPARE_LESS", "COMPARE_GREATER", "COMPARE_BETWEEN")


class Usage:
    """Describes how a statement uses columns. It parses lazily, and all names are lowercase."""

    def __init__(self, text: str) -> None:
        self._text = text

    @cached_property
    def columns(self) -> frozenset[str] | None:
        """The columns that the statement names. It is None if the statement may also use others, as with `*`."""
        sources = (node for node in self._nodes if node.get("type") == "BASE_TABLE")
        tables = {node.get(field, "").lower() for node in sources for field in ("alias", "table_name")}
        for node in self._nodes:
            if (
                node.get("class") in {"STAR", "POSITIONAL_REFERENCE"}
                or node.get("type") in ("PIVOT", "SHOW_REF")
                or node.get("ref_type") == "NATURAL"
                or node.get("column_name_alias")
                or any(name.lower() in tables for name in _get_name_parts(node)[-1:])
            ):
                return None
        return self.named

    @cached_property
    def named(self) -> frozenset[str]:
        """The columns that the statement spells out."""
        return frozenset(name for node in self._nodes for name in _list_column_names(node))

    def needs(self, column: str) -> bool:
        return self.columns is None or column.lower() in self.columns

    @cached_property
    def filtered(self) -> frozenset[str]:
        """The columns used in WHERE, HAVING and join conditions."""
        clauses = (node[key] for node in self._nodes for key in ("where_clause", "condition", "having") if key in node)
        return frozenset(name for clause in clauses for node in walk_nodes(clause) for name in _list_column_names(node))

    def depends_on_order(self, column: str) -> bool:
        """Returns whether the statement uses the uncast column in sorting, range comparisons or arithmetic."""
        return not self._ordered_names.isdisjoint((column.lower(), _ALL))

    def sorted_positions(self, table: str) -> set[int]:
        """Returns the 1-based positions of the table's columns that the query sorts without using their own names.

        Examples are ORDER BY 2, and sorting by a column alias from `t(a, b)`.
        """
        return self._positions_by_table.get(table.lower(), set())

    @cached_property
    def _positions_by_table(self) -> dict[str, set[int]]:
        aliases = ((node, *alias) for node in self._nodes for alias in enumerate(node.get("column_name_alias", ()), 1))
        positions: dict[str, set[int]] = {}
        for node, index in (
            *self._positional_sort_targets,
            *((node, index) for node, index, name in aliases if self.depends_on_order(name)),
        ):
            positions.setdefault(node.get("table_name", "").lower(), set()).add(index)
        return positions

    @cached_property
    def _positional_sort_targets(self) -> list[tuple[Node, int]]:
        """The expressions and tables that positional sort keys, such as ORDER BY 2, refer to.

        Each is paired with the position of the sorted column within it.
        """
        entries = (entry for node in self._nodes for entry in node.get("cte_map", {}).get("map", ()))
        named = {entry["key"].lower(): entry["value"] for entry in entries}
        literals = ((node, key.get("literal", {})) for node in self._nodes for key in sort_keys(node))
        pending = [(node, int(item["text"])) for node, item in literals if _POSITION.fullmatch(item.get("text", ""))]
        visited: dict[tuple[int, int], tuple[Node, int]] = {}
        while pending:
            node, index = pending.pop()
            if (id(node), index) not in visited:
                visited[id(node), index] = node, index
                pending += _trace_origins(node, index, named)
        return list(visited.values())

    @cached_property
    def _ordered_names(self) -> frozenset[str]:
        names = {
            name
            for node in self._nodes
            for part in _find_ordered_operands(node)
            for name in _get_referenced_column(part)
        }
        names.update(name for node, _ in self._positional_sort_targets for name in _get_referenced_column(node))
        for node in self._nodes:
            alias, value = (node["key"], node.get("value")) if "key" in node else (node.get("alias"), node)
            if str(alias).lower() in names and isinstance(value, dict) and "class" in value:
                names.update(_get_referenced_column(value))
                if any(
                    part.get("class") == "CAST" or part.get("function_name", "").lower() in _PARSERS
                    for part in walk_nodes(value)
                ):
                    names.remove(str(alias).lower())
        return frozenset(names)

    @cached_property
    def _nodes(self) -> list[Node]:
        return list(walk_nodes(parse(self._text, lambda _: 0)))


def _list_column_names(node: Node) -> list[str]:
    return [name.lower() for name in (*_get_name_parts(node), *node.get("using_columns", ()))]


def _get_name_parts(node: Node) -> list[str]:
    """Returns the parts of a column's name. In `price.round()` they are parsed as the function's schema."""
    qualifiers = node.get("qualified_name", {}).get("path", ())[:-1] if "function_name" in node else ()
    return list(node.get("column_names", qualifiers))


def _get_referenced_column(node: Node) -> list[str]:
    if node.get("class") == "STAR":
        return [_ALL]
    return [name.lower() for name in node.get("column_names", ())[-1:]]


def _find_ordered_operands(node: Node) -> Iterator[Node]:
    function, selected = node.get("function_name", "").lower(), node.get("select_list", ())
    if _BY_MAGNITUDE.fullmatch(function):
        yield from arguments(node)
    elif _BY_SECOND_ARGUMENT.fullmatch(function):
        yield from arguments(node)[1:]
    elif node.get("class") in {"COMPARISON", "BETWEEN"} and node["type"].startswith(_INEQUALITIES):
        yield from (node[side] for side in ("left", "right", "input") if side in node)
    for key in sort_keys(node):
        yield from selected if key["class"] == "STAR" else [key]  # the star is ORDER BY ALL


def _trace_origins(node: Node, position: int, with_queries: Mapping[str, Node]) -> Iterator[tuple[Node, int]]:
    """Traces the column at `position` of a query or table one step back, to where its values come from.

    Yields each source node with the column's position in that node. If the source is a `*` node, the column could be
    any of those that the `*` selects.
    """
    if node.get("type") == "SET_OPERATION_NODE":
        yield from ((child, position) for child in node["children"])
    elif named := with_queries.get(node.get("table_name", "").lower()):
        yield named["query_node"], position
    elif "subquery" in node and "class" not in node:
        yield node["subquery"]["node"], position
    after_star = False
    for index, item in enumerate(node.get("select_list", ())[:position], 1):
        if item["class"] == "STAR":
            is_plain = not after_star and is_plain_star(item)
            source, after_star = node["from_table"], True
            yield source if is_plain and source["type"] != "JOIN" else item, position - index + 1
        elif index == position:
            yield item, 1
