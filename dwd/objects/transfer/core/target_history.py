"""Tells a mirror's own copies from what others wrote to its target, which is called a foreign write.

A mirror marks each copy (`marks`). So a copy is recognized even if its upload was never acknowledged. An object that a
client made from a copy is not, although it may have inherited the metadata.

An object without a valid mark is foreign, unless the target already held it when the mirror was started.

An edit of a copy's tags or headers can leave the mark intact, but it no longer agrees with the mark's digests. Some
copies have none: those of release 1.5, and what the target held at the start. An edit of their headers writes them
again, which their time shows. The first check gives digests to those that have tags, so any tags on the rest are edits.

Invariant: a time of the target's clock is compared only with other times of that clock, or with a margin of
CLOCK_SKEW_MS_MAX.
"""

from collections.abc import Mapping
from dataclasses import field, replace

from dwd.base.frozen import frozen
from dwd.objects.s3client.ports import RemoteObject
from dwd.objects.transfer.core.comparison import MARK, build_copy_headers, read_source_etag
from dwd.objects.transfer.core.differences import DifferenceKind
from dwd.objects.transfer.core.marks import TAGS, Digests, compute_digests, read_digests, read_mark

CLOCK_SKEW_MS_MAX = 15 * 60_000
"""The largest difference between two clocks at which S3 servers accept signed requests."""
COMMIT_MS_MAX = 1_000
"""How much later than its timestamp a local object may first appear in a listing."""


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
    digests_from_ms: int = 0
    """The target's time after which the mirror writes every copy with a mark and its digests, or 0."""
    is_restored: bool = False
    """Whether the history comes from a backup, and every check since has found foreign writes."""
    has_compared_metadata: bool = False
    """Whether a check that began after that time has made all headers and tags equal."""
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
        is_late = 0 < self.digests_from_ms < target.modified_unix_ms
        if (copied_ms := read_mark(target)) is None:
            is_recent = target.modified_unix_ms > self.accepted_ms or self.is_protected(target)
            is_unmarked_copy = MARK not in target.headers.user and bool(read_source_etag(target))
            is_foreign = is_recent and (is_late or not (self.has_unmarked_copies and is_unmarked_copy))
        elif is_late and target.modified_unix_ms > self.accepted_ms and not read_digests(target):
            is_foreign, copied_ms = True, copied_ms + 1  # a source of the mark's own time has not changed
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

    def recall_digests(self, copy: RemoteObject, original: RemoteObject | None = None) -> Digests:
        """Returns what a copy was written with, as far as that is known. Both objects are HEAD responses."""
        if digests := read_digests(copy):
            return digests
        if original is not None and read_mark(copy) == original.modified_unix_ms:
            digests = compute_digests(build_copy_headers(original, modified_unix_ms=original.modified_unix_ms))
        headers = {name: digest for name, digest in digests.items() if name != TAGS}
        return {**headers, TAGS: ""} if self.digests_from_ms and self.has_compared_metadata else headers

    def judge_edit(self, source: RemoteObject | None, copy: RemoteObject) -> DifferenceKind | None:
        """Returns the kind of an edit in a copy that differs from `source`, or None if the mirror may discard it."""
        if not (self.has_compared_metadata or self.needs_lookup(copy)):
            return None
        if source is None:
            return DifferenceKind.CREATED_THERE if self.deletes else None
        copied_ms = read_mark(copy)
        is_copied_write = self.was_copied(source) if copied_ms is None else copied_ms == source.modified_unix_ms
        is_retagged = source.client_tags_ms > max(0, self.in_step_ms - COMMIT_MS_MAX)
        return DifferenceKind.OVERWRITTEN_THERE if is_copied_write and not is_retagged else DifferenceKind.CHANGED_BOTH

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
