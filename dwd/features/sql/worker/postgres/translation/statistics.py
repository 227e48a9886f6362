"""Translates sum, avg, variance and stddev of exact numbers, which DuckDB computes with rounding errors."""

from __future__ import annotations

from typing import LiteralString

from dwd.features.sql.core.errors import Failure
from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tree import nodes
from dwd.features.sql.worker.postgres.translation.context import Context, Rules
from dwd.features.sql.worker.postgres.translation.digits import IS_NEARLY_SHORT, as_double
from dwd.features.sql.worker.postgres.translation.fingerprints import fingerprint
from dwd.features.sql.worker.postgres.translation.numerics import as_numeric, computed, corrected, size_from
from dwd.features.sql.worker.postgres.translation.precision import IS_SHORT, let
from dwd.features.sql.worker.postgres.translation.quotients import SCALE_MAX, quotient
from dwd.features.sql.worker.syntax.expressions import (
    call,
    cast,
    constant,
    copied,
    digits_of,
    fill,
    has_more_nodes,
    is_volatile,
)

AVERAGED_NODES_MAX = 20_000
_MAY_WRAP = frozenset({"select_list", "having", "modifiers", "qualify"})
_SQUARE: LiteralString = "CASE WHEN $1 BETWEEN -1e14::DOUBLE AND 1e14::DOUBLE THEN $1::HUGEINT * $1 END"
"""Ten billion such squares fit into a HUGEINT."""
_VARIANCE: LiteralString = """CASE WHEN $1 > $4
    THEN (($3 - $2 // $1 * ($2 + $2 % $1))::DOUBLE - pow(($2 % $1)::DOUBLE, 2) / $1) / ($1 - $4) END"""
"""Takes the count, the sum, the sum of squares, and 1 for a sample. It subtracts the whole part of the mean exactly."""


def _sum(context: Context, value: Node) -> Node | None:
    if not _may_be_wrapped(context, value):
        return None
    name = context.node["function_name"].lower()
    total = call(f"f{name}", cast(value, "DOUBLE"), like=context.node)
    return _marked(let(_corrected, total, *_size_and_exactness(context, name, value)))


def _average(context: Context, value: Node) -> Node | None:
    """DuckDB's own average can be a step beside the nearest DOUBLE, and then differs from an equal number."""
    if not _may_be_repeated(context):
        return None
    if has_more_nodes(value, AVERAGED_NODES_MAX):  # each level doubles those within it
        raise Failure.TOO_COMPLEX.error("the argument of avg is too complex", hint="compute it in a WITH query")
    total, count = call("sum", value, like=context.node), copied(call("count", value, like=context.node))
    if digits_of(context.type_of(value))[1] > SCALE_MAX:
        return computed(context, "/", total, count)
    return quotient(context, total, count) | {"is_average": True}


def _spread(context: Context, value: Node) -> Node | None:
    if not _may_be_wrapped(context, value):
        return None
    name, like = context.node["function_name"].lower(), context.node
    is_variance = name.startswith("var")

    def result(spread: Node, largest: Node, is_exact: Node, *sums: Node) -> Node:
        size = fill("$1 * greatest(sqrt($2), $1 * 1e-16::DOUBLE)", largest, spread) if is_variance else largest
        if not sums:
            return _corrected(spread, size, is_exact)
        exact = fill(_VARIANCE, *sums, constant(int("pop" not in name)))
        sql: LiteralString = "CASE WHEN $1 < 1e14::DOUBLE THEN $2 ELSE $3 END"
        return fill(sql, largest, exact if is_variance else call("sqrt", exact), _corrected(spread, size, is_exact))

    parts = [call(name, cast(value, "DOUBLE"), like=like), *_size_and_exactness(context, "max", value)]
    if context.kind(value) == "numeric":  # equal quotients have no spread
        is_early = like["class"] != "WINDOW"
        ends = (call(end, fingerprint(context, value, ungrouped=is_early), like=like) for end in ("min", "max"))
        parts[-1] = fill("$1 OR $2 = $3", parts[-1], *ends)
    if context.kind(value) == "int" and not like.get("distinct"):
        count, total, squared = (copied(value) for _ in range(3))
        square = let(lambda one: fill(_SQUARE, one), squared)
        parts += call("count", count, like=like), call("sum", total, like=like), call("sum", square, like=like)
    return _marked(let(result, *parts))


def _may_be_repeated(context: Context) -> bool:
    """PIVOT allows no expression around an aggregate, and random() would give each copy other rows."""
    return context.place.clause in _MAY_WRAP and not any(map(is_volatile, nodes(context.node)))


def _may_be_wrapped(context: Context, value: Node) -> bool:
    """Nested aggregates would multiply the query."""
    subqueries = (part for one in nodes(value) if "subquery" in one for part in nodes(one))
    is_nested = any(one.get("function_name") == "bool_and" for one in subqueries)
    return not is_nested and _may_be_repeated(context)


def _size_and_exactness(context: Context, of_sizes: str, value: Node) -> tuple[Node, Node]:
    like = context.node | {"distinct": False}
    size = call(of_sizes, let(lambda one: size_from(context, value, one), _copy(value)), like=like)
    return size, call("bool_and", let(lambda one: fill(IS_SHORT, one), as_double(context, copied(value))), like=like)


def _corrected(value: Node, size: Node, are_short: Node) -> Node:
    """Beyond 1e12, the decimals of short terms can be lost in their sum."""
    sql: LiteralString = f"$2 AND (abs($1) < 1e12::DOUBLE OR {IS_NEARLY_SHORT})"
    return corrected(value, size, fill(sql, value, are_short))


def _copy(value: Node) -> Node:
    """Each further aggregate gets a copy, because a repeated operand would move into a lambda around them."""
    return cast(copied(value), "DOUBLE")


def _marked(node: Node) -> Node:
    return as_numeric(node) | {"is_marked": True, "is_statistic": True}


RULES: Rules = {
    "sum avg(numeric)": _sum,
    "avg(int|decimal)": _average,
    "variance stddev var_pop var_samp stddev_pop stddev_samp(int|decimal|numeric)": _spread,
}
