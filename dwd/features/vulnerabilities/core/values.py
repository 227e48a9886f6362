"""Defines the values of vulnerability scanning: components, advisories, findings and scans.

Hazard: nodes, dwctl and users store a `Scan` as JSON, and later releases read it back. Its types may therefore only
gain fields, and each new field needs a default.
"""

from collections import defaultdict
from collections.abc import Iterable
from dataclasses import replace
from enum import StrEnum

from dwd.base.formats.advisories import Severity
from dwd.base.frozen import frozen

PYPI = "pypi"
CPE = "cpe"
TEXT_CHARS_MAX = 200
VERSIONS_UNKNOWN = "Affected versions unknown: "
"""The summary prefix of an advisory that lists no comparable versions, and so applies to all."""


class ScanOutcome(StrEnum):
    CLEAN = "clean"
    TOLERATED = "tolerated"
    """There are findings, but each is ignored or less severe than the scan's `fail_on` threshold."""
    UNKNOWN = "unknown"
    VULNERABLE = "vulnerable"


@frozen
class Component:
    """One version of a Python package or of a native library."""

    name: str
    version: str
    cpe: str = ""
    """The vendor and the product of a native library, like "sqlite:sqlite". A Python package has none."""
    places: tuple[str, ...] = ()
    """Where the component was found: "installed", a lock file line like "requirements.lock:12", or node names."""
    licence: str = ""
    needs: tuple[str, ...] = ()
    """The `subject` keys of the components that this component depends on or bundles."""

    @property
    def subject(self) -> str:
        """The key under which advisories are looked up, such as "pypi/aiohttp" or "cpe/sqlite:sqlite"."""
        return f"{CPE}/{self.cpe}" if self.cpe else f"{PYPI}/{self.name}"

    def __str__(self) -> str:
        return f"{self.name} {self.version}"


@frozen
class VersionRange:
    """A range of affected versions. An empty bound sets no limit.

    `first` and `last` are inclusive bounds, and `after` and `fixed` are exclusive bounds.
    """

    first: str = ""
    after: str = ""
    last: str = ""
    fixed: str = ""


@frozen
class Rating:
    """A severity, with the CVSS score and vector if the source gives them."""

    severity: Severity
    score: float | None = None
    vector: str = ""


@frozen
class Advisory:
    """One source's report of a vulnerability in one package or native library."""

    id: str
    subject: str
    aliases: tuple[str, ...] = ()
    summary: str = ""
    rating: Rating | None = None
    spans: tuple[VersionRange, ...] = ()
    versions: tuple[str, ...] = ()
    """Individual affected versions that lie outside the ranges in `spans`."""


@frozen
class AdvisorySet:
    """The advisories that the sources returned. Each of `doubts` is a clause that says why some may be missing."""

    advisories: tuple[Advisory, ...] = ()
    sources: tuple[str, ...] = ()
    doubts: tuple[str, ...] = ()
    database_unix_ms: int = 0
    """The date of the offline database, or 0 if no database was read or its date is in the future."""

    def __add__(self, other: AdvisorySet) -> AdvisorySet:
        return AdvisorySet(
            advisories=self.advisories + other.advisories,
            sources=tuple(dict.fromkeys(self.sources + other.sources)),
            doubts=tuple(dict.fromkeys(self.doubts + other.doubts)),
            database_unix_ms=max(self.database_unix_ms, other.database_unix_ms),
        )


@frozen
class Vulnerability:
    """A finding: one vulnerability in one component. `aliases` are the vulnerability's other IDs."""

    id: str
    component: Component
    aliases: tuple[str, ...] = ()
    summary: str = ""
    rating: Rating | None = None
    fixed_in: str = ""
    ignored: str = ""
    """The expiry date and reason of the matching ignore entry, or empty if the finding is not ignored."""
    fails: bool = False
    is_new: bool = False
    """True if the previous scan did not have this finding."""

    @property
    def severity(self) -> str:
        return self.rating.severity.value if self.rating else "unrated"

    @property
    def state(self) -> str:
        return "ignored" if self.ignored else "fails" if self.fails else "tolerated"

    def meets_severity(self, threshold: Severity) -> bool:
        """Returns whether the severity meets the threshold. An unrated finding counts as high."""
        order = list(Severity)
        return order.index(self.rating.severity if self.rating else Severity.HIGH) >= order.index(threshold)


@frozen
class Scan:
    """A scan result, with the worst findings first. `gone` lists the findings resolved since the previous scan."""

    scanned_unix_ms: int
    verdict: ScanOutcome
    fail_on: Severity
    components: tuple[Component, ...]
    findings: tuple[Vulnerability, ...]
    gone: tuple[Vulnerability, ...] = ()
    sources: tuple[str, ...] = ()
    doubts: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
    newest_database_unix_ms: int = 0
    """The date of the newest database that this scan or one before it has read."""


@frozen
class NodeScan:
    """What a node found when it last scanned itself. `scanned_unix_ms` is 0 where there is no such scan."""

    node: str
    verdict: ScanOutcome
    is_configured: bool = False
    scanned_unix_ms: int = 0
    findings: tuple[Vulnerability, ...] = ()
    sources: tuple[str, ...] = ()
    doubts: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()


def merge_components(components: Iterable[Component]) -> tuple[Component, ...]:
    """Merges the entries for the same version of a component, and combines their `places` and `needs`."""
    by_version: dict[tuple[str, str, str], list[Component]] = defaultdict(list)
    for component in components:
        by_version[component.name, component.cpe, component.version].append(component)
    return tuple(
        replace(
            duplicates[0],
            places=tuple(dict.fromkeys(place for component in duplicates for place in component.places)),
            licence=max(component.licence for component in duplicates),
            needs=tuple(sorted({need for component in duplicates for need in component.needs})),
        )
        for _, duplicates in sorted(by_version.items())
    )


def severity_sort_key(one: Vulnerability) -> tuple[bool, int, float, str, str]:
    """Returns a sort key that puts the most severe findings first, and ignored findings last."""
    score = one.rating.score if one.rating and one.rating.score else 0.0
    return bool(one.ignored), -sum(map(one.meets_severity, Severity)), -score, one.component.name, one.id


def sanitize_text(text: str) -> str:
    """Returns untrusted text as one short line without terminal control characters."""
    line = " ".join("".join(char if char.isprintable() else " " for char in text[: 4 * TEXT_CHARS_MAX]).split())
    return line if len(line) <= TEXT_CHARS_MAX else line[: TEXT_CHARS_MAX - 3] + "..."
