"""Translates PostgreSQL's aggregate functions into DuckDB expressions that give the same results."""

from typing import LiteralString

from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tree import function_name, walk_nodes
from dwd.features.sql.worker.postgres.translation.arrays import require_one_dimension
from dwd.features.sql.worker.postgres.translation.context import Context, Rules, unsupported_error
from dwd.features.sql.worker.postgres.translation.macros import as_numeric, call_macro
from dwd.features.sql.worker.postgres.translation.rounding import may_repeat
from dwd.features.sql.worker.syntax.expressions import call, cast, constant, copy_tree, fill, get_precision_and_scale

_LOW_DIGITS: LiteralString = "$1 % 100000000000000"
"""SQL that keeps a value's lowest 14 digits, so that the sum of ten billion squares fits into a HUGEINT."""
_SAME_HIGH_DIGITS: LiteralString = "$1 // 100000000000000 = $2 // 100000000000000"
_VARIANCE: LiteralString = """CASE WHEN $1 > $5 AND $4
    THEN (($3 - $2 // $1 * ($2 + $2 % $1))::DOUBLE - pow(($2 % $1)::DOUBLE, 2) / $1) / ($1 - $5) / $6 END"""
"""SQL that computes a variance from exact integer sums.

$1 is the count, $2 the sum, and $3 the sum of squares. $4 says whether those sums give the exact result. $5 is 1 for a
sample variance and 0 for a population variance. $6 is the square of the factor that scaled the values to integers.
"""
_SPREAD_SCALE_MAX = 9


def _translate_array_string_agg(context: Context, value: Node, *separator: Node) -> Node:
    """Translates array_agg and string_agg. PostgreSQL sorts DISTINCT values, and treats a NULL separator as empty."""
    if function_name(context.node) == "array_agg":
        require_one_dimension(context, value)
    rest = (constant("") if context.is_null(part) else part for part in separator)
    node = call(context.node["function_name"], value, *rest, like=context.node)
    if (
        node.get("distinct")
        and node["class"] == "FUNCTION"
        and not _get_order_keys(node)
        and value["class"] != "CONSTANT"
    ):
        if any(
            part.get("distinct") and _get_order_keys(part) for part in walk_nodes(value)
        ):  # each level would double the query
            raise unsupported_error("nesting aggregates with DISTINCT", "give the outer one an ORDER BY")
        order = {"type": "ASCENDING", "null_order": "ORDER_DEFAULT", "expression": value}
        node["order_bys"] = {"type": "ORDER_MODIFIER", "orders": [order]}
    return node


def _translate_percentile(context: Context, _: Node) -> None:
    """Casts the ORDER BY values of a percentile to DOUBLE. DuckDB would round the result to the input's scale."""
    for order in _get_order_keys(context.node):
        if context.kind(order["expression"]) in {"decimal", "real"}:
            order["expression"] = cast(order["expression"], "DOUBLE")


def _translate_mode(context: Context) -> Node | None:
    """Translates mode() so that, as in PostgreSQL, the first value in sort order wins a tie."""
    if len(orders := _get_order_keys(context.node)) != 1:
        return None
    values = call("list", copy_tree(orders[0]["expression"]), like=context.node)
    return call("list_mode", call("list_reverse_sort" if orders[0]["type"] == "DESCENDING" else "list_sort", values))


def _translate_float_sum(context: Context, _: Node) -> Node:
    """Marks a sum or average of floats for an overflow check.

    The check wraps the call in another expression, so it is omitted where that is not allowed, as in PIVOT.
    """
    return context.node | {"may_overflow": context.place.clause in {"select_list", "having", "modifiers"}}


def _may_split_aggregate(context: Context) -> bool:
    """Returns whether the current aggregate call may be replaced by several aggregates. PIVOT allows only one."""
    is_free = context.place.clause in {"select_list", "having", "modifiers", "qualify"}
    return is_free and not context.node.get("distinct") and may_repeat(context.node)


def _translate_numeric_sum(context: Context, value: Node) -> Node:
    """Translates sum and avg to Kahan summation, whose rounding error does not grow with the number of rows."""
    name, like = f"f{context.node['function_name'].lower()}", context.node
    if not _may_split_aggregate(context):
        return as_numeric(call(name, value, like=like))
    size = copy_tree(call(name[1:], call("abs", value), like=like))
    return call_macro(context, "#total", call(name, value, like=like), size)


def _translate_variance(context: Context, value: Node) -> Node | None:
    """Computes a variance from exact sums. DuckDB's own loses digits if the values are large and close together."""
    name, scale = context.node["function_name"].lower(), get_precision_and_scale(context.type_of(value))[1]
    if not _may_split_aggregate(context) or scale > _SPREAD_SCALE_MAX:
        return None
    units = fill("$1 * $2", cast(value, f"DECIMAL(38,{scale})"), constant(10**scale)) if scale else value
    units = cast(units, "HUGEINT")
    low = fill(_LOW_DIGITS, units)  # digits that all values share do not affect the variance
    parts = ("count", value), ("sum", low), ("sum", fill("$1 * $1", low)), ("min", units), ("max", units)
    *sums, least, greatest = (copy_tree(call(*part, like=context.node)) for part in parts)
    is_exact = fill(_SAME_HIGH_DIGITS, least, greatest)
    variance = fill(_VARIANCE, *sums, is_exact, constant(int("pop" not in name)), constant(100**scale))
    return as_numeric(fill("coalesce($1, $2)", variance if "var" in name else call("sqrt", variance), context.node))


def _translate_lag_lead(context: Context, value: Node, offset: Node, default: Node) -> Node | None:
    """Casts the value of lag or lead to the common type. DuckDB would cast the default to the value's type."""
    common = context.type_of(fill("coalesce($1, $2)", value, default))
    if common in {"", context.type_of(value)}:
        return None
    return call(context.node["function_name"], cast(value, common), offset, default, like=context.node)


def _get_order_keys(node: Node) -> list[Node]:
    return list(node.get("order_bys", {}).get("orders", ()))


RULES: Rules = {
    "array_agg string_agg(_, _?)": _translate_array_string_agg,
    "quantile_cont(_)": _translate_percentile,
    "sum(real)": lambda context, _: cast(context.node, "FLOAT"),
    "sum avg(float)": _translate_float_sum,
    "sum avg(numeric)": _translate_numeric_sum,
    "avg(int|decimal)": lambda context, _: as_numeric(context.node),
    "variance stddev var_pop var_samp stddev_pop stddev_samp(int|decimal)": _translate_variance,
    "lag lead(_, _, _)": _translate_lag_lead,
    "mode()": _translate_mode,
    "every(_)": lambda context, value: call("bool_and", value, like=context.node),
    "corr regr_slope regr_intercept(_, _)": lambda context, *_: fill("nullif($1, 'NaN'::DOUBLE)", context.node),
}
