"""Stores the lists of versions that `dwctl restore --only` uploads, so that any node can run the restore.

A list is a chain of parts, sorted by name. The first part can also have ranges of keys.

A part is compressed and encrypted, because keys can be confidential. Its ID is a keyed hash of its content and of the
previous part's ID, and the ID of the last part names the list. So an ID always means the same versions, for an approval
and for a retry, and tells nothing about them.

Invariant: all lists together take at most STORED_BYTES_MAX in the control group.
"""

import asyncio
import hmac
import json
import zlib
from collections.abc import AsyncIterator, Iterable, Iterator, Mapping, Sequence
from itertools import pairwise
from typing import NamedTuple

from dwd.base.errors import InvalidArgument, NoSpace, NotFound
from dwd.base.frozen import frozen
from dwd.base.limits import KEY_BYTES_MAX, LIST_PART_BYTES_MAX, LIST_PART_ENTRIES_MAX
from dwd.base.units import DAY_MS, KIB, MIB, format_bytes
from dwd.features.backup.context import DrContext
from dwd.features.backup.restore.core.spec import KIND, LIST_ID_CHARS, LIST_KIND
from dwd.meta.records import Records

STORED_BYTES_MAX = 64 * MIB
RECORD_BYTES = 8 * KIB
"""What a part counts as at least, which limits the number of parts."""
KEPT_MS = DAY_MS
KEPT_MS_MIN = 600_000
"""How long an unused list is kept although a new one needs its space."""


class ListedVersion(NamedTuple):
    """`version` is the ID that clients see."""

    bucket: str
    key: str
    version: str


class ListedRange(NamedTuple):
    """All versions of the keys from the first through the last. Without `last_bucket`, it has no end."""

    bucket: str
    key: str
    last_bucket: str
    last_key: str


class _Content(NamedTuple):
    versions: Sequence[ListedVersion]
    ranges: Sequence[ListedRange]


@frozen
class _Part:
    """Describes a part. `previous` is empty for the first one."""

    previous: str
    buckets: tuple[str, ...]
    stored_bytes: int
    stored_unix_ms: int


async def extend_list(
    dr: DrContext, previous: str, versions: Sequence[ListedVersion], ranges: Sequence[ListedRange] = ()
) -> str:
    """Returns the ID of the list that consists of the list `previous`, if any, and these versions.

    Raises InvalidArgument, NotFound, NoSpace or Conflict.
    """
    _check_sizes(versions, ranges)
    if previous and (ranges or not versions):
        raise InvalidArgument("restore.list", "only the first part of a list can have ranges, or no versions")
    parts = await _read_parts(dr)
    chain = list(_follow_chain(parts, previous))
    tail = (await _read_content(dr, previous)).versions[-1:] if previous else ()
    if any(one >= following for one, following in pairwise((*tail, *versions))):
        raise InvalidArgument("restore.list", "the versions must be distinct, and sorted by bucket, key and version")
    text = json.dumps((versions, ranges), ensure_ascii=False, separators=(",", ":")).encode()
    key = await dr.records(f"{LIST_KIND}_key", str).ensure_key("hash", "for the IDs of lists")
    name, packed = hmac.digest(key, previous.encode() + text, "sha256").hex()[:LIST_ID_CHARS], zlib.compress(text)
    part = _Part(
        previous=previous,
        buckets=tuple(dict.fromkeys(version.bucket for version in versions)),
        stored_bytes=max(RECORD_BYTES, len(packed)),
        stored_unix_ms=dr.clock.unix_ms(),
    )
    if name not in parts and _sum_bytes(parts) + part.stored_bytes > STORED_BYTES_MAX:
        parts = await _remove_unused(dr, parts, kept_ms=KEPT_MS_MIN, spared=chain)
        if _sum_bytes(parts) + part.stored_bytes > STORED_BYTES_MAX:
            message = f"the lists of recent restores would take more than {format_bytes(STORED_BYTES_MAX)}"
            hint = "split the file, and restore its parts ten minutes apart; `dwctl restore --damaged` needs no list"
            raise NoSpace("restore.lists_full", message, hint=hint)
    await _descriptions(dr).put(name, part)  # first, so that no content is left without a description
    await _contents(dr).put(name, len(versions), secret=packed)
    return name


async def filter_buckets(dr: DrContext, name: str, buckets: Iterable[str]) -> set[str]:
    """Returns those of the buckets that a list names, or that lie in one of its ranges. Raises NotFound."""
    parts, ranges = await _read_parts(dr), await read_ranges(dr, name)
    named = {bucket for link in _follow_chain(parts, name) for bucket in parts[link].buckets}
    return {
        bucket
        for bucket in buckets
        if bucket in named or any(each.bucket <= bucket <= (each.last_bucket or bucket) for each in ranges)
    }


async def read_ranges(dr: DrContext, name: str) -> Sequence[ListedRange]:
    """Returns the ranges of a list. Raises NotFound."""
    *_, first = _follow_chain(await _read_parts(dr), name)
    return (await _read_content(dr, first)).ranges


async def iter_listed(dr: DrContext, name: str, start: tuple[str, str]) -> AsyncIterator[ListedVersion]:
    """Yields the versions of a list in order, from the bucket and key `start` on. Raises NotFound."""
    chain = list(_follow_chain(await _read_parts(dr), name))[::-1]
    low, high = 0, len(chain) - 1
    while low < high:
        middle = (low + high) // 2
        if all(version[:2] < start for version in (await _read_content(dr, chain[middle])).versions[-1:]):
            low = middle + 1
        else:
            high = middle
    for link in chain[low:]:
        for version in (await _read_content(dr, link)).versions:
            if version[:2] >= start:
                yield version


async def expire_lists(dr: DrContext) -> None:
    """Removes the lists that were uploaded more than a day ago, unless a job uses them."""
    if dr.meta.view.has_records(LIST_KIND):
        await _remove_unused(dr, await _read_parts(dr), kept_ms=KEPT_MS, spared=())


def _check_sizes(versions: Sequence[ListedVersion], ranges: Sequence[ListedRange]) -> None:
    sizes = [len(text.encode()) for version in versions for text in version]
    total = sum(sizes) + sum(len(text.encode()) for each in ranges for text in each)
    if not 0 < len(versions) + len(ranges) <= LIST_PART_ENTRIES_MAX or total > LIST_PART_BYTES_MAX:
        message = f"a part has 1 to {LIST_PART_ENTRIES_MAX:,} entries, and at most {format_bytes(LIST_PART_BYTES_MAX)}"
        raise InvalidArgument("restore.list", message)
    if not all(0 < size <= KEY_BYTES_MAX for size in sizes):
        raise InvalidArgument("restore.list", f"a bucket, key or version has 1 to {KEY_BYTES_MAX:,} bytes")


async def _remove_unused(
    dr: DrContext, parts: Mapping[str, _Part], *, kept_ms: int, spared: Sequence[str]
) -> dict[str, _Part]:
    """Removes the parts of all lists that are older than `kept_ms`, and that no job uses. Returns the others."""
    jobs = (row for row in dr.meta.view.live_jobs() if row.kind == KIND)
    used = [argument.value for row in jobs for argument in row.arguments if argument.name == "only"]
    recent = [name for name, part in parts.items() if dr.clock.unix_ms() < part.stored_unix_ms + kept_ms]
    kept = dict[str, _Part]()
    for name in (*spared, *used, *recent):
        link = name
        while link in parts and link not in kept:
            kept[link], link = parts[link], parts[link].previous
    for name in parts.keys() - kept.keys():
        await _contents(dr).remove(name)
        await _descriptions(dr).remove(name)
    return kept


def _follow_chain(parts: Mapping[str, _Part], name: str) -> Iterator[str]:
    """Yields the IDs of a list's parts, the last one first. Raises NotFound."""
    while name:
        if name not in parts:
            raise _make_expired_error()
        yield name
        name = parts[name].previous


async def _read_parts(dr: DrContext) -> dict[str, _Part]:
    return {record.name: record.value async for record in _descriptions(dr).each()}


async def _read_content(dr: DrContext, name: str) -> _Content:
    if (record := await _contents(dr).find(name)) is None:
        raise _make_expired_error()
    return await asyncio.to_thread(_unpack, _contents(dr).decrypt_secret(record))


def _unpack(packed: bytes) -> _Content:
    # nosemgrep: unbounded-read - this cluster compressed and encrypted it
    versions, ranges = json.loads(zlib.decompress(packed))
    return _Content([ListedVersion(*each) for each in versions], [ListedRange(*each) for each in ranges])


def _sum_bytes(parts: Mapping[str, _Part]) -> int:
    return sum(part.stored_bytes for part in parts.values())


def _make_expired_error() -> NotFound:
    message = "the cluster does not have this list of versions, or no longer"
    return NotFound("restore.no_list", message, hint="run `dwctl restore --only FILE` again")


def _descriptions(dr: DrContext) -> Records[_Part]:
    return dr.records(LIST_KIND, _Part)


def _contents(dr: DrContext) -> Records[int]:
    return dr.records(f"{LIST_KIND}_part", int)
