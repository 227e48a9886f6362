"""Keeps an expression from failing on the rows for which CASE, COALESCE, AND, OR or FILTER does not reach it.

DuckDB turns a subquery into a join, which it computes for all rows before the expression around it. A *guard* is one
of the conditions under which that expression needs the subquery. Each is repeated where the join can see it.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from functools import cached_property, reduce
from itertools import takewhile
from typing import LiteralString

from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tokens import fold
from dwd.features.sql.guard.tree import children, function_name, nodes
from dwd.features.sql.worker.postgres.translation.context import Context
from dwd.features.sql.worker.postgres.translation.keys import table_of
from dwd.features.sql.worker.syntax.expressions import fill, is_volatile, mapped, operands, select
from dwd.features.sql.worker.syntax.scopes import group_keys, has_star

GUARDS_MAX = 32
_MAY_FAIL = re.compile(r"//?|%|error|ln|log\d*|sqrt|strptime|make_\w+|->>?")
_FILTERS = frozenset({"where_clause", "condition", "having"})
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
    """Changes the tree in place."""
    guardian = _Guardian(context)
    for query in [one for one in nodes(context.tree) if one.get("type") in {"SELECT_NODE", "JOIN"}]:
        for field, part in children(query):
            for expression in [part] if "class" in part else operands(part) if field == "modifiers" else []:
                for one in _conjuncts(expression) if field in _FILTERS else [expression]:
                    guardian.visit(_ungrouped(query) if field == "where_clause" else query, one, ())


def _ungrouped(query: Node) -> Node:
    return {field: value for field, value in query.items() if field != "group_expressions"}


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
        if (guards or "group_expressions" in query) and self._aggregates(node):
            query, guards = _ungrouped(query), ()
        for operand, own in _guarded_operands(node):
            self.visit(query, operand, guards + own)
        if "subquery" not in node or not (guards := tuple(takewhile(_may_repeat, guards[:GUARDS_MAX]))):
            return
        if "child" in node:
            value = node["child"]
            for field in operands(value) if function_name(value) == "row" else [value]:
                if _may_fail(field):
                    _replace(field, _if_all(guards, field))
        is_single = node["subquery_type"] == "SCALAR"
        if (is_single or _may_fail(node["subquery"])) and self._is_correlated(query, node):
            self._filter(query, node, guards)

    def _filter(self, query: Node, node: Node, guards: Guards) -> None:
        """Moves the node into a subquery of its own, which DuckDB joins only with the rows that pass."""
        guards = tuple(takewhile(lambda one: self._may_move(query, one), guards))
        if guards and not any(map(self._aggregates, nodes(node.get("child", {})))):
            rows = select(node | {"alias": ""}, where_clause=_if_all(guards, fill("true")))
            _replace(node, fill("(SELECT 1)") | {"subquery": {"node": rows}})

    def _may_move(self, query: Node, guard: Node) -> bool:
        """In a subquery, an aggregate would change its meaning, and an expression would not match its GROUP BY."""
        keys = [one for one in group_keys(query) if one["class"] != "CONSTANT"]
        columns = [fold(one["column_names"][-1]) for one in keys if "column_names" in one]
        used = {fold(one["column_names"][-1]) for one in nodes(guard) if "scope" in one and "column_names" in one}
        return (len(columns) == len(keys) or used <= set(columns)) and not any(map(self._aggregates, nodes(guard)))

    def _is_correlated(self, query: Node, node: Node) -> bool:
        scopes = self._context.scopes
        outer = set(map(id, scopes.of(node if "scope" in node else query).chain()))
        for use in nodes(node["subquery"]):
            if "scope" in use and "column_names" in use:
                inner = takewhile(lambda scope: id(scope) not in outer, scopes.of(use).chain())
                if not any(table_of(self._context, scope, use) for scope in inner):
                    return True
        return False

    def _aggregates(self, node: Node) -> bool:
        if node.get("class") != "FUNCTION":
            return node.get("class") == "WINDOW"
        return not node.get("is_operator") and fold(node["function_name"]) in self._aggregate_names

    @cached_property
    def _aggregate_names(self) -> set[str]:
        sql = """SELECT DISTINCT function_name FROM duckdb_functions()
            WHERE function_type = 'aggregate' OR regexp_matches(macro_definition, '(^|\\W)(sum|avg|string_agg)\\(')"""
        return {name for (name,) in self._context.connection.execute(sql).fetchall()}


def _guarded_operands(node: Node) -> Iterator[tuple[Node, Guards]]:
    """Yields each operand with the conditions under which PostgreSQL evaluates it."""
    passed: Guards = ()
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
    nested = reduce(lambda inner, one: fill("CASE WHEN $1 THEN $2 END", one, inner), reversed(guards), dict(value))
    return mapped(nested, lambda _: None)


def _replace(node: Node, new: Node) -> None:
    alias = node.get("alias", "")
    node.clear()
    node.update(new, alias=alias)


def _may_repeat(guard: Node) -> bool:
    return not any("subquery" in one or is_volatile(one) for one in nodes(guard))


def _may_fail(node: Node) -> bool:
    return any(one.get("class") == "CAST" or _MAY_FAIL.fullmatch(function_name(one)) for one in nodes(node))
