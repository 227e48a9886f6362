"""Defines the `dwctl doctor` check that reports gaps in the sandbox of each node's most recent SQL worker process.

Several sandbox protections cover the same risk, and some are never available under the systemd unit `dwd.service`. A
risk is therefore reported only if all protections against it are missing.

This module imports no other part of the SQL feature.
"""

from collections.abc import Iterator

from dwd.features.diagnosis.core.check import DoctorFinding, FeatureChecks, advice, check, warning
from dwd.features.diagnosis.core.facts import Facts, Source

_LANDLOCK = "cat /sys/kernel/security/lsm # requires Linux 5.13 and landlock in this list"
_PRCTL = "uname -rm # requires x86-64 or ARM64, and a kernel and container that allow seccomp and prctl"
RISKS = (
    (warning, ("own-user", "empty-root", "landlock"), "nothing hides the daemon's files from them", _LANDLOCK),
    (warning, ("no-network", "landlock"), "they can use the network", _LANDLOCK),
    (advice, ("no-new-privileges",), "they can gain privileges", _PRCTL),
    (advice, ("no-forks",), "they can start processes", _PRCTL),
)
"""The risks to report. Each has a severity, the protections that prevent it, its effect, and a diagnostic command.

A risk is reported only if all of its protections are missing.
"""


@check(
    "sql-sandbox",
    "The sandbox of SQL workers lacks a protection",
    "An attacker who breaks out of DuckDB can do more harm. "
    "A node that cannot hide its files rejects queries, unless sql.sandbox_required is off.",
    Source.MACHINES,
)
def sql_sandbox(facts: Facts) -> Iterator[DoctorFinding]:
    for machine in facts.machines:
        for make_finding, protections, effect, command in RISKS:
            if set(protections) <= set(machine.missing_sql_protections):
                yield make_finding(machine.node, f"SQL workers lack {', '.join(protections)}, so {effect}", command)


CHECKS = FeatureChecks(checks=(sql_sandbox,), after="certificate")
