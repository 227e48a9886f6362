"""The newest upgrade: what it waits for, and who has to act."""

from __future__ import annotations

from dwd.admin.context import AdminContext
from dwd.admin.upgrades import upgrade_standing
from dwd.admin.why.explanation import Explanation, Reason
from dwd.admin.why.seen import Seen
from dwd.base import subjects
from dwd.upgrade.core.standing import Waits, job_of


async def explain(context: AdminContext, _seen: Seen, name: str) -> Explanation | None:
    if name != "upgrade":
        return None
    newest = context.upgrades.book.known(context.meta.view)[-1:]
    return Explanation(
        id=str(newest[0].number) if newest else "none",
        what="upgrade",
        standing=upgrade_standing(context.meta, context.clock).summary,
        reasons=reasons(context),
        subjects=tuple(subjects.upgrade(one.number) for one in newest),
    )


def reasons(context: AdminContext) -> tuple[Reason, ...]:
    found, job = upgrade_standing(context.meta, context.clock), job_of(context.jobs.live())
    if found.waits in {Waits.OPERATOR, Waits.FINALIZING}:
        return (Reason(about="the upgrade", waits_for=f"an operator: {found.summary}", next=found.next),)
    if job is not None:
        return (Reason(about="the upgrade", waits_for=job.blocker or "its job", next="dwctl upgrade status"),)
    return ()
