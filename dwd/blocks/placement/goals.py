"""The survival goal of a bucket: the kind of failure domain whose loss its objects must survive."""

from __future__ import annotations

from dataclasses import replace

from dwd.base.policy import Goal, Policy
from dwd.base.settings.declaration import Level, Setting, Stored
from dwd.base.settings.kinds import OneOf
from dwd.meta.core.control.rows import BucketRow

GOAL = Setting(
    name="survival.goal",
    kind=OneOf({goal.value: goal for goal in Goal}),
    default=Goal.NONE,
    per=Level.BUCKET,
    affects=(
        "Objects must survive the loss of any one failure domain of this kind. The auto profile is chosen "
        "accordingly. A write that does not meet the goal is rejected, unless its bucket allows a fallback. "
        "Existing objects are converted only if they gain protection."
    ),
    portable=False,
)


def policy_of(bucket: BucketRow, settings: Stored) -> Policy:
    """Returns the bucket's storage policy, including its survival goal."""
    return with_goal(bucket.policy, GOAL.effective_value(settings, bucket=bucket.name))


def with_goal(policy: Policy, goal: Goal) -> Policy:
    return policy if goal is Goal.NONE else replace(policy, goal=goal)
