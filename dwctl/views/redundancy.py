"""Shows how many of a bucket's blocks have the redundancy that the bucket is configured for."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from dwd.base.units import format_duration
lazy from dwctl.client import AdminClient
lazy from dwd.pb.admin.v1 import heal_pb2


def fetch_redundancy(client: AdminClient, bucket: str) -> heal_pb2.BucketHoldingReply:
    return client.ask(client.healing.BucketHolding, client.heal_pb.BucketHoldingRequest(bucket=bucket))


def redundancy_lines(found: heal_pb2.BucketHoldingReply) -> Iterator[str]:
    """Renders a bucket's redundancy as text, one fact on each line."""
    promise = f"tolerates the loss of {_format_device_count(found.promised)}"
    if not found.promised:
        promise = "tolerates no loss"
    if not found.known:
        yield f"{promise}; the number of blocks that meet this is unknown: {found.unknown}"
    elif not found.blocks:
        yield f"{promise}; it has no blocks"
    elif not found.promised and not found.less:
        yield f"{promise}; it has {found.blocks:,} {'block' if found.blocks == 1 else 'blocks'}"
    else:
        ago = f" (counted {format_duration(found.age_seconds)} ago)" if found.age_seconds else ""
        yield f"{promise}; {found.holding:,} of {found.blocks:,} blocks meet this now{ago}"
        yield from (f"  {less.blocks:,} {_describe_tolerance(less)}" for less in found.less)
    if found.stored_known and found.stored:
        yield f"stored    {', '.join(_describe_storage(group) for group in found.stored)}"


def redundancy_document(found: heal_pb2.BucketHoldingReply) -> dict[str, Any]:
    """Renders a bucket's redundancy for scripts. Unknown values are null."""
    known = found.known
    stored = [
        {"profile": group.profile, "missing": group.missing, "lent": group.lent, "blocks": group.blocks}
        for group in found.stored
    ]
    return {
        "promised": found.promised,
        "blocks": found.blocks if known else None,
        "holding": found.holding if known else None,
        "less": [{"survives": group.survives, "blocks": group.blocks} for group in found.less] if known else None,
        "age_seconds": found.age_seconds if known else None,
        "unknown": found.unknown,
        "stored": stored if found.stored_known else None,
    }


def _format_device_count(number: int) -> str:
    return "1 device" if number == 1 else f"{number} devices"


def _describe_tolerance(less: heal_pb2.Surviving) -> str:
    singular = less.blocks == 1
    if less.survives < 0:
        return "cannot be read now"
    if not less.survives:
        return f"{'survives' if singular else 'survive'} no further loss"
    return f"{'survives' if singular else 'survive'} the loss of {_format_device_count(less.survives)}"


def _describe_storage(group: heal_pb2.StoredUnder) -> str:
    words = [f"{group.blocks:,} as {group.profile}"]
    words += [f"{group.missing} missing"] if group.missing else []
    words += ["on temporary devices"] if group.lent else []
    return " ".join(words)
