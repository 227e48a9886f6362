"""Reconciles a replica's log and state machine at startup.

The state machine syncs lazily, so after a crash it is usually behind and replays the log. It can be ahead if the log
lost its tail, or was not yet reset after a snapshot install. The log is then emptied, and restarts at the state
machine's position. This also happens if the log has an entry at that position, but from an earlier term.

The state machine can be behind the log's first entry only if files were lost or swapped. It cannot catch up then, so
the replica must be replaced.
"""

from collections.abc import Sequence
from dataclasses import replace

from dwd.base.errors import Corrupt
from dwd.base.ids import LogIndex
from dwd.raft.core.configuration_codec import decode_configuration
from dwd.raft.core.types import NO_REPLICA, Configuration, Entry, EntryKind, HardState, SnapshotMeta
from dwd.raft.ports import LogWrite, RecoveredLog


def reconcile(log: RecoveredLog, machine: SnapshotMeta) -> tuple[RecoveredLog, LogWrite | None]:
    """Returns the log adjusted to the state machine's position, and any write that must be durable first.

    Raises Corrupt if the two are incompatible.
    """
    last = log.entries[-1].index if log.entries else log.compacted.index
    if machine.index < log.compacted.index:
        raise Corrupt(
            "raft.machine_behind",
            f"the state machine is at index {machine.index}, before the log's first entry {log.compacted.index + 1}",
            group=log.group,
        )
    if machine.index > last or machine.term > _term_at(log, machine.index):
        return _plan_log_reset(log, machine)
    if machine.term < _term_at(log, machine.index):
        raise Corrupt(
            "raft.machine_diverged",
            f"log and state machine disagree about the term of index {machine.index}",
            group=log.group,
        )
    if log.hard_state.commit >= machine.index:
        return log, None
    return replace(log, hard_state=replace(log.hard_state, commit=machine.index)), None


def list_configurations(log: RecoveredLog, applied: LogIndex) -> list[tuple[LogIndex, Configuration]]:
    """Returns each (start index, configuration) from the compacted position up to `applied`."""
    changes = [e for e in log.entries if e.kind is EntryKind.CONFIGURATION and e.index <= applied]
    return [
        (log.compacted.index, log.compacted.configuration),
        *((entry.index, decode_configuration(entry.payload)) for entry in changes),
    ]


def configuration_at(known: Sequence[tuple[LogIndex, Configuration]], index: LogIndex) -> Configuration:
    """Returns the configuration in effect at `index`, which must not precede the first of `known`."""
    return next(configuration for start, configuration in reversed(known) if start <= index)


def position_at(known: Sequence[tuple[LogIndex, Configuration]], entry: Entry) -> SnapshotMeta:
    """Returns the snapshot position after `entry` is applied."""
    return SnapshotMeta(
        index=entry.index,
        term=entry.term,
        stamp=entry.stamp,
        configuration=configuration_at(known, entry.index),
    )


def _plan_log_reset(log: RecoveredLog, machine: SnapshotMeta) -> tuple[RecoveredLog, LogWrite]:
    hard = log.hard_state
    if hard.term < machine.term:
        hard = HardState(term=machine.term, vote=NO_REPLICA, commit=machine.index)
    hard = replace(hard, commit=machine.index)
    write = LogWrite(group=log.group, replica=log.replica, hard_state=hard, reset=machine)
    return replace(log, hard_state=hard, compacted=machine, entries=()), write


def _term_at(log: RecoveredLog, index: LogIndex) -> int:
    if index == log.compacted.index:
        return log.compacted.term
    return log.entries[index - log.compacted.index - 1].term
