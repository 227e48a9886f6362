"""Applies the commands that restore object versions from a backup.

Invariants:
* a version that anyone else wrote, edited or deleted since the restore began tracking changes is left alone;
* in a versioned bucket a restore removes no version, so it never violates an object lock;
* a repair (`VersionPlacement.repairs`) replaces only a version's data. Its ID, time, ETag, headers and lock stay;
* rows are changed through the same functions as for other writes, so other regions and backups learn of the changes.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import assert_never

from dwd.base.blocks import StoredBlock
from dwd.base.crdt.notes import UNEDITED
from dwd.base.crdt.register import Register
from dwd.base.errors import Conflict, InvalidArgument, Unavailable
from dwd.base.ids import Stamp
from dwd.base.strong_buckets import strong_unsupported_error
from dwd.base.versions import LATEST, NULL_VERSION, UNLOCKED, Versioning, is_hidden_version
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard import blocks, objects, read_objects, references, versions
from dwd.meta.core.shard.queries import HeadObject
from dwd.meta.core.shard.replication import inbound, local_writes, reservations, slots, version_notes
from dwd.meta.core.shard.replication.commands import MergeRemote
from dwd.meta.core.shard.replication.read import read_version_metadata
from dwd.meta.core.shard.replication.rows import HERE
from dwd.meta.core.shard.restore import trackers
from dwd.meta.core.shard.restore.commands import (
    NO_TRACKER,
    PLACEMENTS_MAX,
    CloseVigil,
    OpenVigil,
    PlaceVersions,
    PlacingCommand,
    StageSaved,
    VersionPlacement,
    make_staging_id,
)
from dwd.meta.core.shard.restore.read import find_existing_version, read_known_keys
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.tx import At


def apply(shard: Shard, command: PlacingCommand, at: At) -> Receipt:
    """Applies the command, or raises DwError before the first write."""
    match command:
        case OpenVigil():
            shard.trackers.open(command.job, command.bucket, command.prefix, at.index)
            return Receipt(index=at.index, stamp=at.stamp)
        case CloseVigil():
            shard.trackers.close((command.job,))
            return Receipt(index=at.index, stamp=at.stamp, more=shard.trackers.delete_closed_rows())
        case StageSaved():
            _check_can_restore(shard, command.job, command.piece.bucket)
            return inbound.stage_remote_block(shard, command.piece, at)
        case PlaceVersions():
            _check_can_restore(shard, command.job, command.bucket)
            return _restore_versions(shard, command, at)
        case _:
            assert_never(command)


def _check_can_restore(shard: Shard, job: int, bucket: str) -> None:
    if not trackers.read_start_index(shard.tx, job):
        raise Conflict(NO_TRACKER, "the restore has ended in this shard", hint="start it again")
    if bucket in shard.strong_buckets():
        raise strong_unsupported_error(bucket, "restoring into it")


def _restore_versions(shard: Shard, command: PlaceVersions, at: At) -> Receipt:
    placements = command.placements
    bundles = _check_command(shard, command, at)
    vacant = _find_vacant_keys(shard, command)
    due = {
        number: _build_merge_command(command, placement, bundles)
        for number, placement in enumerate(placements)
        if (
            not placement.over and not placement.repairs
            if placement.slot.key in vacant
            else _should_restore(shard, command, placement)
        )
    }
    for number, merge in due.items():
        inbound.check(shard, merge, placements[number].content, at)
        reservations.check(shard, command.bucket, merge.key, placements[number].reservation)

    count, shard.trackers.placing = 0, command.job
    changed: set[str] = set()
    unused = dict(bundles)
    try:
        for number, placement in enumerate(placements):
            key = placement.slot.key
            if number in due and (
                key not in changed or (not placement.over and _should_restore(shard, command, placement))
            ):
                inline_id = -(at.index * PLACEMENTS_MAX + number)
                new = inbound.attach_data(shard, due[number], placement.content, at, number=number, inline_id=inline_id)
                _restore_version(shard, command, placement, new, at, is_vacant=key in vacant and key not in changed)
                changed.add(key)
                count += 1
                if placement.block is not None:
                    unused.pop(placement.block, None)
            elif placement.block is not None and placement.member is None:
                _collect_block(shard, command.bucket, key, placement.block, placement.storage_class, at)
    finally:
        shard.trackers.placing = 0
    for bundle, key in unused.items():
        _collect_block(shard, command.bucket, key, bundle, "", at)
    return Receipt(index=at.index, stamp=at.stamp, count=count)


def _check_command(shard: Shard, command: PlaceVersions, at: At) -> dict[StoredBlock, str]:
    """Validates the blocks and placements. Returns the command's bundles, each with the key that it belongs to."""
    placements = command.placements
    if len(placements) > PLACEMENTS_MAX:
        raise InvalidArgument("restore.malformed", f"at most {PLACEMENTS_MAX} versions are placed at a time")
    own = [placement.block for placement in placements if placement.block is not None and placement.member is None]
    bundles: dict[StoredBlock, str] = {}
    for placement in placements:
        if placement.block is not None and placement.member is not None:
            bundles.setdefault(placement.block, placement.slot.key)
    blocks.check_new(shard, [*own, *bundles], at)
    valid_headers: set[bytes] = set()
    for placement in placements:
        _check(shard, command, placement, at, valid_headers)
    return bundles


def _find_vacant_keys(shard: Shard, command: PlaceVersions) -> set[str]:
    """Returns the keys that have no version, and that nobody has changed. Their placements need no lookups."""
    slots_wanted = [placement.slot for placement in command.placements]
    known = read_known_keys(shard.tx, command.job, command.bucket, [slot.key.encode() for slot in slots_wanted])
    hidden = {slot.key for slot in slots_wanted if is_hidden_version(slot.name)}
    return {slot.key for slot in slots_wanted if known.is_vacant(slot.key.encode())} - hidden


def _collect_block(shard: Shard, bucket: str, key: str, block: StoredBlock, storage_class: str, at: At) -> None:
    """Hands a block that no version needs to garbage collection."""
    blocks.add(shard, (block,), bucket, key.encode(), storage_class)
    references.release(shard, block.block, at)


def _check(
    shard: Shard, command: PlaceVersions, placement: VersionPlacement, at: At, valid_headers: set[bytes]
) -> None:
    content = placement.content
    shard.check_local_write(command.bucket, placement.slot.key.encode(), command.bucket_epoch)
    if content.headers not in valid_headers:
        version_notes.check(content.headers, UNEDITED)
        valid_headers.add(content.headers)
    if placement.member is not None and placement.block is None:
        raise InvalidArgument("restore.malformed", "a member lies in a block")
    if placement.slot.name not in {NULL_VERSION, content.modified} or content.modified <= LATEST:
        raise InvalidArgument("restore.malformed", "a version is named by the stamp that it was written at")
    if placement.repairs and (placement.over or content.marker):
        raise InvalidArgument("restore.malformed", "a repair changes only the bytes of a version")
    plain = placement.slot.name == NULL_VERSION and not content.marker and content.lock == UNLOCKED
    if command.versioning is Versioning.OFF and not plain:
        raise InvalidArgument("restore.needs_versioning", f"bucket {command.bucket} keeps no versions")
    if max(content.modified, placement.over) >= local_writes.make_version_time(shard, command.bucket, at).stamp:
        raise Unavailable(
            "restore.clock_behind",
            "a saved version is younger than this cluster's time, and would hide what clients write",
            hint="set the clocks of the nodes",
        )


def _should_restore(shard: Shard, command: PlaceVersions, placement: VersionPlacement) -> bool:
    bucket, key = command.bucket, placement.slot.key.encode()
    if trackers.was_changed_by_others(
        shard.tx, command.job, bucket, key, LATEST if placement.over else placement.slot.name
    ):
        return False
    if placement.repairs:
        row = read_objects.head_object(
            shard.tx, HeadObject(bucket=bucket, key=placement.slot.key, version=placement.slot.name)
        ).object
        return (
            row is not None
            and replace(read_version_metadata(shard.tx, row), sealing=placement.content.sealing) == placement.content
        )
    if not placement.over:
        return find_existing_version(shard.tx, bucket, placement.slot, placement.content.modified) is None
    latest = versions.find(shard.tx, bucket, key, LATEST)
    return latest is not None and latest.stamp == placement.over


def _restore_version(
    shard: Shard,
    command: PlaceVersions,
    placement: VersionPlacement,
    new: objects.NewObject,
    at: At,
    *,
    is_vacant: bool,
) -> None:
    bucket, key, content = command.bucket, placement.slot.key.encode(), placement.content
    if not placement.over or command.versioning is Versioning.OFF:
        slots.replace_version(
            shard,
            bucket,
            placement.slot,
            (content, new),
            at,
            versioning=command.versioning,
            keep_as=0,
            notifies=not placement.repairs,
            is_vacant=is_vacant,
        )
        if placement.repairs:  # other regions have this version already
            return
        dotted = local_writes.make_version_time(shard, bucket, at)
        local_writes.record_write(shard, bucket, key, placement.slot.name, dotted, size=content.size, etag=content.etag)
        return
    # Also where versioning is suspended: a write there would take the place of the version called "null".
    old = objects.find(shard.tx, bucket, key)
    if content.marker:
        versions.write_marker(shard, bucket, key, old, at, versioning=Versioning.ENABLED, headers=content.headers)
    else:
        versions.write(shard, bucket, key, new, old, at, versioning=Versioning.ENABLED, lock=content.lock)


def _build_merge_command(
    command: PlaceVersions, placement: VersionPlacement, bundles: Mapping[StoredBlock, str]
) -> MergeRemote:
    """Wraps a restored version in a MergeRemote, so that `inbound` can store its data like replicated data."""
    return MergeRemote(
        bucket=command.bucket,
        key=placement.slot.key,
        bucket_epoch=command.bucket_epoch,
        created=Stamp(0),
        versioning=command.versioning,
        slot=placement.slot.name,
        register=Register(dot=make_staging_id(command.job, over=bool(placement.over))),
        source=HERE,
        vouched=Stamp(0),
        inline=placement.inline,
        block=placement.block,
        storage_class=placement.storage_class,
        member=placement.member,
        bundle_key=bundles[placement.block] if placement.block and placement.member else "",
    )
