"""Adds a check to `dwctl doctor`: whether each region that stores data could take over from the others."""

from collections.abc import Iterator

from dwd.features.context import FeatureContext
from dwd.features.diagnosis.core.check import DoctorFinding, FeatureChecks, advice, check, warning
from dwd.features.diagnosis.core.facts import Facts
from dwd.regions.failover.core.inventory import Finding
from dwd.regions.failover.readiness import HURRIED_ASK_SECONDS, has_peer_data_region

SOURCE = "readiness"


async def _gather_findings(context: FeatureContext) -> tuple[Finding, ...]:
    monitor = context.regions.failover.readiness
    if monitor is None or not has_peer_data_region(context.meta.view.federation()):
        return ()
    return (await monitor.check_recent(seconds=HURRIED_ASK_SECONDS)).findings


@check(
    "failover-not-ready",
    "A region could not fully replace another",
    "After a failover, clients may miss objects or events, and backups or alerts may stop.",
    SOURCE,
)
def check_readiness(facts: Facts) -> Iterator[DoctorFinding]:
    for finding in facts.of_features.get(SOURCE, ()):
        report = warning if finding.is_warning else advice
        separator = ";" if " # " in finding.command else " #"
        yield report(
            f"region {finding.target}", finding.problem, f"{finding.command}{separator} run in {finding.run_in}"
        )


CHECKS = FeatureChecks(checks=(check_readiness,), after="failing-worker", sources={SOURCE: _gather_findings})
