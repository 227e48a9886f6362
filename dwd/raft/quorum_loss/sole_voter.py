"""Makes one replica its group's only voter, under a new ID. This bypasses the Raft protocol.

There are two durable steps:

1. The whole log is treated as committed, and applied to the state machine. A CONFIGURATION entry with only the new
   voter is applied last. This step comes first, because only the state machine knows how far it has applied the log.
2. One write empties the log, restarts it at the state machine's new position, and sets the new replica ID.

After a crash between the steps, the replica still has its old ID, which is not in its own configuration. It stays idle,
and running the procedure again completes the recovery.

Hazard: this must never run while another majority of the group is alive. `plan.py` says whether one may be.
"""

import asyncio
from functools import partial

from dwd.base.errors import Busy, Conflict, NotFound
from dwd.base.ids import GroupId, LogIndex, NodeId, ReplicaId, Stamp, Term
from dwd.base.units import MIB
from dwd.raft.core.configuration_codec import encode_configuration
from dwd.raft.core.types import NO_REPLICA, Configuration, Entry, EntryKind, HardState, Member, MemberRole, SnapshotMeta
from dwd.raft.ports import LogStore, LogWrite, StateMachine
from dwd.runtime.serial import Lane

READ_BYTES = 4 * MIB
CHECKPOINTS_MAX = 50
CHECKPOINT_PAUSE_SECONDS = 0.1


async def apply_sole_voter_state(
    machine: StateMachine, lane: Lane, log: LogStore, *, group: GroupId, last: LogIndex, voter: Member, term: Term
) -> LogWrite:
    """Durably applies the whole log and the new configuration to the state machine.

    Returns the write that empties the log. Raises Conflict if the log has changed, and Busy if a long read keeps the
    state from becoming durable.
    """
    configuration = Configuration(members=(voter,))
    position = await lane.submit(machine.position)
    if position.configuration != configuration:
        position = await _apply_remaining_entries(machine, lane, log, group, position, last)
        entry = Entry(
            index=LogIndex(position.index + 1),
            term=term,
            kind=EntryKind.CONFIGURATION,
            stamp=Stamp(position.stamp + 1),
            payload=encode_configuration(configuration),
        )
        await lane.submit(partial(machine.apply, [entry]))
        position = await lane.submit(machine.position)
    await _make_durable(machine, lane, position)
    hard_state = HardState(term=position.term, vote=NO_REPLICA, commit=position.index)
    return LogWrite(group=group, replica=voter.replica, hard_state=hard_state, reset=position)


async def _apply_remaining_entries(
    machine: StateMachine, lane: Lane, log: LogStore, group: GroupId, position: SnapshotMeta, last: LogIndex
) -> SnapshotMeta:
    while position.index < last:
        try:
            entries = await log.read(group, LogIndex(position.index + 1), last, READ_BYTES)
        except NotFound as error:
            raise Conflict(
                "recover.log_changed",
                f"the log of group {group} has changed since the plan was created",
                hint="run `dwctl cluster recover plan` to create a new plan",
            ) from error
        await lane.submit(partial(machine.apply, entries))
        position = await lane.submit(machine.position)
    return position


async def _make_durable(machine: StateMachine, lane: Lane, position: SnapshotMeta) -> None:
    for _ in range(CHECKPOINTS_MAX):
        index = await lane.submit(machine.checkpoint)
        if index is not None and index >= position.index:
            return
        await asyncio.sleep(CHECKPOINT_PAUSE_SECONDS)
    raise Busy(
        "recover.long_reader", "a long-running read prevents the state from being flushed to disk", hint="try again"
    )


def make_sole_voter(node: NodeId, replica: ReplicaId) -> Member:
    return Member(node=node, replica=replica, role=MemberRole.VOTER)
