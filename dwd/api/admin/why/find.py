"""Finds the thing that a name stands for, has it explained, and adds its latest events.

The nodes are asked first, all at once: what is told goes by what they answer now, not by what control noted.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import replace

from dwd.api.admin.context import AdminContext
from dwd.api.admin.events.reader import read_history
from dwd.api.admin.points import CLUSTER_REASONS, EXPLAINERS
from dwd.api.admin.why import device, group, job, lookup, node, shard
from dwd.api.admin.why.explanation import Explanation, Reason
from dwd.api.admin.why.snapshot import ClusterSnapshot
from dwd.base import subjects
from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.ids import CONTROL_GROUP, group_kind, parse_job_name
from dwd.base.short_ids import SHORT_CHARS_MIN
from dwd.base.units import counted
from dwd.cluster.survival.core.goals import GoalState
from dwd.meta.core.control.events.commands import EventRow, ListEvents
from dwd.meta.core.control.rows import BucketRow, BucketState
from dwd.net.middleware import current
from dwd.net.middleware.request import Effect

NAMED_MAX = 8
GROUPS_MAX = 8
"""So many groups are named, those without a leader first. One dead node may be a member of thousands."""
JOB_SECONDS = 4.0
EVENTS_MAX = 5
SUBJECTS_MAX = 8
CONTROL = "control"
"""How tables call CONTROL_GROUP."""
_NUMBER = re.compile(r"[0-9]{1,19}")
_BLOCK = re.compile(r"[0-9a-f]{32}")

Finder = Callable[[AdminContext, ClusterSnapshot, str], Awaitable[Explanation | None]]


async def explain(context: AdminContext, wanted: str, look: Callable[[], Awaitable[ClusterSnapshot]]) -> Explanation:
    """`look` asks the nodes. Raises NotFound; InvalidArgument for a short id that several things have."""
    snapshot = await look()
    if wanted == "cluster":
        whole = await _with_shards_and_goals(
            context, _explain_cluster(snapshot), context.meta.shards(), context.meta.view.buckets()
        )
        more = [one for reasons in await CLUSTER_REASONS.in_use(context) for one in reasons(context)]
        return replace(whole, reasons=(*whole.reasons, *more), events=await _latest(context, snapshot, ()))
    finders = dict(_FINDERS)
    for added in await EXPLAINERS.in_use(context):
        finders |= added
    kind, _, name = wanted.partition("/")
    named = name and kind in finders
    readings = [(kind, name), ("object", wanted)] if named else [(kind, wanted) for kind in finders]
    for kind, name in readings:
        found = await finders[kind](context, snapshot, name)
        if found is not None:
            pages = await asyncio.gather(*(_latest(context, snapshot, (one,)) for one in found.subjects[:SUBJECTS_MAX]))
            events = sorted({event for page in pages for event in page}, key=lambda event: event.event)
            return replace(found, events=tuple(events[-EVENTS_MAX:]))
    for kind, name in readings:
        if kind in _REMEMBERED and (last := await _latest(context, snapshot, (f"{_REMEMBERED[kind]}/{name}",))):
            return Explanation(id=name, what=kind, standing="no longer exists", events=last)
    raise NotFound(
        "why.not_found",
        f"{wanted[:63]!r} not found",
        hint=(
            "specify a job (j142), an alert (a17), a group or shard number (`dwctl raft status`), a node (`dwctl "
            "node list`), a device (`dwctl device list`), a block id (`dwctl heal status`), a bucket, an object "
            "(BUCKET/KEY), `control`, `cluster` or `upgrade`"
        ),
    )


async def _latest(context: AdminContext, snapshot: ClusterSnapshot, about: tuple[str, ...]) -> tuple[EventRow, ...]:
    query = ListEvents(about=about, latest=True, limit=EVENTS_MAX)
    page, _ = await read_history(context, query, led=snapshot.is_led(CONTROL_GROUP))
    return page.events


async def _with_shards_and_goals(
    context: AdminContext, found: Explanation, shards: Collection[int], buckets: Sequence[BucketRow]
) -> Explanation:
    of_shards, of_goals = await asyncio.gather(
        shard.overview(context, frozenset(shards)), _goal_reasons(context, buckets)
    )
    return replace(found, reasons=(*found.reasons, *of_shards, *of_goals))


async def _job(context: AdminContext, snapshot: ClusterSnapshot, name: str) -> Explanation | None:
    try:
        row = await context.jobs.get(parse_job_name(name), deadline=context.deadline(JOB_SECONDS))
    except (InvalidArgument, NotFound):
        return None
    return job.explain(context, snapshot, name, row)


async def _node(context: AdminContext, snapshot: ClusterSnapshot, name: str) -> Explanation | None:
    found = next((one for one in snapshot.nodes if name in {one.name, one.id}), None)
    return None if found is None else node.explain(snapshot, found, job.about(context, {found.name, found.id}))


async def _group(context: AdminContext, snapshot: ClusterSnapshot, name: str) -> Explanation | None:
    is_control = name == CONTROL and context.meta.view.bucket(name) is None
    found = (
        snapshot.group(CONTROL_GROUP) if is_control else snapshot.group(int(name)) if _NUMBER.fullmatch(name) else None
    )
    if found is None:
        return None
    if group_kind(found.group) == "shard":
        return await shard.explain(context, snapshot, found)
    names = {str(found.group), group_kind(found.group)}
    return group.explain(snapshot, found, job.about(context, names, arguments={"group"}))


async def _device(context: AdminContext, snapshot: ClusterSnapshot, name: str) -> Explanation | None:
    found = [one for one in snapshot.devices if one.id.startswith(name)] if len(name) >= SHORT_CHARS_MIN else []
    if len(found) > 1:
        listed = ", ".join(one.id for one in found)
        raise InvalidArgument("why.ambiguous", f"{name} matches several devices: {listed}", hint="use a longer id")
    if not found:
        return None
    beginnings = {found[0].id[:end] for end in range(SHORT_CHARS_MIN, len(found[0].id) + 1)}
    return device.explain(snapshot, found[0], job.about(context, beginnings, arguments={"device"}))


async def _bucket(context: AdminContext, snapshot: ClusterSnapshot, name: str) -> Explanation | None:
    row = context.meta.view.bucket(name)
    if row is None:
        return None
    deleting, shards = row.state is BucketState.DELETING, context.meta.holders(name)
    found = _explain_bucket(snapshot, name, shards, deleting=deleting, jobs=job.about(context, {name}))
    return await _with_shards_and_goals(context, found, shards, (row,))


async def _block(context: AdminContext, snapshot: ClusterSnapshot, name: str) -> Explanation | None:
    return await lookup.explain_block(context, snapshot, name) if _BLOCK.fullmatch(name) else None


async def _object(context: AdminContext, snapshot: ClusterSnapshot, name: str) -> Explanation | None:
    holder, _, key = name.removeprefix("s3://").partition("/")
    if not key or context.meta.view.bucket(holder) is None:
        return None
    async with current.part(Effect.READ, holder, key):  # it tells that the object exists, and its size
        return await lookup.explain_object(context, snapshot, holder, key)


_FINDERS: Mapping[str, Finder] = {
    "job": _job,
    "node": _node,
    "shard": _group,
    "group": _group,
    "device": _device,
    "bucket": _bucket,
    "block": _block,
    "object": _object,
}
"""The keys are the kinds that may stand in front of a name. A name without one is tried in this order."""
_REMEMBERED = {"job": "job", "node": "node", "shard": "group", "group": "group", "device": "device", "bucket": "bucket"}
"""Kinds of things that the history remembers once they are gone, and how their subjects begin."""


def _explain_bucket(
    snapshot: ClusterSnapshot, name: str, shards: Sequence[int], *, deleting: bool, jobs: tuple[Reason, ...]
) -> Explanation:
    """`shards`: the groups that hold it."""
    reasons: list[Reason] = []
    if deleting:
        waits_for = "its shards to confirm that it is empty; a background worker checks this"
        reasons.append(Reason(about=f"bucket {name}, which is being deleted,", waits_for=waits_for))
    for number in shards:
        if not snapshot.is_led(number):
            reasons += group.reasons_of(snapshot, number)
    served = [number for number in shards if snapshot.is_led(number)]
    status = "served" if len(served) == len(shards) else "not served" if not served else "partially served"
    if snapshot.degraded:
        degraded = counted(snapshot.degraded, "block is degraded", "blocks are degraded")
        what = f"repair: {degraded} across the cluster, in this or other buckets"
        reasons.append(Reason(about="full redundancy", waits_for=what, next="dwctl heal status"))
    about = (subjects.bucket(name),)
    return Explanation(id=name, what="bucket", standing=status, reasons=(*reasons, *jobs), subjects=about)


def _explain_cluster(snapshot: ClusterSnapshot) -> Explanation:
    """Explains the cluster: each node, group and device in trouble with its reasons, once; then what blocks lack."""
    reasons: list[Reason] = []
    for found_node in snapshot.nodes:
        reasons += node.explain(snapshot, found_node).reasons
    worst_first = sorted(snapshot.groups, key=lambda one: snapshot.is_up(one.leader))
    waiting = [found for one in worst_first if (found := tuple(group.reasons(snapshot, one)))]
    reasons += (reason for found in waiting[:GROUPS_MAX] for reason in found)
    if more := len(waiting[GROUPS_MAX:]):
        reasons.append(Reason(about=_each_of(more, "group"), waits_for="a member", next="dwctl raft status"))
    for found_device in snapshot.devices:
        if found_device.state != "unreachable":  # its node is named above
            reasons += device.reasons(snapshot, found_device)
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


async def _goal_reasons(context: AdminContext, buckets: Sequence[BucketRow]) -> tuple[Reason, ...]:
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
        found.append(Reason(about=_each_of(more, "bucket"), waits_for="its survival goal", next="dwctl topology goals"))
    return tuple(found)


def _each_of(more: int, what: str) -> str:
    return f"1 more {what}" if more == 1 else f"each of {more:,} more {what}s"
