"""Runs proposals and queries on this node's replicas, for the local client and for forwarded requests."""

from typing import Any, Protocol, cast

from dwd.base.byte_lists import pack_list
from dwd.base.errors import DwError, InvariantViolation, NotFound, OutcomeUnknown, Unavailable
from dwd.base.ids import GroupId, LogIndex, NodeId
from dwd.meta.core.outcome import Outcome, decode_outcome, encode_outcome
from dwd.meta.core.proposal_batch import is_batch, split_batch
from dwd.meta.core.query import Query, StaleQuery
from dwd.meta.core.receipt import BatchReceipt, Receipt
from dwd.meta.store.databases import Readable
from dwd.raft.host.leadership import LeadershipCallback
from dwd.raft.ports import Applied, CommandBatch
from dwd.raft.status import GroupStatus
from dwd.runtime.observability import tracing


class Consensus(Protocol):
    """The methods of `dwd.raft.host.host.Host` that the metadata layer uses."""

    async def propose(self, group: GroupId, payload: bytes, *, deadline: float) -> Applied: ...

    async def read_index(self, group: GroupId, *, deadline: float) -> LogIndex: ...

    def status(self, group: GroupId) -> GroupStatus: ...

    def serves(self, group: GroupId) -> bool:
        """Returns whether this node has a working replica of the group."""
        ...

    def leads(self, group: GroupId) -> bool: ...

    def applied(self, group: GroupId) -> LogIndex:
        """Returns the last log index that the local replica has applied."""
        ...

    def leader_node(self, group: GroupId) -> NodeId: ...

    def groups(self) -> tuple[GroupId, ...]: ...

    def last_contact(self, node: Any) -> float:
        """Returns the seconds since the node was last heard from."""
        ...

    def watch(self, group: GroupId, callback: LeadershipCallback) -> Any:
        """Calls `callback` now and on every change of leader or term. Returns a function that unsubscribes."""
        ...


class LocalGroups:
    """Proposes to and queries the Raft groups that have a replica on this node.

    Methods raise the errors of `Host`, or Unavailable meta.not_here for any other group.
    """

    def __init__(self, host: Consensus, databases: Readable) -> None:
        self._host = host
        self._databases = databases

    def holds(self, group: GroupId) -> bool:
        """Returns whether this node has a working replica of the group."""
        return self._host.serves(group)

    async def propose(self, group: GroupId, payload: bytes, *, deadline: float) -> Outcome:
        """Proposes one encoded command or a batch. The outcome of a batch is a `BatchReceipt`."""
        commands = CommandBatch(payload, split_batch(payload)) if is_batch(payload) else payload
        try:
            applied = await self._host.propose(group, commands, deadline=deadline)
        except NotFound as error:
            raise Unavailable("meta.not_here", f"group {group} is not on this node", group=group) from error
        if not isinstance(commands, CommandBatch):
            result = _require_outcome(group, applied.result)
            return decode_outcome(result) if isinstance(result, bytes) else result
        results = [_require_outcome(group, result) for result in cast("list[object]", applied.result)]
        encoded = [result if isinstance(result, bytes) else encode_outcome(result) for result in results]
        return BatchReceipt(outcomes=pack_list(encoded))

    async def answer[A](self, group: GroupId, query: Query[A], *, deadline: float) -> A:
        """Runs the query. The read is linearizable unless the query allows stale data."""
        index_min = query.index_min if isinstance(query, StaleQuery) else None
        if index_min is not None and self.holds(group) and self._host.applied(group) >= max(index_min, 1):
            return await self._databases.readers(group).answer(query, index_min=index_min)
        try:
            index = await self._host.read_index(group, deadline=deadline)
        except NotFound as error:
            raise Unavailable("meta.not_here", f"group {group} is not on this node", group=group) from error
        with tracing.span("meta.query", group=group):
            return await self._databases.readers(group).answer(query, index_min=index)


def _require_outcome(group: GroupId, result: object) -> Outcome | bytes:
    """Validates and returns a command's result. The result is still encoded if a separate process applied the command.

    Raises OutcomeUnknown if that process ended and the result was lost. A retry then gets the result that the Raft
    client session has stored.
    """
    if not isinstance(result, (bytes, Receipt, DwError)):
        raise InvariantViolation("a command must produce a receipt or an error", group=group)
    if not result:
        raise OutcomeUnknown("meta.outcome_unknown", "the process that applied the command has ended", group=group)
    return result
