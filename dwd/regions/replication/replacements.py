"""Ensures that a region deletes a conflict record only after it has received the record's replacement.

A conflict record keeps the write that lost a conflict. A resolution deletes the record with a tombstone, and may save
its content in a new write, called the replacement. If a region applied the tombstone but never got the replacement, it
would lose that content.

A receiver that lacks the replacement therefore answers WANTED to the tombstone, which stays in the sender's retry
queue. The receiver waits even if it does not have the conflict record, because it may create that record later, and
would forward the tombstone to other regions. Only the sender can end the wait early, by declaring that the replacement
will never come.

The receiver may have a later write that overwrote the replacement, but that is not always enough. The replacement may
itself have become a conflict record, by losing a conflict or through another resolution. The later write's version
vector then covers content that no client has seen. The receiver therefore relies on an overwrite only once the sender
confirms that it has no such record left to send.

The record and its replacement may be in different shards, so these checks cannot be part of a shard command.
"""

from dataclasses import replace

from dwd.base.crdt.clock import covers, region_of
from dwd.base.crdt.register import Register
from dwd.base.crdt.resolutions import has_seen, holds_restored_version
from dwd.base.errors import Conflict, DwError, Unavailable
from dwd.base.ids import RegionId, Stamp
from dwd.base.regions import RegionState
from dwd.base.versions import NULL_VERSION, conflict_version_id
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.replication.queries import Delivery, FindEntries, GetDelivery, SurveyKey
from dwd.meta.core.shard.replication.rows import SharedEntry, Slot
from dwd.regions.replication.messages import TAKEN, WANTED, Acknowledgement, Offered, error_to_ack


async def must_await_replacement(
    meta: MetaClient, bucket: str, one: Offered, sender: RegionId, *, deadline: float
) -> bool:
    """Returns whether this region must wait for a replacement before it merges the offered version.

    The replacement may have lost to a write that this region has. It then arrives as a conflict record, but only after
    the sender has received that winning write. Raises Conflict if the sender has rejected the winning write.
    """
    replacement = one.register.replacement
    if replacement is None or one.without_replacement:
        return False
    entries = await _find_replacement(meta, bucket, one, deadline)
    if any(one.replacement_overwritten or entry.register.dot == replacement.dot for entry in entries):
        return False
    winner = Slot(key=one.slot.key + replacement.suffix, name=NULL_VERSION)
    delivery = await meta.read_key(bucket, winner.key, GetDelivery(bucket=bucket, slot=winner), deadline=deadline)
    if sender in delivery.refused:
        raise _make_no_replacement_error(Conflict)
    return True


async def prepare_tombstone(
    meta: MetaClient, bucket: str, one: Offered, region: RegionId, *, forced: bool, deadline: float
) -> tuple[Offered, Acknowledgement]:
    """Decides how to send a conflict record's tombstone to a region that lacks the record's replacement.

    Returns the version to offer, and the result to report if the region still waits for the replacement.
    """
    federation, settings = meta.view.federation(), meta.view.replication(bucket)
    if federation is None or (replacement := one.register.replacement) is None:
        return one, TAKEN
    decider = region_of(one.register.dot)
    knows_all = decider == federation.own.number or settings.is_full_replica(federation.own)
    entries = await _find_replacement(meta, bucket, one, deadline)
    entries = [entry for entry in entries if knows_all or entry.register.dot == replacement.dot]
    awaited = entries + await _find_unsent_overwrites(meta, bucket, one, region, deadline)
    for entry in sorted(awaited, key=lambda entry: entry.slot.name == NULL_VERSION):  # records come first
        query = GetDelivery(bucket=bucket, slot=entry.slot)
        delivery = await meta.read_key(bucket, entry.slot.key, query, deadline=deadline)
        is_delivered = region in delivery.reached
        if region in delivery.left_out or (entry.register.deleted and is_delivered):
            continue
        is_overwrite = entry.slot.name == NULL_VERSION and entry.register.dot != replacement.dot
        one = replace(one, replacement_overwritten=is_overwrite)
        if is_delivered and not settings.is_stored_in(federation.own):
            return one, TAKEN  # no winner comes to a former holder, so the record stays open there
        return one, error_to_ack(_make_no_replacement_error(Conflict if region in delivery.refused else Unavailable))
    if entries or knows_all:
        return replace(one, without_replacement=True), WANTED
    # A partial region cannot tell a replacement that is gone from one that it never got, so it leaves the tombstone to
    # the decider. If that is lost the two regions go on differing, and a dead letter tells the operator.
    is_lost = all(peer.state is RegionState.FENCED for peer in federation.peers() if peer.number == decider)
    return one, error_to_ack(_make_no_replacement_error(Conflict)) if is_lost and settings.is_stored_in(
        federation.own
    ) and not forced else TAKEN


async def _find_unsent_overwrites(
    meta: MetaClient, bucket: str, tombstone: Offered, region: RegionId, deadline: float
) -> list[SharedEntry]:
    """Returns the conflict records of writes that overwrote the replacement and then lost a conflict.

    Only records that `region` has not acknowledged are returned.
    """
    if (replacement := tombstone.register.replacement) is None:
        return []
    key, dot = tombstone.slot.key + replacement.suffix, replacement.dot
    page = await meta.read_key(bucket, key, SurveyKey(bucket=bucket, region=region, key=key), deadline=deadline)
    unsent = (seen.slot for seen in page.sightings if seen.delivery is not Delivery.ACKNOWLEDGED)
    slots = tuple(
        slot for slot in unsent if slot.name > conflict_version_id(dot)
    )  # only later ones, so no wait is circular
    answer = await meta.read_key(bucket, key, FindEntries(bucket=bucket, slots=slots), deadline=deadline)
    return [entry for entry in answer.entries if _is_or_supersedes(entry.register, dot)]


async def _find_replacement(meta: MetaClient, bucket: str, tombstone: Offered, deadline: float) -> list[SharedEntry]:
    """Returns the local entries that hold the tombstone's replacement, or a write that supersedes it.

    The replacement may be stored as a version or as a conflict record.
    """
    if (replacement := tombstone.register.replacement) is None:
        return []
    key, dot = tombstone.slot.key + replacement.suffix, replacement.dot
    slots = tuple(Slot(key=key, name=name) for name in (NULL_VERSION, dot, conflict_version_id(dot)))
    answer = await meta.read_key(bucket, key, FindEntries(bucket=bucket, slots=slots), deadline=deadline)
    return [entry for entry in answer.entries if _is_or_supersedes(entry.register, dot)]


def _is_or_supersedes(register: Register, dot: Stamp) -> bool:
    """Returns whether `register` describes the write with the ID `dot`, or a write that supersedes it.

    A resolution that restores another version does not supersede the write that it displaces. That write becomes a
    conflict record, which must still be replicated.
    """
    return register.dot == dot or (
        has_seen(register, dot) if holds_restored_version(register) else covers(register.vector, dot)
    )


def _make_no_replacement_error(kind: type[DwError]) -> DwError:
    return kind("geo.replacement_missing", "the region keeps the conflict record until its replacement has arrived")
