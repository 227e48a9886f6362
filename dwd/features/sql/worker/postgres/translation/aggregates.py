"""Translates aggregate functions."""

from __future__ import annotations

from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tree import function_name, nodes
from dwd.features.sql.worker.postgres.translation.arrays import require_one_dimension
from dwd.features.sql.worker.postgres.translation.context import Context, Rules, unsupported
from dwd.features.sql.worker.postgres.translation.numerics import known_digits, may_be_inexact
from dwd.features.sql.worker.postgres.translation.text_forms import element_of, for_each
from dwd.features.sql.worker.syntax.expressions import call, cast, constant, copied, fill


def _collected(context: Context, value: Node, *separator: Node) -> Node:
    """PostgreSQL sorts the values for DISTINCT, and takes a NULL separator for an empty one."""
    if function_name(context.node) == "array_agg":
        require_one_dimension(context, value)
    rest = (constant("") if context.is_null(one) else one for one in separator)
    node = call(context.node["function_name"], value, *rest, like=context.node)
    if node.get("distinct") and node["class"] == "FUNCTION" and not _orders(node) and value["class"] != "CONSTANT":
        if any(one.get("distinct") and _orders(one) for one in nodes(value)):  # each level would double the query
            raise unsupported("nesting aggregates with DISTINCT", "give the outer one an ORDER BY")
        order = {"type": "ASCENDING", "null_order": "ORDER_DEFAULT", "expression": value}
        node["order_bys"] = {"type": "ORDER_MODIFIER", "orders": [order]}
    if function_name(node) == "array_agg" and may_be_inexact(context, value):
        return for_each(node, known_digits(context, value, element_of("DOUBLE[]")))
    return node


def _percentile(context: Context, _: Node) -> None:
    """DuckDB would round the result to the scale of the values."""
    for order in _orders(context.node):
        if context.kind(order["expression"]) in {"decimal", "real"}:
            order["expression"] = cast(order["expression"], "DOUBLE")


def _mode(context: Context) -> Node | None:
    """Of values that are equally frequent, PostgreSQL takes the first in the given order."""
    if len(orders := _orders(context.node)) != 1:
        return None
    values = call("list", copied(orders[0]["expression"]), like=context.node)
    return call("list_mode", call("list_reverse_sort" if orders[0]["type"] == "DESCENDING" else "list_sort", values))


def _sum_of_floats(context: Context, _: Node) -> Node:
    """PIVOT allows no expression around its aggregate."""
    return context.node | {"may_overflow": context.place.clause in {"select_list", "having", "modifiers"}}


def _with_default(context: Context, value: Node, offset: Node, default: Node) -> Node | None:
    """DuckDB would cast the default to the type of the value."""
    common = context.type_of(fill("coalesce($1, $2)", value, default))
    if common in {"", context.type_of(value)}:
        return None
    return call(context.node["function_name"], cast(value, common), offset, default, like=context.node)


def _orders(node: Node) -> list[Node]:
    return list(node.get("order_bys", {}).get("orders", ()))


RULES: Rules = {
    "array_agg string_agg(_, _?)": _collected,
    "quantile_cont(_)": _percentile,
    "sum(real)": lambda context, _: cast(context.node, "FLOAT"),
    "sum avg(float)": _sum_of_floats,
    "lag lead(_, _, _)": _with_default,
    "mode()": _mode,
    "every(_)": lambda context, value: call("bool_and", value, like=context.node),
    "corr regr_slope regr_intercept(_, _)": lambda context, *_: fill("nullif($1, 'NaN'::DOUBLE)", context.node),
}
