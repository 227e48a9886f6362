"""Converts a SQL condition into a filter for a system table scan, so that the scan reads fewer rows.

The filter keeps at least the rows for which the condition is true. An unrecognized condition keeps every row, even
under NOT.

Invariant: a condition restricts a column only if the condition is never true for NULL. This keeps outer joins correct.
If the scan omits a row, an outer join produces NULLs in its place. The condition then rejects those NULLs, just as it
would have rejected the row.
"""

from collections.abc import Callable, Iterable
from functools import reduce

from dwd.features.sql.core.answers import Column
from dwd.features.sql.core.ranges import (
    ALL,
    Range,
    Ranges,
    complement,
    encode_time_bound,
    intersect_ranges,
    merge_ranges,
    point,
    prefix_range,
)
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
"""Resolves an expression to a column that supports filter pushdown, or None."""
Test = tuple[Column, Ranges, bool]
"""A parsed condition on one column, as a tuple of three items.

The first is the column. The second is a set of ranges that contains every value for which the condition is true. The
third is True if the condition is true for every value in those ranges.
"""


class Conditions:
    def __init__(self, constants: Constants, resolve: Resolve) -> None:
        self._constants, self._resolve = constants, resolve

    def build_filter(self, node: Node, *, negated: bool = False) -> Filter:
        if node["type"] == "OPERATOR_NOT":
            return self.build_filter(node["children"][0], negated=not negated)
        if node["class"] == "CONJUNCTION":
            parts = [self.build_filter(child, negated=negated) for child in node["children"]]
            return (
                union_filters(parts)
                if (node["type"] == "CONJUNCTION_OR") != negated
                else reduce(intersect_filters, parts)
            )
        if node["class"] == "BETWEEN":
            ends = ((_AT_LEAST, node["lower"]), (_AT_MOST, node["upper"]))
            tests = [self._parse_comparison(node["input"], how, end) for how, end in ends]
            if None in tests and self._resolve_text_column(node["input"]):  # the collation of one end holds for both
                return EVERY_ROW
            parts = [_to_filter(test, negated=negated) for test in tests]
            return union_filters(parts) if negated else intersect_filters(*parts)
        return _to_filter(self.parse_predicate(node), negated=negated)

    def parse_predicate(self, node: Node) -> Test | None:
        """Parses a comparison of one column with constants. Returns None for any other expression."""
        name, given = function_name(node), arguments(node)
        if node.get("class") == "COMPARISON" and (how := node["type"]) in _MIRRORED:
            left, right = node["left"], node["right"]
            return self._parse_comparison(left, how, right) or self._parse_comparison(right, _MIRRORED[how], left)
        if node.get("type") == "COMPARE_IN":
            return self._parse_membership(
                node["children"][0], lambda: self._constants.evaluate_texts(node["children"][1:])
            )
        if (unnested := _find_any_list(node)) is not None:
            return self._parse_membership(node["child"], lambda: self._constants.evaluate_list(unnested))
        if name == "contains" and given[1:]:
            return self._parse_membership(given[1], lambda: self._constants.evaluate_list(given[0]))
        return self._parse_match(name, given) if name in _BEGINS | _LIKE and given[1:] else None

    def _parse_match(self, name: str, given: list[Node]) -> Test | None:
        if (column := self._resolve_text_column(given[0])) is None or (
            texts := self._constants.evaluate_texts(given[1:])
        ) is None:
            return None
        if name in _BEGINS:
            return column, (prefix_range(texts[0].encode()),), True
        return column, *_parse_like(texts[0], "".join(texts[1:]))

    def _parse_comparison(self, left: Node, how: str, right: Node) -> Test | None:
        column = self._resolve(left)
        if column is None:
            return None
        if column.type == TIME:
            if (microseconds := self._constants.evaluate_unix_us(right)) is None:
                return None
            equal = Range(encode_time_bound(-(-microseconds // 1000)), encode_time_bound(microseconds // 1000 + 1))
        elif (text := self._constants.evaluate_text(right)) is not None:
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
        return column, merge_ranges(ranges[how]), True

    def _parse_membership(self, left: Node, texts: Callable[[], list[str] | None]) -> Test | None:
        if (column := self._resolve_text_column(left)) is None or (values := texts()) is None:
            return None
        return column, merge_ranges(point(text.encode()) for text in values), True

    def _resolve_text_column(self, node: Node) -> Column | None:
        column = self._resolve(node)
        return None if column is None or column.type == TIME else column


def intersect_filters(left: Filter, right: Filter) -> Filter:
    cases = (
        {column: intersect_ranges(first.get(column, ALL), second.get(column, ALL)) for column in (*first, *second)}
        for first in left
        for second in right
    )
    return _widen_to_fit(tuple(case for case in cases if all(case.values())))


def union_filters(filters: Iterable[Filter]) -> Filter:
    cases = tuple(case for branch in filters for case in branch)
    return _widen_to_fit(cases) if all(cases) else EVERY_ROW


def _widen_to_fit(cases: Filter) -> Filter:
    """Widens a filter until it fits the size limits of a scan.

    First its alternatives are merged. If too many ranges remain, each column is reduced to a single range.
    """
    if len(cases) <= CASES_MAX and count_ranges(cases) <= RANGES_MAX:
        return cases
    merged = {column: ranges_of(cases, column) for column in cases[0] if all(column in case for case in cases)}
    if count_ranges((merged,)) > RANGES_MAX:
        merged = {column: (Range(ranges[0].first, ranges[-1].end),) for column, ranges in merged.items()}
    return (merged,)


def _to_filter(test: Test | None, *, negated: bool) -> Filter:
    if test is None:
        return EVERY_ROW
    column, ranges, exact = test
    if (negated and not exact) or any(len(value) > VALUE_BYTES_MAX for span in ranges for value in span):
        return EVERY_ROW
    if negated and not ranges:  # NOT IN an empty list is true even for NULL
        return EVERY_ROW
    ranges = complement(ranges) if negated else ranges
    return _widen_to_fit(({column.name: ranges},)) if ranges else ()


def _parse_like(pattern: str, escape: str) -> tuple[Ranges, bool]:
    fixed, index = "", 0
    while index < len(pattern):
        if pattern[index] == escape:
            index += 1
        elif pattern[index] in "%_":
            return (prefix_range(fixed.encode()),), escape != "%" and not pattern[index:].strip("%")
        fixed, index = fixed + pattern[index : index + 1], index + 1
    return (point(fixed.encode()),), True


def _find_any_list(node: Node) -> Node | None:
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
