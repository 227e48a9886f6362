"""Implements the two interfaces that `QuorumLossNotifier` needs to report that the control Raft group has no quorum.

`ControlQuorum` is this node's view of the quorum. `OutageFile` remembers an outage across a restart.
"""

import asyncio
from pathlib import Path

from dwd.base.clock import Clock
from dwd.base.errors import NotFound
from dwd.base.ids import CONTROL_GROUP, NodeId, hex_id
from dwd.base.json_form import from_json, to_json
from dwd.features.alerting.engine.core.outage import Outage
from dwd.meta.client import MetaClient
from dwd.raft.core.types import MemberRole
from dwd.raft.host.host import Host
from dwd.raft.rpc.clocks import GrpcClocks
from dwd.runtime.concurrency import fan_out
from dwd.runtime.files import Files

SILENCE_SECONDS = 3.0
ASK_SECONDS = 1.5
ASKED_MAX = 8
"""Limits how many nodes are probed to decide which node sends the quorum loss alert.

All nodes have a fixed order, and the first reachable one sends the alert. A node probes this many nodes at the start of
that order, and this many directly before itself.
"""
SHORT_TERM_TIMEOUTS = 12
"""The longest Raft term that counts as short, in election timeouts. Each timeout counts as at least one second."""
SHORT_TERMS_MAX = 5
"""How many consecutive short Raft terms a node with a full disk tolerates.

Beyond that, the node treats the group as leaderless until a term lasts longer.
"""


class ControlQuorum:
    """This node's view of the control group's quorum. Implements `Quorum`.

    While there is a quorum, only in-memory state is read.
    """

    def __init__(
        self, node: NodeId, host: Host, meta: MetaClient, clocks: GrpcClocks, clock: Clock, *, election_seconds: float
    ) -> None:
        self._node, self._host, self._meta, self._clocks = node, host, meta, clocks
        self._clock, self._short_term_seconds = clock, SHORT_TERM_TIMEOUTS * max(1.0, election_seconds)
        self._term, self._term_seen_at, self._short_terms = 0, float("-inf"), 0

    @property
    def node(self) -> str:
        row = self._meta.view.topology().node(self._node)
        return hex_id(self._node) if row is None else row.name

    def is_led(self) -> bool:
        """Returns whether the control group has a stable leader from which this node has recently heard."""
        leader = self._host.leader_node(CONTROL_GROUP)
        return not self._are_leaders_resigning() and leader != 0 and self._host.last_contact(leader) <= SILENCE_SECONDS

    def votes(self) -> bool:
        """Returns whether this node is a voter of the control group."""
        return self._node in self._list_voters()

    async def is_speaker(self) -> bool:
        """Returns whether this node must notify every channel.

        Probes nodes that precede this one in the fixed node order, and returns True if none responds.
        """
        voters = self._list_voters()
        order = sorted({self._node, *(row.node for row in self._meta.view.topology().nodes)})
        order.sort(key=lambda node: node not in voters)
        before = order[: order.index(self._node)]
        probed = {*before[:ASKED_MAX], *before[-ASKED_MAX:]}
        return not await fan_out(probed, lambda node: self._clocks.unix_ms(node, seconds=ASK_SECONDS))

    def _are_leaders_resigning(self) -> bool:
        """Returns whether this node's disk is full and the control group has had too many short terms in a row.

        Voters with full disks still elect leaders, but each leader resigns at once without telling its followers.
        """
        if self._host.full() is None:
            return False
        try:
            term, now = self._host.status(CONTROL_GROUP).term, self._clock.monotonic()
        except NotFound:
            return False
        if now - self._term_seen_at > self._short_term_seconds:
            self._short_terms = 0
        if term != self._term:
            self._term, self._term_seen_at, self._short_terms = term, now, self._short_terms + 1
        return self._short_terms > SHORT_TERMS_MAX

    def _list_voters(self) -> set[NodeId]:
        members = self._host.status(CONTROL_GROUP).configuration.members
        return {member.node for member in members if member.role is MemberRole.VOTER}


class OutageFile:
    """Stores an outage in a file, from the start of the outage until its "resolved" message is queued."""

    def __init__(self, files: Files, path: Path) -> None:
        self._files, self._path = files, path

    async def load(self) -> Outage | None:
        return await asyncio.to_thread(self._load)

    async def keep(self, known: Outage | None) -> None:
        """Saves the outage, or deletes the file if `known` is None."""
        await asyncio.to_thread(self._save, known)

    def _load(self) -> Outage | None:
        return from_json(Outage, self._files.read(self._path)) if self._files.exists(self._path) else None

    def _save(self, known: Outage | None) -> None:
        if known is not None:
            self._files.write_durably(self._path, to_json(known))
        elif self._files.exists(self._path):
            self._files.remove(self._path)
