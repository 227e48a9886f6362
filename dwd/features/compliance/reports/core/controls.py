"""Defines the types for the compliance controls in `dwd/features/compliance/reports/catalogues`."""

from collections.abc import Mapping
from dataclasses import field

from dwd.base.formats.compliance import CheckId, Framework
from dwd.base.frozen import frozen


@frozen
class Control:
    """One requirement of a framework. If it has no checks, the user must meet it by other means."""

    paragraph: str
    also: tuple[str, ...] = ()
    """The control's numbers in the framework's other numbering scheme, which `Catalogue.other_numbering` names."""
    group: str
    kind: str = ""
    """The paragraph's category in HIPAA: "standard", "required" or "addressable"."""
    title: str
    text: str
    applies: str
    checks: tuple[CheckId, ...] = ()
    evidence: tuple[str, ...] = ()
    """The names of the kinds of evidence that support this control or any of its checks."""
    yours: str = ""
    """What the user must still do even when all checks are enforced."""
    offered: str = ""
    """The dwd features that help with the control, although no check verifies them."""


@frozen
class Catalogue:
    framework: Framework
    standard: str
    other_numbering: str
    controls: tuple[Control, ...]


@frozen
class Implementation:
    """The modules that enforce a check, their tests, and the names of the check's evidence."""

    modules: tuple[str, ...]
    tests: tuple[str, ...]
    evidence: tuple[str, ...]


@frozen
class Evidence:
    """One kind of evidence for an assessor. `path` is its file or folder in an evidence package.

    `query` selects records of the audit log, by the fields of `dwd.features.audit.recording.core.queries.Query`.
    """

    about: str
    path: str
    command: str
    query: Mapping[str, str] = field(default_factory=dict)
    of_buckets: bool = False
    """Whether the evidence is specific to buckets. If so, a report on one bucket samples only its audit records."""
    samples_max: int = 0
    """How many samples a report shows, if it needs more than the usual few."""


@frozen
class Library:
    """The parsed contents of all catalog files."""

    catalogues: Mapping[Framework, Catalogue]
    checks: Mapping[CheckId, Implementation]
    evidence: Mapping[str, Evidence]
