"""Counts how many of a bucket's blocks currently have the redundancy that its profile promises.

While all devices are up, the shards' row counts (`dwd.meta.core.shard.holdings`) are exact and current.
While a device is down, each shard leader scans all its rows anyway (`dwd.blocks.healing.walker`), and the counts are as
old as that scan. Counts that no node can provide are reported as unknown.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from dwd.api.admin.context import AdminContext
from dwd.base.errors import DwError, NotFound
from dwd.base.ids import GroupId
from dwd.blocks.healing.walker import Survival
from dwd.blocks.placement.core.profiles import parse_scheme
from dwd.blocks.placement.core.remote_tiers import is_remote_tier
from dwd.blocks.placement.goals import policy_of
from dwd.blocks.placement.policies import choice_on
from dwd.meta.core.shard.queries import GetHoldings, Holding
from dwd.pb.admin.v1 import heal_pb2 as pb


@dataclass(slots=True, kw_only=True)
class BucketRedundancy:
    """`survives` counts blocks by how many device losses they survive now. `stored` counts them by how their rows say
    they are stored, and is None if unknown. `unknown` says why `survives` is incomplete, and is otherwise empty.
    """

    promised: int
    survives: Counter[int] = field(default_factory=Counter)
    stored: Counter[Holding] | None = field(default_factory=Counter)
    unknown: str = ""
    age_seconds: float = 0.0

    @property
    def blocks(self) -> int:
        return self.survives.total()

    @property
    def holding(self) -> int:
        return sum(count for losses, count in self.survives.items() if losses >= self.promised)

    def less(self) -> list[tuple[int, int]]:
        """Returns (losses survived, blocks) for the blocks below the promised redundancy, worst first."""
        return sorted((losses, count) for losses, count in self.survives.items() if losses < self.promised)


async def bucket_redundancy(
    context: AdminContext, bucket: str, shards: Iterable[Survival], *, silent: Iterable[str]
) -> BucketRedundancy:
    """`shards` holds the leaders' reports, and `silent` the nodes that did not answer. Raises NotFound, Unavailable."""
    row = next((row for row in context.meta.view.buckets() if row.name == bucket), None)
    if row is None:
        raise NotFound("objects.no_such_bucket", f"bucket {bucket} not found", hint="see `dwctl bucket list`")
    topology = context.meta.view.topology()
    choice = choice_on(policy_of(row, topology), context.topology.layout(), topology)
    found = BucketRedundancy(promised=choice.profile.losses_survived)
    known: Mapping[GroupId, Survival] = {one.group: one for one in shards}
    for group in sorted(context.meta.holders(bucket)):
        survival = known.get(group)
        rows = await _rows(context, group, bucket)
        found.stored = None if rows is None or found.stored is None else _sum(context, found.stored, rows)
        if survival is None:
            waited = ", ".join(silent)
            found.unknown = f"the leader of shard {group} did not respond" + (f" ({waited})" if waited else "")
        elif survival.rows_tell:
            if rows is None:
                found.unknown = (
                    f"shard {group} does not count its blocks yet; check meta.version in `dwctl worker list`"
                )
            else:
                _count_rows(found, rows)
        elif survival.counts is None:
            found.unknown = f"devices are down, and the blocks of shard {group} are being counted"
        else:
            found.survives.update(survival.counts)
            found.age_seconds = max(found.age_seconds, survival.age_seconds)
    return found


def local_redundancy(context: AdminContext, bucket: str) -> pb.BucketHoldingReply:
    """Reports the bucket's redundancy in the shards that this node leads."""
    reply = pb.BucketHoldingReply(bucket=bucket)
    for found in context.healing.walker.survival(bucket):
        reply.shards.add(
            group=found.group,
            rows_tell=found.rows_tell,
            counted=found.counts is not None,
            counts=[pb.Surviving(survives=s, blocks=n) for s, n in (found.counts or {}).items()],
            age_seconds=found.age_seconds,
        )
    return reply


def survival(shard: pb.ShardHolding) -> Survival:
    """Decodes a leader's report on one of its shards."""
    return Survival(
        group=GroupId(shard.group),
        rows_tell=shard.rows_tell,
        counts={one.survives: one.blocks for one in shard.counts} if shard.counted else None,
        age_seconds=shard.age_seconds,
    )


def encode_redundancy(bucket: str, found: BucketRedundancy) -> pb.BucketHoldingReply:
    """Encodes the combined reports of all leaders. Unknown counts are 0."""
    stored = sorted((found.stored or {}).items(), key=lambda one: (-one[1], one[0].profile))
    known = not found.unknown
    return pb.BucketHoldingReply(
        bucket=bucket,
        promised=found.promised,
        known=known,
        unknown=found.unknown,
        blocks=found.blocks if known else 0,
        holding=found.holding if known else 0,
        less=[pb.Surviving(survives=losses, blocks=count) for losses, count in found.less()] if known else [],
        age_seconds=found.age_seconds,
        stored_known=found.stored is not None,
        stored=[pb.StoredUnder(profile=h.profile, missing=h.missing, lent=h.lent, blocks=n) for h, n in stored],
    )


async def _rows(context: AdminContext, group: GroupId, bucket: str) -> tuple[Holding, ...] | None:
    """Returns None if the shard provides no counts."""
    try:
        answer = await context.meta.read_group(group, GetHoldings(bucket=bucket), deadline=context.deadline())
    except DwError:
        return None
    return answer.holdings if answer.counted else None


def _sum(context: AdminContext, stored: Counter[Holding], rows: Iterable[Holding]) -> Counter[Holding]:
    """Adds the rows to `stored`. Remote tiers appear as operators wrote them."""
    topology = context.meta.view.topology()
    for row in rows:
        profile = topology.setting(row.profile) if is_remote_tier(row.profile) else row.profile
        stored[Holding(profile=profile, missing=row.missing, lent=row.lent, blocks=0)] += row.blocks
    return stored


def _count_rows(found: BucketRedundancy, rows: Iterable[Holding]) -> None:
    for row in rows:
        if not is_remote_tier(row.profile):
            found.survives[parse_scheme(row.profile).parity - row.missing] += row.blocks
