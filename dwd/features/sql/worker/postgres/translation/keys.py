"""Fails a query that groups, sorts or matches rows by `numeric` keys which are too close to be told apart as DOUBLEs.

A *check* is a query that reads the rows a second time, sorts them by the key and compares neighbors. It returns no row.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import chain, count, zip_longest
from typing import LiteralString

from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tokens import fold
from dwd.features.sql.guard.tree import arguments, function_name, nodes
from dwd.features.sql.worker.postgres.translation.context import Context, unsupported
from dwd.features.sql.worker.postgres.translation.digits import has_many_digits
from dwd.features.sql.worker.postgres.translation.fingerprints import (
    fingerprint,
    fingerprint_at,
    is_false_tie,
    with_fingerprints,
)
from dwd.features.sql.worker.postgres.translation.hidden_columns import name_at, table_of
from dwd.features.sql.worker.postgres.translation.numerics import (
    are_adjacent,
    are_too_close,
    bucket_of,
    failing_if,
    is_order_unknown,
    may_be_inexact,
    needs_check,
    note_compared,
)
from dwd.features.sql.worker.syntax.expressions import STAR, call, column, connected, copied, fill, operands, select
from dwd.features.sql.worker.syntax.scopes import (
    alias_of,
    first_select,
    group_keys,
    has_star,
    sort_keys,
    tables_of,
    with_items,
)

_Traced = tuple[Node, Node]
"""A value and its fingerprint."""
_AreClose = Callable[[Node, Node], Node]


def checks_of(context: Context) -> list[tuple[Node, Node]]:
    """Returns each query that needs a check, with a check. That holds copies, so later changes do not reach it."""
    makers = {"SELECT_NODE": _of_select, "SET_OPERATION_NODE": _of_set_operation, "RECURSIVE_CTE_NODE": _of_recursion}
    queries = (node for node, _ in context.scopes.order if context.may_have_numerics and node.get("type") in makers)
    return [(one, copied(check)) for one in queries for check in makers[one["type"]](context, one)]


def attach(query: Node, check: Node) -> None:
    if query["type"] == "SET_OPERATION_NODE":
        query["children"][0] = _all_rows(query["children"][0], check)
    else:
        passes = fill("NOT $1", _exists(check))
        query["where_clause"] = connected("AND", *filter(None, (query.get("where_clause"), passes)))


def checked_subquery(context: Context, node: Node) -> Node | None:
    """Returns IN, ANY or ALL with a check, which compares the value with the rows that are near it."""
    query, value = node["subquery"]["node"], node["child"]
    values = arguments(value) if function_name(value) == "row" else [value]
    tests = []
    for at, (one, items) in enumerate(zip(values, _columns(query), strict=False)):
        if _is_inexact(context, one, *items):
            table = _table(with_fingerprints(context, query, [at]), len(values))
            own = fingerprint(context, one, ungrouped=context.is_ungrouped())
            may_aggregate = one["class"] != "COLUMN_REF" and not context.is_ungrouped()
            near = _near_any_in_list if may_aggregate else _near_any
            tests.append(near((one, own), _traced(at), table, _closeness(context, [one, *items])))
    return failing_if(copied(connected("OR", *tests)), node) if tests else None


def _near_any(value: _Traced, key: _Traced, table: Node, are_close: _AreClose) -> Node:
    buckets = call("unnest", call("list_value", bucket_of(key[0], -1), bucket_of(key[0], 1)))
    rows = _table(select(*key, buckets, from_table=table, modifiers=[{"type": "DISTINCT_MODIFIER"}]), 3)
    tests = fill("$1 = $2", bucket_of(value[0]), _key(2)), _are_unclear(value, (_key(0), _key(1)), are_close)
    return _exists(select(STAR, from_table=rows, where_clause=connected("AND", *tests)))


def _near_any_in_list(value: _Traced, key: _Traced, table: Node, are_close: _AreClose) -> Node:
    """Compares all pairs. The value stays outside of the subquery, to which count(*) or a window would belong."""
    keys = fill("(SELECT 1)") | {"subquery": {"node": select(fill("list(DISTINCT ($1, $2))", *key), from_table=table)}}
    sql: LiteralString = """list_transform([row($1, $2, $3)], lambda "#all":
        list_bool_or(list_transform("#all"[3], lambda "#other": $4)))[1]"""
    test = _are_unclear((fill('"#all"[1]'), fill('"#all"[2]')), (fill('"#other"[1]'), fill('"#other"[2]')), are_close)
    return fill(sql, *value, keys, test)


def _closeness(context: Context, items: Sequence[Node], of_formulas: _AreClose = are_too_close) -> _AreClose:
    return of_formulas if any(not has_star(one) and may_be_inexact(context, one) for one in items) else are_adjacent


def _are_unclear(one: _Traced, other: _Traced, are_close: _AreClose) -> Node:
    return connected("OR", are_close(one[0], other[0]), is_false_tie((one[0], other[0]), (one[1], other[1])))


def joined_rows(context: Context, node: Node) -> Node | None:
    """Returns both columns of an equality in a join as one, or None if it is no such equality."""
    pair = list(operands(node))
    if node["type"] != "COMPARE_EQUAL" or any(one["class"] != "COLUMN_REF" for one in pair):
        return None
    first, second = tables = [table_of(context, context.scopes.of(one), one) for one in pair]
    if not first or not second or first is second or _has_constant(context, pair):
        return None
    if not all(context.columns(context.scopes.of(pair[0]), one) for one in tables):  # one is lateral
        return None
    return _all_rows(*(_values(context, *each) for each in zip(pair, tables, strict=True)))


def _values(context: Context, use: Node, table: Node) -> Node:
    return select(use, fingerprint(context, use, ungrouped=True) | {"alias": name_at(0)}, from_table=table)


def _has_constant(context: Context, uses: Sequence[Node]) -> bool:
    """DuckDB would find a join on a constant formula empty while planning, and drop the check."""
    formulas = (context.scopes.definition(one) for one in uses if needs_check(context, one))
    return not all(any("scope" in part for part in nodes(one)) for one in formulas)


def _of_select(context: Context, query: Node) -> Iterator[Node]:
    rows = query | {"cte_map": {}, "modifiers": []}
    groups = {field: value for field, value in rows.items() if field not in {"having", "qualify"}}
    yield from _of_keys(context, _by_values(groups, []), group_keys(query))
    for one in query.get("modifiers", ()):
        if one["type"] == "DISTINCT_MODIFIER":
            keys = with_items(query, one.get("distinct_on_targets", [])) or query["select_list"]
            yield from _of_keys(context, rows, keys)
    orders = [one | {"expression": with_items(query, [one["expression"]])[-1]} for one in _orders(query)]
    yield from _of_order(context, rows, [], orders, _limit(query))
    for one in _calls([*query["select_list"], *sort_keys(query), *filter(None, map(query.get, ("having", "qualify")))]):
        if one["class"] == "WINDOW":
            before = {field: value for field, value in rows.items() if field != "qualify"}
            yield from _of_keys(context, before, one.get("partitions", []))
            yield from _of_order(context, before, one.get("partitions", []), one.get("orders", []))
        elif one.get("distinct"):
            yield from _of_keys(context, _by_values(groups, arguments(one)), [*group_keys(query), *arguments(one)])
        elif "quantile" not in function_name(one) and (orders := _orders(one.get("order_bys", {}))):
            by_values = _by_values(groups, [each["expression"] for each in orders])
            yield from _of_order(context, by_values, _resolved(query, query.get("group_expressions", [])), orders)
    yield from _of_joins(context, query, query["from_table"])
    yield from _of_equalities(context, query.get("where_clause"))


def _by_values(query: Node, values: Sequence[Node]) -> Node:
    """Returns the query with a row for each value that its groups or an aggregate read."""
    keys = [*query.get("group_expressions", ()), *(one for one in values if one["class"] != "CONSTANT")]
    return query | {"group_expressions": keys, "group_sets": [list(range(len(keys)))], "is_by_values": True}


def _resolved(query: Node, keys: Sequence[Node]) -> list[Node]:
    """Replaces each key that gives a column by name or number with that column."""
    return [with_items(query, [one])[-1] for one in keys]


def _orders(owner: Node) -> list[Node]:
    return [order for one in (owner, *owner.get("modifiers", ())) for order in one.get("orders", ())]


def _limit(query: Node) -> Node:
    """Returns LIMIT and OFFSET, unless DISTINCT removes rows before they are counted."""
    modifiers = {one["type"]: one for one in query.get("modifiers", ())}
    return {} if "DISTINCT_MODIFIER" in modifiers else modifiers.get("LIMIT_MODIFIER", {})


def _of_order(
    context: Context, query: Node, partitions: Sequence[Node], orders: Sequence[Node], limit: Node | None = None
) -> Iterator[Node]:
    partitions = [one for one in partitions if _is_key(one)]
    orders = [one for one in orders if _is_key(one["expression"])]
    keys = [*partitions, *(one["expression"] for one in orders)]
    if inexact := _inexact_orders(context, [[one["expression"]] for one in orders]):
        by_place = [one | {"expression": _key(at)} for at, one in enumerate(orders, len(partitions))]
        table = _with_keys(context, query, keys)
        yield _order_check(table, list(map(_key, range(len(partitions)))), by_place, inexact, limit or {})


def _inexact_orders(context: Context, columns: Sequence[Sequence[Node]]) -> dict[int, _AreClose]:
    """Takes the expressions that give each sort key. Returns the test for each place that needs one."""
    inexact = (at for at, items in enumerate(columns) if _is_inexact(context, *items))
    return {at: _closeness(context, columns[at], is_order_unknown) for at in inexact}


def _order_check(
    table: Node, partitions: list[Node], orders: list[Node], inexact: Mapping[int, _AreClose], limit: Node
) -> Node:
    """Compares only rows that tie in the earlier keys."""
    tests = []
    for at, are_close in inexact.items():
        so_far = orders[: at + 1]
        *earlier, key = partitions + [one["expression"] for one in so_far]
        test = _are_unclear(_traced(key["place"]), _following(key["place"], earlier, so_far[-1:]), are_close)
        if "limit" in limit:
            sql: LiteralString = "$1 AND ($2 - coalesce($3::BIGINT, 0) > $4::BIGINT) IS NOT TRUE"
            rank = fill("rank() OVER ()") | {"orders": so_far}
            test = fill(sql, test, rank, limit.get("offset") or fill("0"), limit["limit"])
        tests.append(test)
    return select(STAR, from_table=table, qualify=failing_if(connected("OR", *tests), fill("false")))


def _of_equalities(context: Context, condition: Node | None) -> Iterator[Node]:
    for one in _calls([condition] if condition else []):
        if one.get("is_join") and (rows := joined_rows(context, one)):
            yield _check(context, _table(rows, 1), [list(operands(one))])


def _calls(expressions: Sequence[Node]) -> Iterator[Node]:
    for one in expressions:
        yield one
        yield from _calls(list(operands(one)))


def _of_keys(context: Context, query: Node, keys: Sequence[Node]) -> Iterator[Node]:
    keys = list(filter(_is_key, keys))
    if note_compared(context, *keys):
        yield _check(context, _with_keys(context, query, keys), [[one] for one in keys])


def _is_key(node: Node) -> bool:
    return node["class"] != "CONSTANT" and not has_star(node)


def _with_keys(context: Context, query: Node, keys: Sequence[Node]) -> Node:
    ungrouped = "is_by_values" in query
    inexact = {at: one for at, one in enumerate(keys) if needs_check(context, one)}
    found = {name_at(at): fingerprint(context, one, ungrouped=ungrouped) for at, one in inexact.items()}
    named = (one | {"alias": name} for name, one in [*zip(map(_name, count()), keys, strict=False), *found.items()])
    query = _by_values(query, list(found.values())) if ungrouped else query
    return _table(query | {"select_list": [*query["select_list"], *named]}, 0)


def _of_joins(context: Context, query: Node, join: Node) -> Iterator[Node]:
    if join["type"] != "JOIN":
        return
    sides, keys = (join["left"], join["right"]), join.get("using_columns", ())
    for side in sides:
        yield from _of_joins(context, query, side)
    yield from _of_equalities(context, join.get("condition"))
    if join.get("ref_type") == "NATURAL":
        left, right = (set(map(fold, context.columns(context.scopes.of(query), side))) for side in sides)
        keys = sorted(left & right)
    for key in keys:
        uses = [column(*filter(None, (alias_of(one), key))) | {"scope": query["scope"]} for one in tables_of(join)]
        if _is_inexact(context, *uses):
            if _has_constant(context, uses):
                raise unsupported("USING with a formula of constant quotients", "round it, or join with ON")
            rows = _all_rows(*(_values(context, _key_of_side(context, query, side, key), side) for side in sides))
            yield _check(context, _table(rows, 1), [uses])


def _key_of_side(context: Context, query: Node, side: Node, key: str) -> Node:
    table = table_of(context, replace(context.scopes.of(query), source=side), column(key))
    return column(*filter(None, (alias_of(table), key))) | {"scope": query["scope"]}


def _of_set_operation(context: Context, query: Node) -> Iterator[Node]:
    columns = [] if "NAME" in query["setop_type"] else _columns(query)
    if not (traced := [at for at, items in enumerate(columns) if _is_inexact(context, *items)]):
        return
    rows = _table(with_fingerprints(context, _all_rows(*query["children"]), traced), len(columns))
    only_keys = {"select_list": [STAR | {"exclude_list": list(map(name_at, traced))}]}
    if query["setop_type"] != "UNION" or not query.get("setop_all", True):
        yield _check(context, rows, columns) | only_keys
        return
    places = {id(items[0]): at for at, items in enumerate(columns)}
    keys = _resolved(first_select(query), sort_keys(query))
    pairs = [(one, places[id(key)]) for one, key in zip(_orders(query), keys, strict=True) if id(key) in places]
    if inexact := _inexact_orders(context, [columns[place] for _, place in pairs]):
        yield (
            _order_check(rows, [], [one | {"expression": _key(at)} for one, at in pairs], inexact, _limit(query))
            | only_keys
        )


def _of_recursion(context: Context, query: Node) -> list[Node]:
    if not query.get("union_all") and _is_inexact(context, *first_select(query["right"])["select_list"]):
        raise unsupported("a recursive UNION of computed quotients", "round them, or use UNION ALL")
    return []


def _columns(query: Node) -> list[list[Node]]:
    """Returns the expressions that give each column. A star hides the places of those that follow it."""
    if query["type"] == "SET_OPERATION_NODE":
        return [list(chain(*each)) for each in zip_longest(*map(_columns, query["children"]), fillvalue=[])]
    items = first_select(query)["select_list"]
    return [[one] for one in items[: next((at for at, one in enumerate(items) if has_star(one)), None)]]


def _is_inexact(context: Context, *items: Node) -> bool:
    """Takes the expressions that give one key."""
    known = [one for one in items if not has_star(one)]
    return note_compared(context, *known) or has_many_digits(context, known)


def _check(context: Context, table: Node, columns: Sequence[Sequence[Node]]) -> Node:
    """Takes a table of keys, and the expressions that give each. Rows whose exact keys differ are not compared."""
    inexact = [at for at, items in enumerate(columns) if _is_inexact(context, *items)]
    kinds = ({context.kind(one) for one in items} for items in columns)
    exact = [_key(at) for at, found in enumerate(kinds) if found.isdisjoint({"numeric", "float"})]
    orders = {at: fill("rank() OVER (ORDER BY $1)", _key(at))["orders"] for at in inexact}
    tests = (
        _are_unclear(_traced(at), _following(at, exact, orders[at]), _closeness(context, columns[at])) for at in inexact
    )
    return select(STAR, from_table=table, qualify=failing_if(connected("OR", *tests), fill("false")))


def _following(at: int, partitions: list[Node], orders: list[Node]) -> _Traced:
    value, own = (fill("lead($1) OVER ()", one) | {"partitions": partitions, "orders": orders} for one in _traced(at))
    return value, own


def _traced(at: int) -> _Traced:
    return _key(at), fingerprint_at(at)


def _name(at: int) -> str:
    return f"#key{at}"


def _key(at: int) -> Node:
    return column(_name(at)) | {"place": at}


def _table(query: Node, keys: int) -> Node:
    """Names the first columns of the query as keys."""
    names = list(map(_name, range(keys)))
    return {"type": "SUBQUERY", "alias": "#rows", "column_name_alias": names, "subquery": {"node": query}}


def _all_rows(*queries: Node) -> Node:
    return {"type": "SET_OPERATION_NODE", "cte_map": {}, "setop_type": "UNION", "children": list(queries)}


def _exists(query: Node) -> Node:
    return fill("EXISTS (SELECT 1)") | {"subquery": {"node": query}}
