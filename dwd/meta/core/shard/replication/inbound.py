"""Receives the data of a version from another region.

A large version arrives block by block, and is staged in temporary block lists. The IDs of these lists are computed from
the version, so any node of any region can find them and resume the transfer. The lists of an unfinished transfer are
garbage collected like those of an abandoned upload.
"""

import hashlib

from dwd.base.errors import Busy, Conflict, InvalidArgument
from dwd.base.header_format import decode_header_parts
from dwd.base.ids import Stamp, stamp_ms
from dwd.base.limits import INLINE_BYTES_MAX, OBJECT_BYTES_MAX
from dwd.base.versions import NULL_VERSION
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard import blocks, classes, lists, objects, part_checksums, versions
from dwd.meta.core.shard.bundles import apply as bundles
from dwd.meta.core.shard.bundles.commands import BUNDLE_CLOSED
from dwd.meta.core.shard.commands import PARTS_MAX
from dwd.meta.core.shard.replication import version_notes
from dwd.meta.core.shard.replication.commands import MergeRemote, StageRemote
from dwd.meta.core.shard.replication.queries import BATCHES_VERSION, CLOSED, GetArrived
from dwd.meta.core.shard.replication.rows import Content, Slot
from dwd.meta.core.shard.state import Shard, check_key_envelope, check_metadata
from dwd.meta.core.tx import At, Reader, has_version

LEASE_RENEWAL_MS = 3_600_000
"""How often a transfer marks its earlier block lists as still in use, so that they do not expire as abandoned."""


def make_content_needed_error() -> Busy:
    """Returns the error for a remote version that wins the merge, but whose data has not fully arrived."""
    return Busy("geo.content_needed", "the bytes of the version are not here yet")


def stage_remote_block(shard: Shard, command: StageRemote, at: At) -> Receipt:
    key, slot = command.key.encode(), Slot(key=command.key, name=command.slot)
    shard.check_key_writable(command.bucket, key, command.bucket_epoch)
    if not 0 <= command.part < PARTS_MAX:
        raise InvalidArgument("geo.malformed", f"an object has at most {PARTS_MAX} parts")
    check_key_envelope(b"", command.salt)
    classes.check(shard.tx, command.storage_class)
    blocks.check_new(shard, (command.block,), at)
    target = _list_id(command.bucket, slot, command.dot, command.part)
    if _staged_bytes(shard.tx, target) != command.within:
        raise Busy("geo.piece_misplaced", "another sender is ahead with this version")

    staged = lists.find_or_start_list(shard, target, command.bucket, key)
    lists.append(
        shard, staged, (command.block,), at, hold=False, salt=command.salt, storage_class=command.storage_class
    )
    first = shard.tx.row("SELECT touched FROM lists WHERE list = ?", (_list_id(command.bucket, slot, command.dot, 0),))
    if first is not None and stamp_ms(at.stamp) - stamp_ms(first[0]) > LEASE_RENEWAL_MS:
        earlier = [(at.stamp, _list_id(command.bucket, slot, command.dot, part)) for part in range(command.part)]
        shard.tx.run_many("UPDATE lists SET touched = ? WHERE list = ?", earlier)
    return Receipt(index=at.index, stamp=at.stamp)


def read_resume_offset(reader: Reader, query: GetArrived) -> int:
    """Returns the offset at which a version's transfer should resume: the first byte that has not arrived."""
    if query.only_part is not None:
        staged = _staged_bytes(reader, _list_id(query.bucket, query.slot, query.dot, query.only_part))
        return CLOSED if staged is None else staged
    offset = 0
    for part, size in enumerate(query.list_sizes[:PARTS_MAX]):
        staged = _staged_bytes(reader, _list_id(query.bucket, query.slot, query.dot, part)) or 0
        offset += staged
        if staged < size:
            break
    return offset


def check(shard: Shard, command: MergeRemote, content: Content, at: At) -> None:
    """Validates the data and metadata of a version from another region.

    Raises Busy geo.content_needed if some data has not arrived, or InvalidArgument if the data does not match
    `content`.
    """
    check_metadata(size=content.size, etag=content.etag, headers=content.headers, checksum=content.checksum)
    check_key_envelope(content.sealing)
    version_notes.check_lock(content.lock)
    if any("\n" in part.checksum for part in content.parts):  # a manifest keeps them line by line
        raise InvalidArgument("geo.malformed", "the checksum of a part cannot be read")
    classes.check(shard.tx, command.storage_class)
    forms = (content.marker, command.inline is not None, command.block is not None, bool(content.parts))
    fits = sum(forms) <= 1 and sum(content.list_sizes) == content.size <= OBJECT_BYTES_MAX
    if content.marker or command.inline is not None:
        fits = fits and content.size <= (0 if content.marker else INLINE_BYTES_MAX)
    elif command.block is not None and command.member is not None:
        if not has_version(shard.tx, BATCHES_VERSION):
            raise Conflict(BUNDLE_CLOSED, "the shard does not put replicated objects into bundles yet")
        bundles.check_new_member(shard, command, command.block, command.member, content.size, at)
        fits = fits and not command.storage_class
    elif command.block is not None:
        blocks.check_new(shard, (command.block,), at)
        fits = fits and command.block.plain_length == content.size
    if not fits or len(content.parts) > PARTS_MAX:
        raise InvalidArgument("geo.malformed", "the bytes of a version do not fit what is said of it")
    if command.same_as:
        _require_same_data(shard, command, content)
    elif _is_staged(command, content):
        staged = _enumerate_lists(command, content)
        draining = shard.tx.row("SELECT 1 FROM manifests WHERE manifest = ?", (staged[0][0],))
        if draining or any(_staged_bytes(shard.tx, target) != size for target, size in staged):
            raise make_content_needed_error()


def attach_data(
    shard: Shard, command: MergeRemote, content: Content, at: At, *, number: int = 0, inline_id: int = 0
) -> objects.NewObject:
    """Takes ownership of the received data, and returns the object row to write. `check` must have passed.

    A command that writes several versions gives each its own `number`, below 256, and its own `inline_id`.
    """
    if command.same_as:
        source = _require_same_data(shard, command, content)
        return objects.share_data(shard, source, content.headers, inline_id=inline_id)
    name, stored = None, command.block
    if stored is not None and command.member is not None:
        first = not bundles.is_open(shard, stored)
        name = bundles.add_member(shard, command, stored, command.member, at, first=first, number=number)
    elif stored is not None:
        blocks.add(shard, (stored,), command.bucket, command.key.encode(), command.storage_class)
        name = stored.block
    return objects.NewObject(
        size=content.size,
        etag=content.etag,
        headers=content.headers,
        checksum=content.checksum,
        part_count=len(content.parts),
        sealing=content.sealing,
        inline=command.inline,
        blocks=name,
        manifest=_make_manifest(shard, command, content, at) if _is_staged(command, content) else None,
        inline_id=inline_id,
    )


def _require_same_data(shard: Shard, command: MergeRemote, content: Content) -> objects.Present:
    """Returns the version `same_as`. Raises Busy geo.content_needed if it is gone, differs or is in another class."""
    for name in (command.same_as, NULL_VERSION):
        found = versions.find(shard.tx, command.bucket, command.key.encode(), name)
        if found is None or found.stamp != command.same_as or found.marker:
            continue
        own = found.content
        storage_class = decode_header_parts(own.headers).more.get("class", "")
        wanted = (content.size, content.etag, content.checksum, len(content.parts), command.storage_class)
        if (own.size, own.etag, own.checksum, own.part_count, storage_class) == wanted:
            return own
    raise make_content_needed_error()


def _make_manifest(shard: Shard, command: MergeRemote, content: Content, at: At) -> int:
    staged = _enumerate_lists(command, content)
    shard.tx.run_many(  # an empty part has no list yet
        "INSERT INTO lists VALUES (?, ?, ?, 1, ?, 0, 0, x'') ON CONFLICT DO UPDATE SET held = 1",
        [(target, command.bucket, command.key.encode(), at.stamp) for target, _ in staged],
    )
    numbered = enumerate(staged, start=1 if content.parts else 0)
    manifest = lists.make_manifest(shard, ((number, target, size) for number, (target, size) in numbered))
    part_checksums.store_checksums(shard.tx, manifest, [part.checksum for part in content.parts])
    return manifest


def _is_staged(command: MergeRemote, content: Content) -> bool:
    return not content.marker and command.inline is None and command.block is None


def _enumerate_lists(command: MergeRemote, content: Content) -> list[tuple[int, int]]:
    """Returns the ID and the size in bytes of each of the version's block lists."""
    slot, dot = Slot(key=command.key, name=command.slot), command.register.dot
    return [(_list_id(command.bucket, slot, dot, part), size) for part, size in enumerate(content.list_sizes)]


def _list_id(bucket: str, slot: Slot, dot: Stamp, part: int) -> int:
    named = f"{bucket} {slot.name} {dot} {part} {slot.key}".encode()
    return int.from_bytes(hashlib.blake2b(named, digest_size=8).digest()) >> 1 | 1


def _staged_bytes(reader: Reader, target: int) -> int | None:
    """Returns the bytes staged in a list, or None if an object owns the list or it is being deleted."""
    held, length = reader.row("SELECT held, length FROM lists WHERE list = ?", (target,)) or (0, 0)
    return None if held else int(length)
