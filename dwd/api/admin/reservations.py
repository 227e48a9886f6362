"""Collects the locations that this cluster's repositories, remote tiers and audit anchors use, and refuses overlaps."""

from __future__ import annotations

from dwd.api.admin.context import AdminContext
from dwd.api.admin.points import RESERVATIONS
from dwd.blocks.placement.core.classes import STORAGE_CLASSES
from dwd.blocks.placement.core.remote_tiers import RemoteTier, is_remote_tier, parse_remote_tier
from dwd.blocks.placement.policies import class_remote_tier
from dwd.objects.transfer.own_bucket import OwnBucket
from dwd.objects.transfer.reservations import Reservation, find_local_files, is_reserved_in, make_overlap_error
from dwd.objects.transfer.target_guard import check_against_mirrors


async def list_reservations(context: AdminContext) -> list[Reservation]:
    """Returns all current reservations. Raises Unavailable without a quorum."""
    await context.meta.refresh_view(deadline=context.deadline())
    topology = context.meta.view.topology()
    used = {class_remote_tier(name, topology) for name in STORAGE_CLASSES}
    reservations = [
        reserve_tier(context, parse_remote_tier(row.value), is_retired=row.name not in used)
        for row in topology.settings
        if is_remote_tier(row.name) and row.value
    ]
    for list_own in await RESERVATIONS.load_active(context):
        reservations += await list_own(context)
    return reservations


async def require_unreserved(context: AdminContext, wanted: Reservation, location: str) -> None:
    """Raises Conflict remote.overlap if a new location overlaps that of another owner, or a mirror's target."""
    for existing in await list_reservations(context):
        if existing.owner == wanted.owner or not existing.overlaps(*wanted.prefixes):
            continue
        if await is_reserved_in(existing, wanted.remote, wanted.bucket, context.meta.view, context.remotes):
            raise make_overlap_error(location, existing.owner)
    check_against_mirrors(context.meta.view, wanted, location)


async def require_unreserved_keys(context: AdminContext, bucket: str, prefix: str) -> None:
    """Raises Conflict remote.overlap if an owner keeps files under this prefix of a local bucket, or of any for ""."""
    for existing in await list_reservations(context):
        is_affected = bucket in {"", existing.bucket} and existing.overlaps(prefix)
        if not is_affected or context.meta.view.bucket(existing.bucket) is None:
            continue
        local = OwnBucket(context.objects, context.clock, existing.bucket)
        if await find_local_files(existing, local, context.remotes):
            hint = "choose another bucket or prefix, or use `dwctl job start --force` to change those files too"
            raise make_overlap_error(f"{existing.bucket}/{prefix}", existing.owner, hint=hint)


def reserve_tier(context: AdminContext, tier: RemoteTier, *, is_retired: bool = False) -> Reservation:
    return Reservation(
        owner=f"remote tier {tier}",
        remote=tier.remote,
        bucket=tier.bucket,
        prefixes=(context.depots.object_key(tier, ""),),
        is_retired=is_retired,
    )
