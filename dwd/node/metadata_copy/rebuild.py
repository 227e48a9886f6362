"""Rebuilds the databases and the Raft log in an empty data_dir from the metadata copy (a backup) on one device."""

import asyncio
from collections.abc import Sequence
from contextlib import ExitStack, closing
from pathlib import Path

from dwd.base.clock import Rng
from dwd.base.errors import Corrupt
from dwd.base.ids import LogIndex, Stamp, Term
from dwd.base.json_form import from_json
from dwd.meta.core.control.shard_map import Resharding
from dwd.meta.store.databases import Databases, get_group_directory
from dwd.meta.store.generations import Generations
from dwd.net.keys.node_encryption import NodeKeyPair
from dwd.node.metadata_copy.journal import include_journal, read_journal
from dwd.node.metadata_copy.manifest import GroupCopy, Manifest, Snapshot
from dwd.node.metadata_copy.records import read_records
from dwd.raft.core.configuration_codec import encode_configuration
from dwd.raft.core.types import NO_REPLICA, Configuration, Entry, EntryKind, HardState, SnapshotMeta
from dwd.raft.core.vote_handover import with_only_voter
from dwd.raft.log.records import decode_write
from dwd.raft.log.store import RaftLog
from dwd.raft.ports import LogWrite, RecoveredLog, StateMachine
from dwd.runtime.config.paths import Paths
from dwd.runtime.files import Files

TERMS_SKIPPED = 10_000
"""How far a restore advances the Raft term.

The jump makes the restored node's copies rank as newer than any copy on a device that was absent during the restore.
"""
GROUPS_AT_ONCE = 64
CHECKPOINT_ENTRIES = 10_000


class Rebuilder:
    """Rebuilds data_dir from one copy, with blocking I/O.

    Raises Corrupt for a damaged copy, and StorageFailed if data_dir cannot be written.
    """

    def __init__(self, files: Files, paths: Paths, device: Path, manifest: Manifest, key: NodeKeyPair) -> None:
        self._files, self._paths, self._device, self._manifest, self._key = files, paths, device, manifest, key
        self._ends = {copy.group: copy for copy in include_journal(files, device, manifest, key).groups}

    def run(self, rng: Rng) -> None:
        writes, groups = [], self._manifest.groups
        with closing(Databases(self._paths.groups, cluster=self._manifest.cluster, files=self._files)) as databases:
            with_snapshot = [copy for copy in groups if copy.snapshot]
            for first in range(0, len(with_snapshot), GROUPS_AT_ONCE):
                writes += self._restore_groups(databases, with_snapshot[first : first + GROUPS_AT_ONCE])
            for child in (copy for copy in groups if not copy.snapshot):
                writes += self._restore_groups(databases, [child])
        asyncio.run(self._write_log(writes, rng))

    def _restore_groups(self, databases: Databases, copies: Sequence[GroupCopy]) -> list[LogWrite]:
        """Restores the groups in one pass over the log and the journal. Returns their Raft states."""
        for copy in copies:
            self._create_database(databases, copy)
        with ExitStack() as stack:
            groups = {copy.group: (copy, stack.enter_context(closing(databases.open(copy.group)))) for copy in copies}
            for segment in self._manifest.log:
                for group, record in read_records(self._files, self._device, segment, self._key):
                    if group in groups and 0 < groups[group][0].first_segment <= segment.number:
                        copy, machine = groups[group]
                        _apply_write(copy, machine, decode_write(group, copy.replica, memoryview(record))[0])
            for write, _ in read_journal(self._files, self._device, self._manifest, self._key):
                if write.group in groups:
                    _apply_write(self._ends[write.group], groups[write.group][1], write)
            return [self._finish_group(self._ends[group], machine) for group, (_, machine) in groups.items()]

    def _create_database(self, databases: Databases, copy: GroupCopy) -> None:
        if copy.snapshot is not None:
            self._restore_snapshot(
                copy.snapshot, Generations(get_group_directory(self._paths.groups, copy.group), self._files)
            )
        elif copy.origin is not None:
            self._files.make_directory(self._paths.snapshots)
            parents = {parent: self._paths.snapshots / f"parent-{parent}" for parent in copy.origin.parents}
            for parent, path in parents.items():
                databases.copy(parent, path)
            databases.make_child(list(parents.values()), from_json(Resharding, copy.origin.resharding), copy.group)

    def _restore_snapshot(self, snapshot: Snapshot, generations: Generations) -> None:
        path, offset = generations.create_next(), 0
        with closing(self._files.open(path, create=True)) as file:
            for _, pages in read_records(self._files, self._device, snapshot.segment, self._key):
                offset += file.write_at(offset, [pages])
            file.sync()
        generations.make_live(path)

    def _finish_group(self, copy: GroupCopy, machine: StateMachine) -> LogWrite:
        position = machine.position()
        if machine.checkpoint() != copy.index:
            raise _missing_entries_error(copy)
        term = Term(max(position.term, self._manifest.control_position[0]) + TERMS_SKIPPED)
        hard_state = HardState(term=term, vote=NO_REPLICA, commit=position.index)
        entries = _build_member_removal(copy, position, term)
        return LogWrite(group=copy.group, replica=copy.replica, hard_state=hard_state, reset=position, entries=entries)

    async def _write_log(self, writes: Sequence[LogWrite], rng: Rng) -> None:
        # A failed sync also fails the write.
        log = await RaftLog.open(files=self._files, directory=self._paths.log, rng=rng, on_fatal=lambda _: None)
        try:
            await log.write(writes)
        finally:
            await log.close()


def has_just_been_restored(log: RecoveredLog) -> bool:
    """Returns whether a restore removed other members of the group, and the group has not run since."""
    return (
        len(log.entries) == 1
        and log.entries[0].kind is EntryKind.CONFIGURATION
        and log.entries[0].term >= log.compacted.term + TERMS_SKIPPED
    )


def _build_member_removal(copy: GroupCopy, position: SnapshotMeta, term: Term) -> tuple[Entry, ...]:
    """Returns a log entry that removes the group's other members, or no entry if the group has none.

    They are learners and witnesses, and may have log entries that the copy lacks. They rejoin as new replicas. A copy
    that began during a handover of the vote may still list this replica as a learner.
    """
    members = position.configuration.members
    if len(members) <= 1:
        return ()
    own = Configuration(members=tuple(peer for peer in members if peer.replica == copy.replica))
    payload = encode_configuration(with_only_voter(own, copy.replica))
    index, stamp = LogIndex(position.index + 1), Stamp(position.stamp + 1)
    return (Entry(index=index, term=term, kind=EntryKind.CONFIGURATION, stamp=stamp, payload=payload),)


def _apply_write(copy: GroupCopy, machine: StateMachine, write: LogWrite) -> None:
    applied = machine.position().index
    if entries := [entry for entry in write.entries if applied < entry.index <= copy.index]:
        if entries[0].index != applied + 1:
            raise _missing_entries_error(copy)
        machine.apply(entries)
        if applied // CHECKPOINT_ENTRIES != entries[-1].index // CHECKPOINT_ENTRIES:
            machine.checkpoint()


def _missing_entries_error(copy: GroupCopy) -> Corrupt:
    return Corrupt("metadata_copy.damaged", f"the copy lacks log entries of group {copy.group}")
