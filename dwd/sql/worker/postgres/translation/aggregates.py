"""Translates aggregate functions."""

from __future__ import annotations

from dwd.sql.guard.checked import Node
from dwd.sql.worker.postgres.translation.context import Context, Rules
from dwd.sql.worker.syntax.expressions import call, cast, constant, fill


def _collected(context: Context, value: Node, *separator: Node) -> Node:
    """PostgreSQL sorts the values for DISTINCT, and takes a NULL separator for an empty one."""
    rest = (constant("") if context.is_null(one) else one for one in separator)
    node = call(context.node["function_name"], value, *rest, like=context.node)
    if node.get("distinct") and node["class"] == "FUNCTION" and not _orders(node) and value["class"] != "CONSTANT":
        order = {"type": "ASCENDING", "null_order": "ORDER_DEFAULT", "expression": value}
        node["order_bys"] = {"type": "ORDER_MODIFIER", "orders": [order]}
    return node


def _percentile(context: Context, _: Node) -> None:
    """DuckDB would round the result to the scale of the values."""
    for order in _orders(context.node):
        if context.kind(order["expression"]) in {"decimal", "real"}:
            order["expression"] = cast(order["expression"], "DOUBLE")


def _mode(context: Context) -> Node | None:
    """Of values that are equally frequent, PostgreSQL takes the first in the given order."""
    values = [order["expression"] for order in _orders(context.node)]
    return call("list_mode", call("list", *values, like=context.node)) if values else None


def _orders(node: Node) -> list[Node]:
    return list(node.get("order_bys", {}).get("orders", ()))


RULES: Rules = {
    "array_agg string_agg(_, _?)": _collected,
    "quantile_cont(_)": _percentile,
    "mode()": _mode,
    "every(_)": lambda context, value: call("bool_and", value, like=context.node),
    "corr regr_slope regr_intercept(_, _)": lambda context, *_: fill("nullif($1, 'NaN'::DOUBLE)", context.node),
}
