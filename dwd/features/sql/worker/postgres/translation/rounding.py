"""Rounds quotients and averages to 14 significant digits where they are compared, grouped, rounded or printed.

In PostgreSQL these values have the type `numeric`, but DuckDB computes them as DOUBLEs. The rounding hides the
floating-point error. Values are not rounded inside arithmetic or when a subquery passes them on, so 1 / 3.0 * 3 is
still 1. A division by a power of ten has no error to hide, and keeps all its digits.
"""

import re
from collections.abc import Iterator, Sequence

from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tokens import fold_case
from dwd.features.sql.guard.tree import arguments, function_name, walk_nodes
from dwd.features.sql.worker.postgres.translation.context import KEEPS_KIND, STATISTICS, Context, branches, table_of
from dwd.features.sql.worker.postgres.translation.macros import call_macro
from dwd.features.sql.worker.syntax.expressions import (
    column,
    constant,
    copy_tree,
    get_precision_and_scale,
    is_volatile,
    operands,
)
from dwd.features.sql.worker.syntax.scopes import (
    alias_of,
    fingerprint_node,
    first_select,
    group_keys,
    has_star,
    is_plain_star,
    name_of,
    sort_keys,
    tables_of,
    with_referenced_items,
)

DIGITS = 14
_KEEPS_DIGITS = re.compile(r"#negate|abs|min|max|greatest|least|lag|lead|(first|last)_value")
_TAKES_FLOATS = re.compile(
    r"to_(timestamp|seconds)|make_\w+|quantile_cont|corr|(regr|covar)_\w+|a?(sin|cos|tan|cot)[h2]?|radians|degrees|cbrt"
)


def is_numeric(context: Context, node: Node) -> bool:
    """Returns whether the node is a `numeric` held as a DOUBLE.

    DuckDB is asked for the type only if the node's syntax could produce such a value.
    """
    return context.may_have_numerics and _may_be_numeric(context, node) and context.kind(node) == "numeric"


def _may_be_numeric(context: Context, node: Node) -> bool:
    if "postgres_kind" in node:
        return bool(node["postgres_kind"] == "numeric")
    if (origin := context.scopes.find_definition(node)) is not node:
        return any(is_numeric(context, source) for source in (origin, *context.scopes.find_union_peers(node)))
    name = node.get("function_name", "").lower()
    if name in {"sqrt", "ln", "log"} or STATISTICS.fullmatch(name):
        return not has_star(node)
    return any(_may_be_numeric(context, term) for term in _find_terms(node))


def _find_terms(node: Node) -> list[Node]:
    """Returns the operands that must reach a node unrounded.

    They are the terms of arithmetic, the branches of CASE and COALESCE, and the arguments of functions that do their
    own rounding.
    """
    name = node.get("function_name", "").lower()
    is_arithmetic = KEEPS_KIND.fullmatch(name) or STATISTICS.fullmatch(name) or name in {"div", "width_bucket"}
    return arguments(node) if is_arithmetic else branches(node)


def is_exact_quotient(context: Context, node: Node, visited: frozenset[int] = frozenset()) -> bool:
    """Returns whether the node divides an exact number by a power of ten, or only passes such a quotient on."""
    name = node.get("function_name", "").lower()
    if name == "#shift":
        return True
    if id(node) in visited:  # a recursive query
        return False
    if (origin := context.scopes.find_definition(node)) is not node:
        sources = [origin, *context.scopes.find_union_peers(node)]
    elif _KEEPS_DIGITS.fullmatch(name):
        sources = arguments(node)
    else:
        sources = branches(node)
    others = [source for source in sources if not is_exact_quotient(context, source, visited | {id(node)})]
    return len(others) < len(sources) and all(other["class"] == "CONSTANT" for other in others)


def round_unless_exact(context: Context, value: Node) -> Node:
    return value if is_exact_quotient(context, value) else round_digits(context, value)


def _needs_rounding(context: Context, value: Node) -> bool:
    return is_numeric(context, value) and not is_exact_quotient(context, value)


def round_digits(context: Context, value: Node) -> Node:
    return value if function_name(value) == "#round" else call_macro(context, "#round", value)


def as_float(context: Context, value: Node) -> Node:
    """Removes rounding error from a `numeric` that is about to be used as a float. Other values are unchanged."""
    return call_macro(context, "#float", value) if _needs_rounding(context, value) else value


def round_operands(context: Context, node: Node) -> None:
    """Rounds an expression's operands and its sort and partition keys in place, except those from `_find_terms`."""
    if node["class"] == "CAST" or node["type"] in {"OPERATOR_IS_NULL", "OPERATOR_IS_NOT_NULL"}:
        return
    terms = set() if node.get("distinct") else set(map(id, _find_terms(node)))
    values = [value for value in operands(node) if id(value) not in terms]
    if "subquery" in node and "child" in node:
        _round_rows_alike(context, [[node["child"]], *_list_rows(node["subquery"]["node"])])
        round_columns(context, node["subquery"]["node"])
    is_comparison = node["class"] == "COMPARISON" or node["type"].startswith("COMPARE_")
    if is_comparison and any(function_name(value) == "row" or _list_elements(value) for value in values):
        _round_rows_alike(context, [[value] for value in values])
    if not any(is_numeric(context, value) for value in values):
        return
    meets_float = is_comparison and any(context.kind(value) in {"float", "real"} for value in values)
    is_rounded = any(_needs_rounding(context, value) for value in values)
    for value in values:
        width, scale = get_precision_and_scale(context.type_of(value)) if is_comparison else (0, 0)
        if meets_float or _TAKES_FLOATS.fullmatch(function_name(node)):
            _replace(value, as_float(context, dict(value)))
        elif scale and width > DIGITS and not is_rounded:
            _replace(value, call_macro(context, "#shift", dict(value), constant(0)))
        elif (scale and width > DIGITS) or (is_comparison and is_rounded and is_exact_quotient(context, value)):
            # A long number must still equal its own average.
            _replace(value, round_digits(context, dict(value)))
        else:
            _round_each(context, [value])


def round_columns(context: Context, query: Node) -> None:
    """Rounds, in place, each column of a query that is a `numeric` held as a DOUBLE."""
    if query["type"] == "SELECT_NODE":
        for row in query["from_table"].get("values", ()):
            _round_each(context, row)
        _round_each(context, query["select_list"], keep_names=True)
    else:
        for part in query.get("children") or (query["left"], query["right"]):
            round_columns(context, part)


def round_keys(context: Context, query: Node) -> None:
    """Rounds, in place, the values by which a query matches, groups or sorts its rows."""
    if query["type"] != "SELECT_NODE":
        keeps_all = query.get("union_all") or ("UNION" in query.get("setop_type", "") and query.get("setop_all", True))
        if not keeps_all:
            _round_rows_alike(context, _list_rows(query))
        if not keeps_all or sort_keys(query):
            round_columns(context, query)
        return
    _round_untraced_sources(context, query)
    _round_join_keys(context, query)
    keys, is_distinct = sort_keys(query), False
    for modifier in query.get("modifiers", ()):
        keys += modifier.get("distinct_on_targets", ())
        is_distinct |= modifier["type"] == "DISTINCT_MODIFIER" and not modifier.get("distinct_on_targets")
    own_keys = [key for key in keys if not with_referenced_items(query, [key])[1:]]
    _round_group_keys(context, query, own_keys)
    is_grouped_by_all = query.get("aggregate_handling") == "FORCE_AGGREGATES"
    if is_distinct or is_grouped_by_all or any(map(has_star, keys)) or query is first_select(context.tree):
        round_columns(context, query)
    for key in keys:
        item = with_referenced_items(query, [key])[-1]
        if item is key or function_name(item) == "#round" or not may_repeat(item):
            _round_each(context, [item], keep_names=item is not key)
        elif _needs_rounding(context, item):  # the outer query still gets all digits
            _replace(key, round_digits(context, copy_tree(item) | {"alias": ""}))


def may_repeat(node: Node) -> bool:
    """Returns whether the node is safe to duplicate: it has no subquery and no volatile function.

    A copy of a volatile call could have another value, and nested copies of subqueries could multiply the query.
    """
    return not any("subquery" in part or is_volatile(part) for part in walk_nodes(node))


def _round_group_keys(context: Context, query: Node, sorted_by: list[Node]) -> None:
    """Rounds each GROUP BY key wherever it occurs in the query, so that DuckDB still recognizes the occurrences."""
    keys = group_keys(query)
    if not any(is_numeric(context, key) for key in keys):
        return
    _spell_out_exact_keys(context, query)
    outlines = set(map(fingerprint_node, keys))
    clauses = [*sorted_by, *filter(None, map(query.get, ("having", "qualify")))]
    if not all(map(may_repeat, (*query["select_list"], *clauses))):  # a subquery can use only a plain column as a key
        for key in keys:
            if key["class"] == "COLUMN_REF":
                _round_at_source(context, key)
                outlines.discard(fingerprint_node(key))

    def find_uses(node: Node) -> list[Node]:
        if function_name(node) == "#round" and fingerprint_node(arguments(node)[0]) in outlines:
            return []
        if fingerprint_node(node) in outlines:
            return [node]
        uses = [use for operand in operands(node) for use in find_uses(operand)]
        return [] if uses and context.is_aggregate(node) else uses

    for item in query["select_list"]:
        for use in find_uses(item):
            _round_each(context, [use], keep_names=use is item)
    _round_each(context, [use for clause in (*query["group_expressions"], *clauses) for use in find_uses(clause)])


def _spell_out_exact_keys(context: Context, query: Node) -> None:
    """Replaces each GROUP BY number or alias of an exact quotient, because an outer query may round that column."""
    for key in query["group_expressions"]:
        item = with_referenced_items(query, [key])[-1]
        is_column = "column_names" in key and table_of(context, context.scopes.get_scope(query), key)
        if item is not key and not is_column and may_repeat(item) and is_exact_quotient(context, item):
            _replace(key, copy_tree(item) | {"alias": ""})


def _round_untraced_sources(context: Context, query: Node) -> None:
    """Rounds all columns of each subquery in FROM whose columns cannot be traced to their uses.

    This applies if the subquery is read as a whole row or through PIVOT. It also applies if its columns pass through a
    `*` that renames or modifies them.
    """
    scope = context.scopes.get_scope(query)
    has_modified_star = any(has_star(item) and not is_plain_star(item) for item in query["select_list"])
    names = {
        fold_case(".".join(part.get("column_names", ()))) for item in query["select_list"] for part in walk_nodes(item)
    }
    for table in tables_of(query["from_table"]):
        source = table.get("source", table)
        named = scope.find_with_query(source).get("value", {})
        if inner := named.get("query_node") or source.get("subquery", {}).get("node"):
            is_renamed = source.get("column_name_alias") or named.get("aliases")
            first = first_select(inner)
            renames_star = (
                is_renamed
                and "values" not in first["from_table"]
                and any(map(has_star, context.scopes.get_scope(first).items))
            )
            if has_modified_star or renames_star or source is not table or fold_case(alias_of(table)) in names - {""}:
                round_columns(context, inner)


def _round_join_keys(context: Context, query: Node) -> None:
    keys = list(_find_join_keys(context, query, query["from_table"]))
    for name in {key["column_names"][-1] for key in keys}:
        namesakes = [key for key in keys if key["column_names"][-1] == name]
        _round_alike(context, list(map(context.scopes.find_definition, namesakes)))
    for key in keys:
        _round_at_source(context, key)


def _find_join_keys(context: Context, query: Node, join: Node) -> Iterator[Node]:
    """Yields the columns that USING or NATURAL compares."""
    if join["type"] != "JOIN":
        return
    sides, names = (join["left"], join["right"]), join.get("using_columns", ())
    for side in sides:
        yield from _find_join_keys(context, query, side)
    if join.get("ref_type") == "NATURAL":
        left, right = (set(map(fold_case, context.columns(context.scopes.get_scope(query), side))) for side in sides)
        names = left & right
    for table in tables_of(join):
        yield from (column(*filter(None, (alias_of(table), name))) | {"scope": query["scope"]} for name in names)


def _list_rows(query: Node) -> list[list[Node]]:
    """Returns the select list, or the rows of VALUES, of each branch of a query."""
    if query["type"] == "SELECT_NODE":
        return list(query["from_table"].get("values") or [query["select_list"]])
    return [row for part in query.get("children") or (query["left"], query["right"]) for row in _list_rows(part)]


def _list_fields(values: Sequence[Node]) -> list[Node]:
    """Returns the values, with each row constructor replaced by its fields."""
    rows = (_list_fields(arguments(value)) if function_name(value) == "row" else [value] for value in values)
    return [field for row in rows for field in row]


def _list_elements(value: Node) -> list[Node]:
    """Returns the elements of an array constructor, which ANY and ALL wrap in `unnest`. Other values have none."""
    if value["type"] != "ARRAY_CONSTRUCTOR" and function_name(value) not in {"list_value", "unnest"}:
        return []
    return [element for operand in operands(value) for element in _list_elements(operand) or [operand]]


def _round_rows_alike(context: Context, rows: Sequence[Sequence[Node]]) -> None:
    for peers in zip(*map(_list_fields, rows), strict=False):
        _round_alike(context, [element for peer in peers for element in _list_elements(peer) or [peer]])


def _round_alike(context: Context, values: Sequence[Node]) -> None:
    """Rounds the exact quotients among values that are matched with each other, if another of them is rounded."""
    exact = [value for value in values if is_exact_quotient(context, value)]
    if exact and any(function_name(value) == "#round" or _needs_rounding(context, value) for value in values):
        for value in exact:
            _replace(value, round_digits(context, value | {"alias": ""}) | {"alias": name_of(value)})


def _round_at_source(context: Context, use: Node) -> None:
    _round_each(context, [context.scopes.find_definition(use), *context.scopes.find_union_peers(use)])


def _round_each(context: Context, values: list[Node], *, keep_names: bool = False) -> None:
    for value in values:
        if _needs_rounding(context, value):
            alias = name_of(value) if keep_names else value.get("alias", "")
            _replace(value, round_digits(context, value | {"alias": ""}) | {"alias": alias})


def _replace(node: Node, new: Node) -> None:
    node.clear()
    node.update(new)
