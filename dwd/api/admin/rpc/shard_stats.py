"""Collects the statistics of the metadata shards, such as object and block counts, for the cluster status.

The current values come from each shard's leader. For a shard without a leader, the last known values come from another
replica.

Invariant: a current total over all shards is given only if every shard's leader has reported. An unknown value is
absent, never 0.
"""

import asyncio
from collections.abc import Collection, Iterable, Sequence

from dwd.api.admin.context import AdminContext
from dwd.api.admin.rpc.outdated_counts import LeaderReport, list_outdated_shards
from dwd.base.errors import DwError
from dwd.base.ids import GroupId
from dwd.meta.core.shard.queries import Holding
from dwd.meta.core.shard.rows import ShardCounts
from dwd.pb.admin.v1 import admin_pb2 as pb

FIGURES_SECONDS = 1.0
"""The time allowed to read one shard's counts. A slower shard is left out of the node's status reply.

This is shorter than the timeout of the status request, so that the rest of the reply still arrives.
"""
SILENT_SECONDS = 3.0
"""How long a leader may be silent before its shard is treated as leaderless."""


async def add_local_stats(context: AdminContext, reply: pb.NodeStatusReply) -> None:
    """Adds the statistics of the shards that this node leads, and of leaderless shards with a local replica.

    Also adds the totals over the shards that this node leads.
    """
    local_groups = frozenset(context.host.groups())
    results = await asyncio.gather(
        *(_read_shard_stats(context, group) for group in context.meta.shards() if group in local_groups)
    )
    reply.shards.extend(figures for figures in results if figures is not None)
    reply.by_shard = True
    _fill_totals(reply.usage, reply.redundancy, (figures for figures in reply.shards if figures.leads))


async def _read_shard_stats(context: AdminContext, group: GroupId) -> pb.ShardFigures | None:
    leads = context.meta.leads(group)
    if not leads and not _is_leaderless(context, group):
        return None
    figures = pb.ShardFigures(group=group, leads=leads)
    try:
        async with asyncio.timeout(FIGURES_SECONDS):
            if leads:
                deadline = context.deadline(FIGURES_SECONDS)
                counts, held = await context.meta.counts_with_holdings(group, deadline=deadline)
                if held.counted:
                    figures.stored.CopyFrom(_encode_stored_blocks(counts, held.holdings))
            else:
                counts = await context.meta.read_local_counts(group)
                age = context.host.seconds_without_leader(group)
                if age is not None:
                    figures.age_seconds = age
    except TimeoutError, DwError:
        return None
    figures.objects, figures.bytes, figures.blocks = counts.objects - counts.old_versions, counts.bytes, counts.blocks
    figures.blocks_short, figures.gc_pending = counts.not_fully_redundant, counts.gc_waiting
    return figures


def _encode_stored_blocks(counts: ShardCounts, holdings: Iterable[Holding]) -> pb.StoredBlocks:
    return pb.StoredBlocks(
        kinds=[
            pb.BlockKind(profile=h.profile, missing=h.missing, handed_off=h.lent, blocks=h.blocks) for h in holdings
        ],
        layout_epochs=[use.epoch for use in counts.epochs if use.blocks],
    )


def _is_leaderless(context: AdminContext, group: GroupId) -> bool:
    """Returns whether this node has a replica of the group but knows no responsive leader."""
    if not context.host.serves(group):
        return False
    leader = context.host.leader_node(group)
    return not leader or context.host.last_contact(leader) > SILENT_SECONDS


def add_stats(
    reply: pb.ClusterStatusReply,
    shards: Sequence[GroupId],
    answers: Collection[pb.NodeStatusReply],
    *,
    buckets: int | None,
) -> None:
    """Adds the totals over all shards to `reply`, or the last known values if a shard's leader did not report.

    `buckets` is the number of buckets. It is None if the local replica of the control Raft group may be stale.
    """
    reported = [figures for answer in answers for figures in answer.shards]
    reply.by_shard = True
    led = {figures.group: figures for figures in reported if figures.leads}
    reply.unknown_shards.extend(group for group in shards if group not in led)
    uncounted = {group for answer in answers for group in answer.uncounted_shards}
    uncounted |= list_outdated_shards(
        [_build_leader_report(answer) for answer in answers], has_silent_devices=_has_silent_devices(reply)
    )
    reply.redundancy.blocks_degraded_min = sum(answer.redundancy.blocks_degraded for answer in answers)
    reply.uncounted_shards.extend(sorted(uncounted & set(shards)))
    if buckets is not None:
        reply.usage.buckets = buckets
    if shards and not reply.unknown_shards:
        _fill_totals(reply.usage, reply.redundancy, led.values())
        if not reply.uncounted_shards:
            reply.redundancy.blocks_degraded = reply.redundancy.blocks_degraded_min
            reply.redundancy.blocks_at_risk = sum(answer.redundancy.blocks_at_risk for answer in answers)
    else:
        _add_last_known_totals(reply, shards, reported)


def _build_leader_report(answer: pb.NodeStatusReply) -> LeaderReport:
    led = [figures for figures in answer.shards if figures.leads]
    return LeaderReport(
        shards=[figures.group for figures in led],
        blocks=sum(figures.blocks for figures in led),
        degraded=answer.redundancy.blocks_degraded,
        stored=answer.redundancy.stored,
    )


def _has_silent_devices(reply: pb.ClusterStatusReply) -> bool:
    """Returns whether a node with devices did not respond, and is not yet declared down."""
    silent = {node.id for node in reply.nodes if node.state == "unreachable"}
    return any(device.node in silent and device.state == "unreachable" for device in reply.devices)


def _add_last_known_totals(
    reply: pb.ClusterStatusReply, shards: Sequence[GroupId], reported: Iterable[pb.ShardFigures]
) -> None:
    best: dict[int, pb.ShardFigures] = {}
    for figures in reported:
        known = best.get(figures.group)
        if known is None or _rank_by_reliability(figures) < _rank_by_reliability(known):
            best[figures.group] = figures
    if not shards or any(group not in best for group in shards):
        return
    last = reply.last_known
    _fill_totals(last.usage, last.redundancy, best.values())
    old = [figures for figures in best.values() if not figures.leads]
    if all(figures.HasField("age_seconds") for figures in old):
        last.age_seconds = max((figures.age_seconds for figures in old), default=0.0)


def _rank_by_reliability(figures: pb.ShardFigures) -> tuple[bool, bool, float]:
    """Returns a sort key that puts the most reliable report first."""
    return not figures.leads, not figures.HasField("age_seconds"), figures.age_seconds


def _fill_totals(usage: pb.Usage, redundancy: pb.Redundancy, shards: Iterable[pb.ShardFigures]) -> None:
    parts = list(shards)
    usage.objects = sum(part.objects for part in parts)
    usage.bytes = sum(part.bytes for part in parts)
    redundancy.blocks = sum(part.blocks for part in parts)
    redundancy.gc_pending = sum(part.gc_pending for part in parts)


def count_buckets_if_fresh(context: AdminContext) -> int | None:
    """Returns the number of buckets, or None if the local replica of the control group may be stale."""
    try:
        context.meta.freshness.require()
        return context.meta.view.count_buckets()
    except DwError:
        return None
