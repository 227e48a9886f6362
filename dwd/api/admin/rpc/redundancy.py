"""Counts how many of a bucket's blocks currently have the redundancy that the bucket is configured for.

A redundancy profile, such as rs-4-2, promises that a block survives a certain number of device losses.

While all devices are up, the counts come from counters that each metadata shard stores
(`dwd.meta.core.shard.holdings`). These counts are exact and current. While a device is down, the counts come from each
shard leader's last scan for blocks to repair (`dwd.blocks.healing.walker`). They are then as old as that scan. Counts
that no node can provide are reported as unknown.
"""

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
from dwd.blocks.placement.policies import choose_for_layout
from dwd.meta.core.shard.queries import GetHoldings, Holding
from dwd.pb.admin.v1 import heal_pb2 as pb


@dataclass(slots=True, kw_only=True)
class BucketRedundancy:
    """The promised and actual redundancy of a bucket's blocks.

    `survives` counts blocks by how many device losses they can survive now. `stored` counts them by their recorded
    profile, and is None if unknown. If `survives` is incomplete, `unknown` gives the reason.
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
    def protected_blocks(self) -> int:
        """The number of blocks that have at least the promised redundancy."""
        return sum(count for losses, count in self.survives.items() if losses >= self.promised)

    def list_underprotected(self) -> list[tuple[int, int]]:
        """Returns (losses survived, blocks) for the blocks below the promised redundancy, worst first."""
        return sorted((losses, count) for losses, count in self.survives.items() if losses < self.promised)


async def count_bucket_redundancy(
    context: AdminContext, bucket: str, shards: Iterable[Survival], *, silent: Iterable[str]
) -> BucketRedundancy:
    """Sums a bucket's redundancy over the shard leaders' reports in `shards`. Raises NotFound or Unavailable.

    `silent` names the nodes that did not respond.
    """
    row = context.meta.view.bucket(bucket)
    if row is None:
        raise NotFound("objects.no_such_bucket", f"bucket {bucket} not found", hint="see `dwctl bucket list`")
    topology = context.meta.view.topology()
    choice = choose_for_layout(policy_of(row, topology), context.topology.layout(), topology)
    result = BucketRedundancy(promised=choice.profile.losses_survived)
    reports: Mapping[GroupId, Survival] = {report.group: report for report in shards}
    for group in sorted(context.meta.holders(bucket)):
        survival = reports.get(group)
        rows = await _read_block_counts(context, group, bucket)
        result.stored = None if rows is None or result.stored is None else _add_counts(context, result.stored, rows)
        if survival is None:
            silent_names = ", ".join(silent)
            result.unknown = f"the leader of shard {group} did not respond" + (
                f" ({silent_names})" if silent_names else ""
            )
        elif survival.rows_tell:
            if rows is None:
                result.unknown = (
                    f"shard {group} does not count its blocks yet; check meta.version in `dwctl worker list`"
                )
            else:
                _add_survival_counts(result, rows)
        elif survival.counts is None:
            result.unknown = f"devices are down or lack data, and the blocks of shard {group} are being counted"
        else:
            result.survives.update(survival.counts)
            result.age_seconds = max(result.age_seconds, survival.age_seconds)
    return result


def local_redundancy(context: AdminContext, bucket: str) -> pb.BucketHoldingReply:
    """Reports the bucket's redundancy in the shards that this node leads."""
    reply = pb.BucketHoldingReply(bucket=bucket)
    for report in context.healing.walker.get_failure_tolerance(bucket):
        reply.shards.add(
            group=report.group,
            rows_tell=report.rows_tell,
            counted=report.counts is not None,
            counts=[pb.Surviving(survives=s, blocks=n) for s, n in (report.counts or {}).items()],
            age_seconds=report.age_seconds,
        )
    return reply


def survival(shard: pb.ShardHolding) -> Survival:
    """Decodes a shard leader's report of how many device losses the shard's blocks can survive."""
    return Survival(
        group=GroupId(shard.group),
        rows_tell=shard.rows_tell,
        counts={count.survives: count.blocks for count in shard.counts} if shard.counted else None,
        age_seconds=shard.age_seconds,
    )


def encode_redundancy(bucket: str, found: BucketRedundancy) -> pb.BucketHoldingReply:
    """Encodes the combined reports of all leaders. Unknown counts are 0."""
    stored = sorted((found.stored or {}).items(), key=lambda item: (-item[1], item[0].profile))
    known = not found.unknown
    return pb.BucketHoldingReply(
        bucket=bucket,
        promised=found.promised,
        known=known,
        unknown=found.unknown,
        blocks=found.blocks if known else 0,
        holding=found.protected_blocks if known else 0,
        less=[pb.Surviving(survives=losses, blocks=count) for losses, count in found.list_underprotected()]
        if known
        else [],
        age_seconds=found.age_seconds,
        stored_known=found.stored is not None,
        stored=[pb.StoredUnder(profile=h.profile, missing=h.missing, lent=h.lent, blocks=n) for h, n in stored],
    )


async def _read_block_counts(context: AdminContext, group: GroupId, bucket: str) -> tuple[Holding, ...] | None:
    """Reads a shard's block counts for the bucket. Returns None if they are unavailable."""
    try:
        answer = await context.meta.read_group(group, GetHoldings(bucket=bucket), deadline=context.deadline())
    except DwError:
        return None
    return answer.holdings if answer.counted else None


def _add_counts(context: AdminContext, stored: Counter[Holding], rows: Iterable[Holding]) -> Counter[Holding]:
    """Adds the block counts of `rows` to `stored`.

    Blocks on an external S3 server are listed under the location that the operator configured, not its internal name.
    """
    topology = context.meta.view.topology()
    for row in rows:
        profile = topology.setting(row.profile) if is_remote_tier(row.profile) else row.profile
        stored[Holding(profile=profile, missing=row.missing, lent=row.lent, blocks=0)] += row.blocks
    return stored


def _add_survival_counts(result: BucketRedundancy, rows: Iterable[Holding]) -> None:
    for row in rows:
        if not is_remote_tier(row.profile):
            result.survives[parse_scheme(row.profile).parity - row.missing] += row.blocks
