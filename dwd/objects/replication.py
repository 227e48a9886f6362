"""Configures which regions store a bucket, and reports the replication status of versions."""

import asyncio
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace

from dwd.base import gates
from dwd.base.crdt.clock import dot_at, region_of
from dwd.base.errors import DeadlineExceeded, InvalidArgument, SafetyRefused, Unavailable
from dwd.base.ids import CONTROL_GROUP, Stamp, stamp_ms
from dwd.base.regions import Federation, Region
from dwd.base.replication import RECENT_MS, REPLICATION, Replication, Rule, decode_replication, encode_replication
from dwd.base.versions import NULL_VERSION
from dwd.meta.core.shard.replication.filters import fingerprint
from dwd.meta.core.shard.replication.queries import DeliveryAnswer, GetDelivery
from dwd.meta.core.shard.replication.rows import Slot
from dwd.meta.core.shard.rows import ObjectRow
from dwd.objects.access.actions import Action
from dwd.objects.attribution import identify_writer
from dwd.objects.authorisation import authorize_bucket
from dwd.objects.consistency import wrong_region_error
from dwd.objects.context import Context
from dwd.objects.documents import get_document, read_document, store_document
from dwd.objects.regions_port import BORROWED, require_port
from dwd.objects.removed_regions import record_removals, was_removed_recently
from dwd.objects.values import EVERY_REGION, Caller, ReplicationStatus
from dwd.runtime.concurrency import for_each_concurrent

DISKS_SECONDS = 3.0


async def get_destinations(context: Context, caller: Caller, bucket: str, *, deadline: float) -> tuple[Rule, ...]:
    """Returns the bucket's replication rules for other regions. A region without rules gets a match-all rule."""
    settings = decode_replication(await get_document(context, caller, bucket, REPLICATION, deadline=deadline))
    federation = context.meta.view.federation()
    if federation is None:
        return ()
    rules = [rule for rule in settings.rules if rule.region != federation.own.name]
    unruled = sorted(set(settings.regions) - {federation.own.name, *(rule.region for rule in rules)})
    numbered = enumerate(unruled, start=1 + max((rule.priority for rule in rules), default=0))
    return (*rules, *(Rule(region=name, name=name, priority=priority) for priority, name in numbered))


async def set_destinations(
    context: Context, caller: Caller, bucket: str, rules: tuple[Rule, ...], *, keep_copies: bool = True, deadline: float
) -> None:
    """Sets the rules that replicate objects to other regions. This region keeps the whole bucket.

    See `Objects.set_destinations` for the errors.
    """
    row = await authorize_bucket(context, caller, Action.PUT_REPLICATION_CONFIGURATION, bucket, deadline=deadline)
    federation = context.meta.view.federation()
    if federation is None:
        raise InvalidArgument(
            "geo.no_federation", "replication requires a federation of regions, and this cluster is not in one"
        )
    before = decode_replication(await read_document(context, row.name, REPLICATION, deadline=deadline))
    if not before.is_full_replica(federation.own):  # else objects would move to a region that was left out on purpose
        raise wrong_region_error(federation, before, bucket)
    if not rules and not before.regions:
        return  # there is no configuration to delete
    peers = [region.name for region in federation.peers()]
    rules = tuple(
        replace(rule, region=name)
        for rule in rules
        for name in (peers if rule.region == EVERY_REGION else [rule.region])
        if name != federation.own.name
    )
    names = validate_data_regions(federation, (federation.own.name, *(rule.region for rule in rules)))
    keep_copies = keep_copies and context.meta.version(CONTROL_GROUP) >= gates.KEPT_COPIES
    kept = {*before.kept, *(region.name for region in before.peers(federation) if keep_copies)} - set(names)
    after = replace(before, regions=names, rules=rules, kept=tuple(sorted(kept)))
    after = after.plan_seeding(before, federation, context.clock.unix_ms())
    await refuse_stale_copies(context, federation, bucket, before, after, deadline=deadline)
    await require_catch_up_sources(context, federation, before, after)
    await record_removals(context, federation, bucket, before, after)
    await store_document(
        context,
        bucket,
        REPLICATION,
        encode_replication(after),
        writer=identify_writer(caller),
        deadline=deadline,
    )


async def refuse_stale_copies(
    context: Context, federation: Federation, bucket: str, before: Replication, after: Replication, *, deadline: float
) -> None:
    """Checks that adding a region back to a bucket would not bring back deleted objects.

    Such a region may still have objects that were deleted after it left, and whose tombstones have expired. Raises
    SafetyRefused geo.stale_copies in that case.
    """
    if stamp_ms(Stamp(context.meta.view.shared_bucket_id(bucket))) + RECENT_MS > context.clock.unix_ms():
        return
    for region in (
        member
        for member in federation.charter.members()
        if after.is_stored_in(member) and not before.is_stored_in(member)
    ):
        try:
            finding = (
                "has" if await require_port(context.regions.copies).lie_in(region, bucket, deadline=deadline) else ""
            )
        except Unavailable, DeadlineExceeded:
            finding = "is unreachable and may have"
        if finding and not await was_removed_recently(context, bucket, region, deadline=deadline):
            raise SafetyRefused(
                "geo.stale_copies",
                (
                    f"region {region.name} {finding} stale copies of {bucket} from before it was removed from the "
                    "bucket; it would serve objects that were deleted over a week ago"
                ),
                hint=(
                    "within five days, add it after its `bucket.leave` job, or while the region that removed it is up; "
                    "or delete the copies with "
                    f"`dwctl geo drop-copies {bucket}` in {region.name}; or add it with "
                    f"`dwctl geo bucket {bucket} --regions ... --with-stale-copies`, run `dwctl geo sync`, and in "
                    "that region delete the objects that `dwctl geo dead-letters list` shows"
                ),
            )


async def require_catch_up_sources(
    context: Context, federation: Federation, before: Replication, after: Replication
) -> None:
    """Checks that a change of replication settings drops no data that another region still needs.

    A region whose disks were rolled back can fetch its missing writes only from regions that store the bucket.
    An unreachable region does not block the change, so that a lost region can be removed. Raises SafetyRefused
    geo.stale_copies.
    """
    holders = list(filter(before.is_stored_in, federation.charter.members()))
    leaving = [
        region
        for region in holders
        if not after.is_stored_in(region) or (before.is_full_replica(region) and not after.is_full_replica(region))
    ]
    pairs = [
        (region, source) for region in filter(after.is_stored_in, holders) for source in leaving if region != source
    ]
    if not pairs:
        return
    disks, reasons = require_port(context.regions.disks), list[str]()

    async def check_pair(pair: tuple[Region, Region]) -> None:
        with suppress(Unavailable, DeadlineExceeded, TimeoutError):
            async with asyncio.timeout(DISKS_SECONDS):
                if why := await disks.why_behind(federation.charter, *pair):
                    reasons.append(f"{why}, so it may still need the copies in {pair[1].name}")

    await for_each_concurrent(pairs, check_pair, at_once=len(pairs))
    if reasons:
        hint = "wait for its `region.caught_up` event; if it is waiting for a lost region, fail that region over first"
        raise SafetyRefused("geo.stale_copies", min(reasons), hint=hint)


def serving_url(context: Context, bucket: str) -> str:
    """Returns the S3 URL of the first failover target with a full replica, or "" if none or redirects are off."""
    federation = context.meta.view.federation()
    if federation is None or not (settings := context.meta.view.replication(bucket)).redirect:
        return ""
    strong_config = context.meta.view.get_strong_config(bucket)
    fallbacks = [
        region
        for region in federation.charter.rank_failover_targets(federation.own)
        if not strong_config or region.number in strong_config.holders
    ]
    return next((region.s3_url for region in fallbacks if region.s3_url and settings.is_full_replica(region)), "")


def validate_data_regions(federation: Federation, names: Iterable[str]) -> tuple[str, ...]:
    """Returns the sorted region names. Raises InvalidArgument geo.invalid_region for an unknown or witness region."""
    data_regions = [region.name for region in federation.charter.members() if not region.witness]
    sorted_names = tuple(sorted(set(names)))
    for name in sorted_names:
        if name not in data_regions:
            raise InvalidArgument(
                "geo.invalid_region",
                f"{name[:64]!r} is not a data region; choose from {', '.join(data_regions)}",
            )
    return sorted_names


async def read_replication_status(context: Context, found: ObjectRow, *, deadline: float) -> ReplicationStatus | None:
    """Returns the version's replication status, or None if no rule selects the version.

    The status is PENDING until delivery is confirmed.
    """
    meta = context.meta
    federation = meta.view.federation()
    if federation is None:
        return None
    settings = context.meta.view.replication(found.bucket)
    if not settings.regions or not settings.peers(federation):
        return None
    if found.changed == BORROWED:
        return ReplicationStatus.REPLICA
    query = GetDelivery(bucket=found.bucket, slot=Slot(key=found.key, name=found.version or NULL_VERSION))
    answer = await meta.read_key(found.bucket, found.key, query, nearby=True, deadline=deadline)
    return _derive_status(federation, settings, found, answer)


def _derive_status(
    federation: Federation, settings: Replication, row: ObjectRow, answer: DeliveryAnswer
) -> ReplicationStatus | None:
    if answer.dot != dot_at(row.modified, region_of(answer.dot)):
        return ReplicationStatus.PENDING  # it has no entry yet, or was replaced a moment ago
    if region_of(answer.dot) != federation.own.number:
        return ReplicationStatus.REPLICA
    if answer.filters != tuple(fingerprint(settings.encode_filters(region)) for region in settings.peers(federation)):
        return ReplicationStatus.PENDING  # the shard still uses older rules
    peers = {region.number for region in settings.peers(federation)} - set(answer.left_out)
    if not peers:
        return None
    if peers.intersection(answer.refused):
        return ReplicationStatus.FAILED
    return ReplicationStatus.COMPLETED if peers.issubset(answer.reached) else ReplicationStatus.PENDING
