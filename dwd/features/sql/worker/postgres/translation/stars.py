"""Writes `*` out where PostgreSQL has other columns: the keys of USING come first, and names may repeat.

It also does so where a column is a quotient or an average, so that it can be rounded.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from typing import NamedTuple

from dwd.features.sql.core.errors import Failure
from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tokens import fold
from dwd.features.sql.guard.tree import function_name, nodes
from dwd.features.sql.worker.postgres.translation.context import Context
from dwd.features.sql.worker.postgres.translation.rounding import is_numeric
from dwd.features.sql.worker.syntax.expressions import column
from dwd.features.sql.worker.syntax.scopes import Scope, alias_of, first_select, is_plain_star, sort_keys, tables_of


class _Column(NamedTuple):
    name: str
    """Its name in PostgreSQL."""
    path: tuple[str, ...]
    """How DuckDB refers to it."""


def expand_stars(context: Context, query: Node) -> None:
    """Changes the select list in place. A star with DuckDB's additions, such as EXCLUDE, stays."""
    items, scope = query["select_list"], context.scopes.of(query)
    _require_clear_order(query, _ambiguous_names(query))
    if not any(map(is_plain_star, items)):
        return
    renames = query["scope"] == first_select(context.tree)["scope"] and _may_repeat_names(context, query)
    merges = _merges(query["from_table"])
    has_numerics = context.may_have_numerics and any(
        "subquery" in table or scope.with_query(table) for table in tables_of(scope.source)
    )
    for at, item in reversed(list(enumerate(items))) if renames or merges or has_numerics else ():
        found = _of_star(context, scope, item)
        needs_rounding = has_numerics and any(
            is_numeric(context, column(*one.path) | {"scope": query["scope"]}) for one in found
        )
        renamed = {fold(one.name) for one in found if renames and one.name != one.path[-1]}
        if renamed or needs_rounding or (found and merges):
            _require_clear_order(query, renamed)
            each = (column(*one.path) | {"alias": one.name if renames else one.path[-1]} for one in found)
            items[at : at + 1] = [one | {"scope": query["scope"]} for one in each]
            query.get("postgres_names", [])[at : at + 1] = [one.name for one in found]


def _merges(source: Node) -> bool:
    if source["type"] != "JOIN":
        return False
    has_keys = "using_columns" in source or source.get("ref_type") == "NATURAL"
    return has_keys or _merges(source["left"]) or _merges(source["right"])


def _may_repeat_names(context: Context, result: Node) -> bool:
    """Looks only at the syntax of the subqueries, so that most queries need no binding."""
    for node, _ in context.scopes.order:
        if (names := node.get("postgres_names")) and node["scope"] != result["scope"]:
            is_wider = names[1:] or node["from_table"]["type"] == "JOIN"
            if len(set(names)) < len(names) or ("" in names and is_wider):
                return True
    return False


def _ambiguous_names(query: Node) -> set[str]:
    """Returns the names that two different items of the select list have."""
    outlines, tables = defaultdict[str, set[object]](set), defaultdict[str, set[str]](set)
    for name, item in zip(query.get("postgres_names", ()), query["select_list"], strict=False):
        parts = (function_name(one) or fold(one.get("column_names", [""])[-1]) for one in nodes(item))
        outlines[name].add((*filter(None, parts), *(str(one["literal"]) for one in nodes(item) if "literal" in one)))
        tables[name].update(map(fold, item.get("column_names", [])[-2:-1]))
    return {name for name in outlines if name and (len(outlines[name]) > 1 or len(tables[name]) > 1)}


def _require_clear_order(query: Node, repeated: set[str]) -> None:
    for key in sort_keys(query):
        if (name := fold(".".join(key.get("column_names", ())))) in repeated:
            raise Failure.INVALID_QUERY.error(
                f"the sort key {name:.80} is ambiguous", hint="give the columns other names"
            )


def _of_star(context: Context, scope: Scope, item: Node) -> list[_Column]:
    """Returns no columns if they are unknown."""
    source = scope.source
    if table := fold(item.get("relation_name", "")):
        source = next((one for one in tables_of(source) if fold(alias_of(one)) == table), None)
    return _of_source(context, scope, source) if source and is_plain_star(item) else []


def _of_source(context: Context, scope: Scope, source: Node) -> list[_Column]:
    if source["type"] == "JOIN":
        return _of_join(context, scope, source)
    table = alias_of(source)
    own = list(context.columns(scope, scope.source or source, table) if table else context.columns(scope, source))
    named = scope.with_query(source).get("value", {})
    query = named.get("query_node") or source.get("subquery", {}).get("node")
    has_aliases = source.get("column_name_alias") or named.get("aliases")
    names = _names(context, first_select(query)) if query and not has_aliases else own
    pairs = zip(names if len(names) == len(own) else own, own, strict=True)
    repeated = {name for name, count in Counter(map(fold, names)).items() if count > 1}
    return [_Column(name if fold(name) in repeated else one, (table, one) if table else (one,)) for name, one in pairs]


def _names(context: Context, query: Node) -> list[str]:
    if "expanded_names" not in query:
        scope, names = context.scopes.of(query), []
        for item, name in zip(query["select_list"], query.get("postgres_names", ()), strict=False):
            names += [name] if name else [one.name for one in _of_star(context, scope, item)]
        query["expanded_names"] = names
    return list(query["expanded_names"])


def _of_join(context: Context, scope: Scope, join: Node) -> list[_Column]:
    if join["join_type"] in {"SEMI", "ANTI"} or join.get("ref_type") == "ASOF":
        return []
    left, right = _of_source(context, scope, join["left"]), _of_source(context, scope, join["right"])
    first, second = ({fold(one.path[-1]): one for one in side} for side in (left, right))
    common = [name for name in first if name in second]
    keys = common if join.get("ref_type") == "NATURAL" else list(map(fold, join.get("using_columns", ())))
    is_unclear = any(not one.path[1:] for name in set(common) - set(keys) for one in (first[name], second[name]))
    if not left or not right or not set(keys) <= set(common) or is_unclear:
        return []
    merged = [(second if join["join_type"] == "RIGHT" else first)[key] for key in keys]
    if join["join_type"] in {"FULL", "OUTER"}:
        merged = [_Column(one.name, one.path[-1:]) for one in merged]
    return merged + [one for one in left + right if fold(one.path[-1]) not in keys]
