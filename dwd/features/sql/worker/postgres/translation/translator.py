"""Rewrites a validated query so that DuckDB gives the results that PostgreSQL would.

It applies the translation rules to the syntax tree, and renders the tree as SQL. That SQL is then validated again, to
ensure that it names only tables and functions that the query may use.

Invariant: a parameter's value, and every value derived from it, stays a parameter and never becomes SQL text.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from itertools import zip_longest

import duckdb

from dwd.base.errors import DwError
from dwd.features.sql.guard.checked import Checked, Node
from dwd.features.sql.guard.tree import arguments, children, function_name, walk_nodes
from dwd.features.sql.worker.postgres.translation import (
    aggregates,
    arithmetic,
    arrays,
    comparisons,
    documents,
    json_building,
    patterns,
    strings,
    times,
)
from dwd.features.sql.worker.postgres.translation.arithmetic import add_overflow_checks
from dwd.features.sql.worker.postgres.translation.casts import cast_numerics_to_real, translate_cast
from dwd.features.sql.worker.postgres.translation.columns import (
    ColumnNames,
    check_recursive_query,
    coerce_set_operation,
    format_result,
    translate_table_function,
)
from dwd.features.sql.worker.postgres.translation.comparisons import (
    require_sortable,
    translate_comparison,
    translate_null_test,
)
from dwd.features.sql.worker.postgres.translation.context import Context, Rules, branches, table_of
from dwd.features.sql.worker.postgres.translation.guards import guard_aggregates, guard_subqueries
from dwd.features.sql.worker.postgres.translation.literals import coerce_operands, coerce_values, translate_literal
from dwd.features.sql.worker.postgres.translation.rounding import round_columns, round_keys, round_operands
from dwd.features.sql.worker.postgres.translation.stars import expand_stars
from dwd.features.sql.worker.syntax.expressions import (
    constant,
    evaluate_once,
    map_tree,
    operands,
    render_sql,
    strip_bound_type,
)
from dwd.features.sql.worker.syntax.scopes import first_select, sort_keys, with_referenced_items

Position = Callable[[int], int]
_RULES: Rules = {
    **aggregates.RULES,
    **arithmetic.RULES,
    **arrays.RULES,
    **comparisons.RULES,
    **documents.RULES,
    **json_building.RULES,
    **patterns.RULES,
    **strings.RULES,
    **times.RULES,
}
_SIGNATURES = defaultdict(list)
for _signature in _RULES:
    for _name in _signature.partition("(")[0].split():
        _SIGNATURES[_name].append(_signature)


def translate_query(
    connection: duckdb.DuckDBPyConnection, checked: Checked, position: Position
) -> tuple[Checked, Position]:
    """Returns the translated query, and a function that maps its byte offsets to positions in the caller's text."""
    context = _apply_rules(Context(connection, checked), checked, position)
    context.tree = add_overflow_checks(context.tree)
    guard_subqueries(context)
    text = render_sql(connection, context.tree)
    tree, names = context.parse_and_check(text)
    values = {use["identifier"]: context.values[use["identifier"]] for use in names.parameters}

    def to_original_position(offset: int) -> int:
        source_offset = _find_source_offset(offset, tree, context.tree)
        return 0 if source_offset is None else position(source_offset)

    return replace(checked, text=text, tree=tree, values=values, edits=()), to_original_position


def _apply_rules(context: Context, checked: Checked, position: Position) -> Context:
    ColumnNames(context, checked.text).assign()
    for node, place in context.scopes.order:
        context.place = place
        try:
            _translate(context, node)
        except DwError as error:
            if "query_location" in node:
                error.fields["position"] = position(node["query_location"])
            raise
    guard_aggregates(context)
    round_columns(context, context.tree)
    format_result(context)
    return context


def _translate(context: Context, node: Node) -> None:
    """Translates a node in place. It must stay the same object, because `context.scopes` holds references to it."""
    new = None
    if "column_names" in node and "scope" in node:
        context.scopes.record_source_scope(node, lambda scope: table_of(context, scope, node))
    if sorted_by := sort_keys(node):
        require_sortable(
            context, with_referenced_items(first_select(node) if "setop_type" in node else node, sorted_by)
        )
    if "class" in node:
        cast_numerics_to_real(context, node)
        round_operands(context, node)
        if any(map(context.is_jsonb, branches(node))):
            node["postgres_kind"] = "jsonb"
    if rule := _BY_NODE.get(node.get("class", "")) or _BY_NODE.get(str(node.get("type"))):
        context.node = strip_bound_type(node)
        alias = context.node.pop("alias", "")
        if new := rule(context, context.node):
            if "class" in new:
                new = documents.normalize_jsonb(context, evaluate_once(new, _flatten_operands(context.node)))
                new = new | {"origin": node.get("query_location")}
            node.clear()
            node.update(new | ({"alias": alias} if alias else {}))
    if node.get("class", "CAST") != "CAST" and (not new or node.get("is_operator")):
        coerce_operands(context, node)
    if context.may_have_numerics and node.get("type") in ("SELECT_NODE", "SET_OPERATION_NODE", "RECURSIVE_CTE_NODE"):
        round_keys(context, node)


def _flatten_operands(node: Node) -> list[Node]:
    """Returns the node's operands, followed by the fields of any operand that is a row."""
    given = list(operands(node))
    return given + [field for arg in given if function_name(arg) == "row" for field in _flatten_operands(arg)]


def _translate_call(context: Context, node: Node) -> Node | None:
    given = arguments(node)
    if any("name" in arg for arg in node.get("arguments", ())) or any(
        arg["type"] == "OPERATOR_UNPACK" for arg in given
    ):
        return None
    for signature in _SIGNATURES.get(".".join(node["qualified_name"]["path"]).lower(), ()):
        if _matches_signature(context, signature, given):
            return _RULES[signature](context, *given)
    return None


def _translate_try(_: Context, node: Node) -> Node:
    """Replaces error() calls with NULL, because DuckDB forbids them inside TRY."""
    return map_tree(node, lambda part: constant(None) if part.get("function_name") == "error" else None)


def _matches_signature(context: Context, signature: str, given: list[Node]) -> bool:
    kinds = signature.partition("(")[2][:-1].replace(",", "").split()
    if kinds[-1:] == ["..."]:
        kinds, given = kinds[:-1], given[: len(kinds) - 1]
    if not sum("?" not in arg for arg in kinds) <= len(given) <= len(kinds):
        return False
    pairs = ((kind.rstrip("?").split("|"), arg) for kind, arg in zip(kinds, given, strict=False))
    return all(
        allowed == ["_"] or (context.kind(arg) or _guess_kind(context, arg)) in allowed for allowed, arg in pairs
    )


def _guess_kind(context: Context, node: Node) -> str:
    """Returns "text" for a NULL, because a parameter without a value will be text when the statement runs."""
    return "text" if context.is_null(node) else ""


def _find_source_offset(offset: int, tree: Node, source: Node) -> int | None:
    """Maps an offset in the generated SQL to the offset of the corresponding node in the untranslated query."""

    def label(node: Node) -> object:
        return node.get("type"), node.get("column_names"), node.get("function_name")

    matches = [node for node in walk_nodes(tree) if node.get("query_location") == offset]
    if not matches:
        return None
    wanted = label(matches[-1])
    twins = (node for node in walk_nodes(tree) if label(node) == wanted)
    offsets = (location for node, location in _iter_source_offsets(source, None) if label(node) == wanted)
    return next(location for twin, location in zip_longest(twins, offsets) if twin is matches[-1])


def _iter_source_offsets(node: Node, around: int | None) -> Iterator[tuple[Node, int | None]]:
    """Yields each node with its source offset. A generated node gets the offset of the expression it replaces."""
    offset = node.get("query_location") or node.get("origin") or around
    yield node, offset
    for _, child in children(node):
        yield from _iter_source_offsets(child, offset)


_BY_NODE: Mapping[str, Callable[[Context, Node], Node | None]] = {
    "CONSTANT": translate_literal,
    "CAST": translate_cast,
    "OPERATOR_TRY": _translate_try,
    "SUBQUERY": arrays.translate_any_array,
    "ARRAY_CONSTRUCTOR": arrays.check_array_constructor,
    "SELECT_NODE": expand_stars,
    "EXPRESSION_LIST": coerce_values,
    "TABLE_FUNCTION": translate_table_function,
    "RECURSIVE_CTE_NODE": check_recursive_query,
    "SET_OPERATION_NODE": coerce_set_operation,
    **dict.fromkeys(("FUNCTION", "WINDOW"), _translate_call),
    **dict.fromkeys(("ARRAY_EXTRACT", "ARRAY_SLICE"), arrays.translate_subscript),
    **dict.fromkeys(("COMPARISON", "BETWEEN", "COMPARE_IN", "COMPARE_NOT_IN"), translate_comparison),
    **dict.fromkeys(("OPERATOR_IS_NULL", "OPERATOR_IS_NOT_NULL"), translate_null_test),
}
"""The translation rule for each kind of syntax tree node, keyed by the node's "class" or "type" field."""
