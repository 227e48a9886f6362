"""Reads the versions that the authors of a CVE call affected. NVD passes them on even where it adds no CPE.

Source: CVE Record Format 5, `affected[].versions` and `defaultStatus`.
Hazard: most records list only what is affected and omit `defaultStatus`. Other versions then count as unaffected.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from itertools import pairwise

from packaging.version import Version
from pydantic import Field

from dwd.features.vulnerabilities.core.external import ExternalModel
from dwd.features.vulnerabilities.core.values import CPE, VersionRange, sanitized
from dwd.features.vulnerabilities.core.versions import ordered

_UNAFFECTED = "unaffected"
_NO_START = frozenset({"", "0", "*", "-", "n/a", "unspecified"})
_COMPARISON = re.compile(r"(?:>=\s*([^\s,]+),\s*)?<(=?)\s*(\S+)")
"""Some authors write a range into the version, like ">= 1.2, < 1.4"."""
_SERIES = re.compile(r"((?:\d+\.)*)(\d+)\.\*")


@dataclass(frozen=True, slots=True, kw_only=True, order=True)
class _Bound:
    """A place just before or just after a version. The two open ends have no text."""

    version: Version
    is_after: bool = False
    text: str = field(default="", compare=False)


_LOWEST, _HIGHEST = _Bound(version=Version("0.dev0")), _Bound(version=Version("999999!0"))
_Range = tuple[_Bound, _Bound, str]
"""A start, an end, and the status of the versions between them."""


class _Change(ExternalModel):
    at: str
    status: str


class _Versions(ExternalModel):
    version: str = ""
    status: str = "unknown"
    kind: str = Field("", alias="versionType")
    less_than: str = Field("", alias="lessThan")
    at_most: str = Field("", alias="lessThanOrEqual")
    changes: tuple[_Change, ...] = ()

    def ranges(self) -> Iterator[_Range]:
        """Raises ValueError for versions that cannot be ordered."""
        start, end = self._bounds()
        if start >= end:
            raise ValueError("the range is empty")
        changes = sorted((min(max(_bound(one.at), start), end), one.status) for one in self.changes)
        for (low, status), (high, _) in pairwise([(start, self.status), *changes, (end, "")]):
            if low < high:
                yield low, high, status

    def _bounds(self) -> tuple[_Bound, _Bound]:
        first, limit, inclusive = self.version, self.less_than or self.at_most, not self.less_than
        if found := _COMPARISON.fullmatch(first):
            first, limit, inclusive = found[1] or "", found[3], bool(found[2])
        if not limit:
            return _bound(first), _bound(first, is_after=True)
        start = _LOWEST if first in _NO_START or first == self.less_than else _bound(first)
        if series := _SERIES.fullmatch(limit):
            return start, _bound(f"{series[1]}{int(series[2]) + 1}")
        return start, _HIGHEST if limit == "*" else _bound(limit, is_after=inclusive)


class Affected(ExternalModel):
    """What a record says about one product, or about one package of a distribution."""

    vendor: str = ""
    product: str = ""
    package: str = Field("", alias="packageName")
    default: str = Field("unknown", alias="defaultStatus")
    versions: tuple[_Versions, ...] = ()

    @property
    def name(self) -> str:
        """Is empty where the record names the product only in its description."""
        return next((one for one in (self.product, self.package) if one.lower() not in {"", "n/a", "unknown"}), "")

    def spans(self) -> tuple[VersionRange, ...] | None:
        """Returns None where the record does not tell which releases are affected."""
        try:
            ranges = [found for one in self.versions if one.kind != "git" for found in one.ranges()]
        except ValueError:
            return None
        affected = [(start, end) for start, end, status in ranges if status != _UNAFFECTED]
        if not affected and any(one.status != _UNAFFECTED for one in self.versions):
            return None  # it names only commits
        if self.default == "affected" or (self.default != _UNAFFECTED and not affected):
            if not ranges:
                return None
            affected += _gaps(ranges)
        return tuple(_span(start, end) for start, end in affected)


def _bound(text: str, *, is_after: bool = False) -> _Bound:
    if (version := ordered(text, CPE)) is None:
        raise ValueError("the version cannot be ordered")
    return _Bound(version=version, is_after=is_after, text=sanitized(text))


def _gaps(ranges: Iterable[_Range]) -> Iterator[tuple[_Bound, _Bound]]:
    reached = _LOWEST
    for start, end, _ in (*sorted(ranges), (_HIGHEST, _HIGHEST, "")):
        if reached < start:
            yield reached, start
        reached = max(reached, end)


def _span(start: _Bound, end: _Bound) -> VersionRange:
    return VersionRange(
        **{"after" if start.is_after else "first": start.text, "last" if end.is_after else "fixed": end.text}
    )
