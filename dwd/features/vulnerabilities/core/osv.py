"""Reads the records of OSV, which also holds the advisories of GitHub and of the PyPA.

Source: the OSV schema, version 1.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated

from packaging.utils import canonicalize_name
from pydantic import AwareDatetime, StringConstraints

from dwd.base.formats.advisories import Severity
from dwd.features.vulnerabilities.core.external import ExternalModel, Word
from dwd.features.vulnerabilities.core.ratings import rating_of
from dwd.features.vulnerabilities.core.values import PYPI, VERSIONS_UNKNOWN, Advisory, Rating, VersionRange, sanitized
from dwd.features.vulnerabilities.core.versions import ordered, within

_LABELS = {"moderate": Severity.MEDIUM} | {one.value: one for one in Severity}
_MALICIOUS = "MAL-"
_RANKS = {"fixed": 0, "introduced": 1, "last_affected": 2}
"""Orders the events of one version, so that the version is affected if one span ends where the next begins."""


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
        """Goes by CVSS, and else by GitHub's word. A malicious package is critical."""
        if self.id.startswith(_MALICIOUS):
            return Rating(severity=Severity.CRITICAL)
        scores = [*(self.severity or ()), *(score for one in self.affected or () for score in one.severity or ())]
        label = _LABELS.get(str((self.database_specific or {}).get("severity")).lower())
        rated = rating_of(one.score for one in scores if one.type.startswith("CVSS"))
        return rated or (Rating(severity=label) if label else None)

    def advisories(self) -> Iterator[Advisory]:
        """Yields what it says of Python packages. A record that was withdrawn says nothing."""
        rating = self.rating()
        for one in () if self.withdrawn else self.affected or ():
            if one.package is None or one.package.ecosystem != "PyPI":
                continue
            subject = f"{PYPI}/{canonicalize_name(sanitized(one.package.name))}"
            spans, versions = _affected(one, subject)
            summary = self.summary or self.details
            if not spans and not one.versions:
                spans, summary = (VersionRange(),), VERSIONS_UNKNOWN + summary
            yield Advisory(
                id=self.id,
                subject=subject,
                aliases=self.aliases or (),
                summary=sanitized(summary),
                rating=rating,
                spans=spans,
                versions=versions,
            )


def _affected(affected: _Affected, subject: str) -> tuple[tuple[VersionRange, ...], tuple[str, ...]]:
    """Returns the spans, and the listed versions that lie in none of them."""
    spans: list[VersionRange] = []
    for one in affected.ranges or ():
        if one.type == "GIT":
            continue
        events = [(kind, sanitized(text)) for event in one.events for kind, text in event.items() if kind in _RANKS]
        places = {text: place for _, text in events if (place := ordered(text, subject))}
        if all(text in places for _, text in events):
            spans += _spans(sorted(events, key=lambda event: (places[event[1]], _RANKS[event[0]])))
        elif not affected.versions:
            spans += _spans(events)
    listed = ((text, ordered(text, subject)) for text in affected.versions or ())
    others = (text for text, version in listed if version and not any(within(version, s, subject) for s in spans))
    return tuple(spans), tuple(others)


def _spans(events: list[tuple[str, str]]) -> Iterator[VersionRange]:
    first: str | None = None
    for kind, text in events:
        if kind == "introduced":
            first = ("" if text == "0" else text) if first is None else first
        elif first is not None:
            yield VersionRange(first=first, fixed=text) if kind == "fixed" else VersionRange(first=first, last=text)
            first = None
    if first is not None:
        yield VersionRange(first=first)
