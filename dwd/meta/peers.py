"""Defines the interface for sending proposals and queries to other nodes. `dwd.meta.rpc` implements it with gRPC."""

from typing import Protocol

from dwd.base.ids import GroupId, NodeId
from dwd.meta.core.outcome import Outcome
from dwd.meta.core.query import Query


class Peers(Protocol):
    async def propose(self, node: NodeId, group: GroupId, payload: bytes, *, deadline: float) -> Outcome:
        """Proposes a command on another node, through its `LocalGroups.propose`.

        Raises OutcomeUnknown if the connection breaks after sending.
        """
        ...

    async def answer[A](self, node: NodeId, group: GroupId, query: Query[A], *, deadline: float) -> A:
        """Runs a query on another node, through its `LocalGroups.answer`.

        Raises Unavailable if the connection breaks.
        """
        ...

    def leader_changed(self, group: GroupId, leader: NodeId) -> None:
        """Handles a leader change by failing the group's pending requests to every node except `leader`.

        The requests fail with OutcomeUnknown or Unavailable.
        """
        ...
