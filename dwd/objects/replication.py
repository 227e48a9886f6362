"""Which regions hold a bucket, and how far a version has come on its way to them."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace

from dwd.base.crdt.clock import dot_at, region_of
from dwd.base.errors import DeadlineExceeded, InvalidArgument, SafetyRefused, Unavailable
from dwd.base.ids import Stamp, stamp_ms
from dwd.base.regions import Federation, Region
from dwd.base.replication import RECENT_MS, REPLICATION, Replication, Rule, decode_replication, encode_replication
from dwd.base.versions import NULL_VERSION
from dwd.meta.core.shard.replication.filters import fingerprint
from dwd.meta.core.shard.replication.queries import DeliveryAnswer, GetDelivery
from dwd.meta.core.shard.replication.rows import Slot
from dwd.meta.core.shard.rows import ObjectRow
from dwd.objects.access.actions import Action
from dwd.objects.authorisation import bucket_for
from dwd.objects.consistency import elsewhere
from dwd.objects.context import Context
from dwd.objects.documents import document, keep_document, kept_document
from dwd.objects.regions_port import BORROWED, plugged
from dwd.objects.values import EVERY_REGION, Caller, ReplicationStatus
from dwd.runtime.concurrency import for_each_concurrent

DISKS_SECONDS = 3.0


async def destinations(context: Context, caller: Caller, bucket: str, *, deadline: float) -> tuple[Rule, ...]:
    """Returns the rules of the other regions that the bucket names. One that has none gets a rule for everything."""
    settings = decode_replication(await document(context, caller, bucket, REPLICATION, deadline=deadline))
    federation = context.meta.view.federation()
    if federation is None:
        return ()
    rules = [rule for rule in settings.rules if rule.region != federation.own.name]
    unruled = sorted(set(settings.regions) - {federation.own.name, *(rule.region for rule in rules)})
    numbered = enumerate(unruled, start=1 + max((rule.priority for rule in rules), default=0))
    return (*rules, *(Rule(region=name, name=name, priority=priority) for priority, name in numbered))


async def set_destinations(
    context: Context, caller: Caller, bucket: str, rules: tuple[Rule, ...], *, deadline: float
) -> None:
    """Has this region hold the bucket, and others what the rules choose. Raises as the port says."""
    row = await bucket_for(context, caller, Action.PUT_REPLICATION_CONFIGURATION, bucket, deadline=deadline)
    federation = context.meta.view.federation()
    if federation is None:
        raise InvalidArgument(
            "geo.no_federation", "replication requires a federation of regions, and this cluster is not in one"
        )
    before = decode_replication(await kept_document(context, row.name, REPLICATION, deadline=deadline))
    if not before.holds_all(federation.own):  # or the objects would move to a region that was left out on purpose
        raise elsewhere(federation, before, bucket)
    if not rules and not before.regions:
        return  # there is no configuration to delete
    peers = [region.name for region in federation.peers()]
    rules = tuple(
        replace(rule, region=name)
        for rule in rules
        for name in (peers if rule.region == EVERY_REGION else [rule.region])
        if name != federation.own.name
    )
    names = checked_regions(federation, (federation.own.name, *(rule.region for rule in rules)))
    after = replace(before, regions=names, rules=rules).succeeding(before, federation, context.clock.unix_ms())
    await refuse_stale_copies(context, federation, bucket, before, after, deadline=deadline)
    await refuse_old_disks(context, federation, before, after)
    await keep_document(context, bucket, REPLICATION, encode_replication(after), deadline=deadline)


async def refuse_stale_copies(
    context: Context, federation: Federation, bucket: str, before: Replication, after: Replication, *, deadline: float
) -> None:
    """Raises SafetyRefused geo.stale_copies where a region would return with objects whose deletion is forgotten."""
    if stamp_ms(Stamp(context.meta.view.shared_bucket(bucket))) + RECENT_MS > context.clock.unix_ms():
        return
    for region in (one for one in federation.charter.members() if after.holds(one) and not before.holds(one)):
        try:
            found = "has" if await plugged(context.regions.copies).lie_in(region, bucket, deadline=deadline) else ""
        except (Unavailable, DeadlineExceeded):
            found = "is unreachable and may have"
        if found:
            raise SafetyRefused(
                "geo.stale_copies",
                (
                    f"region {region.name} {found} stale copies of {bucket} from before it was removed from the "
                    "bucket; it would serve objects that were deleted over a week ago"
                ),
                hint=(
                    "wait until `dwctl job list` in that region shows that the copies are deleted; or add it with "
                    f"`dwctl geo bucket {bucket} --regions ... --with-stale-copies`, run `dwctl geo sync`, and in "
                    "that region delete the objects that `dwctl geo dead-letters list` shows"
                ),
            )


async def refuse_old_disks(context: Context, federation: Federation, before: Replication, after: Replication) -> None:
    """Raises SafetyRefused geo.stale_copies where a region would leave while one that stays catches up on old disks.

    Catching up fetches only from holders. Silence refuses nothing, so that a lost region can be taken out.
    """
    holders = list(filter(before.holds, federation.charter.members()))
    leaving = [one for one in holders if not after.holds(one) or (before.holds_all(one) and not after.holds_all(one))]
    pairs = [(one, source) for one in filter(after.holds, holders) for source in leaving if one != source]
    if not pairs:
        return
    disks, reasons = plugged(context.regions.disks), list[str]()

    async def ask(pair: tuple[Region, Region]) -> None:
        with suppress(Unavailable, DeadlineExceeded, TimeoutError):
            async with asyncio.timeout(DISKS_SECONDS):
                if why := await disks.why_behind(federation.charter, *pair):
                    reasons.append(f"{why}, so it may still need the copies in {pair[1].name}")

    await for_each_concurrent(pairs, ask, at_once=len(pairs))
    if reasons:
        hint = "wait for its `region.caught_up` event; if it is waiting for a lost region, fail that region over first"
        raise SafetyRefused("geo.stale_copies", min(reasons), hint=hint)


def serving_url(context: Context, bucket: str) -> str:
    """Returns the URL of S3 in the best other region that holds all of the bucket, where the bucket redirects."""
    federation = context.meta.view.federation()
    if federation is None or not (settings := context.meta.view.replication(bucket)).redirect:
        return ""
    pact = context.meta.view.pact(bucket)
    stand_ins = [one for one in federation.charter.stand_ins(federation.own) if not pact or one.number in pact.holders]
    return next((one.s3_url for one in stand_ins if one.s3_url and settings.holds_all(one)), "")


def checked_regions(federation: Federation, names: Iterable[str]) -> tuple[str, ...]:
    """Returns the names sorted. Raises InvalidArgument geo.invalid_region unless each stores objects."""
    storing = [region.name for region in federation.charter.members() if not region.witness]
    wanted = tuple(sorted(set(names)))
    for name in wanted:
        if name not in storing:
            raise InvalidArgument(
                "geo.invalid_region",
                f"{name[:64]!r} is not a data region; choose from {', '.join(storing)}",
            )
    return wanted


async def status_of(context: Context, found: ObjectRow, *, deadline: float) -> ReplicationStatus | None:
    """Returns None unless a rule chooses the version. What is not known to have arrived is pending."""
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
    return _status(federation, settings, found, answer)


def _status(
    federation: Federation, settings: Replication, found: ObjectRow, answer: DeliveryAnswer
) -> ReplicationStatus | None:
    if answer.dot != dot_at(found.modified, region_of(answer.dot)):
        return ReplicationStatus.PENDING  # it has no entry yet, or was replaced a moment ago
    if region_of(answer.dot) != federation.own.number:
        return ReplicationStatus.REPLICA
    if answer.filters != tuple(fingerprint(settings.filters(region)) for region in settings.peers(federation)):
        return ReplicationStatus.PENDING  # the shard goes by earlier rules
    peers = {region.number for region in settings.peers(federation)} - set(answer.left_out)
    if not peers:
        return None
    if peers.intersection(answer.refused):
        return ReplicationStatus.FAILED
    return ReplicationStatus.COMPLETED if peers.issubset(answer.reached) else ReplicationStatus.PENDING
