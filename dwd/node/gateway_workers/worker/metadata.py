"""Gives a gateway worker, an extra process that serves S3, access to metadata through the daemon.

`MetaClient` treats the worker as a follower, and the daemon as the leader of every Raft group.

Before a read, the worker asks the daemon to confirm that the daemon's replica is current. The worker then reads the
daemon's database directly. For a write, the worker encodes the command in its own Raft client session, and the daemon
routes the encoded bytes.
"""

import asyncio
from collections.abc import Callable

from dwd.base.clock import Clock
from dwd.base.errors import NotFound, NotLeader
from dwd.base.ids import CONTROL_GROUP, GroupId, LogIndex, NodeId
from dwd.meta import codec
from dwd.meta.core.outcome import Outcome, decode_outcome
from dwd.meta.core.query import Query
from dwd.meta.freshness import Freshness
from dwd.meta.local import Consensus
from dwd.meta.proposer import require_conclusive
from dwd.meta.store.guest import GuestDatabases
from dwd.net.rpc.exchange.socket_carrier import SocketCarrier
from dwd.node.gateway_workers.change_counters import CounterReader
from dwd.node.gateway_workers.messages import AGE, ROUND
from dwd.node.gateway_workers.worker.proposals import BATCH_BYTES, ProposalBatcher
from dwd.node.gateway_workers.worker.read_rounds import RoundClient
from dwd.node.processes.calls import IpcClient, Verb
from dwd.raft.core.types import ZERO_INDEX
from dwd.raft.ports import Applied
from dwd.raft.status import GroupStatus
from dwd.runtime.observability import tracing
from dwd.runtime.tasks import Tasks


class DaemonPeer:
    """Sends a worker's metadata commands and queries to the daemon.

    It implements `dwd.meta.peers.Peers`, but ignores the target node, because the daemon routes each call.
    """

    def __init__(
        self, line: IpcClient, board: CounterReader, databases: GuestDatabases, tasks: Tasks | None = None
    ) -> None:
        """Sets up access to the daemon. If `tasks` is given, commands are sent in batches.

        With batching, the caller must validate each command first (`dwd.meta.admission`).
        """
        self._batcher = None if tasks is None else ProposalBatcher(self._propose_via_daemon, tasks)
        self._line, self._counters, self._databases = line, board, databases

    def catch_up(self) -> None:
        """Updates this process's view of the control Raft group's state to match the daemon's."""
        if parts := self._counters.look():
            self._databases.update_generation(CONTROL_GROUP, self._counters.live)
            self._databases.notify_watchers(parts)

    async def call(self, verb: Verb, group: GroupId, payload: bytes = b"", *, deadline: float | None = None) -> bytes:
        """Calls the daemon, and then updates this process's view of the control Raft group's state.

        The update is needed because the reply may refer to newly added encryption keys or block placement tables.
        """
        answer = await self._line.call(verb, group, payload, deadline=deadline)
        self.catch_up()
        return answer

    async def propose(self, _node: NodeId, group: GroupId, payload: bytes, *, deadline: float) -> Outcome:
        if self._batcher is not None and len(payload) <= BATCH_BYTES:
            return await self._batcher.propose(group, payload, deadline=deadline)
        outcome, ambiguous = await self._propose_via_daemon(group, payload, deadline)
        return require_conclusive(outcome, ambiguous=ambiguous)

    async def _propose_via_daemon(self, group: GroupId, payload: bytes, deadline: float) -> tuple[Outcome, bool]:
        answer = await self.call(Verb.PROPOSE, group, payload, deadline=deadline)
        return decode_outcome(answer[1:]), bool(answer[0])

    async def answer[A](self, _node: NodeId, group: GroupId, query: Query[A], *, deadline: float) -> A:
        """Runs the query through the daemon, and returns its result."""
        encoded = await self.call(Verb.ANSWER, group, codec.encode_question(query), deadline=deadline)
        result: A = codec.decode_answer(encoded)
        return result

    def leader_changed(self, group: GroupId, leader: NodeId) -> None:
        """Does nothing, because all calls go to the daemon."""


class ConsensusProxy:
    """Gets read indexes from the daemon, since a worker is not a Raft member. Implements `dwd.meta.local.Consensus`."""

    def __init__(self, node: NodeId, daemon: DaemonPeer, databases: GuestDatabases, tasks: Tasks) -> None:
        self._node, self._daemon, self._databases, self._tasks = node, daemon, databases, tasks
        self._rounds: RoundClient | None = None

    def start_read_batching(self, daemon: SocketCarrier, clock: Clock) -> asyncio.Task[None]:
        """Starts batching shard ReadIndex requests to the daemon's `RoundServer`.

        Returns a task that ends when the connection to the daemon ends.
        """
        self._rounds = RoundClient(daemon, self._sync_after_round, clock, self._tasks)
        return self._rounds.over

    async def read_index(self, group: GroupId, *, deadline: float) -> LogIndex:
        """Returns the index to read at. Control group reads are rare and may be slow, so they are not batched."""
        with tracing.span("raft.read_index", group=group):
            if self._rounds is not None and group != CONTROL_GROUP:
                return await self._rounds.request_index(group, deadline)
            index, live = ROUND.unpack(await self._daemon.call(Verb.READ_ROUND, group, deadline=deadline))
            self._databases.update_generation(group, live)
            return LogIndex(index)

    def _sync_after_round(self, group: GroupId, live: int) -> None:
        self._daemon.catch_up()
        self._databases.update_generation(group, live)

    async def propose(self, group: GroupId, payload: bytes, *, deadline: float) -> Applied:
        del payload, deadline
        raise NotLeader("raft.not_leader", "a gateway worker cannot lead a group", group=group, leader_node=self._node)

    def status(self, group: GroupId) -> GroupStatus:
        raise NotFound("raft.no_such_group", "a gateway worker is not a member of any group", group=group)

    def serves(self, group: GroupId) -> bool:
        """Returns whether the group's database is usable on this node."""
        return group in self._databases.sound

    def leads(self, _group: GroupId) -> bool:
        return False

    def applied(self, _group: GroupId) -> LogIndex:
        """Always returns index zero, because a gateway worker applies no log entries."""
        return ZERO_INDEX

    def leader_node(self, _group: GroupId) -> NodeId:
        return self._node

    def groups(self) -> tuple[GroupId, ...]:
        return ()

    def last_contact(self, _node: NodeId) -> float:
        return float("inf")

    def watch(self, _group: GroupId, _callback: object) -> Callable[[], None]:
        return lambda: None


class DaemonFreshness(Freshness):
    """Checks that a worker's view of the control Raft group is up to date.

    It asks the daemon again once the last confirmation expires.
    """

    def __init__(self, host: Consensus, daemon: DaemonPeer, clock: Clock) -> None:
        super().__init__(host, clock)
        self._daemon = daemon

    async def ensure(self) -> None:
        """Asks the daemon to confirm that the control state is fresh. Raises Unavailable if it is stale."""
        asked, asked_unix_ms = self._clock.monotonic(), self._clock.unix_ms()
        (age,) = AGE.unpack(await self._daemon.call(Verb.CONFIRM, CONTROL_GROUP))
        self._confirmed = asked - age, asked_unix_ms - round(age * 1_000)
        self.require()

    async def refresh(self, deadline: float) -> None:
        """Lets the daemon wait, because only it knows whether the replica can apply entries."""
        await self._daemon.call(Verb.REFRESH, CONTROL_GROUP, deadline=deadline)

    def _reason(self) -> str:
        """Returns the message that explains why the control state is stale."""
        return "this node's copy of the control group is stale: the daemon has not confirmed it"
