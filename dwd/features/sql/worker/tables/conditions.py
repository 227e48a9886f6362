"""Turns a condition into a filter that admits at least the rows for which the condition is true.

Invariant: a column is narrowed only by a test that is never true for NULL. So a filter holds behind outer joins too.
Whatever is not understood admits every row, also below NOT.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import reduce

from dwd.features.sql.core.answers import Column
from dwd.features.sql.core.ranges import ALL, Range, Ranges, beginning, common, complement, point, time_value, united
from dwd.features.sql.core.scans import (
    CASES_MAX,
    EVERY_ROW,
    RANGES_MAX,
    VALUE_BYTES_MAX,
    Filter,
    count_ranges,
    ranges_of,
)
from dwd.features.sql.core.tables import TIME
from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tree import PLAIN_SELECT, arguments, function_name
from dwd.features.sql.worker.tables.constants import Constants
from dwd.meta.core.shard.ranges import LAST

_EQUAL, _OTHER = "COMPARE_EQUAL", "COMPARE_NOTEQUAL"
_BELOW, _AT_MOST = "COMPARE_LESSTHAN", "COMPARE_LESSTHANOREQUALTO"
_ABOVE, _AT_LEAST = "COMPARE_GREATERTHAN", "COMPARE_GREATERTHANOREQUALTO"
_MIRRORED = {_EQUAL: _EQUAL, _OTHER: _OTHER, _BELOW: _ABOVE, _ABOVE: _BELOW, _AT_MOST: _AT_LEAST, _AT_LEAST: _AT_MOST}
_BEGINS = frozenset({"starts_with", "prefix", "^@"})
_LIKE = frozenset({"~~", "like_escape"})

Resolve = Callable[[Node], Column | None]
"""Returns the column that an expression is, if a scan can be narrowed by it."""
Test = tuple[Column, Ranges, bool]
"""A column, the values for which a test may be true, and whether it is true for all of those."""


class Conditions:
    def __init__(self, constants: Constants, resolve: Resolve) -> None:
        self._constants, self._resolve = constants, resolve

    def filter(self, node: Node, *, negated: bool = False) -> Filter:
        if node["type"] == "OPERATOR_NOT":
            return self.filter(node["children"][0], negated=not negated)
        if node["class"] == "CONJUNCTION":
            parts = [self.filter(child, negated=negated) for child in node["children"]]
            return either(parts) if (node["type"] == "CONJUNCTION_OR") != negated else reduce(both, parts)
        if node["class"] == "BETWEEN":
            ends = ((_AT_LEAST, node["lower"]), (_AT_MOST, node["upper"]))
            tests = [self._compared(node["input"], how, end) for how, end in ends]
            if None in tests and self._text_column(node["input"]):  # the collation of one end holds for both
                return EVERY_ROW
            parts = [_filter(test, negated=negated) for test in tests]
            return either(parts) if negated else both(*parts)
        return _filter(self.test(node), negated=negated)

    def test(self, node: Node) -> Test | None:
        """Understands the test of one column against constants."""
        name, given = function_name(node), arguments(node)
        if node.get("class") == "COMPARISON" and (how := node["type"]) in _MIRRORED:
            left, right = node["left"], node["right"]
            return self._compared(left, how, right) or self._compared(right, _MIRRORED[how], left)
        if node.get("type") == "COMPARE_IN":
            return self._among(node["children"][0], lambda: self._constants.each_text(node["children"][1:]))
        if (unnested := _any_of(node)) is not None:
            return self._among(node["child"], lambda: self._constants.texts(unnested))
        if name == "contains" and given[1:]:
            return self._among(given[1], lambda: self._constants.texts(given[0]))
        return self._matched(name, given) if name in _BEGINS | _LIKE and given[1:] else None

    def _matched(self, name: str, given: list[Node]) -> Test | None:
        if (column := self._text_column(given[0])) is None or (texts := self._constants.each_text(given[1:])) is None:
            return None
        if name in _BEGINS:
            return column, (beginning(texts[0].encode()),), True
        return column, *_like(texts[0], "".join(texts[1:]))

    def _compared(self, left: Node, how: str, right: Node) -> Test | None:
        column = self._resolve(left)
        if column is None:
            return None
        if column.type == TIME:
            if (microseconds := self._constants.microseconds(right)) is None:
                return None
            equal = Range(time_value(-(-microseconds // 1000)), time_value(microseconds // 1000 + 1))
        elif (text := self._constants.text(right)) is not None:
            equal = point(text.encode())
        else:
            return None
        below, above = Range(b"", equal.first), Range(equal.end, LAST)
        ranges = {
            _EQUAL: [equal],
            _OTHER: [below, above],
            _BELOW: [below],
            _ABOVE: [above],
            _AT_MOST: [below, equal],
            _AT_LEAST: [equal, above],
        }
        return column, united(ranges[how]), True

    def _among(self, left: Node, texts: Callable[[], list[str] | None]) -> Test | None:
        if (column := self._text_column(left)) is None or (found := texts()) is None:
            return None
        return column, united(point(text.encode()) for text in found), True

    def _text_column(self, node: Node) -> Column | None:
        column = self._resolve(node)
        return None if column is None or column.type == TIME else column


def both(left: Filter, right: Filter) -> Filter:
    cases = (
        {column: common(one.get(column, ALL), other.get(column, ALL)) for column in (*one, *other)}
        for one in left
        for other in right
    )
    return _bounded(tuple(case for case in cases if all(case.values())))


def either(filters: Iterable[Filter]) -> Filter:
    cases = tuple(case for one in filters for case in one)
    return _bounded(cases) if all(cases) else EVERY_ROW


def _bounded(cases: Filter) -> Filter:
    """Widens a filter until a scan can carry it: to one case, and then to one range for each column."""
    if len(cases) <= CASES_MAX and count_ranges(cases) <= RANGES_MAX:
        return cases
    merged = {column: ranges_of(cases, column) for column in cases[0] if all(column in case for case in cases)}
    if count_ranges((merged,)) > RANGES_MAX:
        merged = {column: (Range(ranges[0].first, ranges[-1].end),) for column, ranges in merged.items()}
    return (merged,)


def _filter(test: Test | None, *, negated: bool) -> Filter:
    if test is None:
        return EVERY_ROW
    column, ranges, exact = test
    if (negated and not exact) or any(len(value) > VALUE_BYTES_MAX for one in ranges for value in one):
        return EVERY_ROW
    if negated and not ranges:  # NULL is among no values, so NOT is true for it
        return EVERY_ROW
    ranges = complement(ranges) if negated else ranges
    return _bounded(({column.name: ranges},)) if ranges else ()


def _like(pattern: str, escape: str) -> tuple[Ranges, bool]:
    fixed, at = "", 0
    while at < len(pattern):
        if pattern[at] == escape:
            at += 1
        elif pattern[at] in "%_":
            return (beginning(fixed.encode()),), escape != "%" and not pattern[at:].strip("%")
        fixed, at = fixed + pattern[at : at + 1], at + 1
    return (point(fixed.encode()),), True


def _any_of(node: Node) -> Node | None:
    """Returns the list of `column = ANY(list)`, which the parser writes as a subquery."""
    if node.get("subquery_type") != "ANY" or node.get("comparison_type") != _EQUAL:
        return None
    select = node["subquery"]["node"]
    if (
        set(select) != {*PLAIN_SELECT, "select_list"}
        or select["from_table"]["type"] != "EMPTY"
        or len(select["select_list"]) != 1
    ):
        return None
    (call,) = select["select_list"]
    return arguments(call)[0] if function_name(call) == "unnest" and len(arguments(call)) == 1 else None
