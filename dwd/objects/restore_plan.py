"""Plans how a key, a prefix or a bucket returns as it was before its deletions since a time.

`dwctl trash restore`, both consoles and the alert BucketEmptied ask this planner. Callers check access.

Invariants:
* A key gets the last content that it had, wherever the pages of the plan end.
* Once a plan has been carried out, the same scope plans no write.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import aclosing
from enum import StrEnum
from typing import NamedTuple

from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.base.ids import Stamp, stamp_from_unix_ms, stamp_ms
from dwd.base.versions import NULL_VERSION, Versioning
from dwd.base.writers import read_writer
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.queries import ListVersions
from dwd.meta.core.shard.rows import ObjectRow
from dwd.meta.core.shard.trash.commands import END_OF_TIME, Cause, ListTrash, TrashEntry, TrashId
from dwd.meta.trash.client import Trash
from dwd.meta.trash.settings import TRASH_PERIOD
from dwd.objects.history import History

PAGE_STEPS = 256
KEY_STEPS_MAX = 2_000
"""A page ends between two keys, unless it grows to this size."""
PREVIEW_SECONDS, PREVIEW_STEPS = 3.0, 50_000
PAUSE_MS = 10_000
"""A longer pause separates two deletions."""


class Outcome(StrEnum):
    """What becomes of a removed version, in words that follow a count."""

    RESTORED = "restored"
    NONCURRENT = "restored as noncurrent versions or delete markers"
    RESTORED_BEFORE = "already restored"
    KEY_EXISTS = "skipped because the key exists"
    SUPERSEDED = "skipped for a newer entry of the key"
    HIDING = "skipped because the delete marker would hide the object"
    GONE = "no longer in the trash"
    FAILED = "failed"


@frozen
class Scope:
    """What to restore. `created` tells the bucket from others of its name."""

    bucket: str
    created: Stamp
    prefix: str = ""
    exact: bool = False
    """Whether `prefix` is a whole key."""
    entry: TrashId | None = None
    since: int = 0
    """The time of the first removal. Without it, a prefix gets delete markers undone only for the trash's period."""
    through: Stamp = END_OF_TIME
    """Keys that clients have changed after this time are left alone."""
    replaces: bool = False


class Step(NamedTuple):
    """The plan for one version, which is in the trash (`entry`) or behind a delete marker."""

    outcome: Outcome
    row: ObjectRow
    removed: Stamp
    entry: TrashEntry | None
    latest: ObjectRow | None
    in_place: bool = False
    """Whether the entry returns under its former ID and time."""
    as_latest: bool = False
    """Whether a copy becomes the key's latest version."""

    @property
    def is_overwrite(self) -> bool:
        return self.entry is not None and self.entry.cause is Cause.OVERWRITE


class Page(NamedTuple):
    """Some steps, and the last key whose steps are complete."""

    steps: list[Step]
    after: str
    is_last: bool = False


class Offer(NamedTuple):
    """The objects that return with all that was removed from `since_unix_ms` on."""

    since_unix_ms: int
    objects: int
    size: int
    is_whole: bool


async def iter_pages(meta: MetaClient, clock: Clock, scope: Scope, after: str = "") -> AsyncGenerator[Page]:
    """Yields the plan for the keys after `after`. A page may be empty."""
    bucket, prefix, markers_since = scope.bucket, scope.prefix, scope.since
    if not (scope.since or scope.exact):
        seconds = Trash(meta, clock).seconds(bucket) or TRASH_PERIOD.default
        markers_since = stamp_from_unix_ms(clock.unix_ms() - int(seconds * 1000))
    history, row = History(meta, clock, bucket, prefix), meta.view.bucket(bucket)
    live = row if row is not None and row.created == scope.created else None
    query = ListTrash(
        bucket=bucket, created=scope.created, prefix=prefix, exact=scope.exact, since=scope.since, after_key=after
    )
    streams = [history.iter_trash(query)]
    if live and live.versioning is not Versioning.OFF:
        versions = ListVersions(bucket=bucket, prefix=prefix, after_key=after, since=markers_since)
        streams.append(history.iter_versions(versions))
    steps: list[Step] = []
    plan: _KeyPlan | None = None
    async with aclosing(history.merge(streams)) as events:
        async for event in events:
            if scope.exact and event.key != prefix:
                break
            if plan and plan.key != event.key:
                after, plan = plan.key, None
            is_full = len(steps) >= (KEY_STEPS_MAX if plan else PAGE_STEPS)
            if is_full or (event.fact is None and not (plan and steps)):
                yield Page(steps, after)
                steps = []
            if isinstance(fact := event.fact, ObjectRow | TrashEntry):
                if plan is None:
                    latest = fact if isinstance(fact, ObjectRow) and fact.latest else None
                    latest = latest or (await history.find_latest(event.key) if live else None)
                    plan = _KeyPlan(event.key, scope, markers_since, latest)
                if step := plan.add_version(fact) if isinstance(fact, ObjectRow) else plan.add_entry(fact):
                    steps.append(step)
    yield Page(steps, plan.key if plan else after, is_last=True)


class _KeyPlan:
    """Decides the versions of one key, which are added newest first."""

    def __init__(self, key: str, scope: Scope, markers_since: int, latest: ObjectRow | None) -> None:
        self.key, self._scope, self._markers_since, self._latest = key, scope, markers_since, latest
        self._is_decided = latest is not None and latest.modified > scope.through
        """Whether older versions can no longer become the key's object."""
        self._has_null = False
        """Whether a null version was met. A key can hold only one."""
        self._marker: Stamp | None = None
        """The time of the selected delete marker that hides the next version."""
        self._has_hidden = False
        """Whether a version behind a selected delete marker was met. Only the newest can return."""
        self._has_put_back = False
        """Whether a newer version returns under its former ID."""

    def add_version(self, row: ObjectRow) -> Step | None:
        if row.marker:
            is_selected = self._markers_since <= row.modified <= self._scope.through
            self._marker = row.modified if is_selected else None
            self._is_decided |= not (is_selected or self._scope.entry)
            return None
        marker, self._marker = self._marker, None
        if marker is None or self._has_hidden or self._scope.entry:
            self._is_decided |= not self._scope.replaces and not self._scope.entry
            return None
        outcome, self._has_hidden = self._claim_key(row), True
        return Step(outcome, row, marker, None, self._latest, as_latest=outcome is Outcome.RESTORED)

    def add_entry(self, entry: TrashEntry) -> Step | None:
        if entry.removed < self._scope.since or self._scope.entry not in {None, entry.id}:
            return None
        if entry.removed > self._scope.through:
            self._is_decided = True
            self._has_null |= entry.object.version == NULL_VERSION
            return None
        step = self._decide_entry(entry)
        self._has_put_back |= step.in_place
        return step

    def _decide_entry(self, entry: TrashEntry) -> Step:
        scope, row, latest = self._scope, entry.object, self._latest
        is_null = row.version == NULL_VERSION
        step = Step(Outcome.RESTORED_BEFORE, row, entry.removed, entry, latest)
        if is_null and self._has_null:
            return step._replace(outcome=Outcome.SUPERSEDED)
        self._has_null |= is_null and not row.marker
        if entry.restored and not is_null and (latest is not None or self._is_decided):
            return step
        has_newer = self._has_put_back or (latest is not None and latest.modified > row.modified)
        is_noncurrent = has_newer and not (is_null and latest is not None and latest.version == NULL_VERSION)
        if not row.marker:
            return self._decide_object(step, entry, is_noncurrent=is_noncurrent)
        is_undone = row.modified >= self._markers_since and not scope.entry
        if is_null:  # it cannot return, but an old one shows that the key was deleted already
            self._is_decided |= not is_undone
        if is_null or (not self._is_decided and not has_newer and (is_undone or _is_object(latest))):
            return step._replace(outcome=Outcome.HIDING)
        self._is_decided |= not is_undone
        return step._replace(outcome=Outcome.NONCURRENT, in_place=True)

    def _decide_object(self, step: Step, entry: TrashEntry, *, is_noncurrent: bool) -> Step:
        """Decides an entry that is no delete marker. `step` says that it is restored already."""
        is_null = entry.object.version == NULL_VERSION
        noncurrent = step._replace(outcome=Outcome.NONCURRENT, in_place=True)
        if is_noncurrent and (self._is_decided or _is_object(self._latest) or not self._marker):
            return step if entry.restored else noncurrent
        if self._is_decided and not is_null:
            return noncurrent
        if (outcome := self._claim_key(entry.object)) is not Outcome.RESTORED:
            return step if entry.restored and not self._scope.entry else step._replace(outcome=outcome)
        self._has_hidden = True
        return step._replace(outcome=outcome, in_place=is_noncurrent or not is_null, as_latest=is_noncurrent or is_null)

    def _claim_key(self, row: ObjectRow) -> Outcome:
        """Makes the version the key's object, or returns why not."""
        scope, latest = self._scope, self._latest
        if latest is not None and not latest.marker:
            source = read_writer(latest.headers).source
            if source == row.modified:
                return Outcome.RESTORED_BEFORE
            is_displaced = source and not scope.entry  # a restore or an undo has chosen the object over this one
            if is_displaced or not scope.replaces or latest.modified > scope.through:
                return Outcome.RESTORED_BEFORE if is_displaced and scope.replaces else Outcome.KEY_EXISTS
        if self._is_decided:
            return Outcome.SUPERSEDED
        self._is_decided = True
        return Outcome.RESTORED


def _is_object(row: ObjectRow | None) -> bool:
    return row is not None and not row.marker


def build_filter(allows: Callable[[Step], bool]) -> Callable[[Step], bool]:
    """Returns a filter for the steps of one plan, in their order.

    After a write that is not allowed, it drops the key's remaining steps. An older version would become current.
    """
    refused_key = ""

    def accepts(step: Step) -> bool:
        nonlocal refused_key
        is_allowed = step.row.key != refused_key and allows(step)
        if not is_allowed and (step.in_place or step.as_latest):
            refused_key = step.row.key
        return is_allowed

    return accepts


async def preview(
    meta: MetaClient, clock: Clock, scope: Scope, allows: Callable[[Step], bool] = lambda _: True
) -> tuple[list[Step], bool]:
    """Returns the allowed steps that a few seconds can plan, and whether those are all."""
    steps, limit, accepts = list[Step](), clock.monotonic() + PREVIEW_SECONDS, build_filter(allows)
    async with aclosing(iter_pages(meta, clock, scope)) as pages:
        async for page in pages:
            steps += filter(accepts, page.steps)
            if not page.is_last and (len(steps) >= PREVIEW_STEPS or clock.monotonic() > limit):
                return steps, False
    return steps, True


def list_offers(steps: Sequence[Step], *, is_whole: bool) -> list[Offer]:
    """Returns the last deletion, and if that is less, all deletions. The last began after a pause or an upload.

    The first keys tell nothing about the times of the others, so a partial plan offers only all deletions, since 0.
    """
    returning = sorted((step for step in steps if step.outcome is Outcome.RESTORED), key=lambda step: -step.removed)
    if not is_whole:
        return [Offer(0, len(returning), sum(step.row.size for step in returning), is_whole)]
    count = written = 0
    for step in returning:
        if step.removed < written or (
            count and stamp_ms(returning[count - 1].removed) - stamp_ms(step.removed) > PAUSE_MS
        ):
            break
        count, written = count + 1, max(written, step.row.modified)
    return [
        Offer(stamp_ms(chosen[-1].removed), len(chosen), sum(step.row.size for step in chosen), is_whole)
        for chosen in (returning[:first] for first in sorted({count, len(returning)} - {0}))
    ]
