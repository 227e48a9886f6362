"""The members and the admin context of a quorum recovery."""

from functools import partial
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.api.admin.rpc import recovery
from dwd.base.errors import Unavailable
from dwd.base.ids import GroupId, LogIndex, NodeId, ReplicaId, Term
from dwd.net.discovery.core.hints import Hint
from dwd.raft.quorum_loss.plan import GroupMember, NodeReport, ReplicaReport

ASKED, MOVED, GONE = NodeId(1), NodeId(2), NodeId(3)
MEMBERS = tuple(GroupMember(node=node, replica=ReplicaId(100 + node), votes=True) for node in (ASKED, MOVED, GONE))


def report(node: NodeId, *, heard: tuple[NodeId, ...] = ()) -> NodeReport:
    """One replica of control among three voters."""
    replica = ReplicaReport(
        group=GroupId(0),
        replica=ReplicaId(100 + node),
        term=Term(2),
        last_term=Term(2),
        last_index=LogIndex(9),
        commit=LogIndex(9),
        leads=False,
        doubtful=False,
        unfit="",
        members=MEMBERS,
        outgoing=(),
    )
    return NodeReport(node=node, epoch=0, replicas=(replica,), heard=heard)


class Finder:
    """Finds MOVED once it was asked at `place`."""

    def __init__(self, place: str = "") -> None:
        self.place = place
        self.found: frozenset[NodeId] = frozenset()
        self.asked: list[str] = []

    async def round(self, also: Any = ()) -> frozenset[NodeId]:
        self.asked += also
        if self.place in also:
            self.found = frozenset({MOVED})
        return self.found

    def moved(self) -> tuple[Hint, ...]:
        return tuple(Hint(node=node, address=self.place, incarnation=1) for node in sorted(self.found))


def context(monkeypatch: pytest.MonkeyPatch, finder: Finder, *, tells: bool, heard: tuple[NodeId, ...] = ()) -> Any:
    """A node without a leader; MOVED says what it holds if it was found and `tells`."""

    async def inspect(node: NodeId, _: object, **_deadline: float) -> Any:
        if node not in finder.found or not tells:
            raise Unavailable("test.silent", "no answer")
        return recovery.pb.InspectReply(report=recovery.encode_report(report(node)))

    monkeypatch.setattr(recovery, "stub_of", lambda _, node: SimpleNamespace(Inspect=partial(inspect, node)))
    return SimpleNamespace(
        node=ASKED,
        finder=finder,
        known_nodes=lambda: (ASKED, MOVED, GONE),
        recovery=SimpleNamespace(report=lambda: report(ASKED, heard=heard), orders=tuple),
        meta=SimpleNamespace(view=SimpleNamespace(topology_or_none=lambda: None)),
    )
