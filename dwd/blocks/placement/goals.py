"""The survival goal of a bucket: the kind of failure domain whose loss its objects must survive."""

import asyncio
from collections import defaultdict
from collections.abc import AsyncIterator
from dataclasses import replace
from typing import TYPE_CHECKING

from dwd.base.policy import Goal, Policy
from dwd.base.settings.declaration import Level, Setting, Stored
from dwd.base.settings.kinds import OneOf
from dwd.meta.core.control.rows import BucketRow

if TYPE_CHECKING:
    from dwd.base.settings.proposal import Texts
    from dwd.meta.view import ControlView

GOALS_A_PAGE = 1_000

GOAL = Setting(
    name="survival.goal",
    kind=OneOf({goal.value: goal for goal in Goal}),
    default=Goal.NONE,
    per=Level.BUCKET,
    affects=(
        "Objects must survive the loss of any one failure domain of this kind. The auto profile is chosen "
        "accordingly. A write that does not meet the goal is rejected, unless its bucket allows a fallback. "
        "Existing objects are converted only if they gain protection. A restore sets it if the cluster can meet it."
    ),
    portable=False,
)


def policy_of(bucket: BucketRow, settings: Stored) -> Policy:
    """Returns the bucket's storage policy, including its survival goal."""
    return with_goal(bucket.policy, GOAL.effective_value(settings, bucket=bucket.name))


def group_buckets_by_policy(view: ControlView, proposed: Texts | None = None) -> dict[Policy, tuple[str, ...]]:
    """Returns the sorted names of the buckets with each storage policy, including its survival goal.

    It reads no bucket's row. `proposed` replaces the stored settings.
    """
    settings: Stored = proposed or view.topology()
    stored = proposed.by_key.items() if proposed else ((row.name, row.value) for row in view.topology().settings)
    prefix = GOAL.key(bucket="b").removesuffix("b")
    texts = {key.removeprefix(prefix): text for key, text in stored if key.startswith(prefix)}
    examples = {text: bucket for bucket, text in texts.items()}
    goals = {text: GOAL.effective_value(settings, bucket=bucket) for text, bucket in examples.items()}
    usual, groups = GOAL.effective_value(settings), dict[Policy, tuple[str, ...]]()
    for policy, names in view.buckets_by_policy().items():
        if not texts:
            groups[with_goal(policy, usual)] = names
            continue
        by_goal = defaultdict[Goal, list[str]](list)
        for name in names:
            by_goal[goals[texts[name]] if name in texts else usual].append(name)
        groups |= {with_goal(policy, goal): tuple(members) for goal, members in by_goal.items()}
    return dict(sorted(groups.items(), key=lambda group: group[1][0]))


def list_buckets_with_goal(view: ControlView) -> list[str]:
    """Returns the sorted names of the buckets that have a survival goal."""
    groups = group_buckets_by_policy(view).items()
    return sorted(name for policy, names in groups if policy.goal is not Goal.NONE for name in names)


async def iter_pages_with_goal(view: ControlView) -> AsyncIterator[list[BucketRow]]:
    """Yields the buckets that have a survival goal in pages, and lets the event loop run other tasks in between."""
    names = list_buckets_with_goal(view)
    for start in range(0, len(names), GOALS_A_PAGE):
        yield [row for name in names[start : start + GOALS_A_PAGE] if (row := view.bucket(name))]
        await asyncio.sleep(0)


def with_goal(policy: Policy, goal: Goal) -> Policy:
    return policy if goal is Goal.NONE else replace(policy, goal=goal)
