"""Defines a check of `dwctl doctor`, and its findings."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import field
from enum import IntEnum
from typing import Any

from dwd.base.frozen import frozen
from dwd.features.diagnosis.core.facts import Facts


class Severity(IntEnum):
    ADVICE = 1
    """It may be what the operator wants."""
    WARNING = 2
    """It costs speed now, or safety at the next fault."""
    CRITICAL = 3
    """Data or service is at stake now."""


@frozen
class DoctorFinding:
    """`evidence` says what was seen, with figures. `command` is a suggestion; a remark may follow it after " # "."""

    severity: Severity
    subject: str
    evidence: str
    command: str


@frozen
class Check:
    """`fault` names what is looked for, and `consequence` what it leads to."""

    name: str
    fault: str
    consequence: str
    needs: tuple[str, ...]
    look: Callable[[Facts], Iterable[DoctorFinding]]


@frozen
class FeatureChecks:
    """The checks of one feature. They are listed behind the check named `after`, or else at the end."""

    checks: tuple[Check, ...]
    after: str = ""
    sources: Mapping[str, Callable[[Any], Awaitable[object]]] = field(default_factory=dict)
    """Each takes the node's context. Its result is put into `Facts.of_features`, under the same name."""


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
