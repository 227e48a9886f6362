"""The alert on the worker's gauge."""

from dwd.features.alerting.core.conditions.limits import Is, Threshold
from dwd.features.alerting.core.rule import Rule, Severity
from dwd.features.alerting.rules.signals import build_gauge_signal

RULE = Rule(
    name="BucketsUnversioned",
    condition=Threshold(build_gauge_signal("dwd.unversioned.buckets"), Is.ABOVE, 0, "Buckets: {value}"),
    severity=Severity.WARNING,
    for_seconds=0,
    clear_seconds=0,
    summary="Some buckets keep no versions",
    meaning="Versioning is off or suspended for at least one bucket.",
    impact="An overwrite or a deletion there cannot be undone.",
    diagnosis="List the buckets.",
    command="dwctl bucket list",
    mitigation="Enable versioning.",
    runbook="examples/README.md",
)
SECTIONS = {"Versioning": (RULE,)}
