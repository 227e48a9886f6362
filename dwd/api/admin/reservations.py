"""Collects the locations that this cluster's repositories, remote tiers and audit anchors use, and refuses overlaps."""

from functools import partial

from dwd.api.admin.context import AdminContext
from dwd.api.admin.points import RESERVATIONS
from dwd.base.ids import job_name
from dwd.blocks.placement.core.classes import STORAGE_CLASSES
from dwd.blocks.placement.core.remote_tiers import RemoteTier, is_remote_tier, parse_remote_tier
from dwd.blocks.placement.policies import class_remote_tier
from dwd.meta.jobs.kinds import ReplacesObjects
from dwd.objects.transfer.own_bucket import OwnBucket
from dwd.objects.transfer.reservations import Reservation, find_local_owner, is_reserved_in, make_overlap_error
from dwd.objects.transfer.same_bucket import Unproven, shares_uploads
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
    """Raises Conflict remote.overlap if a new location overlaps that of another owner, or a job's target.

    Raises InvalidArgument if its remote's keys will expire.
    """
    await context.remotes.require_lasting_keys(wanted.remote)
    for existing in await list_reservations(context):
        if existing.owner == wanted.owner or not existing.overlaps(*wanted.prefixes):
            continue
        if await is_reserved_in(existing, wanted.remote, wanted.bucket, context.meta.view, context.remotes):
            raise make_overlap_error(location, existing.owner)
    check_against_mirrors(context.meta.view, wanted, location)
    await check_against_jobs(context, wanted, location)


async def check_against_jobs(context: AdminContext, wanted: Reservation, location: str) -> None:
    """Raises Conflict remote.overlap if the location is a local bucket in which an unfinished job replaces objects.

    Such a job looks for reservations only when it is planned. A bucket of the same name counts as the local one, unless
    its remote proves that it is not.
    """
    if context.meta.view.bucket(wanted.bucket) is None:
        return
    for row in context.jobs.live():
        if not isinstance(kind := await context.jobs.load_kind(row.kind), ReplacesObjects):
            continue
        changes = kind.locate_changes({argument.name: argument.value for argument in row.arguments})
        if changes is None or changes[0] not in {"", wanted.bucket} or not wanted.overlaps(changes[1]):
            continue
        local, probed = OwnBucket(context.objects, context.clock, wanted.bucket), wanted.prefixes[0]
        is_local = await shares_uploads(local, partial(context.remotes.bucket, wanted.remote, wanted.bucket), probed)
        if is_local is False:
            return
        name = job_name(row.job)
        owner, hint = f"job {name} ({row.kind})", f"wait for that job to end, or cancel it: `dwctl job cancel {name}`"
        if isinstance(is_local, Unproven):
            owner += (
                f", unless remote {wanted.remote} is another server; listing an upload's parts failed: {is_local.why}"
            )
        raise make_overlap_error(location, owner, hint=hint)


async def require_unreserved_keys(context: AdminContext, bucket: str, prefix: str) -> None:
    """Raises Conflict remote.overlap if an owner keeps files under this prefix of a local bucket, or of any for ""."""
    for existing in await list_reservations(context):
        is_affected = bucket in {"", existing.bucket} and existing.overlaps(prefix)
        if not is_affected or context.meta.view.bucket(existing.bucket) is None:
            continue
        local = OwnBucket(context.objects, context.clock, existing.bucket)
        if found := await find_local_owner(existing, local, context.remotes):
            hint = "choose another bucket or prefix, or use `dwctl job start --force` to change those files too"
            raise make_overlap_error(f"{existing.bucket}/{prefix}", found.owner, hint=hint)


def reserve_tier(context: AdminContext, tier: RemoteTier, *, is_retired: bool = False) -> Reservation:
    return Reservation(
        owner=f"remote tier {tier}",
        remote=tier.remote,
        bucket=tier.bucket,
        prefixes=(context.depots.object_key(tier, ""),),
        is_retired=is_retired,
    )
