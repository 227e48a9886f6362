"""Passes a fingerprint out of a subquery or WITH query, in a column beside that of its value.

Such a *hidden column* is added only after the translation, so that no rule and no star sees it.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tokens import fold
from dwd.features.sql.worker.postgres.translation.context import Context
from dwd.features.sql.worker.syntax.expressions import call, cast, column, constant, copied, mapped, operands, select
from dwd.features.sql.worker.syntax.scopes import Scope, alias_of, has_star, is_plain_star, name_of, tables_of

Maker = Callable[[Node], Node]
"""Takes an item of a select list, and returns its fingerprint."""


class OutOfReachError(Exception):
    """A further column would change what the query returns."""


def table_of(context: Context, scope: Scope, use: Node) -> Node:
    """Returns the table of the scope that has the column, or an empty node."""
    *qualifier, name = map(fold, use["column_names"][-2:])
    tables = (one for one in tables_of(scope.source) if qualifier in ([], [fold(alias_of(one))]))
    return next((one for one in tables if name in _names(context, scope, one)), {})


def reader_of(context: Context, use: Node) -> Node:
    """Returns the SELECT whose FROM has the column, or an empty node."""
    scope, _ = _source(context, use)
    return next((one for one in _selects(context) if context.scopes.of(one) is scope), {})


def _source(context: Context, use: Node) -> tuple[Scope, Node]:
    found = ((scope, table_of(context, scope, use)) for scope in context.scopes.of(use).chain())
    return next((one for one in found if one[1]), (Scope(), {}))


def _names(context: Context, scope: Scope, table: Node) -> list[str]:
    """Returns the columns of a table. A lateral subquery binds only beside the other tables."""
    found = context.columns(scope, table)
    if not found and scope.source and alias_of(table):
        found = context.columns(scope, scope.source, alias_of(table))
    return list(map(fold, found))


def beside(context: Context, node: Node, make: Maker) -> Node:
    """Takes a column or a scalar subquery, and returns the fingerprint of its value."""
    if node["class"] == "SUBQUERY":
        rows = {"type": "SUBQUERY", "subquery": {"node": with_last(node["subquery"]["node"], [0], make)}}
        value = select(call("any_value", column(name_at(0))), from_table=rows)
        return {field: node[field] for field in ("class", "type", "subquery_type", "comparison_type", "scope")} | {
            "subquery": {"node": value}
        }
    scope, table = _source(context, node)
    query, wanted = _query_of(scope, table), fold(node["column_names"][-1])
    at = _names(context, scope, table).index(wanted) if query else 0
    if not query or not _may_widen(context, query):
        raise OutOfReachError
    name = f"#hidden{_branches(query)[0]['scope']}.{at}"
    if _removes_duplicates(query):  # keys.py fails the query if equal values have different fingerprints
        return cast(call("hash", constant(name), copied(node)), "HUGEINT")
    if not any(one["alias"] == name for one in context.hidden_items[_branches(query)[0]["scope"]]):
        is_named = query["type"] == "SELECT_NODE" and not _renames(scope, table)
        made = [(one, make(_item(one, at, wanted if is_named else ""))) for one in _branches(query)]
        for one, item in made:
            context.hidden_items[one["scope"]].append(item | {"alias": name})
        for reader, source in _readers(context, query):
            _hide_from(context, reader, source, name)
    return cast(constant(None), "HUGEINT") | {"stands_for": name, "table": alias_of(table)}


def name_at(at: int) -> str:
    return f"#beside{at}"


def with_last(query: Node, places: Sequence[int], make: Maker) -> Node:
    """Returns a copy of the query with a further column for each of the places."""
    if query["type"] == "SET_OPERATION_NODE" and "NAME" not in query["setop_type"]:
        return copied(query | {"children": []}) | {
            "children": [with_last(one, places, make) for one in query["children"]]
        }
    if query["type"] != "SELECT_NODE" or query["aggregate_handling"] != "STANDARD_HANDLING":
        raise OutOfReachError
    items = [make(_item(query, at, "")) | {"alias": name_at(at)} for at in places]
    return copied(_widened(query, items))


def with_hidden_columns(context: Context) -> Node:
    """Returns the tree with the columns that `beside` has asked for. Copies of a query get them too."""

    def change(node: Node) -> Node | None:
        if "stands_for" in node:
            return column(*filter(None, (node["table"], node["stands_for"]))) | {"alias": node.get("alias", "")}
        if row := context.whole_rows.get((node.get("scope", -1), fold(".".join(node.get("column_names", ()))))):
            return row | {"alias": node.get("alias", "")}
        if node.get("type") != "SELECT_NODE" or "scope" not in node or "is_widened" in node:
            return None
        sources = context.hidden_sources[node["scope"]]
        query = node | {"select_list": [_without(one, sources) for one in node["select_list"]], "is_widened": True}
        return mapped(_widened(query, context.hidden_items[node["scope"]]), change)

    return mapped(context.tree, change) if context.hidden_sources else context.tree


def _widened(query: Node, items: list[Node]) -> Node:
    """Returns the query with further items, which its DISTINCT does not compare."""
    places = {"distinct_on_targets": [constant(at) for at, _ in enumerate(query["select_list"], 1)]}
    modifiers = [
        places | one if items and one["type"] == "DISTINCT_MODIFIER" else one for one in query.get("modifiers", ())
    ]
    return query | {"select_list": [*query["select_list"], *items], "modifiers": modifiers}


def _without(item: Node, sources: set[tuple[str, str]]) -> Node:
    names = {name for table, name in sources if fold(item.get("relation_name", "")) in {"", table}}
    if item["class"] != "STAR" or not names:
        return item
    return item | {"exclude_list": [*item.get("exclude_list", ()), *sorted(names)]}


def _item(query: Node, at: int, name: str) -> Node:
    """Finds an item by its place or, after a star, by its name."""
    items = query["select_list"]
    stars = list(filter(has_star, items))
    if stars and any(one["type"] == "DISTINCT_MODIFIER" for one in query.get("modifiers", ())):
        raise OutOfReachError
    if not any(map(has_star, items[: at + 1])):
        return dict(items[at])
    if not name or not all(map(is_plain_star, stars)):
        raise OutOfReachError
    named = (one for one in items if fold(name_of(one)) == name)
    return next(named, column(name) | {"scope": query["scope"]})


def _may_widen(context: Context, query: Node) -> bool:
    """Returns whether nothing would notice a further column, as PIVOT, COLUMNS or GROUP BY ALL would."""
    parts, readers = _branches(query), _readers(context, query)
    if not parts or any(one["aggregate_handling"] != "STANDARD_HANDLING" for one in parts):
        return False
    if any(has_star(one) and (one["class"] != "STAR" or "columns" in one) for at, _ in readers for one in operands(at)):
        return False
    return not any(
        node.get("type") == "PIVOT"
        or (node.get("type") == "RECURSIVE_CTE_NODE" and node["left"] is query)
        or (node.get("ref_type") == "NATURAL" and len(readers) > 1)
        for node, _ in context.scopes.order
    )


def _hide_from(context: Context, reader: Node, table: Node, name: str) -> None:
    alias = alias_of(table)
    context.hidden_sources[reader["scope"]].add((fold(alias), name))
    for node, _ in context.scopes.order:
        if list(map(fold, node.get("column_names", ()))) == [fold(alias)] and not _source(context, node)[1]:
            nearest = (one for at in context.scopes.of(node).chain() for one in tables_of(at.source))
            if next((one for one in nearest if fold(alias_of(one)) == fold(alias)), None) is table:
                names = context.columns(context.scopes.of(reader), reader["from_table"], alias)
                fields = [{"name": one, "expression": column(alias, one)} for one in names]
                context.whole_rows[node["scope"], fold(alias)] = call("struct_pack") | {"arguments": fields}


def _branches(query: Node) -> list[Node]:
    """Returns the SELECTs whose rows the query returns, or none if their columns do not match by place."""
    if query["type"] == "SELECT_NODE":
        return [query]
    found = [] if "NAME" in query.get("setop_type", "NAME") else list(map(_branches, query["children"]))
    return [one for each in found for one in each] if all(found) else []


def _removes_duplicates(query: Node) -> bool:
    if query["type"] != "SET_OPERATION_NODE":
        return False
    is_all = query["setop_type"] == "UNION" and query.get("setop_all", True)
    if is_all and any(map(_removes_duplicates, query["children"])):
        raise OutOfReachError
    return not is_all


def _selects(context: Context) -> list[Node]:
    return [node for node, _ in context.scopes.order if node.get("type") == "SELECT_NODE"]


def _readers(context: Context, query: Node) -> list[tuple[Node, Node]]:
    pairs = ((one, table) for one in _selects(context) for table in tables_of(one["from_table"]))
    return [(one, table) for one, table in pairs if _query_of(context.scopes.of(one), table) is query]


def _query_of(scope: Scope, table: Node) -> Node | None:
    named: Node | None = scope.with_query(table).get("value", {}).get("query_node")
    return named or table.get("subquery", {}).get("node")


def _renames(scope: Scope, table: Node) -> bool:
    return bool(table.get("column_name_alias") or scope.with_query(table).get("value", {}).get("aliases"))
