"""Prevents errors in expressions that CASE, COALESCE, AND, OR or FILTER should have skipped for a row.

DuckDB turns a subquery into a join, and computes that join for all rows before the enclosing expression. The subquery
can therefore fail on a row that should never reach it. A *guard* is a condition that must hold for the subquery to be
needed, such as a WHEN clause. This module copies each guard to where it also filters the join.
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import replace
from functools import partial
from itertools import accumulate, takewhile
from typing import LiteralString

from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tree import children, function_name, walk_nodes
from dwd.features.sql.worker.postgres.translation.context import Context, table_of
from dwd.features.sql.worker.syntax.expressions import (
    call,
    column,
    conjunction,
    copy_tree,
    fill,
    is_volatile,
    literal_of,
    map_tree,
    operands,
    select,
)
from dwd.features.sql.worker.syntax.scopes import (
    Scope,
    alias_of,
    fingerprint_node,
    group_keys,
    has_star,
    name_of,
    tables_of,
)

GUARDS_MAX = 32
GUARD_NODES_MAX = 20_000
_MAY_FAIL = re.compile(r"//?|%|error|ln|log\d*|sqrt|strptime|make_\w+|->>?")
_FILTERS = frozenset({"where_clause", "condition", "having"})
_LIMITS = frozenset({"limit", "offset"})
_CONTINUE_CONDITIONS: Mapping[str, LiteralString] = {
    "CONJUNCTION_AND": "$1 IS NOT FALSE",
    "CONJUNCTION_OR": "$1 IS NOT TRUE",
    "OPERATOR_COALESCE": "$1 IS NULL",
}
"""For each operator, the condition on an operand under which the next operand is evaluated."""
Guards = tuple[Node, ...]


def guard_aggregates(context: Context) -> None:
    """Wraps aggregate arguments in a CASE on the aggregate's FILTER condition.

    DuckDB would otherwise evaluate them, and possibly fail, on rows that the filter excludes.
    """
    for node in list(walk_nodes(context.tree)):
        condition = node.get("filter") or node.get("filter_expr")
        if condition and not any(map(is_volatile, walk_nodes(condition))):
            for holder in (*node.get("arguments", ()), *node.get("order_bys", {}).get("orders", ())):
                value = holder["expression"]
                if _may_fail(value) and any("scope" in part for part in walk_nodes(value)) and not has_star(value):
                    holder["expression"] = _apply_guards((condition,), value)


def guard_subqueries(context: Context) -> None:
    context.tree = copy_tree(context.tree)  # a rule may have put one node in several places, with different guards
    inserter = _GuardInserter(context)
    queries = [node for node in walk_nodes(context.tree) if node.get("type") in {"SELECT_NODE", "JOIN"}]
    for query in reversed(queries):  # inner ones first, because a guarded subquery is copied
        keys = (node for node in group_keys(query) if node["class"] not in {"CONSTANT", "COLUMN_REF"})
        grouped = query | {"computed_keys": tuple(map(fingerprint_node, keys))}
        for field, part in children(query):
            for expression in [part] if "class" in part else operands(part) if field == "modifiers" else []:
                for node in _split_conjuncts(expression) if field in _FILTERS else [expression]:
                    inserter.visit(query if field == "where_clause" else grouped, node, ())


def _split_conjuncts(condition: Node) -> list[Node]:
    """Splits a condition at AND. The parts need not guard each other, because DuckDB filters before the join."""
    if condition["type"] != "CONJUNCTION_AND":
        return [condition]
    return [part for child in condition["children"] for part in _split_conjuncts(child)]


class _GuardInserter:
    def __init__(self, context: Context) -> None:
        self._context = context

    def visit(self, query: Node, node: Node, guards: Guards) -> None:
        if not any("subquery" in part for part in walk_nodes(node)):
            return
        is_key = _is_computed_key(query, node)
        if is_key or ((guards or query.get("computed_keys")) and self._is_aggregate_or_window(node)):
            query, guards = query | {"computed_keys": ()}, ()
        for operand, own in _pair_operands_with_guards(node):
            self.visit(query, operand, guards + own)
        if "subquery" not in node or not (guards := _take_repeatable(guards)):
            return
        if "child" in node:
            value = node["child"]
            for field in operands(value) if function_name(value) == "row" else [value]:
                if _may_fail(field):
                    _replace(field, _apply_guards(guards, field))
        if _may_fail(node["subquery"]) or self._may_have_several_rows(node):
            self._wrap_with_guards(query, node, guards)

    def _wrap_with_guards(self, query: Node, node: Node, guards: Guards) -> None:
        """Wraps the node in a new subquery, which DuckDB joins only with the rows that pass the guards."""
        guards = tuple(takewhile(lambda part: self._may_move_into_subquery(query, part), guards))
        if not guards or not self._may_move_into_subquery(query, node.get("child", {})):
            return
        is_needed = column(f"#needed{sum('is_guarded' in part for part in walk_nodes(node))}")
        passes = self._copy_for_subquery(query, _apply_guards(guards, fill("true"))) | {"alias": name_of(is_needed)}
        moved: Node = self._copy_for_subquery(query, node) | {"alias": ""}
        if _may_correlate(node):
            self._correlate(query, moved["subquery"], is_needed, node)
        rows = select(moved, from_table={"type": "SUBQUERY", "subquery": {"node": select(passes)}})
        wrapper = {"subquery": {"node": rows | {"where_clause": is_needed}}, "is_guarded": True}
        _replace(node, fill("(SELECT 1)") | wrapper)

    def _may_move_into_subquery(self, query: Node, node: Node) -> bool:
        """Returns whether `_copy_for_subquery` can move an expression into a subquery without changing its meaning."""
        if node.get("class") == "WINDOW" or node.get("type") == "GROUPING_FUNCTION":
            return False
        if self._context.is_aggregate(node):
            return not any("subquery" in part for part in walk_nodes(node))
        is_rolled_up = query.get("group_sets", ())[1:] and "class" in node and _is_computed_key(query, node)
        return not is_rolled_up and all(self._may_move_into_subquery(query, part) for part in operands(node))

    def _copy_for_subquery(self, query: Node, expression: Node) -> Node:
        """Returns a copy of the expression that keeps its meaning when it is moved into a subquery.

        Inside a subquery, DuckDB does not recognize a computed GROUP BY key, so the key is wrapped in any_value(). An
        aggregate belongs to the outer query only if it uses an outer column. So count(*) gets an always-true FILTER on
        an outer column.
        """

        def change(node: Node) -> Node | None:
            if "class" not in node:
                return copy_tree(node) if "cte_map" in node else None
            if "scope" in node and len(node.get("column_names", ())) == 1:
                return self._qualify(node)
            if not self._is_aggregate_or_window(node):
                return call("any_value", copy_tree(node)) if _is_computed_key(query, node) else None
            if any("scope" in part for part in walk_nodes(node)) or not (outer := self._find_any_column(query)):
                return copy_tree(node)
            sql: LiteralString = "($1 IS NULL) IS NOT NULL AND $2"
            return copy_tree(node | {"filter": fill(sql, outer, node.get("filter") or fill("true"))})

        return map_tree(expression, change)

    def _qualify(self, use: Node) -> Node:
        """Qualifies a column with its table. In HAVING, DuckDB would otherwise treat it as a select-list alias."""
        scope = self._context.scopes.get_scope(use)
        tables = [
            table for table in tables_of(scope.source) if table_of(self._context, replace(scope, source=table), use)
        ]
        alias = alias_of(tables[0]) if len(tables) == 1 else ""
        return copy_tree(use | {"column_names": [*filter(None, [alias]), *use["column_names"]]})

    def _find_any_column(self, query: Node) -> Node | None:
        scope = self._context.scopes.get_scope(query)
        paths = (
            (alias_of(table), name) for table in tables_of(scope.source) for name in self._context.columns(scope, table)
        )
        return next((column(*filter(None, path)) for path in paths), None)

    def _correlate(self, query: Node, subquery: Node, is_needed: Node, node: Node) -> None:
        """Makes the uncorrelated parts of a subquery depend on the guard column `is_needed`.

        DuckDB would otherwise compute them even if no row passes the guards. The tables of a correlated subquery are
        left unchanged, or DuckDB would compute them once for each outer row.
        """
        is_correlated = partial(self._is_correlated, self._context.scopes.get_scope(node if "scope" in node else query))
        is_alone = not is_correlated(subquery)
        for part in list(_find_selects(subquery)):
            tests = _split_conjuncts(part["where_clause"]) if part.get("where_clause") else []
            for test in tests if is_alone or is_correlated(part) else ():
                is_join = test["type"] == "COMPARE_EQUAL" and part["from_table"]["type"] == "JOIN"
                is_plain = not any("subquery" in child for child in walk_nodes(test))
                if is_plain and not is_join and _may_fail(test) and not is_correlated(test):
                    _replace(test, _apply_guards((is_needed,), test))
            if is_alone:
                part["where_clause"] = conjunction("AND", is_needed, *tests)

    def _may_have_several_rows(self, node: Node) -> bool:
        rows = node["subquery"]["node"]
        is_limited = any(literal_of(clause.get("limit", {}), "INTEGER") == "1" for clause in rows.get("modifiers", ()))
        is_total = not rows.get("group_expressions") and any(map(self._has_aggregate, rows.get("select_list", ())))
        return node["subquery_type"] == "SCALAR" and not is_limited and not is_total

    def _has_aggregate(self, node: Node) -> bool:
        return self._context.is_aggregate(node) or any(map(self._has_aggregate, operands(node)))

    def _is_correlated(self, around: Scope, part: Node) -> bool:
        scopes, outer = self._context.scopes, set(map(id, around.iter_outward()))
        for use in walk_nodes(part):
            if "scope" in use and "column_names" in use:
                inner = takewhile(lambda scope: id(scope) not in outer, scopes.get_scope(use).iter_outward())
                if not any(table_of(self._context, scope, use) for scope in inner):
                    return True
        return False

    def _is_aggregate_or_window(self, node: Node) -> bool:
        return node.get("class") == "WINDOW" or self._context.is_aggregate(node)


def _pair_operands_with_guards(node: Node) -> Iterator[tuple[Node, Guards]]:
    """Yields each operand with the conditions under which PostgreSQL evaluates it."""
    passed: Guards = ()
    if node.keys().isdisjoint({"query_location", "is_guard"}):  # conditions that a rule generated are not guards
        yield from ((operand, passed) for operand in operands(node))
        return
    if node["class"] == "CASE":
        for check in node["case_checks"]:
            yield check["when_expr"], passed
            yield check["then_expr"], (*passed, check["when_expr"])
            passed += (fill(_CONTINUE_CONDITIONS["CONJUNCTION_OR"], check["when_expr"]),)
        yield node["else_expr"], passed
        return
    for operand in operands(node):
        yield operand, passed
        passed += (fill(_CONTINUE_CONDITIONS[node["type"]], operand),) if node["type"] in _CONTINUE_CONDITIONS else ()


def _apply_guards(guards: Guards, value: Node) -> Node:
    """Wraps `value` in one CASE per guard. They are nested because a guard may fail unless the earlier guards hold."""
    for guard in reversed(guards):
        value = fill("CASE WHEN $1 THEN $2 END", guard, value) | {"is_guard": True}
    return copy_tree(value)


def _replace(node: Node, new: Node) -> None:
    alias = node.get("alias", "")
    node.clear()
    node.update(new, alias=alias)


def _find_selects(node: Node) -> Iterator[Node]:
    """Yields a query's user-written SELECTs. It skips generated SELECTs and subqueries in expressions."""
    if node.get("type") == "SELECT_NODE" and "scope" in node:
        yield node
    for _, child in children(node):
        yield from () if "class" in child else _find_selects(child)


def _is_computed_key(query: Node, node: Node) -> bool:
    return bool(query.get("computed_keys")) and fingerprint_node(node) in query["computed_keys"]


def _may_correlate(node: Node) -> bool:
    """Returns whether the subquery can be made correlated.

    DuckDB does not support multi-column IN, a computed LIMIT or a sample in a correlated subquery.
    """
    parts = list(walk_nodes(node))
    limits = (item[field] for item in parts if item.get("type") == "LIMIT_MODIFIER" for field in item.keys() & _LIMITS)
    is_unsupported = any("sample" in item or item.get("type") == "PIVOT" for item in parts)
    has_row = any("subquery" in item and function_name(item.get("child", {})) == "row" for item in parts)
    return (
        not is_unsupported
        and not has_row
        and not any("subquery" in part for item in limits for part in walk_nodes(item))
    )


def _take_repeatable(guards: Guards) -> Guards:
    """Returns the leading guards that are non-volatile and small enough to repeat.

    The size is limited because a guard with a subquery contains copies of all earlier guards.
    """
    sizes = accumulate(sum(1 for _ in walk_nodes(guard)) for guard in guards[:GUARDS_MAX])
    fitting = (guard for guard, size in zip(guards, sizes, strict=False) if size <= GUARD_NODES_MAX)
    return tuple(takewhile(lambda guard: not any(map(is_volatile, walk_nodes(guard))), fitting))


def _may_fail(node: Node) -> bool:
    if node.get("class") == "CAST":  # the rules themselves cast only numbers to DOUBLE, or an error's text
        is_safe = node["type_expr"]["type_name"] == "DOUBLE" and node.keys().isdisjoint({"query_location", "origin"})
        return not is_safe or node["child"]["class"] == "CONSTANT" or _may_fail(node["child"])
    is_failing = _MAY_FAIL.fullmatch(function_name(node))
    return bool(is_failing) or any(_may_fail(child) for _, child in children(node))
