"""Applies the rules to the tree of a checked query, prints the result, and has the guard check its names again.

Invariant: the value of a parameter, and all that is derived from it, stays a parameter.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Mapping
from dataclasses import replace
from itertools import zip_longest

import duckdb

from dwd.base.errors import DwError
from dwd.sql.core.catalogue import Catalogue, View
from dwd.sql.guard.checked import Checked, Node, Vocabulary
from dwd.sql.guard.names import Names
from dwd.sql.guard.tree import nodes, parse
from dwd.sql.worker.postgres.functions import FUNCTIONS
from dwd.sql.worker.postgres.translation import aggregates, arithmetic, arrays, documents, patterns, strings, times
from dwd.sql.worker.postgres.translation.casts import translate_cast
from dwd.sql.worker.postgres.translation.columns import ColumnNames, format_result, set_operation, table_function
from dwd.sql.worker.postgres.translation.comparisons import comparison, null_test
from dwd.sql.worker.postgres.translation.context import Context, Rules
from dwd.sql.worker.postgres.translation.literals import coerce_operands, coerce_values, literal
from dwd.sql.worker.syntax.expressions import constant, mapped, printed, unannotated
from dwd.sql.worker.tables.constants import arguments

Position = Callable[[int], int]
_RULES: Rules = {
    **aggregates.RULES,
    **arithmetic.RULES,
    **arrays.RULES,
    **documents.RULES,
    **patterns.RULES,
    **strings.RULES,
    **times.RULES,
}
_SIGNATURES = defaultdict(list)
for _signature in _RULES:
    for _name in _signature.partition("(")[0].split():
        _SIGNATURES[_name].append(_signature)


def translated(connection: duckdb.DuckDBPyConnection, checked: Checked, position: Position) -> tuple[Checked, Position]:
    """Returns the query with PostgreSQL's meaning, and the map from its offsets to the caller's positions."""
    context = Context(connection, checked)
    ColumnNames(context, checked.text).assign()
    for node, place in context.scopes.order:
        context.place = place
        try:
            _translate(context, node)
        except DwError as error:
            if "query_location" in node:
                error.fields["position"] = position(node["query_location"])
            raise
    format_result(context)
    text = printed(connection, context.tree)
    tree = parse(text, lambda _: 0)
    views = (*checked.views, *(View(name=read.name, pattern="", format="") for read in checked.reads))
    macros = FUNCTIONS & {node.get("function_name", "").lower() for node in nodes(checked.tree)}
    vocabulary = Vocabulary(relations=checked.relations, functions=macros, table_functions=macros)
    names = Names(tree, Catalogue(tables=checked.tables, views=views), vocabulary, lambda _: 0)
    values = {use["identifier"]: context.values[use["identifier"]] for use in names.parameters}

    def original(offset: int) -> int:
        found = _counterpart(offset, tree, context.tree)
        return 0 if found is None else position(found)

    return replace(checked, text=text, tree=tree, values=values, edits=()), original


def _translate(context: Context, node: Node) -> None:
    """Changes the node in place, because scopes refer to it."""
    new = None
    if rule := _BY_NODE.get(node.get("class", "")) or _BY_NODE.get(str(node.get("type"))):
        context.node = unannotated(node)
        alias = context.node.pop("alias", "")
        if new := rule(context, context.node):
            new = new | ({"alias": alias} if alias else {})
            node.clear()
            node.update(new)
    if node.get("class", "CAST") != "CAST" and (not new or node.get("is_operator")):
        coerce_operands(context, node)


def _call(context: Context, node: Node) -> Node | None:
    given = arguments(node)
    if any("name" in one for one in node.get("arguments", ())) or any(
        one["type"] == "OPERATOR_UNPACK" for one in given
    ):
        return None
    for signature in _SIGNATURES.get(".".join(node["qualified_name"]["path"]).lower(), ()):
        if _matches(context, signature, given):
            return _RULES[signature](context, *given)
    return None


def _try(_: Context, node: Node) -> Node:
    """DuckDB allows no call of error() inside TRY."""
    return mapped(node, lambda one: constant(None) if one.get("function_name") == "error" else None)


def _matches(context: Context, signature: str, given: list[Node]) -> bool:
    kinds = signature.partition("(")[2][:-1].replace(",", "").split()
    if kinds[-1:] == ["..."]:
        kinds, given = kinds[:-1], given[: len(kinds) - 1]
    if not sum("?" not in one for one in kinds) <= len(given) <= len(kinds):
        return False
    pairs = ((kind.rstrip("?").split("|"), one) for kind, one in zip(kinds, given, strict=False))
    return all(allowed == ["_"] or (context.kind(one) or _open(context, one)) in allowed for allowed, one in pairs)


def _open(context: Context, node: Node) -> str:
    """A parameter without a value will be text when the statement runs."""
    return "text" if context.is_null(node) else ""


def _counterpart(offset: int, tree: Node, source: Node) -> int | None:
    """Turns the offset of a node in the printed text into that of the node from which it was printed."""

    def label(node: Node) -> object:
        return node.get("type"), node.get("column_names"), node.get("function_name")

    found = [node for node in nodes(tree) if node.get("query_location") == offset]
    if not found:
        return None
    twins = ([node for node in nodes(root) if label(node) == label(found[-1])] for root in (tree, source))
    return next((other or {}).get("query_location") for one, other in zip_longest(*twins) if one is found[-1])


_BY_NODE: Mapping[str, Callable[[Context, Node], Node | None]] = {
    "CONSTANT": literal,
    "CAST": translate_cast,
    "OPERATOR_TRY": _try,
    "SUBQUERY": arrays.quantified,
    "EXPRESSION_LIST": coerce_values,
    "TABLE_FUNCTION": table_function,
    "SET_OPERATION_NODE": set_operation,
    **dict.fromkeys(("FUNCTION", "WINDOW"), _call),
    **dict.fromkeys(("ARRAY_EXTRACT", "ARRAY_SLICE"), arrays.subscript),
    **dict.fromkeys(("COMPARISON", "BETWEEN", "COMPARE_IN", "COMPARE_NOT_IN"), comparison),
    **dict.fromkeys(("OPERATOR_IS_NULL", "OPERATOR_IS_NOT_NULL"), null_test),
}
"""The rules by the class or the type of a node."""
