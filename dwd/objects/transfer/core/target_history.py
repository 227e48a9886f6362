"""Tells a mirror's own copies from what others wrote to its target, which is called a foreign write.

A mirror marks each copy (`marks`). So a copy is recognized even if its upload was never acknowledged. An object that a
client made from a copy is not, although it may have inherited the metadata.

An object without a valid mark is foreign, unless the target already held it when the mirror was started.

An edit of a copy's tags or headers can leave the mark intact. It is foreign if no change of the source explains it.
Once the source object has been replaced or deleted, only the digests in the mark show it.

Invariant: a time of the target's clock is compared only with other times of that clock, or with a margin of
CLOCK_SKEW_MS_MAX.
"""

from __future__ import annotations

import json
import zlib
from collections.abc import Iterable, Mapping
from dataclasses import field, replace

from dwd.base.frozen import frozen
from dwd.base.units import KIB
from dwd.objects.s3client.ports import RemoteObject
from dwd.objects.transfer.core.comparison import MARK, has_same_headers, read_source_etag
from dwd.objects.transfer.core.differences import DifferenceKind
from dwd.objects.transfer.core.marks import has_new_headers, has_new_tags, read_mark
from dwd.objects.values import ObjectHeaders

CLOCK_SKEW_MS_MAX = 15 * 60_000
"""The largest difference between two clocks at which S3 servers accept signed requests."""
COMMIT_MS_MAX = 1_000
"""How much later than its timestamp a local object may first appear in a listing."""
RETAGGED_BYTES = 8 * KIB


@frozen
class TargetHistory:
    """What a mirror knows about its target. Times are Unix milliseconds."""

    job: int = 0
    accepted_ms: int = 0
    """The target's time up to which the mirror may replace whatever was written."""
    protected_from_ms: int = 0
    protected_until_ms: int = -1
    """The target's times of foreign objects before `accepted_ms`. Only release 1.5 sets them."""
    copied_until_ms: int = 0
    """The source's time of the newest object that the mirror may have copied. It is stored before the copy starts.

    A later mark shows that the cluster went back to an earlier state, so the copy may be the only one.
    """
    in_step_ms: int = 0
    """The source's time at which the mirror was last in sync, or 0. `as_of` sets it."""
    has_unmarked_copies: bool = False
    """Whether earlier releases, which set no mark, may have made copies after `accepted_ms`."""
    unmarked_until_ms: int = 0
    """The target's time after which they cannot have, or 0. A later unmarked copy is that of another transfer."""
    is_restored: bool = False
    """Whether the history comes from a backup, and every check since has found foreign writes."""
    has_compared_metadata: bool = False
    """Whether a check has made all headers and tags equal, so that later differences are edits."""
    retagged: bytes = b""
    """A Bloom filter of the keys and tags that the mirror has set on existing copies, whose marks do not show them.

    As it fills up, more foreign edits of tags pass for the mirror's own. The opposite never happens.
    """
    deletes: bool = False
    resumed_ms: int = 0
    resumed_until_ms: int = 0
    """The target's time when a node took the mirror up, and `copied_until_ms` at that time.

    They judge the copies from before then, until a check finds no foreign write. `resumed_ms` is then 0.
    """
    arguments: Mapping[str, str] = field(default_factory=dict)
    """The arguments of the mirror's job, once it has begun. They start it again after a restore."""

    def as_of(self, in_step_ms: int, *, outward: bool) -> TargetHistory:
        """Returns the history of a mirror that was last in sync at this time of this cluster's clock."""
        return replace(self, in_step_ms=in_step_ms if outward else max(0, in_step_ms - CLOCK_SKEW_MS_MAX))

    def without_doubts(self) -> TargetHistory:
        """Returns the history after a check that found no foreign write."""
        return replace(self, is_restored=False, resumed_ms=0, resumed_until_ms=0)

    def with_retagged(self, retagged: Iterable[tuple[str, Mapping[str, str]]]) -> TargetHistory:
        """Returns the history with these keys and tags in `retagged`."""
        bits = bytearray(self.retagged or RETAGGED_BYTES)
        for key, tags in retagged:
            index, mask = _locate_retagging(key, tags)
            bits[index] |= mask
        return replace(self, retagged=bytes(bits)) if any(bits) else self

    def has_unknown_tags(self, copy: RemoteObject) -> bool:
        """Returns whether a copy on a remote has tags that the mirror has not given it."""
        if copy.tag_history is not None or not has_new_tags(copy):
            return False
        index, mask = _locate_retagging(copy.key, copy.headers.tags)
        return not (self.retagged and self.retagged[index] & mask)

    def needs_lookup(self, target: RemoteObject) -> bool:
        """Returns whether the target's object could be that of a foreign write."""
        written_ms = max(target.modified_unix_ms, target.client_tags_ms)
        return self.is_protected(target) or self.is_restored or written_ms > self.accepted_ms

    def is_protected(self, target: RemoteObject) -> bool:
        return self.protected_from_ms <= target.modified_unix_ms <= self.protected_until_ms

    def judge_write(self, source: RemoteObject | None, target: RemoteObject) -> DifferenceKind | None:
        """Returns the kind of foreign write, or None if the mirror may replace or delete the target's object.

        `target` has the metadata of a HEAD response and the time of a listing, and it differs from `source`.
        """
        is_earlier = target.modified_unix_ms <= self.resumed_ms
        if source is None and self.is_restored and self.deletes and is_earlier:
            return DifferenceKind.CREATED_THERE  # the restore may have lacked it, or failed to read it
        if (copied_ms := read_mark(target)) is None:
            is_recent = target.modified_unix_ms > self.accepted_ms or self.is_protected(target)
            is_unmarked_copy = MARK not in target.headers.user and bool(read_source_etag(target))
            is_late = 0 < self.unmarked_until_ms < target.modified_unix_ms
            is_foreign = is_recent and (is_late or not (self.has_unmarked_copies and is_unmarked_copy))
        elif self.is_restored and is_earlier:
            is_foreign = source is not None and copied_ms > source.modified_unix_ms
        else:
            is_foreign = copied_ms > (self.resumed_until_ms if is_earlier else self.copied_until_ms)
        if not is_foreign and target.client_tags_ms <= self.accepted_ms:
            return None
        if source is None:
            return DifferenceKind.CREATED_THERE
        is_changed_here = self._is_changed_here(source, target, copied_ms if is_foreign else None)
        return DifferenceKind.CHANGED_BOTH if is_changed_here else DifferenceKind.OVERWRITTEN_THERE

    def judge_edit(self, source: RemoteObject, copy: RemoteObject) -> DifferenceKind | None:
        """Returns the kind of foreign edit, or None if the mirror may replace the copy's headers and tags.

        The objects have equal contents, the metadata of HEAD responses, and other headers or tags.
        """
        settled_ms = self.in_step_ms - CLOCK_SKEW_MS_MAX  # a change from another region arrives after its time
        if not (self.has_compared_metadata and _is_same_write(source, copy, settled_ms)):
            return None
        if has_same_headers(source.headers, copy.headers):
            if source.tag_history is None:  # the copy is in this cluster, where `judge_write` sees who edited it
                return None
            recent = [tags for until_ms, tags in source.tag_history.earlier if until_ms >= settled_ms]
            is_unfinished = not (copy.headers.tags or self.was_copied(source))  # some servers get tags afterward
            if is_unfinished or None in recent or copy.headers.tags in recent:
                return None
        elif _only_lacks_headers(source.headers, copy.headers):  # some servers do not store all standard headers
            return None
        is_changed_here = source.client_tags_ms > max(0, self.in_step_ms - COMMIT_MS_MAX)
        return DifferenceKind.CHANGED_BOTH if is_changed_here else DifferenceKind.OVERWRITTEN_THERE

    def judge_by_mark(
        self, source: RemoteObject | None, copy: RemoteObject, *, loses_tags: bool
    ) -> DifferenceKind | None:
        """Returns the kind of foreign edit that the mark shows, or None if the mirror may replace or delete the copy.

        `copy` has the metadata of a HEAD response, and it differs from `source`.
        """
        is_accepted = not (self.has_compared_metadata or self.needs_lookup(copy))
        if is_accepted or not (has_new_headers(copy) or (loses_tags and self.has_unknown_tags(copy))):
            return None
        if source is None:
            return DifferenceKind.CREATED_THERE if self.deletes else None
        is_copied_write = read_mark(copy) == source.modified_unix_ms
        return DifferenceKind.OVERWRITTEN_THERE if is_copied_write else DifferenceKind.CHANGED_BOTH

    def was_copied(self, source: RemoteObject) -> bool:
        """Returns whether the object is older than the last complete pass, which has then probably copied it."""
        return source.modified_unix_ms < self.in_step_ms - COMMIT_MS_MAX

    def _is_changed_here(self, source: RemoteObject, target: RemoteObject, copied_ms: int | None) -> bool:
        """Returns whether the source may hold a write that the mirror has not copied."""
        if copied_ms is not None:
            return source.modified_unix_ms >= copied_ms
        if self.is_restored:
            return source.modified_unix_ms > target.modified_unix_ms - CLOCK_SKEW_MS_MAX
        return not self.was_copied(source)


def _is_same_write(source: RemoteObject, copy: RemoteObject, settled_ms: int) -> bool:
    """Returns whether the source has not been written again since it agreed with the copy."""
    copied_ms, brought_back_ms = read_mark(copy) or 0, read_mark(source)
    if brought_back_ms is not None and brought_back_ms // 1_000 <= copy.modified_unix_ms // 1_000:
        return True
    return copied_ms == source.modified_unix_ms or copied_ms < source.modified_unix_ms < settled_ms


def _only_lacks_headers(source: ObjectHeaders, copy: ObjectHeaders) -> bool:
    return has_same_headers(source, replace(copy, system={**source.system, **copy.system}))


def _locate_retagging(key: str, tags: Mapping[str, str]) -> tuple[int, int]:
    """Returns the index of a byte in `retagged`, and the mask of a bit in it."""
    index, bit = divmod(zlib.crc32(json.dumps([key, sorted(tags.items())]).encode()), 8)
    return index % RETAGGED_BYTES, 1 << bit
