"""Survival goals that are not kept now."""

from __future__ import annotations

from collections.abc import Sequence

from dwd.api.admin.context import AdminContext
from dwd.api.admin.why.explanation import Reason
from dwd.cluster.survival.core.goals import GoalState
from dwd.meta.core.control.rows import BucketRow

NAMED_MAX = 8


async def reasons(context: AdminContext, buckets: Sequence[BucketRow]) -> tuple[Reason, ...]:
    """Judges those of the buckets that have a goal. Goals that are not kept come before those at risk."""
    assessments = await context.survival.assessor.verdicts(buckets)
    short = [(aim, assessment) for aim, assessment in assessments if assessment.state is not GoalState.KEPT]
    short.sort(key=lambda one: one[1].state is GoalState.AT_RISK)
    found = [
        Reason(
            about=f"bucket {aim.bucket}",
            waits_for=f"its survival goal {aim.policy.goal}, which is {assessment.state}: {assessment.reason}",
            next=assessment.remedy,
        )
        for aim, assessment in short[:NAMED_MAX]
    ]
    if more := len(short) - len(found):
        found.append(Reason(about=f"each of {more} more buckets", waits_for="its goal", next="dwctl topology goals"))
    return tuple(found)
