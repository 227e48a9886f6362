"""Defines a check of `dwctl doctor`, and its findings."""

from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import field
from enum import IntEnum
from typing import Any

from dwd.base.frozen import frozen
from dwd.features.diagnosis.core.facts import Facts


class Severity(IntEnum):
    ADVICE = 1
    """The condition may be intentional."""
    WARNING = 2
    """The condition reduces performance now, or makes the next failure more dangerous."""
    CRITICAL = 3
    """Data or service is at stake now."""


@frozen
class DoctorFinding:
    """A problem found by a check. `evidence` gives the observed figures.

    `command` is a suggested command, optionally followed by " # " and a remark. A finding with a `headline` comes
    before all others that are not critical, and the headline replaces its check's `fault`.
    """

    severity: Severity
    subject: str
    evidence: str
    command: str
    headline: str = ""


@frozen
class Check:
    """A doctor check. `fault` names the problem that it detects, and `consequence` the problem's effect.

    `needs` lists the required fact sources, and `look` yields the findings.
    """

    name: str
    fault: str
    consequence: str
    needs: tuple[str, ...]
    look: Callable[[Facts], Iterable[DoctorFinding]]


@frozen
class FeatureChecks:
    """The checks of one feature. They are listed after the check named by `after`, or else at the end."""

    checks: tuple[Check, ...]
    after: str = ""
    sources: Mapping[str, Callable[[Any], Awaitable[object]]] = field(default_factory=dict)
    """Functions that gather facts from the node's context. Results go into `Facts.of_features` under the same key."""


def check(
    name: str, fault: str, consequence: str, *needs: str
) -> Callable[[Callable[[Facts], Iterable[DoctorFinding]]], Check]:
    """Returns a decorator that turns a function yielding findings into a Check."""
    return lambda look: Check(name=name, fault=fault, consequence=consequence, needs=needs, look=look)


def advice(subject: str, evidence: str, command: str) -> DoctorFinding:
    return DoctorFinding(severity=Severity.ADVICE, subject=subject, evidence=evidence, command=command)


def warning(subject: str, evidence: str, command: str) -> DoctorFinding:
    return DoctorFinding(severity=Severity.WARNING, subject=subject, evidence=evidence, command=command)


def critical(subject: str, evidence: str, command: str) -> DoctorFinding:
    return DoctorFinding(severity=Severity.CRITICAL, subject=subject, evidence=evidence, command=command)
