"""Keeps an expression from failing on the rows for which CASE, COALESCE, AND, OR or FILTER does not reach it.

DuckDB turns a subquery into a join, which it computes for all rows before the expression around it. A *guard* is one
of the conditions under which that expression needs the subquery. Each is repeated where the join can see it.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import replace
from functools import partial
from itertools import accumulate, takewhile
from typing import LiteralString

from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tree import children, function_name, nodes
from dwd.features.sql.worker.postgres.translation.context import Context, table_of
from dwd.features.sql.worker.syntax.expressions import (
    call,
    column,
    connected,
    copied,
    fill,
    is_volatile,
    literal_of,
    mapped,
    operands,
    select,
)
from dwd.features.sql.worker.syntax.scopes import Scope, alias_of, group_keys, has_star, name_of, outline, tables_of

GUARDS_MAX = 32
GUARD_NODES_MAX = 20_000
_MAY_FAIL = re.compile(r"//?|%|error|ln|log\d*|sqrt|strptime|make_\w+|->>?")
_FILTERS = frozenset({"where_clause", "condition", "having"})
_LIMITS = frozenset({"limit", "offset"})
_GOES_ON: Mapping[str, LiteralString] = {
    "CONJUNCTION_AND": "$1 IS NOT FALSE",
    "CONJUNCTION_OR": "$1 IS NOT TRUE",
    "OPERATOR_COALESCE": "$1 IS NULL",
}
"""What must hold for an operand so that the next one is evaluated."""
Guards = tuple[Node, ...]


def guard_aggregates(context: Context) -> None:
    """DuckDB computes what an aggregate reads also in the rows that FILTER leaves out."""
    for node in list(nodes(context.tree)):
        condition = node.get("filter") or node.get("filter_expr")
        if condition and not any(map(is_volatile, nodes(condition))):
            for holder in (*node.get("arguments", ()), *node.get("order_bys", {}).get("orders", ())):
                value = holder["expression"]
                if _may_fail(value) and any("scope" in one for one in nodes(value)) and not has_star(value):
                    holder["expression"] = _if_all((condition,), value)


def guard_subqueries(context: Context) -> None:
    context.tree = copied(context.tree)  # a rule may have put one node in several places, with different guards
    guardian = _Guardian(context)
    queries = [one for one in nodes(context.tree) if one.get("type") in {"SELECT_NODE", "JOIN"}]
    for query in reversed(queries):  # inner ones first, because a guarded subquery is copied
        keys = (one for one in group_keys(query) if one["class"] not in {"CONSTANT", "COLUMN_REF"})
        grouped = query | {"computed_keys": tuple(map(outline, keys))}
        for field, part in children(query):
            for expression in [part] if "class" in part else operands(part) if field == "modifiers" else []:
                for one in _conjuncts(expression) if field in _FILTERS else [expression]:
                    guardian.visit(query if field == "where_clause" else grouped, one, ())


def _conjuncts(condition: Node) -> list[Node]:
    """DuckDB applies the other parts of a filter before such a join."""
    if condition["type"] != "CONJUNCTION_AND":
        return [condition]
    return [part for one in condition["children"] for part in _conjuncts(one)]


class _Guardian:
    def __init__(self, context: Context) -> None:
        self._context = context

    def visit(self, query: Node, node: Node, guards: Guards) -> None:
        if not any("subquery" in one for one in nodes(node)):
            return
        is_key = _is_computed_key(query, node)
        if is_key or ((guards or query.get("computed_keys")) and self._aggregates(node)):
            query, guards = query | {"computed_keys": ()}, ()
        for operand, own in _guarded_operands(node):
            self.visit(query, operand, guards + own)
        if "subquery" not in node or not (guards := _repeatable(guards)):
            return
        if "child" in node:
            value = node["child"]
            for field in operands(value) if function_name(value) == "row" else [value]:
                if _may_fail(field):
                    _replace(field, _if_all(guards, field))
        if _may_fail(node["subquery"]) or self._may_have_several_rows(node):
            self._filter(query, node, guards)

    def _filter(self, query: Node, node: Node, guards: Guards) -> None:
        """Moves the node into a subquery of its own, which DuckDB joins only with the rows that pass."""
        guards = tuple(takewhile(lambda one: self._may_move(query, one), guards))
        if not guards or not self._may_move(query, node.get("child", {})):
            return
        is_needed = column(f"#needed{sum('is_guarded' in one for one in nodes(node))}")
        passes = self._from_outside(query, _if_all(guards, fill("true"))) | {"alias": name_of(is_needed)}
        moved = self._from_outside(query, node) | {"alias": ""}
        if _may_correlate(node):
            self._correlate(query, moved["subquery"], is_needed, node)
        rows = select(moved, from_table={"type": "SUBQUERY", "subquery": {"node": select(passes)}})
        wrapper = {"subquery": {"node": rows | {"where_clause": is_needed}}, "is_guarded": True}
        _replace(node, fill("(SELECT 1)") | wrapper)

    def _may_move(self, query: Node, node: Node) -> bool:
        """Returns whether `_from_outside` can keep the meaning of an expression."""
        if node.get("class") == "WINDOW" or node.get("type") == "GROUPING_FUNCTION":
            return False
        if self._context.is_aggregate(node):
            return not any("subquery" in one for one in nodes(node))
        is_rolled_up = query.get("group_sets", ())[1:] and "class" in node and _is_computed_key(query, node)
        return not is_rolled_up and all(self._may_move(query, one) for one in operands(node))

    def _from_outside(self, query: Node, expression: Node) -> Node:
        """Returns a copy that means the same in a subquery.

        There, DuckDB does not recognize a computed key of GROUP BY, so it becomes any_value(). An aggregate belongs to
        the outer query only if it uses an outer column, so count(*) gets a FILTER on one that is always true.
        """

        def change(node: Node) -> Node | None:
            if "class" not in node:
                return copied(node) if "cte_map" in node else None
            if "scope" in node and len(node.get("column_names", ())) == 1:
                return self._qualified(node)
            if not self._aggregates(node):
                return call("any_value", copied(node)) if _is_computed_key(query, node) else None
            if any("scope" in one for one in nodes(node)) or not (outer := self._any_column(query)):
                return copied(node)
            sql: LiteralString = "($1 IS NULL) IS NOT NULL AND $2"
            return copied(node | {"filter": fill(sql, outer, node.get("filter") or fill("true"))})

        return mapped(expression, change)

    def _qualified(self, use: Node) -> Node:
        """In HAVING, DuckDB would take the name for an alias of the select list."""
        scope = self._context.scopes.of(use)
        tables = [one for one in tables_of(scope.source) if table_of(self._context, replace(scope, source=one), use)]
        alias = alias_of(tables[0]) if len(tables) == 1 else ""
        return copied(use | {"column_names": [*filter(None, [alias]), *use["column_names"]]})

    def _any_column(self, query: Node) -> Node | None:
        scope = self._context.scopes.of(query)
        paths = ((alias_of(one), name) for one in tables_of(scope.source) for name in self._context.columns(scope, one))
        return next((column(*filter(None, path)) for path in paths), None)

    def _correlate(self, query: Node, subquery: Node, is_needed: Node, node: Node) -> None:
        """DuckDB computes a part without outer columns even if no row passes, so each gets the column `is_needed`.

        The tables of a correlated subquery stay as they are, or DuckDB would compute them once for each outer row.
        """
        is_correlated = partial(self._is_correlated, self._context.scopes.of(node if "scope" in node else query))
        is_alone = not is_correlated(subquery)
        for part in list(_selects(subquery)):
            tests = _conjuncts(part["where_clause"]) if part.get("where_clause") else []
            for test in tests if is_alone or is_correlated(part) else ():
                is_join = test["type"] == "COMPARE_EQUAL" and part["from_table"]["type"] == "JOIN"
                is_plain = not any("subquery" in one for one in nodes(test))
                if is_plain and not is_join and _may_fail(test) and not is_correlated(test):
                    _replace(test, _if_all((is_needed,), test))
            if is_alone:
                part["where_clause"] = connected("AND", is_needed, *tests)

    def _may_have_several_rows(self, node: Node) -> bool:
        rows = node["subquery"]["node"]
        is_limited = any(literal_of(one.get("limit", {}), "INTEGER") == "1" for one in rows.get("modifiers", ()))
        is_total = not rows.get("group_expressions") and any(map(self._has_aggregate, rows.get("select_list", ())))
        return node["subquery_type"] == "SCALAR" and not is_limited and not is_total

    def _has_aggregate(self, node: Node) -> bool:
        return self._context.is_aggregate(node) or any(map(self._has_aggregate, operands(node)))

    def _is_correlated(self, around: Scope, part: Node) -> bool:
        scopes, outer = self._context.scopes, set(map(id, around.chain()))
        for use in nodes(part):
            if "scope" in use and "column_names" in use:
                inner = takewhile(lambda scope: id(scope) not in outer, scopes.of(use).chain())
                if not any(table_of(self._context, scope, use) for scope in inner):
                    return True
        return False

    def _aggregates(self, node: Node) -> bool:
        return node.get("class") == "WINDOW" or self._context.is_aggregate(node)


def _guarded_operands(node: Node) -> Iterator[tuple[Node, Guards]]:
    """Yields each operand with the conditions under which PostgreSQL evaluates it."""
    passed: Guards = ()
    if node.keys().isdisjoint({"query_location", "is_guard"}):  # PostgreSQL does not know the conditions of a rule
        yield from ((one, passed) for one in operands(node))
        return
    if node["class"] == "CASE":
        for check in node["case_checks"]:
            yield check["when_expr"], passed
            yield check["then_expr"], (*passed, check["when_expr"])
            passed += (fill(_GOES_ON["CONJUNCTION_OR"], check["when_expr"]),)
        yield node["else_expr"], passed
        return
    for one in operands(node):
        yield one, passed
        passed += (fill(_GOES_ON[node["type"]], one),) if node["type"] in _GOES_ON else ()


def _if_all(guards: Guards, value: Node) -> Node:
    """Nests the guards, because each may fail unless those before it hold."""
    for one in reversed(guards):
        value = fill("CASE WHEN $1 THEN $2 END", one, value) | {"is_guard": True}
    return copied(value)


def _replace(node: Node, new: Node) -> None:
    alias = node.get("alias", "")
    node.clear()
    node.update(new, alias=alias)


def _selects(node: Node) -> Iterator[Node]:
    """Yields the caller's SELECTs in a query, apart from those within expressions."""
    if node.get("type") == "SELECT_NODE" and "scope" in node:
        yield node
    for _, child in children(node):
        yield from () if "class" in child else _selects(child)


def _is_computed_key(query: Node, node: Node) -> bool:
    return bool(query.get("computed_keys")) and outline(node) in query["computed_keys"]


def _may_correlate(node: Node) -> bool:
    """DuckDB supports neither IN with several columns nor a computed LIMIT or a sample in a correlated subquery."""
    parts = list(nodes(node))
    limits = (one[field] for one in parts if one.get("type") == "LIMIT_MODIFIER" for field in one.keys() & _LIMITS)
    is_unsupported = any("sample" in one or one.get("type") == "PIVOT" for one in parts)
    has_row = any("subquery" in one and function_name(one.get("child", {})) == "row" for one in parts)
    return not is_unsupported and not has_row and not any("subquery" in part for one in limits for part in nodes(one))


def _repeatable(guards: Guards) -> Guards:
    """A guard with a subquery holds copies of those before it, so their total size is limited."""
    sizes = accumulate(sum(1 for _ in nodes(one)) for one in guards[:GUARDS_MAX])
    fitting = (one for one, size in zip(guards, sizes, strict=False) if size <= GUARD_NODES_MAX)
    return tuple(takewhile(lambda one: not any(map(is_volatile, nodes(one))), fitting))


def _may_fail(node: Node) -> bool:
    if node.get("class") == "CAST":  # the rules themselves cast only numbers to DOUBLE, or an error's text
        is_safe = node["type_expr"]["type_name"] == "DOUBLE" and node.keys().isdisjoint({"query_location", "origin"})
        return not is_safe or node["child"]["class"] == "CONSTANT" or _may_fail(node["child"])
    is_failing = _MAY_FAIL.fullmatch(function_name(node))
    return bool(is_failing) or any(_may_fail(one) for _, one in children(node))
