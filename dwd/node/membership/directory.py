"""Where nodes are and who may call: answered from this node's copy of control, and before there is one, from what the
join reply said (kept in peers.json). A newer address that a node told itself comes first (dwd.net.discovery).
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import assert_never

from dwd.api.plugins.access import NODE_SERVICES, Access
from dwd.api.plugins.registry import METHODS, require_method
from dwd.base.errors import NotFound, PermissionDenied
from dwd.base.ids import NodeId, hex_id
from dwd.meta.core.control.queries import OperatorsAnswer, Topology
from dwd.meta.core.control.rows import OperatorRow, Role, Standing
from dwd.net.discovery.core.hints import Hints
from dwd.net.pki.peers import Peer, PeerKind
from dwd.node.membership.removal import refuse_removed

NOT_LISTED = Access()
ADMITTED_BY = "ask an admin to run `dwctl operator add`, or run `dwd operator-issue` on a node"
NEWER = "use this operator's most recent directory, or get a new certificate"


class Membership:
    """Implements `dwd.net.rpc` Directory and Admission. `update` gives it the newest view of control."""

    def __init__(self, own: NodeId, peers: Mapping[NodeId, str], hints: Hints | None = None) -> None:
        self._own = own
        self._addresses = dict(peers)
        self._hints = Hints(own) if hints is None else hints
        self._hints.follow(self._addresses)
        self._names: Mapping[NodeId, str] = {}
        self._members: frozenset[NodeId] | None = None
        self._removed: frozenset[NodeId] = frozenset()
        self._operators: Mapping[str, OperatorRow] | None = None
        self._require_fresh: Callable[[], None] = _no_copy_yet

    def update(self, topology: Topology) -> frozenset[NodeId]:
        """Take over addresses and members; the nodes that are no longer members."""
        if topology.cluster is None or topology.node(self._own) is None:
            return frozenset()
        members = frozenset(row.node for row in topology.nodes)
        gone = (self._members or frozenset(self._addresses)) - members
        self._members, self._names = members, {row.node: row.name for row in topology.nodes}
        self._removed = frozenset(row.node for row in topology.removed)
        self._addresses = {row.node: row.addresses.grpc for row in topology.nodes}
        self._hints.follow(self._addresses)
        return gone

    def go_by(self, require_fresh: Callable[[], None]) -> None:
        """Admit what operators ask, from now on, only by a copy for which `require_fresh` does not raise."""
        self._require_fresh = require_fresh

    def introduce(self, addresses: Mapping[NodeId, str]) -> bool:
        """Whether there was something to learn. Once this node has its own copy of control, only that counts."""
        if self._members is not None or all(self._addresses.get(node) == at for node, at in addresses.items()):
            return False
        self._addresses = {**self._addresses, **addresses}
        self._hints.follow(self._addresses)
        return True

    def committed(self) -> Mapping[NodeId, str]:
        """Return what control says, or before there is control what is remembered of it."""
        return self._addresses

    def addresses(self) -> Mapping[NodeId, str]:
        """Return where to call each node."""
        return {node: self._hints.address(node) or at for node, at in self._addresses.items()}

    def address(self, node_id: NodeId) -> str:
        """Return where to call a node. Raises NotFound node.unknown."""
        found = self._hints.address(node_id)
        if found is None:
            raise NotFound("node.unknown", f"the address of node {hex_id(node_id)} is unknown")
        return found

    def name_of(self, node_id: NodeId) -> str:
        """Return the node's id where its name is not known here."""
        return self._names.get(node_id) or hex_id(node_id)

    def admit_operators(self, answer: OperatorsAnswer) -> bool:
        """Take over who is an operator; whether something changed. A control of a version without operators knows
        none: then every operator's certificate is an admin's.
        """
        found = {row.name: row for row in answer.operators} if answer.known else None
        changed = found != self._operators
        self._operators = found
        return changed

    def operators_in_force(self) -> tuple[OperatorRow, ...]:
        """Returns the operators in force by the newest rows known here."""
        rows = (self._operators or {}).values()
        return tuple(row for row in rows if row.standing is Standing.ENABLED)

    def role_of(self, peer: Peer) -> Role:
        """Return what an operator may do, by the newest rows known here. Raises PermissionDenied."""
        if self._operators is None:
            return Role.ADMIN
        row = self._operators.get(peer.name)
        if row is None:
            raise PermissionDenied("operator.unknown", f"{peer} is not an operator of this cluster", hint=ADMITTED_BY)
        if row.standing is not Standing.ENABLED:
            raise PermissionDenied("operator.revoked", f"{peer} was revoked", hint=ADMITTED_BY)
        if row.key and row.key != peer.key:
            raise PermissionDenied(
                "operator.other_key",
                f"the key of {peer} was replaced, and this certificate belongs to the old key",
                hint=NEWER,
            )
        return row.role

    def check(self, peer: Peer, method: str) -> None:
        """Refuse who may not call the method, by `dwd.api.plugins.access`. Raises PermissionDenied, and Unavailable
        meta.control_stale for what operators may not do by a copy of control that is too old.

        Nodes are admitted by the newest members known here, however old: by way of them a copy becomes fresh again.

        Before this node has a copy of control (it has just joined, or lost its disk) every node with a certificate of
        the cluster is let in: control comes from one of them.
        """
        access = METHODS.get(method, NOT_LISTED)
        match peer.kind:
            case PeerKind.NODE:
                if peer.node_id is not None and peer.node_id in self._removed:
                    raise refuse_removed(peer.node_id)
                known = self._members is None or peer.node_id in self._members
                allowed = known and (access.nodes or method.startswith(NODE_SERVICES))
            case PeerKind.OPERATOR:
                allowed = bool(access.roles)
                role = self.role_of(peer)
                if allowed:
                    require_method(role, method)
            case PeerKind.JOIN:
                allowed = access.joiners
            case PeerKind.BEARER | PeerKind.REGION:
                allowed = False
            case _:
                assert_never(peer.kind)
        if not allowed:
            raise PermissionDenied("rpc.not_allowed", f"{peer} is not allowed to call {method}")
        if peer.kind is PeerKind.OPERATOR and not access.without_control:
            self._require_fresh()


def _no_copy_yet() -> None:
    """Let everything pass: before this node has opened its metadata nothing is served."""
