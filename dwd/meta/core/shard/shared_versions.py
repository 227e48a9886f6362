"""Chooses the storage class of data that several versions of one key share, as they do after an undo.

The data takes the warmest class among those versions, so none is stored worse than its own class promises.
"""

from collections.abc import Iterable, Iterator

from dwd.base.header_format import FORMAT_WITH_MORE, decode_header_parts
from dwd.base.versions import NULL_VERSION
from dwd.meta.core.shard import blocks, extents
from dwd.meta.core.shard.bundles import members
from dwd.meta.core.shard.commands import REVERT_VERSION
from dwd.meta.core.shard.objects import Present
from dwd.meta.core.tx import At, Reader, Tx, has_version

COLDER = ("STANDARD_IA", "INTELLIGENT_TIERING", "ONEZONE_IA", "GLACIER_IR", "GLACIER", "DEEP_ARCHIVE")
"""The targets of transitions, warmest first. Replicas must agree on it, so a change needs a new shard version."""
SEARCHED_MAX = 1_000
"""How many of a key's newest versions are searched. Data that an older version shares stays where it is."""


def read_classes(reader: Reader, bucket: str, key: bytes, content: Present) -> dict[int, str]:
    """Returns the class that each version with this data needs, by version ID. It is empty for unshared data."""
    return dict(_iter_classes(reader, bucket, key, content))


def _iter_classes(reader: Reader, bucket: str, key: bytes, content: Present) -> Iterator[tuple[int, str]]:
    if not (_is_shared(reader, content) and has_version(reader, REVERT_VERSION)):
        return
    rows = reader.rows(
        "SELECT stamp, is_null, headers FROM (SELECT stamp, is_null, headers, blocks, manifest FROM versions"
        " WHERE bucket = ? AND key = ? ORDER BY stamp DESC LIMIT ?) WHERE blocks IS ? AND manifest IS ?",
        (bucket, key, SEARCHED_MAX, content.blocks, content.manifest),
    )
    for stamp, is_null, headers in rows:
        yield NULL_VERSION if is_null else stamp, decode_needed_class(headers)


def choose_class(needed: Iterable[str]) -> str:
    """Returns the warmest of the classes, or "" if one of them is no target of a transition."""
    names = set(needed)
    return min(names, key=COLDER.index, default="") if names.issubset(COLDER) else ""


def schedule_move(tx: Tx, bucket: str, key: bytes, version: int, deleted: Present, at: At) -> None:
    """Schedules the transition that a deleted version may have held back (`deferred_moves`).

    Call it before releasing the version's data.
    """
    others = []
    for other, needed in _iter_classes(tx, bucket, key, deleted):
        if other != version:
            if needed not in COLDER:
                return
            others.append(other)
    if others:
        tx.run("INSERT OR REPLACE INTO restores VALUES (?, ?, ?, ?)", (bucket, key, max(others), -at.stamp))


def _is_shared(reader: Reader, content: Present) -> bool:
    if content.manifest is not None:
        return reader.row("SELECT 1 FROM manifests WHERE manifest = ? AND refs > 1", (content.manifest,)) is not None
    if not content.blocks:
        return False
    first = extents.decode_block_ids(content.blocks)[0]
    if member := members.find(reader, first):
        return member.refs > 1
    row = blocks.find_by_original_id(reader, first)
    return row is not None and row[blocks.REFS] > 1


def decode_needed_class(headers: bytes) -> str:
    """Returns the class that a version with these headers needs, or "" for the standard class."""
    more = decode_header_parts(headers).more if headers[:1] == FORMAT_WITH_MORE else {}
    return "" if more.get("restored") else str(more.get("class", ""))
