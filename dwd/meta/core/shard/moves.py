"""Changes the storage class of versions. Their metadata changes at once, and their blocks move later.

Invariant: changing the class of one object never moves another object's data to a worse class. Copies of an object
share its blocks, which take the warmest class among them (`waiting_moves`; for one key, `shared_versions`). A restore
from the archive moves them to the standard class.
"""

from collections import Counter
from collections.abc import Iterator
from itertools import islice

from dwd.base.errors import InvalidArgument
from dwd.base.ids import BlockId
from dwd.base.limits import BLOCKS_PER_ROW_MAX
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard import (
    classes,
    deferred_moves,
    drain,
    extents,
    references,
    shared_versions,
    versions,
    waiting_moves,
)
from dwd.meta.core.shard.commands import MOVED_MAX, REVERT_VERSION, ClassCommand, Moved, MoveVersions, SettleBlocks
from dwd.meta.core.shard.objects import Present
from dwd.meta.core.shard.state import Shard, check_metadata
from dwd.meta.core.tx import At, has_version

COMPARED_BLOCKS_MAX = 10_000
"""How many references are counted for an object and the copies that were made of it in parts."""


def apply(shard: Shard, command: ClassCommand, at: At) -> Receipt:
    return (
        _transition_versions(shard, command, at)
        if isinstance(command, MoveVersions)
        else _finish_transitions(shard, command, at)
    )


def _transition_versions(shard: Shard, command: MoveVersions, at: At) -> Receipt:
    if len(command.versions) > MOVED_MAX or not command.storage_class:
        raise InvalidArgument("meta.limit", f"at most {MOVED_MAX} versions move to a class at a time")
    classes.check(shard.tx, command.storage_class)
    for target in command.versions:
        shard.check_key_writable(command.bucket, target.key.encode(), command.bucket_epoch)
        check_metadata(size=0, etag="", headers=target.headers, checksum="")
    moved = [
        one for one in command.versions if change_storage_class(shard, command.bucket, one, command.storage_class, at)
    ]
    more = has_version(shard.tx, REVERT_VERSION) and any(
        _has_copies(shard, command.bucket, one)
        and _move_with_copies(shard, command.bucket, one) != command.storage_class
        for one in moved
    )
    return Receipt(index=at.index, stamp=at.stamp, count=len(moved), more=more)


def _has_copies(shard: Shard, bucket: str, one: Moved) -> bool:
    """Returns whether anything but the versions of its key references a version's data."""
    key = one.key.encode()
    if (version := versions.find(shard.tx, bucket, key, one.version)) is None:
        return False
    content = version.content
    holders = len(shared_versions.read_classes(shard.tx, bucket, key, content)) or 1
    if content.manifest is not None:
        row = shard.tx.row("SELECT 1 FROM manifests WHERE manifest = ? AND refs > ?", (content.manifest, holders))
        return row is not None or drain.is_first_block_shared(shard, content.manifest)
    counts = Counter(extents.decode_block_ids(content.blocks) if content.blocks else ())
    return any(references.has_other_references(shard, name, own * holders) for name, own in counts.items())


def change_storage_class(
    shard: Shard, bucket: str, one: Moved, storage_class: str, at: At, *, shared: bool = False, again: bool = False
) -> bool:
    """Updates a version's headers and the storage class of its blocks. Returns whether it did so.

    It skips a delete marker, and a version that was changed or deleted since it was read.

    Blocks that other objects also reference are changed only if `shared` is set. `again` means that this call is
    already a retry, so no further retry is scheduled.
    """
    key = one.key.encode()
    version = versions.find(shard.tx, bucket, key, one.version)
    if version is None or version.marker or version.content.changed != one.seen:
        return False
    versions.replace_headers(shard, bucket, key, version, one.headers, at)
    needed = shared_versions.read_classes(shard.tx, bucket, key, version.content) | {version.name: storage_class}
    common = shared_versions.choose_class(needed.values())
    holders = len(needed) if common else 1
    is_set = _set_block_classes(shard, version.content, common or storage_class, holders, shared=shared)
    if not (is_set or shared or again):
        deferred_moves.schedule_retry(shard.tx, bucket, key, one.version, at)
    if not shared and has_version(shard.tx, REVERT_VERSION) and _has_copies(shard, bucket, one):
        _move_with_copies(shard, bucket, one)
    return True


def _move_with_copies(shard: Shard, bucket: str, one: Moved) -> str:
    """Gives a version's shared blocks the warmest class among its copies. Returns that class, or "" if blocks stay.

    A block moves only if the copies that were found account for all its references.
    """
    version = versions.find(shard.tx, bucket, one.key.encode(), one.version)
    if version is None or not (first := next(_iter_blocks(shard, version.content), None)):
        return ""
    if not _is_shared(shard, version.content, first):  # no release would remove its row
        return ""
    waiting_moves.add(shard.tx, first, bucket, one.key.encode(), one.version)
    copies = _find_copies(shard, first)
    if not (common := shared_versions.choose_class(needed for _, needed in copies)):
        return ""
    holders = Counter(content.manifest for content, _ in copies if content.manifest is not None)
    for manifest, count in holders.items():
        if not shard.tx.row("SELECT 1 FROM manifests WHERE manifest = ? AND refs = ?", (manifest, count)):
            return ""
    if (own := version.content.manifest) is not None and holders[own] > 1:
        among = shared_versions.choose_class(needed for content, needed in copies if content.manifest == own)
        drain.queue_cleanup(shard, drain.DrainKind.CLASS, f"{among} {own}")
    lists = [_iter_blocks(shard, content) for content, _ in copies if content.manifest is None]
    lists += [drain.iter_manifest_blocks(shard, manifest) for manifest in holders]
    if len(lists) == 1:
        return "" if own is None or drain.is_first_block_shared(shard, own) else common
    return common if _set_class_of_common_blocks(shard, lists, common) else ""


def _is_shared(shard: Shard, content: Present, first: BlockId) -> bool:
    row = shard.tx.row("SELECT 1 FROM manifests WHERE manifest = ? AND refs > 1", (content.manifest,))
    return row is not None or references.has_other_references(shard, first, 1)


def _find_copies(shard: Shard, first: BlockId) -> list[tuple[Present, str]]:
    """Returns the data and class of each version that waits for the block, or shares data and key with such a one."""
    copies: dict[tuple[str, bytes, int], tuple[Present, str]] = {}
    for bucket, key, name in waiting_moves.list_versions(shard.tx, first):
        if (bucket, key, name) in copies or not shard.bounds().contains(bucket, key):
            continue
        if (found := versions.find(shard.tx, bucket, key, name)) and not found.marker:
            needed = shared_versions.read_classes(shard.tx, bucket, key, found.content)
            needed[found.name] = shared_versions.decode_needed_class(found.content.headers)
            copies.update({(bucket, key, other): (found.content, wanted) for other, wanted in needed.items()})
    return list(copies.values())


def _set_class_of_common_blocks(shard: Shard, lists: list[Iterator[BlockId]], storage_class: str) -> bool:
    """Sets the class of the blocks that several of the lists have, and returns whether all of them changed."""
    heads = [list(islice(blocks, COMPARED_BLOCKS_MAX // len(lists))) for blocks in lists]
    users = Counter(block for head in heads for block in dict.fromkeys(head))
    common = [block for head in heads for block in head if users[block] > 1]
    return references.set_storage_class(shard, common, storage_class) and not any(next(rest, None) for rest in lists)


def _iter_blocks(shard: Shard, content: Present) -> Iterator[BlockId]:
    if content.manifest is not None:
        return drain.iter_manifest_blocks(shard, content.manifest)
    return iter(extents.decode_block_ids(content.blocks or b""))


def _set_block_classes(shard: Shard, content: Present, storage_class: str, holders: int, *, shared: bool) -> bool:
    """Sets the storage class of an object's blocks, and returns whether all of them are known to have that class.

    For a large object with a manifest (a list of parts), this queues the change for later commands and returns False.
    Nothing is queued if the manifest has more references than the `holders` that agree, and `shared` is not set.
    """
    if content.blocks is not None:
        return references.set_storage_class(
            shard, extents.decode_block_ids(content.blocks) * holders, storage_class, shared=shared
        )
    if content.manifest is not None:
        row = shard.tx.row("SELECT refs FROM manifests WHERE manifest = ?", (content.manifest,))
        if row is not None and (shared or row[0] == holders):
            drain.queue_cleanup(shard, drain.DrainKind.CLASS, f"{storage_class} {content.manifest}")
    return content.manifest is None


def _finish_transitions(shard: Shard, command: SettleBlocks, at: At) -> Receipt:
    if len(command.blocks) > BLOCKS_PER_ROW_MAX:
        raise InvalidArgument("meta.limit", f"at most {BLOCKS_PER_ROW_MAX} blocks")
    settled = sum(classes.finish_transition(shard.tx, block, command.storage_class) for block in command.blocks)
    return Receipt(index=at.index, stamp=at.stamp, count=settled)
