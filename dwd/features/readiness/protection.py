"""Lists the parts of this region's own protection that do not work, or that depend on another region."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import Any

from dwd.base.units import counted, join_first_few
from dwd.cluster.survival.core.verdict import Outcome
from dwd.features.alerting.engine.service import AlertSnapshot
from dwd.regions.failover.core.facts import Weakness

WEAKNESSES_MAX = 100
REASONS_NAMED_MAX = 3
FAILED_ATTEMPTS_MIN = 6
"""After this many attempts, about half a minute, a notification counts as undelivered although it is still retried."""
_CHECKS_BY_RULE = {
    "BlocksUnreadable": "redundancy",
    "BlocksUnderprotected": "redundancy",
    "SecondCopyMissing": "redundancy",
    "RepairsFailing": "redundancy",
    "WritesWeakened": "redundancy",
    "MetadataCopyLate": "backups",
    "VaultUnavailable": "named_keys",
    "VaultTokenExpiring": "named_keys",
    "AuditTrailBehind": "audit",
    "AuditTrailFull": "audit",
    "AuditGap": "audit",
    "AuditChainBroken": "audit",
    "SiemBehind": "audit",
}
"""The alert rules that watch a region's protection where nothing reports on it directly, each with its check."""
_FAILING_REQUESTS = frozenset({"BlocksUnreadable", "VaultUnavailable", "AuditTrailFull"})


def find_cluster_weaknesses(status: Any) -> Iterator[Weakness]:
    """Yields what the cluster status shows. An unavailable cluster is reported as an outage instead."""
    if status.health == "degraded":
        problem = f"the cluster is degraded: {join_first_few(status.reasons, REASONS_NAMED_MAX)}"
        yield Weakness(check="health", problem=problem, command="dwctl why cluster")
    for loss in status.if_lost:
        if loss.level == "node" and loss.count > 1 and loss.verdict.outcome != Outcome.SERVES:
            problem = f"the outcome of losing node {loss.domains[0]} is {loss.verdict.outcome}: {loss.verdict.reason}"
            yield Weakness(check="redundancy", problem=problem, command=loss.command, is_warning=False)


def find_alert_weaknesses(snapshot: AlertSnapshot) -> Iterator[Weakness]:
    """Yields undelivered notifications, and the protection alerts whose conditions hold, even if they are silenced."""
    failing = (
        each for each in snapshot.stored.deliveries.values() if each.dead or each.attempts >= FAILED_ATTEMPTS_MIN
    )
    for channel, count in Counter(each.channel for each in failing).items():
        problem = f"channel {channel} has not delivered {counted(count, 'alert notification')}"
        yield Weakness(check="alert_delivery", problem=problem, command=f"dwctl alert outbox list --channel {channel}")
    for alert in snapshot.alerts:
        check, rule = _CHECKS_BY_RULE.get(alert.rule), snapshot.config.rules.get(alert.rule)
        if check and rule and alert.clear_steady_ms is None and not alert.resolved_unix_ms:
            problem = f"alert {alert.rule} is {alert.state}: {rule.summary_of(alert.labels)}"
            command, fails_requests = rule.command_of(alert.labels), alert.rule in _FAILING_REQUESTS
            vault_of = dict(alert.labels).get("node", "") if alert.rule == "VaultUnavailable" else ""
            yield Weakness(
                check=check, problem=problem, command=command, fails_requests=fails_requests, vault_of=vault_of
            )
