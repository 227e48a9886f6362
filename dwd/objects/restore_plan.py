"""Plans how a key, a prefix or a bucket returns as it was before its deletions since a time.

`dwctl trash restore`, both consoles and the alert BucketEmptied ask this planner. It selects the deletions, and
`dwd.objects.rewind` chooses what returns, as it does for an undo. Callers check access.

Invariants:
* A key gets the last content that it had, wherever the pages of the plan end.
* A plan hides no object, and replaces one only if asked to. A newer version that returns may make it noncurrent.
* Once a plan has been carried out, the same scope plans no write.
"""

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
from dwd.objects.rewind import Rewind, read_version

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
    HIDING = "skipped because the delete marker would hide an object"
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
    obstacle: ObjectRow | None = None
    """The delete marker that has taken the entry's null ID, and is removed first."""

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
    is_versioned = live is None or live.versioning is not Versioning.OFF
    if live and is_versioned:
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
                    plan = _KeyPlan(event.key, scope, markers_since, latest, is_versioned=is_versioned)
                if step := plan.add(fact):
                    steps.append(step)
    yield Page(steps, plan.key if plan else after, is_last=True)


class _KeyPlan:
    """Plans the versions of one key, which are added newest first."""

    def __init__(
        self, key: str, scope: Scope, markers_since: int, latest: ObjectRow | None, *, is_versioned: bool
    ) -> None:
        self.key, self._scope, self._markers_since, self._latest = key, scope, markers_since, latest
        self._rewind, self._is_versioned = Rewind(is_versioned=is_versioned), is_versioned
        self._source = read_writer(latest.headers).source if latest and not latest.marker else 0
        """The time of the version of which the key's object is a copy, if a restore or an undo has written that."""
        self._unlisted = latest
        """The latest version, until it is added. The listing omits it if it is old."""
        self._marker: Stamp | None = None
        """The time of the oldest delete marker so far that exists, and is taken back."""

    def add(self, fact: ObjectRow | TrashEntry) -> Step | None:
        row = fact if isinstance(fact, ObjectRow) else fact.object
        if self._unlisted and self._unlisted.modified >= row.modified:
            self._add_version(self._unlisted)
            self._unlisted = None
        return self._add_version(fact) if isinstance(fact, ObjectRow) else self._add_entry(fact)

    def _add_version(self, row: ObjectRow) -> Step | None:
        """Looks past the objects that follow the last deletion. `_claim_key` decides whether they stay."""
        rewind, version = self._rewind, read_version(row)
        if rewind.has_added(version):
            return None
        if self._scope.entry:
            is_passed = not row.marker or row.modified <= self._scope.through
        else:
            is_passed = self._undoes_marker(row) if row.marker else self._marker is None
        rewind.add(version, undoes_write=is_passed, undoes_removal=False)
        if row.marker and is_passed:
            self._marker = row.modified
        if row.marker or self._marker is None or rewind.target is not version:
            return None
        outcome = self._claim_key(row)
        return Step(outcome, row, self._marker, None, self._latest, as_latest=outcome is Outcome.RESTORED)

    def _add_entry(self, entry: TrashEntry) -> Step | None:
        scope, rewind, row, version = self._scope, self._rewind, entry.object, read_version(entry)
        if entry.removed < scope.since or scope.entry not in {None, entry.id}:
            return None
        if entry.removed > scope.through:  # it counts as present, so the key returns to nothing older
            is_passed = row.marker and self._undoes_marker(row)  # a resumed job may itself have removed it
            rewind.add(version, undoes_write=is_passed, undoes_removal=True)
            if is_passed:
                self._marker = row.modified
            return None
        is_back = entry.restored and self._is_versioned
        step = Step(Outcome.RESTORED_BEFORE if is_back else Outcome.SUPERSEDED, row, entry.removed, entry, self._latest)
        if rewind.has_added(version):
            if is_back and not row.marker:  # an earlier restore has chosen it
                rewind.target = rewind.target or version
            return step
        if row.marker and (self._undoes_marker(row) or self._would_hide(row)):
            rewind.add(version, undoes_write=True, undoes_removal=True)
            return step if is_back else step._replace(outcome=Outcome.HIDING)
        in_place, obstacle = rewind.add(version, undoes_write=False, undoes_removal=True), rewind.find_obstacle(version)
        has_older_null = version.is_null and self._unlisted is not None and self._unlisted.version == NULL_VERSION
        if in_place and not (_is_object(obstacle) or has_older_null):  # an upload or an import keeps the null ID
            step = step._replace(outcome=Outcome.NONCURRENT, in_place=True, obstacle=obstacle)
        return self._plan_target(step, entry) if rewind.target is version and not row.marker else step

    def _plan_target(self, step: Step, entry: TrashEntry) -> Step:
        """Makes the entry the key's object if it may. `step` says what becomes of it otherwise."""
        is_repeated = entry.restored and not self._scope.entry
        if not self._rewind.needs_copy(in_place=step.in_place):
            return step._replace(outcome=Outcome.RESTORED)
        outcome = self._claim_key(step.row)
        is_hidden = step.in_place and self._marker and outcome is Outcome.RESTORED  # like any version behind a marker
        if _is_object(self._latest) and (step.in_place or (is_repeated and self._is_versioned)) and not is_hidden:
            return step
        if outcome is Outcome.KEY_EXISTS and is_repeated:
            outcome = Outcome.RESTORED_BEFORE
        return step._replace(outcome=outcome, as_latest=outcome is Outcome.RESTORED)

    def _undoes_marker(self, row: ObjectRow) -> bool:
        """Returns whether the marker belongs to the key's last deletion, and is selected."""
        is_selected = self._markers_since <= row.modified <= self._scope.through
        is_last = self._rewind.target is None or 0 < self._source < row.modified
        return is_selected and is_last and not self._scope.entry

    def _would_hide(self, marker: ObjectRow) -> bool:
        is_uncovered = self._latest is not None and not self._latest.marker and self._latest.modified < marker.modified
        return is_uncovered and self._rewind.target is None

    def _claim_key(self, row: ObjectRow) -> Outcome:
        """Returns RESTORED if a copy of the version may become the key's object, or else why not."""
        scope, latest, source = self._scope, self._latest, self._source
        if latest is None or latest.marker:
            return Outcome.RESTORED
        is_displaced = source and not scope.entry  # a restore or an undo has chosen the object over this one
        if row.modified in {source, latest.modified} or (is_displaced and scope.replaces):
            return Outcome.RESTORED_BEFORE
        return Outcome.RESTORED if scope.replaces and latest.modified <= scope.through else Outcome.KEY_EXISTS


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
