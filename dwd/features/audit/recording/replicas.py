"""Queries the audit log's replicas, and trusts a result when two of them agree.

Each replica checks what it reads against the hash chain. An attacker with access to one disk could recompute the hashes
there, so only a comparison with a second replica exposes a forgery. A node that finds a corrupt replica asks for all
replicas to be scanned and compared. The Raft group's leader then replaces the corrupt one
(`dwd.meta.workers.checkpoint`).

Hazard: if only one replica responds, its result is accepted. Only that replica's own hash check then protects it.
"""

import asyncio
from collections.abc import Awaitable, Callable, Hashable, Iterator
from contextlib import suppress
from itertools import islice

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import Corrupt, DwError, NotFound
from dwd.base.ids import AUDIT_GROUP, LogIndex, NodeId, hex_id
from dwd.base.limits import CALL_SECONDS
from dwd.features.audit.recording import metrics
from dwd.features.audit.recording.core.backlog import unavailable_error
from dwd.meta.client import MetaClient
from dwd.meta.core.audit.commands import GetTrailHead, TrailCommand, TrailHead
from dwd.meta.core.control.rows import Liveness
from dwd.meta.core.query import StaleQuery
from dwd.meta.core.receipt import Receipt
from dwd.meta.local import LocalGroups
from dwd.meta.peers import Peers
from dwd.runtime.concurrency import fan_out

ASK_SECONDS = 5.0
"""The timeout of a query to one replica."""
SUSPECT_SECONDS = 60.0
"""The minimum interval between a node's requests to scan the replicas."""

_log = structlog.get_logger("dwd.audit")


class Replicas:
    """A client of the audit log's Raft group.

    The `suspect` callback makes a node scan its replica. If that node leads the group, it also compares all replicas.
    """

    def __init__(
        self,
        *,
        node: NodeId,
        meta: MetaClient,
        local: LocalGroups,
        peers: Peers,
        suspect: Callable[[NodeId, str], Awaitable[None]],
        clock: Clock,
    ) -> None:
        self._node, self._meta, self._local, self._peers = node, meta, local, peers
        self._suspect, self._clock = suspect, clock
        self._index = LogIndex(0)
        """The newest Raft log index seen so far. No later result may be older."""
        self._holders: tuple[NodeId, ...] = ()
        self._suspected_at = float("-inf")

    async def head(self, *, fresh: bool = False) -> TrailHead:
        """Returns the log's head (its range of records and its last hash) from the nearest intact replica.

        Raises Unavailable or Corrupt.
        """
        return (await self._read_nearest_head(fresh=fresh))[1]

    async def read_longest_head(self, *, fresh: bool = False) -> TrailHead:
        """Reads the log head from two replicas, and returns the head with more records.

        A truncated replica therefore cannot hide records.
        """
        nearest, head = await self._read_nearest_head(fresh=fresh)
        deadline = self._clock.monotonic() + ASK_SECONDS
        for node in self._list_holders():
            if node != nearest:
                with suppress(DwError):
                    second_head = await self._query_replica(node, GetTrailHead(index_min=head.index), deadline)
                    self._index = max(self._index, second_head.index)
                    return second_head if second_head.last > head.last else head
        return head

    async def query_confirmed[A](
        self, question: StaleQuery[A], gist: Callable[[A], Hashable], *, brief: StaleQuery[A] | None = None
    ) -> A:
        """Runs a query on the replicas, and returns a result on which two of them agree.

        Results are compared by the key that `gist` extracts. `brief` is a cheaper query for the second replica, whose
        result has the same key. Call this after `head`, with a query that ends at that head.

        Raises Unavailable, Corrupt, or NotFound if records were trimmed meanwhile.
        """
        deadline, nodes = self._clock.monotonic() + CALL_SECONDS, self._list_holders()
        answers: dict[NodeId, A] = {}
        failures: dict[NodeId, DwError] = {}

        async def collect_answer(node: NodeId, asked: StaleQuery[A]) -> None:
            try:
                answers[node] = await self._query_replica(node, asked, deadline)
            except DwError as error:
                failures[node] = error

        pair = list(islice(nodes, 2))
        await asyncio.gather(
            *(collect_answer(node, asked) for node, asked in zip(pair, (question, brief or question), strict=False))
        )
        if len(answers) > 1 and len(set(map(gist, answers.values()))) == 1:
            return answers[pair[0]]
        for node in (*(second for second in pair[1:] if brief and second in answers), *nodes):
            answers.pop(node, None)
            await collect_answer(node, question)
            if node in answers and sum(gist(answer) == gist(answers[node]) for answer in answers.values()) > 1:
                await self._report_if_corrupt(failures, differ=len(set(map(gist, answers.values()))) > 1)
                return answers[node]
        await self._report_if_corrupt(failures, differ=len(answers) > 1)
        if len(answers) > 1:
            raise chain_broken_error("no two replicas return the same result")
        if not answers:
            raise _choose_error(failures)
        return next(iter(answers.values()))

    async def propose(self, command: TrailCommand) -> Receipt:
        """Commits a command, and ensures that later reads include it."""
        receipt = await self._meta.trail(command, deadline=self._clock.monotonic() + CALL_SECONDS)
        self._index = max(self._index, receipt.index)
        return receipt

    async def report_corruption(self, why: str) -> None:
        """Reports suspected corruption, and requests that the replicas be scanned and compared."""
        metrics.CHAIN_BREAKS.add()
        if self._clock.monotonic() - self._suspected_at < SUSPECT_SECONDS:
            return
        self._suspected_at = self._clock.monotonic()
        _log.error("an audit log replica is corrupt", why=why)
        # A node that does not answer scans by itself when it starts.
        await fan_out({self._node, *self._list_holders()}, lambda node: self._suspect(node, why))

    async def _read_nearest_head(self, *, fresh: bool) -> tuple[NodeId, TrailHead]:
        if not self._meta.has_trail():
            raise unavailable_error(exists=False)
        floor, deadline = self._index, self._clock.monotonic() + CALL_SECONDS
        failures: dict[NodeId, DwError] = {}
        for node in self._list_candidates():
            try:
                head = await self._query_replica(node, GetTrailHead(index_min=None if fresh else floor), deadline)
            except DwError as error:
                failures[node] = error
                if self._clock.monotonic() >= deadline:
                    break
                continue
            # An index below the floor is the group's newest, after the recovery of a lost quorum.
            self._index = head.index if head.index < floor else max(self._index, head.index)
            self._holders = head.holders
            await self._report_if_corrupt(failures)
            return node, head
        await self._report_if_corrupt(failures)
        raise _choose_error(failures)

    async def _report_if_corrupt(self, failures: dict[NodeId, DwError], *, differ: bool = False) -> None:
        wrong = [
            f"on node {hex_id(node)}, {error.message}" for node, error in failures.items() if isinstance(error, Corrupt)
        ]
        if wrong or differ:
            await self.report_corruption(wrong[0] if wrong else "replicas returned different results")

    async def _query_replica[A](self, node: NodeId, question: StaleQuery[A], deadline: float) -> A:
        until = min(deadline, self._clock.monotonic() + ASK_SECONDS)
        if node == self._node:
            return await self._local.answer(AUDIT_GROUP, question, deadline=until)
        return await self._peers.answer(node, AUDIT_GROUP, question, deadline=until)

    def _list_holders(self) -> Iterator[NodeId]:
        """Yields the live nodes that are known to have an audit log replica, starting with the local node."""
        if self._local.holds(AUDIT_GROUP):
            yield self._node
        topology = self._meta.view.topology()
        for node in self._holders:
            if node != self._node and (row := topology.node(node)) is not None and row.liveness is Liveness.UP:
                yield node

    def _list_candidates(self) -> Iterator[NodeId]:
        known = list(self._list_holders())
        yield from known
        rows = self._meta.view.topology().nodes
        yield from (row.node for row in rows if row.liveness is Liveness.UP and row.node not in known)


def chain_broken_error(why: str) -> Corrupt:
    hint = "the replicas are being compared; run `dwctl status` to see whether one can be repaired"
    return Corrupt("audit.chain_broken", f"the audit log cannot be trusted: {why}", hint=hint)


def _choose_error(failures: dict[NodeId, DwError]) -> DwError:
    for error in failures.values():
        if isinstance(error, NotFound):
            return error
    damaged = [error for error in failures.values() if isinstance(error, Corrupt)]
    return chain_broken_error(damaged[0].message) if damaged else unavailable_error()
