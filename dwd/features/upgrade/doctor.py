"""Defines the `dwctl doctor` checks that report mixed node versions and unfinished upgrades."""

from collections.abc import Iterator

from dwd.base.frozen import frozen
from dwd.features.context import FeatureContext
from dwd.features.diagnosis.core.check import DoctorFinding, FeatureChecks, advice, check, warning
from dwd.features.diagnosis.core.checks.nodes import describe_differences
from dwd.features.diagnosis.core.facts import Facts, Source
from dwd.features.upgrade.core.status import Waits
from dwd.features.upgrade.progress import upgrade_progress

SOURCE = "upgrade"


@frozen
class Upgrade:
    """An unfinished upgrade. `halted` means that it cannot continue until an operator acts."""

    summary: str
    halted: bool = False
    unfinalized: bool = False


async def _read_unfinished_upgrade(context: FeatureContext) -> Upgrade | None:
    status = upgrade_progress(context.meta, context.clock)
    if status.waits is Waits.NOTHING:
        return None
    halted, unfinalized = status.waits is Waits.OPERATOR, status.waits is Waits.FINALIZING
    return Upgrade(summary=status.summary, halted=halted, unfinalized=unfinalized)


@check(
    "version-mix",
    "Nodes run different versions",
    "The features of the newer version stay disabled until every node runs it and the upgrade is finalized.",
    Source.STATUS,
)
def version_mix(facts: Facts) -> Iterator[DoctorFinding]:
    """Reports that the nodes run different versions. During an upgrade, this is advice rather than a warning."""
    spread = describe_differences({node.name: node.version for node in facts.nodes if node.version})
    if spread:
        yield (advice if facts.of_features.get(SOURCE) else warning)("cluster", spread, "dwctl upgrade status")


@check(
    "upgrade-left",
    "An upgrade needs operator action",
    "The features of the new release stay disabled, and no other upgrade can start.",
    SOURCE,
)
def upgrade_left(facts: Facts) -> Iterator[DoctorFinding]:
    """Reports an upgrade that has stopped partway or is waiting to be finalized."""
    if (upgrade := facts.of_features.get(SOURCE)) and (upgrade.halted or upgrade.unfinalized):
        yield (warning if upgrade.halted else advice)("cluster", upgrade.summary, "dwctl upgrade status")


CHECKS = FeatureChecks(checks=(version_mix, upgrade_left), after="clock", sources={SOURCE: _read_unfinished_upgrade})
