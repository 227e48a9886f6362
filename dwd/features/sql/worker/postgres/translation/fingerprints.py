"""Tells whether two `numeric` values that are the same DOUBLE are also equal in PostgreSQL.

PostgreSQL rounds each quotient, so 1 / 3.0 * 2 differs from 2 / 3.0 * 1 there, in a digit that a DOUBLE lacks. The
*fingerprint* of a value is a hash of the rounded steps that led to it. Equal values with equal fingerprints have the
same digits in PostgreSQL. Its sums are exact, so the fingerprint of a sum is the sum of those of its terms. Exact terms
count too, because a DOUBLE loses a small one in a large sum. Fingerprints are even, except for that of an exact
number with many digits, which can become a short DOUBLE.
"""

from __future__ import annotations

import re
import zlib
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import LiteralString

from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tree import arguments, nodes
from dwd.features.sql.worker.postgres.translation import hidden_columns
from dwd.features.sql.worker.postgres.translation.context import Context, branches
from dwd.features.sql.worker.postgres.translation.digits import HAS_MANY_DIGITS, may_have_many_digits
from dwd.features.sql.worker.postgres.translation.precision import IS_SHORT, let, values_of_let
from dwd.features.sql.worker.postgres.translation.quotients import hash_of_quotient
from dwd.features.sql.worker.syntax.expressions import (
    STAR,
    call,
    cast,
    column,
    constant,
    copied,
    fill,
    has_more_nodes,
    operands,
    select,
)
from dwd.features.sql.worker.syntax.scopes import group_keys, outline

FORMULA_NODES_MAX = 10_000
"""A fingerprint repeats parts of its formula, so nested comparisons would grow exponentially."""
_STATISTIC = re.compile(r"f?sum|f?avg|variance|stddev|(var|stddev)_(pop|samp)")
_ROUNDS = re.compile(r"/|sqrt|ln|log|exp|pow(er)?|\^|f?avg|var\w+|stddev\w*")
_FROM_ANOTHER_ROW = frozenset({"lag", "lead", "first_value", "last_value"})


def fingerprint(context: Context, node: Node, *, ungrouped: bool = False) -> Node:
    """Returns NULL if the terms are out of reach. With `ungrouped`, it is valid before GROUP BY, and else after it."""
    with suppress(hidden_columns.OutOfReachError):
        if not has_more_nodes(node, FORMULA_NODES_MAX):
            return _Tracer(context, ungrouped).of(node | {"alias": ""})
    return cast(constant(None), "HUGEINT")


def with_fingerprints(context: Context, query: Node, places: Sequence[int]) -> Node:
    """Returns the query with a column for each of the places, which `fingerprint_at` refers to."""
    try:
        return hidden_columns.with_last(query, places, partial(_of_item, context))
    except hidden_columns.OutOfReachError:
        unknown = (constant(None) | {"alias": hidden_columns.name_at(at)} for at in places)
        return select(STAR, *unknown, from_table={"type": "SUBQUERY", "subquery": {"node": query}})


def fingerprint_at(at: int) -> Node:
    return column(hidden_columns.name_at(at))


def is_false_tie(values: tuple[Node, Node], fingerprints: tuple[Node, Node]) -> Node:
    """Returns whether two values are equal here, and may differ in PostgreSQL."""
    sql: LiteralString = f"""CASE WHEN $1 = $2 AND ($3 = $4) IS NOT TRUE
        THEN NOT {IS_SHORT} OR $3 % 2 <> 0 OR $4 % 2 <> 0 END"""
    return let(lambda *each: fill(sql, *each), *(cast(one, "DOUBLE") for one in values), *fingerprints)


def _of_item(context: Context, item: Node) -> Node:
    return _Tracer(context, ungrouped=False).of(item | {"alias": ""})


@dataclass(frozen=True, slots=True)
class _Tracer:
    context: Context
    ungrouped: bool
    is_in_key: bool = False

    def of(self, node: Node) -> Node:
        if not _is_rounded(self.context, node):
            return self._of_exact(node)
        if self._is_group_key(node):  # keys.py fails the query if the rows of a group have different fingerprints
            return call("any_value", replace(self, ungrouped=True, is_in_key=True).of(node))
        if node["class"] in {"COLUMN_REF", "SUBQUERY"}:
            return hidden_columns.beside(self.context, node, partial(_of_item, self.context))
        if branches(node):
            return _chosen(node, self.of)
        is_of_rows = _STATISTIC.fullmatch(name := _operation(node)) or name in {"min", "max", *_FROM_ANOTHER_ROW}
        return self._of_rows(node) if is_of_rows else self._of_call(node)

    def _of_exact(self, node: Node) -> Node:
        if self.context.kind(node) not in {"int", "decimal", "numeric"}:
            return fill("0::HUGEINT")
        sql: LiteralString = "hash(abs($1::DOUBLE))::HUGEINT * 2"
        if may_have_many_digits(self.context, node):
            sql = f"CASE WHEN {HAS_MANY_DIGITS} THEN hash(ltrim($1::VARCHAR, '-'))::HUGEINT * 2 + 1 ELSE {sql} END"
        return let(lambda one: fill(f"sign($1) * {sql}", one), copied(node))

    def _of_call(self, node: Node) -> Node:
        name, terms = _operation(node), _terms(node)
        if name in {"+", "-"}:
            return call(name, *map(self.of, terms)) | {"is_operator": True}
        if "scale" in node:
            return hash_of_quotient(node)
        values = [cast(copied(one), "DOUBLE") for one in terms]
        if name == "abs":
            return fill("sign($1) * $2", *values, self.of(*terms))
        parts = *values, *map(self.of, terms)
        if name in {"greatest", "least"}:
            return let(_of_extreme, copied(node), *parts)
        return let(partial(_of_product, name), *parts) if name in {"*", "/"} else _hash(name, *parts)

    def _is_group_key(self, node: Node) -> bool:
        for use in () if self.is_in_key else (one for one in nodes(node) if "scope" in one and "column_names" in one):
            query = hidden_columns.reader_of(self.context, use) if self.context.is_grouped else {}
            if outline(node) in map(outline, group_keys(query)):
                return not self.ungrouped or query["scope"] != use["scope"]
        return False

    def _of_rows(self, node: Node) -> Node:
        like, name, (value, *rest) = copied(_call_in(node)) | {"alias": ""}, _operation(node), _terms(node)
        of = self.of if like["class"] == "WINDOW" else replace(self, ungrouped=True).of

        def over_rows(function: str, each: Node) -> Node:
            return call(function, fill("CASE WHEN $1 IS NOT NULL THEN $2 END", copied(value), each), like=like)

        if name in _FROM_ANOTHER_ROW:
            return call(name, of(value), *map(copied, rest[:1]), *map(of, rest[1:]), like=like)
        if name in {"min", "max"}:  # of several equal values, PostgreSQL may take any
            sql: LiteralString = "CASE WHEN $1 IS NOT NULL THEN row($1, $2 * $3) END"
            pairs = (let(lambda *each: fill(sql, *each), copied(value), of(value), constant(n)) for n in (1, -1))
            ends = (call(name, one, like=like) for one in pairs)
            return let(lambda one, other: _if_equal(fill("$1[2]", one), fill("-$1[2]", other)), *ends)
        if not _is_rounded(self.context, value):
            return _hash(name, copied(node), call("count", copied(value), like=like))
        if name in {"sum", "fsum"} and not like.get("distinct"):
            return over_rows("sum", of(value))
        of_all = _hash(name, over_rows("sum", _hash("", copied(value), of(value))))
        if "avg" not in name:
            return of_all
        ends = (over_rows(end, call("row", copied(value), of(value))) for end in ("min", "max"))
        return let(lambda *each: fill("CASE WHEN $1 = $2 THEN $1[2] ELSE $3 END", *each), *ends, of_all)


def _if_equal(one: Node, other: Node) -> Node:
    return fill("CASE WHEN $1 = $2 THEN $1 ELSE $3 END", one, other, _hash("", one, other))


def _of_extreme(result: Node, *parts: Node) -> Node:
    """Takes the result of greatest() or least(), the arguments, and their fingerprints."""
    pairs = zip(parts, parts[len(parts) // 2 :], strict=False)
    taken = [fill("CASE WHEN $1 = $2 THEN $3 END", result, *pair) for pair in pairs]
    return _if_equal(call("least", *taken), call("greatest", *taken))


def _of_product(name: str, left: Node, right: Node, *fingerprints: Node) -> Node:
    """Keeps the sign outside of the hash, so that abs() of opposite values ties."""
    parts = (fill("sign($1) * $2", *pair) for pair in zip((left, right), fingerprints, strict=True))
    return fill("sign($1 * $2) * $3", left, right, _hash(name, call("abs", left), call("abs", right), *parts))


def _chosen(node: Node, of: Callable[[Node], Node]) -> Node:
    """Returns the fingerprint of the branch that CASE or COALESCE takes."""
    *first, last = branches(node)
    tests = [one["when_expr"] for one in node.get("case_checks", ())] or [fill("$1 IS NOT NULL", one) for one in first]
    checks = [{"when_expr": copied(test), "then_expr": of(one)} for test, one in zip(tests, first, strict=True)]
    chosen = {"class": "CASE", "type": "CASE_EXPR", "case_checks": checks, "else_expr": of(last), "is_guard": True}
    return chosen if first else of(last)


def _hash(label: str, *given: Node) -> Node:
    """Returns a hash that depends on the label, the values and their order."""
    result = call("hash", constant(zlib.crc32(label.encode())))
    for one in given:
        result = call("hash", call("hash", result, one))
    return fill("$1::HUGEINT * 2", result)


def _is_rounded(context: Context, node: Node) -> bool:
    """Returns whether PostgreSQL rounds a step on the way to this value."""
    if "is_rounded" not in node:
        origins = (context.scopes.definition(one) for one in (node, *context.scopes.united(node)))
        node["is_rounded"] = context.kind(node) == "numeric" and any(
            _ROUNDS.fullmatch(_operation(one)) or any(_is_rounded(context, term) for term in _terms(one))
            for one in origins
        )
    return bool(node["is_rounded"])


def _call_in(node: Node) -> Node:
    """Returns the aggregate that the translation of a statistic has wrapped, or the node."""
    return values_of_let(node)[0] if "is_statistic" in node else node


def _operation(node: Node) -> str:
    return str(node.get("formula") or _call_in(node).get("function_name", "")).lower()


def _terms(node: Node) -> list[Node]:
    node = _call_in(node)
    given = (
        branches(node)
        or values_of_let(node)[: 2 if "formula" in node else None]
        or arguments(node)
        or list(operands(node))
    )
    return list(map(_unconverted, given))


def _unconverted(node: Node) -> Node:
    if "is_as_double" in node:
        return values_of_let(node)[0]
    result: Node = node["child"] if node["class"] == "CAST" and "query_location" not in node else node
    return result
