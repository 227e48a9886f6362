"""Converts a bucket's redundancy to and from messages: each leader's report, and the total."""

from __future__ import annotations

from dwd.api.admin.context import AdminContext
from dwd.api.admin.redundancy import BucketRedundancy
from dwd.base.ids import GroupId
from dwd.blocks.healing.walker import Survival
from dwd.pb.admin.v1 import heal_pb2 as pb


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
