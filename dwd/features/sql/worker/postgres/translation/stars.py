"""Expands `*` into a column list where PostgreSQL and DuckDB would select different columns.

In PostgreSQL, the keys of a USING join come first, and column names may repeat. A `*` is also expanded if one of its
columns is a quotient or an average. That column can then be rounded to hide DuckDB's floating-point error.
"""

from collections import Counter, defaultdict
from typing import NamedTuple

from dwd.features.sql.core.errors import Failure
from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tokens import fold_case
from dwd.features.sql.guard.tree import function_name, walk_nodes
from dwd.features.sql.worker.postgres.translation.context import Context
from dwd.features.sql.worker.postgres.translation.rounding import is_numeric
from dwd.features.sql.worker.syntax.expressions import column
from dwd.features.sql.worker.syntax.scopes import Scope, alias_of, first_select, is_plain_star, sort_keys, tables_of


class _Column(NamedTuple):
    name: str
    """The column's name in PostgreSQL."""
    path: tuple[str, ...]
    """The column's qualified name in DuckDB."""


def expand_stars(context: Context, query: Node) -> None:
    """Expands the stars of a select list in place. A star with DuckDB extensions, such as EXCLUDE, is left alone."""
    items, scope = query["select_list"], context.scopes.get_scope(query)
    _reject_ambiguous_sort_keys(query, _find_ambiguous_names(query))
    if not any(map(is_plain_star, items)):
        return
    renames = query["scope"] == first_select(context.tree)["scope"] and _may_repeat_names(context, query)
    merges = _has_using_or_natural_join(query["from_table"])
    has_numerics = context.may_have_numerics and any(
        "subquery" in table or scope.find_with_query(table) for table in tables_of(scope.source)
    )
    for index, item in reversed(list(enumerate(items))) if renames or merges or has_numerics else ():
        columns = _expand_star(context, scope, item)
        needs_rounding = has_numerics and any(
            is_numeric(context, column(*entry.path) | {"scope": query["scope"]}) for entry in columns
        )
        renamed = {fold_case(entry.name) for entry in columns if renames and entry.name != entry.path[-1]}
        if renamed or needs_rounding or (columns and merges):
            _reject_ambiguous_sort_keys(query, renamed)
            expanded = (column(*entry.path) | {"alias": entry.name if renames else entry.path[-1]} for entry in columns)
            items[index : index + 1] = [entry | {"scope": query["scope"]} for entry in expanded]
            query.get("postgres_names", [])[index : index + 1] = [entry.name for entry in columns]


def _has_using_or_natural_join(source: Node) -> bool:
    if source["type"] != "JOIN":
        return False
    has_keys = "using_columns" in source or source.get("ref_type") == "NATURAL"
    return has_keys or _has_using_or_natural_join(source["left"]) or _has_using_or_natural_join(source["right"])


def _may_repeat_names(context: Context, result: Node) -> bool:
    """Returns whether a subquery may have duplicate column names.

    Only the syntax is checked, so that for most queries DuckDB need not be asked to resolve the columns.
    """
    for node, _ in context.scopes.order:
        if (names := node.get("postgres_names")) and node["scope"] != result["scope"]:
            is_wider = names[1:] or node["from_table"]["type"] == "JOIN"
            if len(set(names)) < len(names) or ("" in names and is_wider):
                return True
    return False


def _find_ambiguous_names(query: Node) -> set[str]:
    """Returns the column names that the select list gives to more than one distinct expression."""
    outlines, tables = defaultdict[str, set[object]](set), defaultdict[str, set[str]](set)
    for name, item in zip(query.get("postgres_names", ()), query["select_list"], strict=False):
        parts = (function_name(part) or fold_case(part.get("column_names", [""])[-1]) for part in walk_nodes(item))
        outlines[name].add(
            (*filter(None, parts), *(str(part["literal"]) for part in walk_nodes(item) if "literal" in part))
        )
        tables[name].update(map(fold_case, item.get("column_names", [])[-2:-1]))
    return {name for name in outlines if name and (len(outlines[name]) > 1 or len(tables[name]) > 1)}


def _reject_ambiguous_sort_keys(query: Node, repeated: set[str]) -> None:
    for key in sort_keys(query):
        if (name := fold_case(".".join(key.get("column_names", ())))) in repeated:
            raise Failure.INVALID_QUERY.error(
                f"the sort key {name:.80} is ambiguous", hint="give the columns other names"
            )


def _expand_star(context: Context, scope: Scope, item: Node) -> list[_Column]:
    """Returns the columns that a star stands for, or an empty list if they are unknown."""
    source = scope.source
    if table := fold_case(item.get("relation_name", "")):
        source = next((joined for joined in tables_of(source) if fold_case(alias_of(joined)) == table), None)
    return _expand_source(context, scope, source) if source and is_plain_star(item) else []


def _expand_source(context: Context, scope: Scope, source: Node) -> list[_Column]:
    if source["type"] == "JOIN":
        return _expand_join(context, scope, source)
    table = alias_of(source)
    own = list(context.columns(scope, scope.source or source, table) if table else context.columns(scope, source))
    named = scope.find_with_query(source).get("value", {})
    query = named.get("query_node") or source.get("subquery", {}).get("node")
    has_aliases = source.get("column_name_alias") or named.get("aliases")
    names = _expand_names(context, first_select(query)) if query and not has_aliases else own
    pairs = zip(names if len(names) == len(own) else own, own, strict=True)
    repeated = {name for name, count in Counter(map(fold_case, names)).items() if count > 1}
    return [
        _Column(name if fold_case(name) in repeated else actual, (table, actual) if table else (actual,))
        for name, actual in pairs
    ]


def _expand_names(context: Context, query: Node) -> list[str]:
    if "expanded_names" not in query:
        scope, names = context.scopes.get_scope(query), []
        for item, name in zip(query["select_list"], query.get("postgres_names", ()), strict=False):
            names += [name] if name else [entry.name for entry in _expand_star(context, scope, item)]
        query["expanded_names"] = names
    return list(query["expanded_names"])


def _expand_join(context: Context, scope: Scope, join: Node) -> list[_Column]:
    if join["join_type"] in {"SEMI", "ANTI"} or join.get("ref_type") == "ASOF":
        return []
    left, right = _expand_source(context, scope, join["left"]), _expand_source(context, scope, join["right"])
    first, second = ({fold_case(entry.path[-1]): entry for entry in side} for side in (left, right))
    common = [name for name in first if name in second]
    keys = common if join.get("ref_type") == "NATURAL" else list(map(fold_case, join.get("using_columns", ())))
    is_unclear = any(not entry.path[1:] for name in set(common) - set(keys) for entry in (first[name], second[name]))
    if not left or not right or not set(keys) <= set(common) or is_unclear:
        return []
    merged = [(second if join["join_type"] == "RIGHT" else first)[key] for key in keys]
    if join["join_type"] in {"FULL", "OUTER"}:
        merged = [_Column(entry.name, entry.path[-1:]) for entry in merged]
    return merged + [entry for entry in left + right if fold_case(entry.path[-1]) not in keys]
