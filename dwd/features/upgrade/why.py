"""Explains what the newest upgrade is waiting for, and who has to act."""

from dwd.api.admin.snapshot import ClusterSnapshot
from dwd.api.admin.why.explanation import Explanation, Reason
from dwd.base import subjects
from dwd.features.context import FeatureContext
from dwd.features.upgrade.core.status import Waits, find_upgrade_job
from dwd.features.upgrade.progress import upgrade_progress
from dwd.features.upgrade.store import UpgradeStore


async def explain(context: FeatureContext, _seen: ClusterSnapshot, name: str) -> Explanation | None:
    if name != "upgrade":
        return None
    newest = UpgradeStore(context.meta, context.clock).read_cached_history(context.meta.view)[-1:]
    return Explanation(
        id=str(newest[0].number) if newest else "none",
        what="upgrade",
        standing=upgrade_progress(context.meta, context.clock).summary,
        reasons=list_wait_reasons(context),
        subjects=tuple(subjects.upgrade(upgrade.number) for upgrade in newest),
    )


def list_wait_reasons(context: FeatureContext) -> tuple[Reason, ...]:
    status, job = upgrade_progress(context.meta, context.clock), find_upgrade_job(context.jobs.live())
    if status.waits in {Waits.OPERATOR, Waits.FINALIZING}:
        return (Reason(about="the upgrade", waits_for=f"an operator: {status.summary}", next=status.next),)
    if job is not None:
        return (Reason(about="the upgrade", waits_for=job.blocker or "its job", next="dwctl upgrade status"),)
    return ()


FINDERS = {"upgrade": explain}
