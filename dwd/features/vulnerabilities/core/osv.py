"""Parses advisories from OSV, the Open Source Vulnerabilities database.

OSV also holds the advisories of GitHub and of the Python Packaging Authority.

Source: the OSV schema, version 1.
"""

from collections.abc import Iterator
from typing import Annotated

from packaging.utils import canonicalize_name
from pydantic import AwareDatetime, StringConstraints

from dwd.base.formats.advisories import Severity
from dwd.features.vulnerabilities.core.external import ExternalModel, Word
from dwd.features.vulnerabilities.core.ratings import rate_cvss_vectors
from dwd.features.vulnerabilities.core.values import (
    PYPI,
    VERSIONS_UNKNOWN,
    Advisory,
    Rating,
    VersionRange,
    sanitize_text,
)
from dwd.features.vulnerabilities.core.versions import is_in_version_range, parse_comparable_version

_LABELS = {"moderate": Severity.MEDIUM} | {severity.value: severity for severity in Severity}
_MALICIOUS = "MAL-"
_RANKS = {"fixed": 0, "introduced": 1, "last_affected": 2}
"""The sort order of OSV range events that name the same version.

"fixed" precedes "introduced", so a version counts as affected if one range ends there and the next begins there.
"""


class _Score(ExternalModel):
    type: str
    score: str


class _Package(ExternalModel):
    ecosystem: str
    name: str


class _Range(ExternalModel):
    type: str
    events: tuple[dict[str, str], ...]


class _Affected(ExternalModel):
    package: _Package | None = None
    severity: tuple[_Score, ...] | None = None
    ranges: tuple[_Range, ...] | None = None
    versions: tuple[str, ...] | None = None


class OsvRecord(ExternalModel):
    schema_version: Annotated[str, StringConstraints(pattern=r"^1\.")] = "1.0.0"
    id: Word
    modified: AwareDatetime
    withdrawn: AwareDatetime | None = None
    aliases: tuple[Word, ...] | None = None
    summary: str = ""
    details: str = ""
    severity: tuple[_Score, ...] | None = None
    affected: tuple[_Affected, ...] | None = None
    database_specific: dict[str, object] | None = None

    def rating(self) -> Rating | None:
        """Returns the CVSS rating, or else GitHub's severity label. A malicious package is critical."""
        if self.id.startswith(_MALICIOUS):
            return Rating(severity=Severity.CRITICAL)
        scores = [*(self.severity or ()), *(score for entry in self.affected or () for score in entry.severity or ())]
        label = _LABELS.get(str((self.database_specific or {}).get("severity")).lower())
        rated = rate_cvss_vectors(entry.score for entry in scores if entry.type.startswith("CVSS"))
        return rated or (Rating(severity=label) if label else None)

    def advisories(self) -> Iterator[Advisory]:
        """Yields an advisory for each affected Python package, unless the record was withdrawn."""
        rating = self.rating()
        for affected in () if self.withdrawn else self.affected or ():
            if affected.package is None or affected.package.ecosystem != "PyPI":
                continue
            subject = f"{PYPI}/{canonicalize_name(sanitize_text(affected.package.name))}"
            spans, versions = _parse_affected(affected, subject)
            summary = self.summary or self.details
            if not spans and not affected.versions:
                spans, summary = (VersionRange(),), VERSIONS_UNKNOWN + summary
            yield Advisory(
                id=self.id,
                subject=subject,
                aliases=self.aliases or (),
                summary=sanitize_text(summary),
                rating=rating,
                spans=spans,
                versions=versions,
            )


def _parse_affected(affected: _Affected, subject: str) -> tuple[tuple[VersionRange, ...], tuple[str, ...]]:
    """Returns the affected version ranges, and the individually listed versions outside those ranges."""
    spans: list[VersionRange] = []
    for version_range in affected.ranges or ():
        if version_range.type == "GIT":
            continue
        events = [
            (kind, sanitize_text(text))
            for event in version_range.events
            for kind, text in event.items()
            if kind in _RANKS
        ]
        places = {text: place for _, text in events if (place := parse_comparable_version(text, subject))}
        if all(text in places for _, text in events):
            spans += _build_ranges(sorted(events, key=lambda event: (places[event[1]], _RANKS[event[0]])))
        elif not affected.versions:
            spans += _build_ranges(events)
    listed = ((text, parse_comparable_version(text, subject)) for text in affected.versions or ())
    others = (
        text for text, version in listed if version and not any(is_in_version_range(version, s, subject) for s in spans)
    )
    return tuple(spans), tuple(others)


def _build_ranges(events: list[tuple[str, str]]) -> Iterator[VersionRange]:
    first: str | None = None
    for kind, text in events:
        if kind == "introduced":
            first = ("" if text == "0" else text) if first is None else first
        elif first is not None:
            yield VersionRange(first=first, fixed=text) if kind == "fixed" else VersionRange(first=first, last=text)
            first = None
    if first is not None:
        yield VersionRange(first=first)
