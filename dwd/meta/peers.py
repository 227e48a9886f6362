"""The port for sending proposals and queries to other nodes. `dwd.meta.rpc` implements it with gRPC."""

from __future__ import annotations

from typing import Protocol, TypeVar

from dwd.base.ids import GroupId, NodeId
from dwd.meta.core.outcome import Outcome
from dwd.meta.core.query import Query

A = TypeVar("A")


class Peers(Protocol):
    async def propose(self, node: NodeId, group: GroupId, payload: bytes, *, deadline: float) -> Outcome:
        """Calls `LocalGroups.propose` on the node. Raises OutcomeUnknown if the connection breaks after sending."""
        ...

    async def answer(self, node: NodeId, group: GroupId, query: Query[A], *, deadline: float) -> A:
        """Calls `LocalGroups.answer` on the node. Raises Unavailable if the connection breaks."""
        ...

    def leader_changed(self, group: GroupId, leader: NodeId) -> None:
        """Fails the group's pending requests to nodes other than `leader`, with OutcomeUnknown or Unavailable."""
        ...
