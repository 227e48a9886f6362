"""Ships the changes of one continuous policy.

Invariants:
* a shard's hold is trimmed only up to a stamp whose changes and control are in the repository. So the hold's `since`
  says how far the archive goes, and any node can go on from there;
* the shards of one stream are trimmed to the same stamp, so they can be split and merged at any time;
* a segment holds all changes of a command or none.
"""

from __future__ import annotations

from dataclasses import replace
from functools import partial

from dwd.base.errors import Conflict, WrongShard
from dwd.base.ids import GroupId, Stamp, stamp_ms
from dwd.base.json_form import to_json
from dwd.base.units import MIB
from dwd.features.backup.capture.copier import Copier
from dwd.features.backup.capture.holds import Hold
from dwd.features.backup.capture.pace import Pace
from dwd.features.backup.capture.policy_cursors import (
    PolicyCursor,
    control_digest,
    end_archive,
    hold_of,
    is_current,
    loss_among,
    policy_cursors,
    shards_of,
    streams_of,
    update_cursor,
)
from dwd.features.backup.capture.scope_watcher import ScopeWatcher
from dwd.features.backup.catalogue import repo_lock
from dwd.features.backup.catalogue.entries import Policy
from dwd.features.backup.catalogue.lookup import open_named
from dwd.features.backup.catalogue.withdrawal import settle
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.saved import SavedChange
from dwd.features.backup.core.saved_control import SavedControl
from dwd.features.backup.repository.core.segments import Segment, hold_folder
from dwd.features.backup.repository.core.values import ArchiveEnd
from dwd.features.backup.repository.end_markers import mark_end
from dwd.features.backup.repository.repository import Repository
from dwd.features.backup.repository.writer import Writer, open_writer
from dwd.meta.core.shard.changelog.commands import HISTORY_LOST, HoldRow, TrimHistory

HEARTBEAT_MS = 300_000
"""While nothing changes, the repository is told so this often."""
SEGMENT_BYTES = 8 * MIB
SEGMENT_SECONDS = 10.0
COPIED_AT_ONCE = 128


class Shipper:
    """Serves one archive, for as long as this node leads control."""

    def __init__(self, dr: DrContext, name: str, policy: Policy, track: PolicyCursor) -> None:
        self.serves = (policy, track.archive)
        self._dr, self._name, self._policy, self._track = dr, name, policy, track
        self._hold = Hold(dr, track.hold, shards_of(dr, track.source.scope))
        self._watcher = ScopeWatcher(dr, track.source.scope, archiving=True)
        self._pace = Pace(dr, bytes_per_second=policy.bytes_per_second, gives_way=False)
        self._opened: tuple[int, Repository] | None = None
        self._shipped: tuple[Stamp, SavedControl] | None = None
        self._marked: ArchiveEnd | None = None

    async def ship(self, last_backup: Stamp, wanted: int = 0) -> bool:
        """Makes one shipment if one is due, or ends the archive with a gap. Returns whether a backlog is left."""
        await self._watcher.look()
        self._hold, rows = await hold_of(self._dr, self._track)
        since = min((row.since for row in rows.values()), default=last_backup)
        if not is_current(self._dr, self._policy, self._track.source):
            reason = "the repository, the scope or the map of shards changed"
        elif not self._hold.is_whole(rows):
            reason = "more changes waited than the hold may keep"
        elif (
            not any(row.newest for row in rows.values())
            and since >= wanted
            and self._shipped == (last_backup, self._watcher.control)
            and self._dr.clock.unix_ms() - stamp_ms(since) < HEARTBEAT_MS
        ):
            self._watcher.forget_deleted()
            return False
        else:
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
        async with repo_lock.repo_lease(dr, repo, f"{self._name}@{dr.node}") as visit:
            if self._opened is None or self._opened[0] != visit.generation or shipped is None:
                self._opened = (visit.generation, await open_named(dr, repo))
            await settle(dr, repo, self._opened[1])
            writer = await open_writer(self._opened[1], dr.cluster, refresh=False)
            cut = await self._hold.cut()
            kept = await policy_cursors(dr).find(self._name)
            if kept is None or kept.value.archive != self._track.archive:
                return False  # the hold may serve a newer archive, which would lack what is trimmed here
            await self._watcher.look()
            control = self._watcher.control
            digest = kept.value.control
            if shipped != (last_backup, control):
                await writer.ship_control(self._name, self._track.archive, cut, saved := to_json(control))
                digest = control_digest(saved)
            reached: dict[GroupId, Stamp] = {}
            for stream, shards in streams_of(self._track.source, self._hold.shards).items():
                since = max(rows[shard].since for shard in shards)  # a trim may have reached only some of them
                reached |= dict.fromkeys(shards, await self._ship_stream(visit, writer, stream, shards, since, cut))
            end = ArchiveEnd(hold=self._track.archive, stamp=min(reached.values()))
            visit.shipped[hold_folder(self._name, end.hold)] = end.stamp
            await mark_end(writer.repository, self._name, end, self._marked)
            self._marked = end
        for through in set(reached.values()):
            shards = tuple(shard for shard, stamp in reached.items() if stamp == through)
            await self._hold.send(TrimHistory(hold=self._hold.name, through=through), shards)
        if digest != kept.value.control:
            await update_cursor(
                dr, self._name, end.hold, lambda old: replace(old, control=digest, control_changed_unix_ms=0)
            )
        self._shipped, behind = (last_backup, control), min(reached.values()) < cut
        if not behind and before == self._watcher.revision:
            self._watcher.forget_deleted()
        return behind

    async def _ship_stream(
        self,
        visit: repo_lock.RepoLease,
        writer: Writer,
        stream: int,
        shards: tuple[GroupId, ...],
        since: Stamp,
        cut: Stamp,
    ) -> Stamp:
        """Writes one segment, and returns the stamp at which it ends."""
        copier = Copier(self._dr, self._watcher, writer.blobs, self._pace)
        images, reached = await self._hold.changes(shards, since, cut, SEGMENT_BYTES)
        changes: list[SavedChange] = []
        due = self._dr.deadline(SEGMENT_SECONDS)
        while batch := [one for one in images[len(changes) : len(changes) + COPIED_AT_ONCE] if one.stamp <= reached]:
            changes += await copier.saved(batch)
            if self._dr.clock.monotonic() >= due and len(changes) < len(images):
                reached = changes[-1].stamp
        if loss := loss_among(one.after for one in changes if one.after):
            # This raises if a later leader has shipped them, after which the keys of deleted buckets go.
            await self._hold.changes(shards, since, reached, 1)
        segment = Segment(
            policy=self._name, hold=self._track.archive, shard=stream, after=since, last=reached, watermark=reached
        )
        await writer.ship(segment, changes, partial(repo_lock.announce, self._dr, self._policy.repo, visit))
        if loss:
            await update_cursor(self._dr, self._name, segment.hold, lambda old: replace(old, loss=old.loss or loss))
        return reached
