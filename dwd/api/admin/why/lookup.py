"""Looks up an object or a block in its metadata shard, and explains its state for `dwctl why`."""

from collections import Counter
from dataclasses import replace

from dwd.api.admin.context import AdminContext
from dwd.api.admin.snapshot import ClusterSnapshot
from dwd.api.admin.why import block, group
from dwd.api.admin.why.explanation import Explanation, Reason
from dwd.base import subjects
from dwd.base.blocks import is_remote_tier_profile
from dwd.base.errors import DwError, NotFound
from dwd.base.ids import BlockId, GroupId, hex_id
from dwd.base.units import counted, format_bytes
from dwd.blocks.expected_fragments import locate_fragments
from dwd.blocks.placement.core.profiles import parse_scheme
from dwd.meta.core.shard.queries import FindBlocks, GetObject
from dwd.meta.core.shard.rows import OwnedBlock
from dwd.objects.context import require_object
from dwd.runtime.concurrency import for_each_concurrent

SHARD_SECONDS = 4.0
ASKED_AT_ONCE = 16
BLOCKS_MAX = 256
"""The most blocks of an object that are checked. They cover at least the object's first gigabyte."""
REASONS_MAX = 12


async def explain_object(context: AdminContext, snapshot: ClusterSnapshot, bucket: str, key: str) -> Explanation:
    """Explains an object from the state of its shard and blocks. Raises NotFound, or the error of a failed read."""
    shard, name = context.meta.view.group_of(bucket, key), f"{bucket}/{key}"
    about = (subjects.bucket(bucket), subjects.group(shard))
    if not snapshot.has_leader(shard):
        status = f"not served, because shard {shard} has no reachable leader"
        waiting = group.list_group_wait_reasons(snapshot, shard)
        return Explanation(id=name, what="object", standing=status, reasons=waiting, subjects=about)
    query = GetObject(bucket=bucket, key=key, limit=BLOCKS_MAX)
    answer = await context.meta.read(query, deadline=context.deadline(SHARD_SECONDS))
    row = require_object(answer, bucket, key)
    owned = {placed.owned.stored.block: placed.owned for placed in answer.blocks}
    blocks = [_assess_block(context, shard, entry) for entry in owned.values()]
    states = Counter(block.status_of(snapshot, entry) for entry in blocks)
    text = "; ".join(f"{counted(count, 'block')} {state}" for state, count in states.items())
    text = (text + ("; later blocks were not checked" if answer.more else "")) or "stored inline in the shard"
    reason_counts = Counter(reason for entry in blocks for reason in block.list_wait_reasons(snapshot, entry))
    return Explanation(
        id=name,
        what="object",
        standing=f"{format_bytes(row.size)} in shard {shard}; {text}",
        reasons=tuple(_attribute_to_blocks(reason, count) for reason, count in reason_counts.most_common(REASONS_MAX)),
        subjects=tuple(
            dict.fromkeys(
                (*about, *(node for entry in blocks for node in block.list_unavailable_nodes(snapshot, entry)))
            )
        ),
    )


def _attribute_to_blocks(reason: Reason, blocks: int) -> Reason:
    return replace(reason, about="one of its blocks" if blocks == 1 else f"each of {blocks} of its blocks")


async def explain_block(context: AdminContext, snapshot: ClusterSnapshot, wanted: str) -> Explanation:
    """Explains a block. It searches all shards, because a block id does not reveal its shard. Raises NotFound."""
    query, deadline = FindBlocks(blocks=(BlockId(bytes.fromhex(wanted)),)), context.deadline(SHARD_SECONDS)
    matches: list[block.BlockSnapshot] = []
    silent: list[GroupId] = []

    async def search_shard(shard: GroupId) -> None:
        if matches:
            return
        try:
            answer = await context.meta.read_nearby(shard, query, deadline=deadline)
            matches.extend(_assess_block(context, shard, owned) for owned in answer.blocks)
        except DwError:
            silent.append(shard)

    await for_each_concurrent(context.meta.shards(), search_shard, at_once=ASKED_AT_ONCE)
    if matches:
        return block.explain(snapshot, matches[0])
    if not silent:
        raise NotFound(
            "why.not_found",
            f"block {wanted} not found in any shard",
            hint="check the id; the block was deleted or never stored",
        )
    waiting = tuple(
        reason for shard in sorted(silent)[:REASONS_MAX] for reason in group.list_group_wait_reasons(snapshot, shard)
    )
    status = f"not found, but {counted(len(silent), 'shard')} did not respond"
    return Explanation(id=wanted, what="block", standing=status, reasons=waiting)


def _assess_block(context: AdminContext, shard: GroupId, owned: OwnedBlock) -> block.BlockSnapshot:
    row = owned.stored
    summary = block.BlockSnapshot(
        id=row.block.hex(), place=f"{owned.bucket}/{owned.key}", shard=shard, profile=row.profile
    )
    assessment = None if is_remote_tier_profile(row.profile) else context.healing.walker.assess(row)
    if assessment is None:
        return summary
    devices = tuple(map(hex_id, locate_fragments(context.topology, row).values()))
    return replace(summary, devices=devices, verdict=assessment, fragments_needed=parse_scheme(row.profile).data)
