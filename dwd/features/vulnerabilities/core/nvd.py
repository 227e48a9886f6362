"""Parses responses of the National Vulnerability Database (NVD), which covers native libraries and scores most CVEs.

Many CVEs have no product identifier (CPE). Such a CVE is taken to affect the versions that its authors list. If that
list is unclear, it is taken to affect all versions.
Source: NIST, "CVE API" 2.0; NIST IR 7695 for the names of products (CPE).
Hazard: conditions such as "only on Windows" are ignored, so a CVE with such a condition is reported on every system.
"""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from itertools import pairwise

from packaging.version import Version
from pydantic import Field

from dwd.features.vulnerabilities.core.external import ExternalModel, Word
from dwd.features.vulnerabilities.core.products import Product, product_of
from dwd.features.vulnerabilities.core.ratings import rate_cvss_vectors
from dwd.features.vulnerabilities.core.values import (
    CPE,
    VERSIONS_UNKNOWN,
    Advisory,
    Rating,
    VersionRange,
    sanitize_text,
)
from dwd.features.vulnerabilities.core.versions import parse_comparable_version

_ANY = frozenset({"*", "-"})
_NAMESAKES = frozenset({"ruby"})
"""Vendors whose language bindings share a native library's name, but have different version numbers."""
_UNAFFECTED = "unaffected"
_NO_START = frozenset({"", "0", "*", "-", "n/a", "unspecified"})
_COMPARISON = re.compile(r"(?:>=\s*([^\s,]+),\s*)?<(=?)\s*(\S+)")
"""Matches a range such as ">= 1.2, < 1.4", which some CVE authors write in the version field."""
_SERIES = re.compile(r"((?:\d+\.)*)(\d+)\.\*")


def cpe_name(product: str, version: str = "*") -> str:
    """Returns the full CPE 2.3 name of a product such as "sqlite:sqlite"."""
    return f"cpe:2.3:a:{product}:{version}:*:*:*:*:*:*:*"


class _Match(ExternalModel):
    vulnerable: bool
    criteria: str
    first: str = Field("", alias="versionStartIncluding")
    after: str = Field("", alias="versionStartExcluding")
    last: str = Field("", alias="versionEndIncluding")
    fixed: str = Field("", alias="versionEndExcluding")


class _Node(ExternalModel):
    matches: tuple[_Match, ...] = Field((), alias="cpeMatch")


class _Configuration(ExternalModel):
    nodes: tuple[_Node, ...] = ()


class _Vector(ExternalModel):
    text: str = Field(alias="vectorString")


class _Metric(ExternalModel):
    vector: _Vector | None = Field(None, alias="cvssData")


class _Description(ExternalModel):
    lang: str
    value: str


class _Statement(ExternalModel):
    entries: tuple[Affected, ...] = Field(alias="affectedData")


class Cve(ExternalModel):
    id: Word
    status: str = Field("", alias="vulnStatus")
    cna: str = Field("", alias="sourceIdentifier")
    affected: tuple[_Statement, ...] = ()
    descriptions: tuple[_Description, ...] = ()
    metrics: dict[str, tuple[_Metric, ...]] = Field(default_factory=dict)
    configurations: tuple[_Configuration, ...] = ()

    def rating(self) -> Rating | None:
        return rate_cvss_vectors(
            metric.vector.text for kind in self.metrics.values() for metric in kind if metric.vector
        )

    def advisory(self, product: str) -> Advisory | None:
        """Returns the advisory for one product, or None if the CVE was rejected or does not affect it."""
        spans, versions = [], []
        for match, version in self._find_matches(product):
            if version == "*":
                bounds = {name: sanitize_text(getattr(match, name)) for name in ("first", "after", "last", "fixed")}
                spans.append(VersionRange(**bounds))
            elif version != "-":
                versions.append(sanitize_text(version))
        summary = self._get_description()
        if not (spans or versions):
            stated = self._find_stated_ranges(product_of(product))
            spans, summary = ([VersionRange()], VERSIONS_UNKNOWN + summary) if stated is None else (stated, summary)
        if self.status == "Rejected" or not (spans or versions):
            return None
        return Advisory(
            id=self.id,
            subject=f"{CPE}/{product}",
            summary=sanitize_text(summary),
            rating=self.rating(),
            spans=tuple(spans),
            versions=tuple(dict.fromkeys(versions)),
        )

    def _get_description(self) -> str:
        return next((description.value for description in self.descriptions if description.lang == "en"), "")

    def _find_stated_ranges(self, product: Product) -> list[VersionRange] | None:
        """Returns the affected version ranges that the CVE's authors state for the product.

        Returns None if the product may be affected, but the versions are unknown.
        """
        named = [entry for statement in self.affected for entry in statement.entries if entry.name]
        own = [
            entry.spans() for entry in named if product.has_name(entry.name) and entry.vendor.lower() not in _NAMESAKES
        ]
        spans = [span for entry_spans in own for span in entry_spans or ()]
        if self.configurations:  # NVD has analysed it and names other products, so only definite versions count
            return spans
        if own:
            return None if None in own else spans
        if named:  # the versions of a distribution's package are not those of the library
            has_other_upstream = any(entry.versions and not (entry.vendor or entry.product) for entry in named)
            packaged = (entry for entry in named if product.has_name(entry.package) and entry.package != entry.name)
            concerns = not has_other_upstream and any(entry.spans() != () for entry in packaged)
        else:
            concerns = bool(self.cna and self.cna == product.cna) or product.is_named_in(self._get_description())
        return None if concerns else []

    def _find_matches(self, product: str) -> Iterator[tuple[_Match, str]]:
        """Yields the product's CPE matches, except prereleases and same-named plug-ins for other software."""
        prefix = f"cpe:2.3:a:{product}:"
        for match in (match for config in self.configurations for node in config.nodes for match in node.matches):
            version, update, _, _, _, target, *_ = [*match.criteria.removeprefix(prefix).split(":"), *"*" * 5]
            if match.vulnerable and match.criteria.startswith(prefix) and {update, target} <= _ANY:
                yield match, version


class _Entry(ExternalModel):
    cve: Cve


class NvdPage(ExternalModel):
    start: int = Field(alias="startIndex")
    total: int = Field(alias="totalResults")
    entries: tuple[_Entry, ...] = Field(alias="vulnerabilities")


@dataclass(frozen=True, slots=True, kw_only=True, order=True)
class _Bound:
    """A range boundary just before or just after a version. `text` is empty for an unbounded end."""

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
        """Yields the version ranges with their status. Raises ValueError for versions that cannot be ordered."""
        start, end = self._parse_bounds()
        if start >= end:
            raise ValueError("the range is empty")
        changes = sorted((min(max(_parse_bound(change.at), start), end), change.status) for change in self.changes)
        for (low, status), (high, _) in pairwise([(start, self.status), *changes, (end, "")]):
            if low < high:
                yield low, high, status

    def _parse_bounds(self) -> tuple[_Bound, _Bound]:
        first, limit, inclusive = self.version, self.less_than or self.at_most, not self.less_than
        if match := _COMPARISON.fullmatch(first):
            first, limit, inclusive = match[1] or "", match[3], bool(match[2])
        if not limit:
            return _parse_bound(first), _parse_bound(first, is_after=True)
        start = _LOWEST if first in _NO_START or first == self.less_than else _parse_bound(first)
        if series := _SERIES.fullmatch(limit):
            return start, _parse_bound(f"{series[1]}{int(series[2]) + 1}")
        return start, _HIGHEST if limit == "*" else _parse_bound(limit, is_after=inclusive)


class Affected(ExternalModel):
    """The versions of a product that a CVE's authors call affected. NVD passes them on even without a CPE.

    Source: CVE Record Format 5, `affected[].versions` and `defaultStatus`.
    Hazard: most records list only what is affected and omit `defaultStatus`. Other versions then count as unaffected.
    """

    vendor: str = ""
    product: str = ""
    package: str = Field("", alias="packageName")
    default: str = Field("unknown", alias="defaultStatus")
    versions: tuple[_Versions, ...] = ()

    @property
    def name(self) -> str:
        """The product's name, or empty if only the description mentions it."""
        return next((name for name in (self.product, self.package) if name.lower() not in {"", "n/a", "unknown"}), "")

    def spans(self) -> tuple[VersionRange, ...] | None:
        """Returns the affected version ranges, or None if the record does not specify them."""
        try:
            ranges = [bounds for entry in self.versions if entry.kind != "git" for bounds in entry.ranges()]
        except ValueError:
            return None
        affected = [(start, end) for start, end, status in ranges if status != _UNAFFECTED]
        if not affected and any(entry.status != _UNAFFECTED for entry in self.versions):
            return None  # it names only commits
        if self.default == "affected" or (self.default != _UNAFFECTED and not affected):
            if not ranges:
                return None
            affected += _find_gaps(ranges)
        return tuple(_make_range(start, end) for start, end in affected)


def _parse_bound(text: str, *, is_after: bool = False) -> _Bound:
    if (version := parse_comparable_version(text, CPE)) is None:
        raise ValueError("the version cannot be ordered")
    return _Bound(version=version, is_after=is_after, text=sanitize_text(text))


def _find_gaps(ranges: Iterable[_Range]) -> Iterator[tuple[_Bound, _Bound]]:
    reached = _LOWEST
    for start, end, _ in (*sorted(ranges), (_HIGHEST, _HIGHEST, "")):
        if reached < start:
            yield reached, start
        reached = max(reached, end)


def _make_range(start: _Bound, end: _Bound) -> VersionRange:
    return VersionRange(
        **{"after" if start.is_after else "first": start.text, "last" if end.is_after else "fixed": end.text}
    )
