"""Answers `dwctl why NAME`: finds the resource with that name, explains its state, and adds its latest events.

All nodes are queried first. So an explanation reflects their current state, and not the possibly outdated records of
the control Raft group.
"""

import asyncio
import re
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import replace

from dwd.api.admin.context import AdminContext
from dwd.api.admin.events.reader import read_history
from dwd.api.admin.points import CLUSTER_REASONS, EXPLAINERS
from dwd.api.admin.snapshot import ClusterSnapshot
from dwd.api.admin.why import device, group, job, lookup, node, shard
from dwd.api.admin.why.explanation import Explanation, Reason
from dwd.base import subjects
from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.ids import CONTROL_GROUP, group_kind, parse_job_name
from dwd.base.short_ids import SHORT_CHARS_MIN
from dwd.base.units import counted
from dwd.blocks.placement.goals import iter_pages_with_goal
from dwd.cluster.survival.core.goals import GoalState
from dwd.meta.core.control.events.commands import EventRow, ListEvents
from dwd.meta.core.control.rows import BucketRow, BucketState
from dwd.net.middleware import current
from dwd.net.middleware.request import Effect

NAMED_MAX = 8
GROUPS_MAX = 8
"""The most Raft groups that an explanation lists. Groups without a leader come first.

The limit is needed because one dead node may be a member of thousands of groups.
"""
JOB_SECONDS = 4.0
EVENTS_MAX = 5
SUBJECTS_MAX = 8
CONTROL = "control"
"""The name of CONTROL_GROUP in dwctl's tables."""
_NUMBER = re.compile(r"[0-9]{1,19}")
_BLOCK = re.compile(r"[0-9a-f]{32}")

Finder = Callable[[AdminContext, ClusterSnapshot, str], Awaitable[Explanation | None]]


async def explain(context: AdminContext, wanted: str, look: Callable[[], Awaitable[ClusterSnapshot]]) -> Explanation:
    """Explains the state of the resource named `wanted`. `look` is a function that takes a snapshot of the cluster.

    Raises NotFound, or InvalidArgument for an ambiguous id prefix.
    """
    snapshot = await look()
    if wanted == "cluster":
        buckets = [row async for page in iter_pages_with_goal(context.meta.view) for row in page]
        whole = await _add_shard_and_goal_reasons(context, _explain_cluster(snapshot), context.meta.shards(), buckets)
        feature_reasons = [
            reason for reasons in await CLUSTER_REASONS.load_active(context) for reason in reasons(context)
        ]
        return replace(
            whole, reasons=(*whole.reasons, *feature_reasons), events=await _read_latest_events(context, snapshot, ())
        )
    finders = dict(_FINDERS)
    for added in await EXPLAINERS.load_active(context):
        finders |= added
    kind, _, name = wanted.partition("/")
    named = name and kind in finders
    candidates = [(kind, name), ("object", wanted)] if named else [(kind, wanted) for kind in finders]
    try:
        resources = [(kind, name) for kind, name in candidates if kind not in _CALLERS]
        return await _explain_first(context, snapshot, finders, resources, wanted)
    except NotFound:
        for kind, name in candidates:
            if kind in _CALLERS and (explanation := await finders[kind](context, snapshot, name)) is not None:
                return explanation
        raise


async def _explain_first(
    context: AdminContext,
    snapshot: ClusterSnapshot,
    finders: Mapping[str, Finder],
    candidates: Sequence[tuple[str, str]],
    wanted: str,
) -> Explanation:
    """Explains the first candidate, a kind and a name, that exists or once existed. Raises NotFound."""
    for kind, name in candidates:
        explanation = await finders[kind](context, snapshot, name)
        if explanation is not None:
            pages = await asyncio.gather(
                *(_read_latest_events(context, snapshot, (subject,)) for subject in explanation.subjects[:SUBJECTS_MAX])
            )
            events = sorted({event for page in pages for event in page}, key=lambda event: event.event)
            return replace(explanation, events=tuple(events[-EVENTS_MAX:]))
    for kind, name in candidates:
        if kind in _REMEMBERED and (
            last := await _read_latest_events(context, snapshot, (f"{_REMEMBERED[kind]}/{name}",))
        ):
            return Explanation(id=name, what=kind, standing="no longer exists", events=last)
    raise NotFound(
        "why.not_found",
        f"{wanted[:63]!r} not found",
        hint=(
            "specify a job (j142), an alert (a17), a group or shard number (`dwctl raft status`), a node (`dwctl "
            "node list`), a device (`dwctl device list`), a block id (`dwctl heal status`), a bucket, an object "
            "(BUCKET/KEY), an access key, a user, `refusals`, `control`, `cluster` or `upgrade`"
        ),
    )


async def _read_latest_events(
    context: AdminContext, snapshot: ClusterSnapshot, about: tuple[str, ...]
) -> tuple[EventRow, ...]:
    query = ListEvents(about=about, latest=True, limit=EVENTS_MAX)
    page, _ = await read_history(context, query, led=snapshot.has_leader(CONTROL_GROUP))
    return page.events


async def _add_shard_and_goal_reasons(
    context: AdminContext, explanation: Explanation, shards: Collection[int], buckets: Sequence[BucketRow]
) -> Explanation:
    of_shards, of_goals = await asyncio.gather(
        shard.list_shard_reasons(context, frozenset(shards)), _explain_unmet_goals(context, buckets)
    )
    return replace(explanation, reasons=(*explanation.reasons, *of_shards, *of_goals))


async def _try_explain_job(context: AdminContext, snapshot: ClusterSnapshot, name: str) -> Explanation | None:
    try:
        row = await context.jobs.get(parse_job_name(name), deadline=context.deadline(JOB_SECONDS))
    except InvalidArgument, NotFound:
        return None
    return job.explain(context, snapshot, name, row)


async def _try_explain_node(context: AdminContext, snapshot: ClusterSnapshot, name: str) -> Explanation | None:
    matched = next((entry for entry in snapshot.nodes if name in {entry.name, entry.id}), None)
    return (
        None
        if matched is None
        else node.explain(snapshot, matched, job.list_affecting_jobs(context, {matched.name, matched.id}))
    )


async def _try_explain_group(context: AdminContext, snapshot: ClusterSnapshot, name: str) -> Explanation | None:
    is_control = name == CONTROL and context.meta.view.bucket(name) is None
    matched = (
        snapshot.group(CONTROL_GROUP) if is_control else snapshot.group(int(name)) if _NUMBER.fullmatch(name) else None
    )
    if matched is None:
        return None
    if group_kind(matched.group) == "shard":
        return await shard.explain(context, snapshot, matched)
    names = {str(matched.group), group_kind(matched.group)}
    return group.explain(snapshot, matched, job.list_affecting_jobs(context, names, arguments={"group"}))


async def _try_explain_device(context: AdminContext, snapshot: ClusterSnapshot, name: str) -> Explanation | None:
    matches = [entry for entry in snapshot.devices if entry.id.startswith(name)] if len(name) >= SHORT_CHARS_MIN else []
    if len(matches) > 1:
        listed = ", ".join(entry.id for entry in matches)
        raise InvalidArgument("why.ambiguous", f"{name} matches several devices: {listed}", hint="use a longer id")
    if not matches:
        return None
    prefixes = {matches[0].id[:end] for end in range(SHORT_CHARS_MIN, len(matches[0].id) + 1)}
    return device.explain(snapshot, matches[0], job.list_affecting_jobs(context, prefixes, arguments={"device"}))


async def _try_explain_bucket(context: AdminContext, snapshot: ClusterSnapshot, name: str) -> Explanation | None:
    row = context.meta.view.bucket(name)
    if row is None:
        return None
    deleting, shards = row.state is BucketState.DELETING, context.meta.holders(name)
    explanation = _explain_bucket(
        snapshot, name, shards, deleting=deleting, jobs=job.list_affecting_jobs(context, {name})
    )
    return await _add_shard_and_goal_reasons(context, explanation, shards, (row,))


async def _try_explain_block(context: AdminContext, snapshot: ClusterSnapshot, name: str) -> Explanation | None:
    return await lookup.explain_block(context, snapshot, name) if _BLOCK.fullmatch(name) else None


async def _try_explain_object(context: AdminContext, snapshot: ClusterSnapshot, name: str) -> Explanation | None:
    bucket, _, key = name.removeprefix("s3://").partition("/")
    if not key or context.meta.view.bucket(bucket) is None:
        return None
    async with current.wrap_subrequest(Effect.READ, bucket, key):  # it reveals that the object exists, and its size
        return await lookup.explain_object(context, snapshot, bucket, key)


_FINDERS: Mapping[str, Finder] = {
    "job": _try_explain_job,
    "node": _try_explain_node,
    "shard": _try_explain_group,
    "group": _try_explain_group,
    "device": _try_explain_device,
    "bucket": _try_explain_bucket,
    "block": _try_explain_block,
    "object": _try_explain_object,
}
"""The lookup function for each kind of resource, which operators write as KIND/NAME.

A name without a kind is tried with each function, in this order.
"""
_CALLERS = frozenset({"key", "user"})
"""The kinds that are tried last. Users are often named after buckets, and any client can claim any key ID."""
_REMEMBERED = {"job": "job", "node": "node", "shard": "group", "group": "group", "device": "device", "bucket": "bucket"}
"""The prefix with which cluster events are tagged, by kind of resource.

It is used to find the last events of a resource that no longer exists.
"""


def _explain_bucket(
    snapshot: ClusterSnapshot, name: str, shards: Sequence[int], *, deleting: bool, jobs: tuple[Reason, ...]
) -> Explanation:
    """Explains a bucket whose metadata is in `shards`."""
    reasons: list[Reason] = []
    if deleting:
        waits_for = "its shards to confirm that it is empty; a background worker checks this"
        reasons.append(Reason(about=f"bucket {name}, which is being deleted,", waits_for=waits_for))
    for number in shards:
        if not snapshot.has_leader(number):
            reasons += group.list_group_wait_reasons(snapshot, number)
    served = [number for number in shards if snapshot.has_leader(number)]
    status = "served" if len(served) == len(shards) else "not served" if not served else "partially served"
    if snapshot.degraded:
        degraded = counted(snapshot.degraded, "block is degraded", "blocks are degraded")
        what = f"repair: {degraded} across the cluster, in this or other buckets"
        reasons.append(Reason(about="full redundancy", waits_for=what, next="dwctl heal status"))
    about = (subjects.bucket(name),)
    return Explanation(id=name, what="bucket", standing=status, reasons=(*reasons, *jobs), subjects=about)


def _explain_cluster(snapshot: ClusterSnapshot) -> Explanation:
    """Explains every unhealthy node, group and device once, followed by the state of redundancy."""
    reasons: list[Reason] = []
    for found_node in snapshot.nodes:
        reasons += node.explain(snapshot, found_node).reasons
    worst_first = sorted(snapshot.groups, key=lambda entry: snapshot.is_up(entry.leader))
    waiting = [blockers for entry in worst_first if (blockers := tuple(group.list_wait_reasons(snapshot, entry)))]
    reasons += (reason for blockers in waiting[:GROUPS_MAX] for reason in blockers)
    if more := len(waiting[GROUPS_MAX:]):
        reasons.append(Reason(about=_describe_remainder(more, "group"), waits_for="a member", next="dwctl raft status"))
    for found_device in snapshot.devices:
        if found_device.state != "unreachable":  # its node is named above
            reasons += device.list_wait_reasons(snapshot, found_device)
    if snapshot.degraded:
        what = f"{counted(snapshot.degraded, 'block')} to be repaired"
        reasons.append(Reason(about="full redundancy", waits_for=what, next="dwctl heal status"))
    elif snapshot.degraded is None:
        what = (
            "new leaders to count their blocks"
            if snapshot.uncounted
            else "shard leaders to respond; until then it is unknown"
        )
        reasons.append(Reason(about="redundancy", waits_for=what))
    return Explanation(
        id=snapshot.name, what="cluster", standing=snapshot.health, reasons=tuple(dict.fromkeys(reasons))
    )


async def _explain_unmet_goals(context: AdminContext, buckets: Sequence[BucketRow]) -> tuple[Reason, ...]:
    """Explains the buckets' unmet survival goals. A goal names the kind of failure that a bucket must survive.

    Goals that are violated come before goals that are only at risk.
    """
    assessments = await context.survival.assessor.check_goals(buckets)
    unmet = [(aim, assessment) for aim, assessment in assessments if assessment.state is not GoalState.KEPT]
    unmet.sort(key=lambda pair: pair[1].state is GoalState.AT_RISK)
    reasons = [
        Reason(
            about=f"bucket {aim.bucket}",
            waits_for=f"its survival goal {aim.policy.goal}, which is {assessment.state}: {assessment.reason}",
            next=assessment.remedy,
        )
        for aim, assessment in unmet[:NAMED_MAX]
    ]
    if more := len(unmet) - len(reasons):
        reasons.append(
            Reason(
                about=_describe_remainder(more, "bucket"), waits_for="its survival goal", next="dwctl topology goals"
            )
        )
    return tuple(reasons)


def _describe_remainder(more: int, what: str) -> str:
    return f"1 more {what}" if more == 1 else f"each of {more:,} more {what}s"
