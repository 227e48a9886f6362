"""Compares replicas that were set aside with the recovery's plan, and writes the list of their later changes.

Invariants: the replicas' databases are only copied. The mark is removed only if all of them could be examined back
to the recovery, and none has a later change.
"""

import asyncio
import os
import shutil
from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from contextlib import AbstractContextManager, closing, contextmanager, suppress
from pathlib import Path

import structlog

from dwd.base.errors import Corrupt, DwError, NoSpace
from dwd.base.ids import CONTROL_GROUP, GroupId, LogIndex, group_kind, parse_hex_id, stamp_ms
from dwd.base.json_form import to_json
from dwd.base.units import format_bytes
from dwd.meta.core.control import read
from dwd.meta.core.shard.queries import QUERY_PAGE_MAX, ChangesPage
from dwd.meta.core.shard.read_changes import read_change_feed
from dwd.meta.core.tx import Reader
from dwd.meta.store import database
from dwd.meta.store.databases import Databases, get_group_directory, list_stored_groups
from dwd.meta.store.generations import Generations
from dwd.net.rpc.channels import Channels
from dwd.node.context import NodeContext
from dwd.node.data_dir.paths import load_peers
from dwd.node.later_changes.configuration import list_compacted_changes, list_logged_changes
from dwd.node.later_changes.cutoffs import Cutoff, find_cutoff
from dwd.node.later_changes.files import (
    CHANGES,
    GROUPS,
    MARK,
    SUMMARY,
    WORK,
    ChangeKind,
    LaterChange,
    Summary,
    list_marked,
    read_summary,
)
from dwd.node.set_aside import INDEX, copy_durably, read_logs
from dwd.raft.ports import RecoveredLog
from dwd.raft.quorum_loss.plan import RecoveryPlan, decode_report
from dwd.raft.rpc.epoch_check import fetch_order
from dwd.runtime.files import Files
from dwd.runtime.system_errors import translate_os_error

APPLIED_AT_ONCE = 500
_INEXACT = "it is unknown exactly where the recovery ended, so the cluster may have some of these changes"
_OLD_DELETIONS = "deletions are kept for a day, so earlier ones are not listed"
_OLD_CONFIGURATION = "of the earlier configuration changes, only new buckets, users and keys are listed"
_log = structlog.get_logger("dwd.node")


async def survey_marked(context: NodeContext, channels: Channels, *, even_without_plan: bool = False) -> None:
    """Counts the changes of each marked directory that has no complete summary yet.

    It skips a directory if no other node has the recovery's plan. With `even_without_plan`, all its rows count instead.
    """
    peers = load_peers(context.files, context.paths).keys() - {context.identity.node_id}
    for directory in list_marked(context.files, context.paths.set_aside):
        if (summary := read_summary(context.files, directory)) is None or summary.error:
            try:
                order = await fetch_order(channels, peers, parse_hex_id(directory.name))
                if order is not None or (even_without_plan and summary is None):
                    await survey_directory(context, directory, order.plan if order else None)
            except DwError as error:
                _log.error("cannot count the later changes", path=str(directory), error=error.message)


async def survey_directory(context: NodeContext, directory: Path, plan: RecoveryPlan | None) -> None:
    """Writes the list and the summary, or removes the mark. Raises Corrupt, NoSpace or StorageFailed."""
    report = decode_report(context.files.read(directory / INDEX))
    logs = await read_logs(context, directory)
    if plan is not None and plan.epoch != report.epoch:  # its indexes are from a history that this node never had
        plan = None
    survey = _Survey(context, directory, plan)
    await asyncio.to_thread(survey.run, logs, {replica.group for replica in report.replicas})


@contextmanager
def open_copy(files: Files, directory: Path, group: GroupId, vfs: str) -> Iterator[Reader]:
    """Opens the survey's copy of a group's database for reading. It blocks. Raises Corrupt or StorageFailed."""
    folder = get_group_directory(directory / GROUPS, group)
    if not files.exists(folder) or (path := Generations(folder, files).live()) is None:
        raise Corrupt("set_aside.no_database", f"{directory} has no readable database of group {group}")
    with database.translate_db_errors("reading"), closing(database.connect_reader(path, vfs=vfs)) as connection:
        yield database.SqliteTx(connection)


class _Survey:
    """One examination of a directory. All its methods block."""

    def __init__(self, context: NodeContext, directory: Path, plan: RecoveryPlan | None) -> None:
        self._context, self._files, self._directory, self._plan = context, context.files, directory, plan
        self._warnings: set[str] = set()
        self._errors: list[str] = []

    def run(self, logs: Mapping[GroupId, RecoveredLog], usable: Collection[GroupId]) -> None:
        directory, counts, object_bytes = self._directory, Counter[ChangeKind](), 0
        shutil.rmtree(directory / WORK, ignore_errors=True)
        try:
            (directory / GROUPS).mkdir(parents=True, mode=0o700)
            with (directory / CHANGES).open("wb") as lines:
                for change in self._list_changes(logs, usable):
                    lines.write(to_json(change) + b"\n")
                    counts[change.kind] += 1
                    object_bytes += change.size
                lines.flush()
                os.fsync(lines.fileno())
        except OSError as error:
            shutil.rmtree(directory / WORK, ignore_errors=True)
            raise translate_os_error(error, f"writing {directory / WORK}") from error
        summary = Summary(
            objects=counts[ChangeKind.OBJECT],
            object_bytes=object_bytes,
            deletions=counts[ChangeKind.DELETION],
            configuration=counts[ChangeKind.CONFIGURATION],
            warnings=tuple(sorted(self._warnings)),
            error="; ".join(self._errors),
        )
        if summary.total or summary.error or not self._warnings.isdisjoint({_OLD_CONFIGURATION, _OLD_DELETIONS}):
            self._files.write_durably(directory / SUMMARY, to_json(summary))
            return
        shutil.rmtree(directory / WORK, ignore_errors=True)
        self._files.remove(directory / MARK)
        self._files.sync_directory(directory)

    def _list_changes(self, logs: Mapping[GroupId, RecoveredLog], usable: Collection[GroupId]) -> Iterator[LaterChange]:
        stored = list_stored_groups(self._files, self._directory / self._context.paths.groups.name)
        relevant = [log for group, log in sorted(logs.items()) if group in stored and group_kind(group) != "audit"]
        if not any(find_cutoff(log, self._plan) for log in relevant):
            return
        replaced = self._copy_control(logs[CONTROL_GROUP], logs) if CONTROL_GROUP in usable else set()
        for log in relevant:
            if log.witness or log.group in replaced or not (cutoff := find_cutoff(log, self._plan, replaced)):
                continue
            if log.group not in usable:
                self._errors.append(f"group {log.group} is ahead of the cluster, but its replica is damaged")
                continue
            if not cutoff.is_exact:
                self._warnings.add(_INEXACT)
            try:
                is_control = log.group == CONTROL_GROUP
                yield from self._list_configuration(log, cutoff) if is_control else self._list_objects(log, cutoff)
            except DwError as error:
                self._errors.append(f"group {log.group}: {error.message}")

    def _copy_control(self, log: RecoveredLog, logs: Mapping[GroupId, RecoveredLog]) -> set[GroupId]:
        """Copies the control group, which has the buckets' keys. Returns the shards that were split or merged."""
        try:
            self._copy_and_apply(log)
            with self._open(CONTROL_GROUP) as reader:
                shard_map = read.topology(reader).shard_map
        except DwError as error:
            self._errors.append(f"group {CONTROL_GROUP}: {error.message}")
            return set()
        known = {*logs, *(group.group for group in (self._plan.groups if self._plan else ()))}
        return {group for group in known if group_kind(group) == "shard" and shard_map.has_replaced(group)}

    def _list_configuration(self, log: RecoveredLog, cutoff: Cutoff) -> Iterator[LaterChange]:
        if cutoff.index < log.compacted.index:
            self._warnings.add(_OLD_CONFIGURATION)
            plans = self._plan.groups if self._plan else ()
            survivor = next((group.chosen for group in plans if group.group == CONTROL_GROUP), None)
            with self._open(CONTROL_GROUP) as reader:
                yield from list_compacted_changes(reader, log, survivor)
        yield from list_logged_changes(log, cutoff.index)

    def _list_objects(self, log: RecoveredLog, cutoff: Cutoff) -> Iterator[LaterChange]:
        self._copy_and_apply(log)
        with self._open(log.group) as reader:
            if reader.row("SELECT 1 FROM counters WHERE name = 'feed_start' AND value > ?", (cutoff.index,)):
                self._warnings.add(_OLD_DELETIONS)
            after, more = LogIndex(cutoff.index), True
            while more:
                page = read_change_feed(reader, ChangesPage(after=after, limit=QUERY_PAGE_MAX, gaps=True))
                after, more = page.next_after, page.more
                for change in page.changes:
                    yield LaterChange(
                        kind=ChangeKind.DELETION if change.deleted else ChangeKind.OBJECT,
                        unix_ms=stamp_ms(change.stamp),
                        bucket=change.bucket,
                        key=change.key,
                        size=change.size,
                        etag=change.etag,
                        group=log.group,
                        version_stamp=change.version,
                    )

    def _open(self, group: GroupId) -> AbstractContextManager[Reader]:
        return open_copy(self._files, self._directory, group, self._context.vfs)

    def _require_space(self, source: Path) -> None:
        """Raises NoSpace unless a copy of `source` leaves room for the replicas that this node has yet to fetch."""
        aside, live = (_measure(path) for path in (source.parent, self._context.paths.groups))
        needed = _measure(source) + max(0, aside - live)
        if self._files.free_bytes(self._directory)[0] < needed:
            message = f"examining it needs {format_bytes(needed)} of free space in data_dir; free that, and restart dwd"
            raise NoSpace("storage.no_space", message)

    def _copy_and_apply(self, log: RecoveredLog) -> None:
        """Copies a database, and applies its whole log. A crash may have left the database behind the log."""
        context, root = self._context, self._directory / GROUPS
        source = get_group_directory(self._directory / context.paths.groups.name, log.group)
        self._require_space(source)
        copy_durably(self._files, source, get_group_directory(root, log.group))
        databases = Databases(root, cluster=context.identity.cluster_id, files=self._files, vfs=context.vfs)
        with closing(databases), closing(databases.open(log.group)) as machine:
            applied = machine.position().index
            if applied < log.compacted.index:
                raise Corrupt("set_aside.log_gap", "the database is older than the start of its log")
            entries = [entry for entry in log.entries if entry.index > applied]
            for start in range(0, len(entries), APPLIED_AT_ONCE):
                machine.apply(entries[start : start + APPLIED_AT_ONCE])
            machine.checkpoint()


def _measure(directory: Path) -> int:
    """Returns the size of all files below a directory that may be missing or in use."""
    size = 0
    for parent, _, names in os.walk(directory):
        for name in names:
            with suppress(FileNotFoundError):
                size += Path(parent, name).stat().st_size
    return size
