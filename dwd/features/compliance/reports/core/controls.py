"""Controls as values. The files in `dwd/features/compliance/reports/catalogues` hold them."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import field

from dwd.base.formats.compliance import CheckId, Framework
from dwd.base.frozen import frozen


@frozen
class Control:
    """One paragraph of a framework. A control without checks is wholly the user's."""

    paragraph: str
    also: tuple[str, ...] = ()
    """Its numbers in the catalogue's other numbering."""
    group: str
    kind: str = ""
    """HIPAA calls it a "standard", "required" or "addressable"."""
    title: str
    text: str
    applies: str
    checks: tuple[CheckId, ...] = ()
    evidence: tuple[str, ...] = ()
    """The names of its own evidence and of its checks' evidence."""
    yours: str = ""
    """What the user still has to do where all its checks are enforced."""
    offered: str = ""
    """What dwd has that helps, although no check attests it."""


@frozen
class Catalogue:
    framework: Framework
    standard: str
    other_numbering: str
    controls: tuple[Control, ...]


@frozen
class Implementation:
    """Where a check lives: the modules that enforce it, the tests of those, and the names of its evidence."""

    modules: tuple[str, ...]
    tests: tuple[str, ...]
    evidence: tuple[str, ...]


@frozen
class Evidence:
    """Something that an assessor can look at. `path` is its file or folder in an evidence package.

    `query` selects records of the audit trail, by the fields of `dwd.features.audit.recording.core.queries.Query`.
    """

    about: str
    path: str
    command: str
    query: Mapping[str, str] = field(default_factory=dict)
    of_buckets: bool = False
    """The report of one bucket samples only the records of that bucket."""


@frozen
class Library:
    """Everything that the files hold."""

    catalogues: Mapping[Framework, Catalogue]
    checks: Mapping[CheckId, Implementation]
    evidence: Mapping[str, Evidence]
