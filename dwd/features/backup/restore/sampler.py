"""Chooses the keys that a sampled recovery drill restores, and reads little more of the backup than those.

It picks spans (small ranges of the backup) evenly over the key space, and then keys within those spans. Every key has
the same chance, unless it is too large for the sample. A bucket without any picked key contributes one of its first
keys. All versions of a picked key are restored.

Invariant: the same view, size and seed give the same versions. Writing and reading back both rely on that.
"""

from collections import deque
from collections.abc import AsyncIterator, Iterable
from dataclasses import replace

from dwd.base.errors import InvalidArgument
from dwd.base.limits import INLINE_BYTES_DEFAULT
from dwd.base.units import MIB
from dwd.features.backup.core.saved import SavedVersion, Scope, Span, VersionName
from dwd.features.backup.repository.view import View
from dwd.features.backup.restore.core.sample import CANARY_BUCKET, EXCESS, VERSION_WORK_BYTES, Picker, SampleSize, draw

SPANS_MIN, SPANS_WANTED, SPREAD_BYTES = 4, 64, 32 * MIB
"""Even a tiny sample comes from SPANS_MIN spans, and from up to SPANS_WANTED if SPREAD_BYTES suffice to read them."""
ROW_BYTES = 256
ROWS_PER_VERSION = 16
"""How many rows can be skipped in the time that it takes to restore a small version."""
FIRST_KEYS = 32
BUCKETS_BYTES_MIN = 64 * MIB
"""The least room for the keys of buckets that have no picked key."""


class Sampler:
    """One pass over a sample. Afterward, `missed` lists the buckets whose objects were too large for it."""

    def __init__(self, view: View, size: SampleSize, seed: str) -> None:
        self._view, self._seed = view, seed
        self._share = size.share_of(view.manifest.object_bytes)
        self.target_bytes = int(self._share * view.manifest.object_bytes)
        self._bucket_room = max(BUCKETS_BYTES_MIN, self.target_bytes * EXCESS / 2)
        self.missed: list[str] = []

    async def versions(self, buckets: Iterable[str]) -> AsyncIterator[SavedVersion]:
        """Yields the sample in the order of the names. `buckets` are all buckets of the backup.

        Raises InvalidArgument if the backup has users' objects, but none fits into the sample.
        """
        has_user_data = False
        async for saved in self._iter_all(buckets):
            has_user_data |= saved.name.bucket != CANARY_BUCKET
            yield saved
        if self.missed and not has_user_data:
            raise InvalidArgument("restore.sample", "no object fits into the sample", hint="pass a larger --sample")

    async def _iter_all(self, buckets: Iterable[str]) -> AsyncIterator[SavedVersion]:
        ahead = deque(sorted(buckets))
        async for saved in self._iter_picked():
            while ahead and ahead[0] <= saved.name.bucket:
                if (bucket := ahead.popleft()) != saved.name.bucket:
                    async for other in self._iter_stand_ins(bucket):
                        yield other
            yield saved
        for bucket in ahead:
            async for other in self._iter_stand_ins(bucket):
                yield other

    async def _iter_picked(self) -> AsyncIterator[SavedVersion]:
        keys, taken, earned = Picker(self._seed, "key"), 0, 0.0
        async for after, end, chance, part in self._iter_picked_ranges():
            # Room is earned span by span, so that large objects cannot use it up before the end of the key space.
            earned = min(1.0, earned + part / chance)
            key, is_picked = ("", ""), False
            async for saved, is_last in _mark_last_versions(self._view.versions(after=after)):
                name = saved.name
                if end is not None and name > end:
                    break
                if key != (key := (name.bucket, name.key)):
                    room = self.target_bytes * ((earned if taken else 1) + EXCESS / 2) - taken
                    is_picked = name.bucket != CANARY_BUCKET and keys.picks(self._share / chance)
                    is_picked = is_picked and await self._fits(saved, max(0, room), is_alone=is_last)
                if is_picked:
                    taken += saved.content.size
                    yield saved

    async def _fits(self, first: SavedVersion, room: float, *, is_alone: bool) -> bool:
        """Returns whether all versions of a key fit into the room."""
        if is_alone or first.content.size > room:
            return first.content.size <= room
        async for saved in self._view.versions_of(first.name.bucket, first.name.key):
            if (room := room - saved.content.size) < 0:
                return False
        return True

    async def _iter_picked_ranges(self) -> AsyncIterator[tuple[VersionName | None, VersionName | None, float, float]]:
        """Yields the bounds of each picked span, the chance that it had, and its part of the backup's bytes."""
        count = size = cost = 0
        async for span in self._view.spans():
            count, size, cost = count + 1, size + span.object_bytes, cost + _estimate_read_bytes(span)
        if not count:
            yield None, None, 1.0, 1.0
            return
        least = max(SPANS_MIN / count, min(SPANS_WANTED / count, SPREAD_BYTES / max(1, cost)))
        spans, is_first = Picker(self._seed, "span"), True
        picked: tuple[VersionName | None, float, float] | None = None
        async for span in self._view.spans():
            start = None if is_first else replace(span.first, version=0)  # between two keys
            if picked:
                yield picked[0], start, *picked[1:]
            chance = min(1.0, max(least, self._share / _choose_density(span)))
            picked = (start, chance, span.object_bytes / max(1, size)) if spans.picks(chance) else None
            is_first = False
        if picked:
            yield picked[0], None, *picked[1:]

    async def _iter_stand_ins(self, bucket: str) -> AsyncIterator[SavedVersion]:
        """Yields the versions that represent a bucket without any picked key."""
        if bucket == CANARY_BUCKET:
            async for saved in self._view.versions(Scope(bucket=bucket)):
                yield saved
            return
        sizes: dict[str, int] = {}
        async for saved in self._view.versions(Scope(bucket=bucket)):
            if len(sizes) == FIRST_KEYS and saved.name.key not in sizes:
                break
            sizes[saved.name.key] = sizes.get(saved.name.key, 0) + saved.content.size
        if fitting := [key for key, size in sizes.items() if size <= self._bucket_room / 2]:
            key = fitting[int(draw(self._seed, f"bucket {bucket}") * len(fitting))]
            self._bucket_room -= sizes[key]
            async for saved in self._view.versions_of(bucket, key):
                yield saved
        elif sizes:
            self.missed.append(bucket)


async def _mark_last_versions(versions: AsyncIterator[SavedVersion]) -> AsyncIterator[tuple[SavedVersion, bool]]:
    """Yields each version, and whether it is the last of its key."""
    previous = None
    async for saved in versions:
        if previous is not None:
            yield previous, (previous.name.key, previous.name.bucket) != (saved.name.key, saved.name.bucket)
        previous = saved
    if previous is not None:
        yield previous, True


def _estimate_read_bytes(span: Span) -> int:
    """Estimates what reading a span's versions fetches. The data of the smallest objects comes with them."""
    return span.versions * ROW_BYTES + (span.object_bytes if _is_inline(span) else 0)


def _choose_density(span: Span) -> float:
    """Returns the share of a span's keys at which skipping the others costs no more than restoring these."""
    if _is_inline(span):
        return 1 / 2
    return 1 / (ROWS_PER_VERSION * (1 + span.object_bytes / max(1, span.versions) / VERSION_WORK_BYTES))


def _is_inline(span: Span) -> bool:
    return span.object_bytes <= span.versions * INLINE_BYTES_DEFAULT
