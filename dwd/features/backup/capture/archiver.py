"""Copies each change to the backup repository soon after it happens, for the backup policies that are continuous.

The copied changes form the policy's archive, which allows point-in-time restores. The archiver runs on the leader of
the control Raft group. Each policy has its own task, so a slow repository does not delay other policies.

The control state, such as buckets and users, is written whole, or as changes to a snapshot.

Invariant: those changes refer only to a snapshot that no prune has planned to delete. `ControlArchiver.start_over` is
called after each prune to ensure that. `announce` protects the snapshot during an upload, which may arrive late.
"""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial

import structlog

from dwd.base.errors import Conflict, DwError, WrongShard
from dwd.base.ids import CONTROL_GROUP, GroupId, Stamp, stamp_ms
from dwd.base.json_form import to_json
from dwd.base.units import DAY_MS, KIB, MIB
from dwd.features.backup.capture.copier import Copier
from dwd.features.backup.capture.holds import Hold
from dwd.features.backup.capture.intervals import MARKER_SECONDS, RELOAD_SECONDS, Collector, archive_interval
from dwd.features.backup.capture.policies import schedule_name
from dwd.features.backup.capture.policy_cursors import (
    RUN_KIND,
    TRACK_KIND,
    PolicyCursor,
    end_archive,
    is_source_current,
    is_source_outdated,
    live_runs,
    policy_cursors,
    read_cursor_hold,
    shards_by_stream,
    shards_of,
    summarize_loss,
    update_cursor,
)
from dwd.features.backup.capture.scope_watcher import ScopeWatcher
from dwd.features.backup.capture.target_faults import is_target_unwritable, start_prune
from dwd.features.backup.catalogue import repo_lock
from dwd.features.backup.catalogue.entries import Policy, policies
from dwd.features.backup.catalogue.lookup import open_named_repo
from dwd.features.backup.catalogue.withdrawal import finish_pending_prune
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.control_changes import find_changes
from dwd.features.backup.core.control_json import encode_control, subtract_fingerprints, wrap_fingerprint
from dwd.features.backup.core.saved import SavedChange, Scope
from dwd.features.backup.core.saved_control import SavedControl
from dwd.features.backup.pace import Pace
from dwd.features.backup.repository.chain import Announce, write_end_marker
from dwd.features.backup.repository.core.segments import ControlEntry, Segment, archive_folder_path
from dwd.features.backup.repository.core.values import ArchiveEnd
from dwd.features.backup.repository.repository import Repository
from dwd.features.backup.repository.targets.port import is_target_full
from dwd.features.backup.repository.targets.s3 import S3Target
from dwd.features.backup.repository.writer import Writer, open_writer
from dwd.features.backup.schedules import schedules
from dwd.meta.core.control.state import Part
from dwd.meta.core.shard.changelog.commands import HISTORY_LOST, HoldRow, TrimHistory
from dwd.runtime.turns import run_in_steps
from dwd.runtime.worker import Progress

_log = structlog.get_logger("dwd.dr")

RETRY_SECONDS = 2.0
RUN_AGAIN_SECONDS = 60.0
AUTOMATIC_AGAIN_SECONDS = 3600.0
UNSCHEDULED_MS = DAY_MS
"""The backup interval of a policy without a schedule.

Such a policy still needs backups, because archived changes can be pruned only once a newer backup exists.
"""
HEARTBEAT_MS = 300_000
"""How often an archive is marked as up to date while there are no changes to copy, or three intervals if longer."""
SEGMENT_BYTES = 8 * MIB
SEGMENT_SECONDS = 10.0
COPIED_AT_ONCE = 128
WHOLE_BYTES_MAX = 256 * KIB
"""A state up to this size is always written whole, so that each of its files can be restored without another."""
CHECK_SECONDS = 600.0
"""How long changes are written to a base before it is read again. Damage to it makes all of them useless."""
CHANGED_ITEMS_MAX = 500
CHANGES_BYTES_MAX = MIB


@dataclass(slots=True)
class _PolicyTask:
    """The archiver's work in progress for one policy."""

    shipper: Shipper | None = None
    task: asyncio.Task[None] | None = None
    not_before: float = 0.0
    next_run: float = 0.0
    next_automatic_run: float = 0.0


@dataclass(slots=True)
class _Base:
    entry: ControlEntry
    control: SavedControl
    digest: bytes
    fingerprint: int
    bytes_left: int
    """Each file repeats all changes since the base. Once they add up to its size, a new snapshot costs less."""
    check_at: float


class Archiver:
    """A worker that copies changes to the repository, for each continuous policy that has a backup."""

    name = "backup.archive"
    idle_seconds = 1.0

    def __init__(self, dr: DrContext) -> None:
        self._dr, self._cursors = dr, policy_cursors(dr)
        self._tasks: dict[str, _PolicyTask] = {}
        self._known: tuple[int, dict[str, tuple[Policy, PolicyCursor]]] = (-1, {})

    async def work(self) -> Progress:
        """On the leader, starts an archiving task for each continuous policy. Cancels obsolete tasks."""
        meta = self._dr.meta
        wanted = (
            await self._list_continuous_policies()
            if meta.leads(CONTROL_GROUP) and meta.view.has_records(TRACK_KIND)
            else {}
        )
        for name in self._tasks.keys() - wanted:
            if task := self._tasks.pop(name).task:
                _ = task.cancel()
        for name, (policy, track) in wanted.items():
            state = self._tasks.setdefault(name, _PolicyTask())
            if (state.task is None or state.task.done()) and self._dr.clock.monotonic() >= state.not_before:
                state.task = self._dr.objects.tasks.spawn(
                    self._archive_policy(state, name, policy, track), name=self.name
                )
        return Progress.IDLE

    async def _list_continuous_policies(self) -> dict[str, tuple[Policy, PolicyCursor]]:
        """Returns the continuous policies that have a backup, each with its cursor."""
        revision = self._dr.meta.view.revision({Part.RECORDS})
        if self._known[0] != revision:
            cursors = {record.name: record.value async for record in self._cursors.each() if record.value.last}
            continuous = [record async for record in policies(self._dr).each() if record.value.continuous]
            self._known = (
                revision,
                {record.name: (record.value, cursors[record.name]) for record in continuous if record.name in cursors},
            )
        return self._known[1]

    async def _archive_policy(self, state: _PolicyTask, name: str, policy: Policy, track: PolicyCursor) -> None:
        failure, blocked, full = "", False, False
        try:
            if track.archive:
                await self._ship(state, name, policy, track)
                await self._start_automatic_run(state, name, track)
            else:
                await self._start_run(state, name)
        except DwError as error:
            failure, state.not_before = error.message, self._dr.deadline(RETRY_SECONDS)
            full = is_target_full(error)
            blocked = is_target_unwritable(error) or (track.archiver_blocked and error.code == "backup.pruning")
        if (failure, blocked) != (track.trouble, track.archiver_blocked):
            if failure:
                _log.warning(
                    "archiver cannot write to the repository",
                    policy=name,
                    reason=failure,
                    hint="see `dwctl backup status`",
                )
            try:
                if full and not track.archiver_blocked:
                    await start_prune(self._dr, policy.repo)
                await self._cursors.update(
                    name, lambda old: replace(old or PolicyCursor(), trouble=failure, archiver_blocked=blocked)
                )
            except DwError as error:
                _log.info("could not record the archiver's state", policy=name, reason=error.message)

    async def _ship(self, state: _PolicyTask, name: str, policy: Policy, track: PolicyCursor) -> None:
        if state.shipper is None or state.shipper.serves != (policy, track.archive):
            state.shipper, state.next_run = Shipper(self._dr, name, policy, track), 0.0
        last_backup = track.last.cut if track.last else Stamp(0)
        while await state.shipper.archive_changes(last_backup, track.wanted) and self._known[1].get(name) == (
            policy,
            track,
        ):
            pass

    async def _start_automatic_run(self, state: _PolicyTask, name: str, track: PolicyCursor) -> None:
        """Starts a backup that no schedule or operator asked for, in two cases.

        The first is an archive in an older format, which cannot continue after a shard split. The second is a policy
        that has no schedule, and whose last backup is older than UNSCHEDULED_MS.
        """
        dr, outdated = self._dr, is_source_outdated(track.source)
        is_old = track.last is not None and stamp_ms(track.last.cut) + UNSCHEDULED_MS < dr.clock.unix_ms()
        due = outdated or is_old
        if not due or dr.clock.monotonic() < state.next_automatic_run or live_runs(dr, name):
            return
        if outdated or await schedules(dr).find(schedule_name(name)) is None:
            arguments = {"policy": name, "automatic": "true"}
            await dr.jobs.start(RUN_KIND, arguments, asked_by="archiver", deadline=dr.deadline())
        state.next_automatic_run = dr.deadline(AUTOMATIC_AGAIN_SECONDS)

    async def _start_run(self, state: _PolicyTask, name: str) -> None:
        """Starts the backup with which a new archive begins."""
        dr = self._dr
        if dr.clock.monotonic() >= state.next_run and not live_runs(dr, name):
            record = await self._cursors.find(name)  # a run may just have ended
            if record is not None and not record.value.archive:
                await dr.jobs.start(RUN_KIND, {"policy": name}, asked_by="archiver", deadline=dr.deadline())
                state.next_run = dr.deadline(RUN_AGAIN_SECONDS)


class Shipper:
    """Copies the changes of one continuous policy to its repository.

    A hold makes a metadata shard retain its changelog. A stamp is a timestamp in that changelog. A stream is a set of
    shards whose changes are archived together, in files called segments. The control state is the cluster-wide
    metadata, such as buckets and users.

    Invariants:
    * a shard's changelog is trimmed only up to a stamp whose changes and control state are archived. The hold's `since`
      field therefore says how far the archive goes, and any node can resume from there;
    * the shards of one stream are trimmed to the same stamp, so they can be split and merged at any time;
    * a segment holds either all changes of a Raft command or none of them.

    An instance serves one archive, for as long as this node leads the control group.
    """

    def __init__(self, dr: DrContext, name: str, policy: Policy, track: PolicyCursor) -> None:
        self.serves = (policy, track.archive)
        self._dr, self._name, self._policy, self._track = dr, name, policy, track
        self._hold = Hold(dr, track.hold, shards_of(dr, track.source.scope))
        self._watcher = ScopeWatcher(dr, track.source.scope, archiving=True)
        self._control_archiver = ControlArchiver(dr, name, track.archive, track.source.scope)
        self._pace = Pace(dr, bytes_per_second=policy.bytes_per_second, gives_way=False)
        self._opened: tuple[int, Repository] | None = None
        self._shipped: tuple[Stamp, SavedControl] | None = None
        self._marked: ArchiveEnd | None = None
        self._unmarked: tuple[Repository, ArchiveEnd] | None = None
        self._collector = Collector(policy)
        self._heartbeat_ms = 3_000 * archive_interval(policy)
        self._next_marker = self._next_reload = 0.0

    async def archive_changes(self, last_backup: Stamp, wanted: int = 0) -> bool:
        """Archives pending changes if that is due, and returns whether a backlog remains.

        `last_backup` is the stamp of the policy's newest backup. `wanted` is a stamp that the archive must reach even
        if nothing has changed.

        If the archive cannot continue, for example because the changelog was lost, it is ended with a recorded gap.
        """
        await self._watcher.look()
        self._hold, rows = await read_cursor_hold(self._dr, self._track)
        since = min((row.since for row in rows.values()), default=last_backup)
        if not is_source_current(self._dr, self._policy, self._track.source):
            reason = "the repository, scope or shard map changed"
        elif not self._hold.is_intact(rows):
            reason = "pending changes exceeded the policy's --hold-bytes"
        elif (
            since >= wanted
            and self._shipped == (last_backup, self._watcher.control)
            and self._dr.clock.unix_ms() - stamp_ms(since) < max(HEARTBEAT_MS, self._heartbeat_ms)
            and not await self._collector.is_due(self._hold, rows, self._dr.clock.monotonic())
        ):
            if not any(row.newest for row in rows.values()):
                self._watcher.forget_deleted()
            await self._mark_end()
            return False
        else:
            if since < wanted:
                self._next_marker = 0.0
            try:
                return await self._ship_all(rows, last_backup)
            except WrongShard:
                return True  # the next shipment asks the shard's children
            except Conflict as error:
                if error.code != HISTORY_LOST:
                    raise
                if any(row.since != rows[shard].since for shard, row in (await self._hold.rows()).items()):
                    return True  # the leader before this one has shipped it
                reason = error.message
        await end_archive(self._dr, self._name, self._track.archive, max(since, last_backup), reason)
        return False

    async def _ship_all(self, rows: dict[GroupId, HoldRow], last_backup: Stamp) -> bool:
        dr, repo, before = self._dr, self._policy.repo, self._watcher.revision
        shipped, self._shipped = self._shipped, None  # after a failure nobody knows which shards have got how far
        began = dr.clock.monotonic()
        async with repo_lock.repo_lease(dr, repo, f"{self._name}@{dr.node}") as lease:
            writer = await self._open_writer(lease, reopen=shipped is None)
            cut = await self._hold.take_watermark()
            record = await policy_cursors(dr).find(self._name)
            if record is None or record.value.archive != self._track.archive:
                return False  # the hold may serve a newer archive, which would lack what is trimmed here
            await self._watcher.look()
            control = self._watcher.control
            digest = record.value.control
            if shipped and shipped[0] != last_backup:  # so that older snapshots go with older backups
                self._control_archiver.start_over()
            if shipped != (last_backup, control):
                with self._protect_upload(lease) as announce:
                    digest = await self._control_archiver.write(writer, cut, control, announce)
            reached: dict[GroupId, Stamp] = {}
            for stream, shards in shards_by_stream(self._track.source, self._hold.shards).items():
                since = max(rows[shard].since for shard in shards)  # a trim may have reached only some of them
                reached |= dict.fromkeys(shards, await self._ship_stream(lease, writer, stream, shards, since, cut))
            end = ArchiveEnd(hold=self._track.archive, stamp=min(reached.values()))
            lease.shipped[archive_folder_path(self._name, end.hold)] = end.stamp
            self._unmarked = (writer.repository, end)
            await self._mark_end()
        for through in set(reached.values()):
            shards = tuple(shard for shard, stamp in reached.items() if stamp == through)
            await self._hold.send(TrimHistory(hold=self._hold.name, through=through), shards)
        if digest != record.value.control:
            await update_cursor(
                dr, self._name, end.hold, lambda old: replace(old, control=digest, control_changed_unix_ms=0)
            )
        self._shipped, behind = (last_backup, control), min(reached.values()) < cut
        if not behind and before == self._watcher.revision:
            self._watcher.forget_deleted()
        self._collector.restart(began, has_backlog=behind)
        return behind

    async def _open_writer(self, lease: repo_lock.RepoLease, *, reopen: bool) -> Writer:
        dr, repo = self._dr, self._policy.repo
        if self._opened is None or self._opened[0] != lease.generation or reopen:
            self._control_archiver.start_over()
            self._opened = (lease.generation, await open_named_repo(dr, repo))
            self._next_reload = self._postpone(self._opened[1], RELOAD_SECONDS)
        repository = self._opened[1]
        await finish_pending_prune(dr, repo, repository)
        if reload := dr.clock.monotonic() >= self._next_reload:
            self._next_reload = self._postpone(repository, RELOAD_SECONDS)
        return await open_writer(repository, dr.cluster, refresh=False, reload=reload)

    async def _mark_end(self) -> None:
        """Replaces the archive's end marker, if it is outdated and not too young."""
        if self._unmarked is not None and self._dr.clock.monotonic() >= self._next_marker:
            repository, end = self._unmarked
            await write_end_marker(repository, self._name, end, self._marked)
            self._marked, self._unmarked, self._next_marker = end, None, self._postpone(repository, MARKER_SECONDS)

    def _postpone(self, repository: Repository, seconds: float) -> float:
        """Returns when a request may be repeated. Only S3 servers bill requests."""
        return self._dr.deadline(seconds if isinstance(repository.target, S3Target) else 0.0)

    async def _ship_stream(
        self,
        lease: repo_lock.RepoLease,
        writer: Writer,
        stream: int,
        shards: tuple[GroupId, ...],
        since: Stamp,
        cut: Stamp,
    ) -> Stamp:
        """Writes one segment, and returns the stamp at which it ends."""
        copier = Copier(self._dr, self._watcher, writer.blobs, self._pace)
        images, reached = await self._hold.read_changes(shards, since, cut, SEGMENT_BYTES)
        changes: list[SavedChange] = []
        due = self._dr.deadline(SEGMENT_SECONDS)
        while batch := [
            image for image in images[len(changes) : len(changes) + COPIED_AT_ONCE] if image.stamp <= reached
        ]:
            changes += await copier.saved(batch)
            if self._dr.clock.monotonic() >= due and len(changes) < len(images):
                reached = changes[-1].stamp
        if loss := summarize_loss(change.after for change in changes if change.after):
            # This raises if a later leader has shipped them, after which the keys of deleted buckets go.
            await self._hold.read_changes(shards, since, reached, 1)
        segment = Segment(
            policy=self._name, hold=self._track.archive, shard=stream, after=since, last=reached, watermark=reached
        )
        with self._protect_upload(lease) as announce:
            await writer.write_segment(segment, changes, announce)
        if loss:
            await update_cursor(self._dr, self._name, segment.hold, lambda old: replace(old, loss=old.loss or loss))
        return reached

    @contextmanager
    def _protect_upload(self, lease: repo_lock.RepoLease) -> Iterator[Announce]:
        """Yields the function that protects the files which an upload needs from prunes."""
        try:
            yield partial(repo_lock.protect_segment, self._dr, self._policy.repo, lease)
        except DwError as error:
            if error.retryable and error.code.startswith(("remote.", "repository.timeout")):
                lease.pending = None  # the upload may still arrive, so those files stay protected beyond the lease
            raise


class ControlArchiver:
    """Serves one archive, for as long as this node leads the control group."""

    def __init__(self, dr: DrContext, policy: str, archive: int, scope: Scope) -> None:
        self._dr, self._policy, self._archive, self._scope = dr, policy, archive, scope
        self._base: _Base | None = None

    def start_over(self) -> None:
        self._base = None

    async def write(self, writer: Writer, stamp: Stamp, control: SavedControl, announce: Announce) -> bytes:
        """Archives the state as of `stamp`, and returns the digest by which `ControlDrift` recognizes it."""
        if (base := self._base) and await self._write_changes(writer, stamp, control, base, announce):
            return wrap_fingerprint(base.fingerprint + await run_in_steps(subtract_fingerprints(control, base.control)))
        self._base, dr = None, self._dr
        encoded, digest = await run_in_steps(encode_control(control, dr.fingerprints))
        fingerprint = dr.fingerprints.get(digest)
        entry = await writer.archive_control_state(self._policy, self._archive, stamp, encoded)
        is_large = len(encoded) > WHOLE_BYTES_MAX and not self._scope.bucket
        if is_large and fingerprint:
            self._base = _Base(entry, control, digest, fingerprint, len(encoded), dr.deadline(CHECK_SECONDS))
        return digest

    async def _write_changes(
        self, writer: Writer, stamp: Stamp, control: SavedControl, base: _Base, announce: Announce
    ) -> bool:
        changes, items = await run_in_steps(find_changes(base.control, base.digest, control))
        if items > CHANGED_ITEMS_MAX or len(encoded := to_json(changes)) > min(base.bytes_left, CHANGES_BYTES_MAX):
            return False
        if self._dr.clock.monotonic() >= base.check_at:
            try:
                await writer.repository.check(base.entry.path)
            except DwError:  # if that is an outage, the new snapshot fails too
                return False
            base.check_at = self._dr.deadline(CHECK_SECONDS)
        base.bytes_left -= len(encoded)
        return await writer.archive_control_changes(base.entry, stamp, encoded, announce)
