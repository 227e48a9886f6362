"""Keeps the Raft replicas of a node that the cluster was recovered without, and takes them back.

`dwd rejoin` moves the replicas out of use. A later recovery takes one back if no other replica of its group is left.

    data_dir/set-aside/EPOCH/   EPOCH is the recovery that fenced the node, in hex
        replicas.json           where each usable replica's log ends, as a `NodeReport`
        log/ groups/            the Raft log and the databases, as they were in data_dir
        later-changes later/    the changes that the cluster lacks (`dwd.node.later_changes.files`)

Invariant: dwd never deletes these files. They may be the last copy of a group.
"""

import asyncio
import shutil
from contextlib import AsyncExitStack, closing
from functools import partial
from pathlib import Path

import structlog

from dwd.base.errors import Conflict, Corrupt, DwError
from dwd.base.ids import GroupId, LogIndex, Term, hex_id, stamp_ms
from dwd.meta.store.databases import Databases, get_group_directory, list_stored_groups
from dwd.meta.store.generations import Generations
from dwd.node.context import NodeContext
from dwd.raft.core.types import Member, SnapshotMeta
from dwd.raft.host.host import Host
from dwd.raft.host.recovery import list_configurations
from dwd.raft.log.store import RaftLog
from dwd.raft.ports import Doubt, RecoveredLog, StateMachine
from dwd.raft.quorum_loss.execution import list_group_members
from dwd.raft.quorum_loss.plan import LastEntry, NodeReport, ReplicaReport, decode_report, encode_report
from dwd.raft.quorum_loss.sole_voter import apply_sole_voter_state
from dwd.runtime.files import Files
from dwd.runtime.serial import ThreadLanes
from dwd.runtime.system_errors import translate_os_error

INDEX = "replicas.json"
_log = structlog.get_logger("dwd.node")


async def set_replicas_aside(context: NodeContext, epoch: int = 0) -> Path:
    """Moves a stopped node's replicas out of use, and returns their new directory.

    The directory is named after `epoch`, by default the one that fenced the node. An interrupted call can be repeated.
    Raises StorageFailed or VersionRefused.
    """
    files, paths = context.files, context.paths
    directory = paths.set_aside / hex_id(epoch or context.epochs.fenced_by)
    for level in (paths.set_aside, directory):
        files.make_directory(level)
        files.sync_directory(level.parent)
    if files.exists(paths.log):
        if files.exists(directory / paths.log.name):
            hint = f"move {directory} to another place, and run the command again"
            raise Conflict("node.set_aside_exists", f"{directory} already holds replicas", hint=hint)
        files.write_durably(directory / INDEX, encode_report(await _read_report(context)))
    for source in filter(files.exists, (paths.log, paths.groups)):
        files.rename(source, directory / source.name)
        files.sync_directory(directory)
        files.sync_directory(paths.data)
    return directory


class SetAsideReplicas:
    """The replicas that this node has set aside. It implements `dwd.raft.quorum_loss.execution.SetAside`."""

    def __init__(self, context: NodeContext, host: Host) -> None:
        self._context, self._host = context, host
        self._replicas: dict[GroupId, tuple[Path, ReplicaReport, LastEntry]] = {}
        files, root = context.files, context.paths.set_aside
        for name in sorted(files.list(root)) if files.exists(root) else ():  # a later recovery replaces an earlier one
            try:
                report = decode_report(files.read(root / name / INDEX))
            except DwError as error:
                _log.warning(
                    "cannot read the replicas that were set aside",
                    path=str(root / name),
                    error=str(error),
                    hint="check the disk",
                )
                continue
            for replica, last_entry in zip(report.replicas, report.last_entries, strict=True):
                self._replicas[replica.group] = (root / name, replica, last_entry)

    def list_replicas(self) -> list[tuple[ReplicaReport, LastEntry]]:
        files = self._context.files
        return [(replica, last_entry) for path, replica, last_entry in self._replicas.values() if files.exists(path)]

    async def take_back(self, group: GroupId, *, last: LogIndex, voter: Member, term: Term) -> None:
        """Starts a copy of the group's replica as its only voter. Raises Corrupt, NoSpace or StorageFailed."""
        context, (directory, _, _) = self._context, self._replicas[group]
        async with AsyncExitStack() as stack:
            log = await _open_log(context, directory / context.paths.log.name)
            stack.push_async_callback(log.close)
            databases = Databases(
                directory / context.paths.groups.name,
                cluster=context.identity.cluster_id,
                files=context.files,
                vfs=context.vfs,
            )
            stack.callback(databases.close)
            lanes = ThreadLanes(threads=1, name="dwd-set-aside")
            stack.push_async_callback(lanes.close)
            lane = lanes.lane(f"group-{group}")
            machine = await lane.submit(partial(databases.open, group))
            stack.push_async_callback(lane.closed)
            stack.callback(lane.close, machine.close)
            await apply_sole_voter_state(machine, lane, log, group=group, last=last, voter=voter, term=term)
            await self._host.drop_replica(group)  # only an empty one can be here
            await self._host.found(group, voter.replica, partial(self._copy_database, group, machine))

    def _copy_database(self, group: GroupId, machine: StateMachine) -> SnapshotMeta:
        generations = Generations(get_group_directory(self._context.paths.groups, group), self._context.files)
        path = generations.create_next()
        position = machine.copy_snapshot(path)
        generations.make_live(path)
        return position


def copy_durably(files: Files, source: Path, target: Path) -> None:
    """Replaces the directory `target` with a copy of `source`. It blocks. Raises NoSpace or StorageFailed."""
    shutil.rmtree(target, ignore_errors=True)
    try:
        shutil.copytree(source, target)
    except OSError as error:
        shutil.rmtree(target, ignore_errors=True)
        raise translate_os_error(error, f"copying {source}") from error
    for path in target.rglob("*"):
        if path.is_dir():
            files.sync_directory(path)
        else:
            with closing(files.open(path)) as file:
                file.sync()


async def read_logs(context: NodeContext, directory: Path) -> dict[GroupId, RecoveredLog]:
    """Returns the logs in a directory that was set aside. Raises Corrupt or StorageFailed."""
    if not context.files.exists(directory / context.paths.log.name):
        raise Corrupt("set_aside.no_log", f"{directory} has no log")
    log = await _open_log(context, directory / context.paths.log.name)
    try:
        return dict(log.recovered())
    finally:
        await log.close()


async def _open_log(context: NodeContext, directory: Path) -> RaftLog:
    # A failed sync also fails the call that caused it.
    return await RaftLog.open(files=context.files, directory=directory, rng=context.rng, on_fatal=lambda _: None)


async def _read_report(context: NodeContext) -> NodeReport:
    """Describes the replicas in data_dir from which a group could be recovered."""
    try:
        log = await _open_log(context, context.paths.log)
    except Corrupt as error:
        _log.error("the log is unreadable, so no replica can be taken back", error=str(error))
        return NodeReport(node=context.identity.node_id, epoch=context.epochs.current, replicas=())
    try:
        stored = await asyncio.to_thread(list_stored_groups, context.files, context.paths.groups)
        usable = [found for found in log.recovered().values() if found.group in stored and _is_usable(context, found)]
        described = [_describe_replica(found) for found in usable]
    finally:
        await log.close()
    return NodeReport(
        node=context.identity.node_id,
        epoch=context.epochs.current,
        replicas=tuple(replica for replica, _ in described),
        last_entries=tuple(last_entry for _, last_entry in described),
    )


def _is_usable(context: NodeContext, log: RecoveredLog) -> bool:
    if log.witness or log.doubt is Doubt.CORRUPT:
        return False
    try:
        generations = Generations(get_group_directory(context.paths.groups, log.group), context.files)
        return generations.read_quarantine_reason() is None
    except Corrupt:
        return False


def _describe_replica(log: RecoveredLog) -> tuple[ReplicaReport, LastEntry]:
    end = log.entries[-1] if log.entries else log.compacted
    _, configuration = list_configurations(log, end.index)[-1]
    replica = ReplicaReport(
        group=log.group,
        replica=log.replica,
        term=log.hard_state.term,
        last_term=end.term,
        last_index=end.index,
        commit=log.hard_state.commit,
        leads=False,
        doubtful=log.doubt is Doubt.TAIL,
        unfit="",
        members=list_group_members(configuration),
        outgoing=configuration.outgoing,
    )
    return replica, LastEntry(group=log.group, replica=log.replica, unix_ms=stamp_ms(end.stamp))
