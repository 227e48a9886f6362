"""Resolves node addresses and authorizes callers, using this node's copy of the cluster-wide state (control state).

That state comes from the control Raft group. A node that does not have it yet uses the addresses that it received when
joining, which are saved in peers.json. A newer address that a peer announced itself takes precedence
(`dwd.net.discovery`).
"""

from collections.abc import Callable, Mapping
from typing import assert_never

from dwd.api.admin.emergency_operators import EmergencyOperators
from dwd.api.plugins.access import NODE_SERVICES, Access
from dwd.api.plugins.registry import METHODS, require_may_call
from dwd.base.errors import NotFound, PermissionDenied
from dwd.base.ids import NodeId, hex_id
from dwd.meta.core.control.queries import OperatorsAnswer, Topology
from dwd.meta.core.control.rows import OperatorRow, Role, Standing
from dwd.net.discovery.core.hints import Hints
from dwd.net.pki.peers import Peer, PeerKind
from dwd.node.membership.removal import removed_peer_error

NOT_LISTED = Access()
ADMITTED_BY = "ask an admin to run `dwctl operator add`, or run `dwd operator-issue` on a node"
NEWER = "use this operator's most recent directory, or get a new certificate"


class Membership:
    """Resolves node addresses and authorizes callers, as the Directory and Admission of `dwd.net.rpc`.

    Call `update` whenever the control state changes.
    """

    def __init__(
        self,
        own: NodeId,
        peers: Mapping[NodeId, str],
        hints: Hints | None = None,
        emergency: EmergencyOperators | None = None,
    ) -> None:
        self._own = own
        self.emergency = emergency
        self._addresses = dict(peers)
        self._hints = Hints(own) if hints is None else hints
        self._hints.set_committed(self._addresses)
        self._names: Mapping[NodeId, str] = {}
        self._members: frozenset[NodeId] | None = None
        self._removed: frozenset[NodeId] = frozenset()
        self._operators: Mapping[str, OperatorRow] | None = None
        self._require_fresh: Callable[[], None] = _skip_freshness_check

    def update(self, topology: Topology) -> frozenset[NodeId]:
        """Adopts the topology's members and addresses. Returns the nodes that are no longer members."""
        if topology.cluster is None or topology.node(self._own) is None:
            return frozenset()
        members = frozenset(row.node for row in topology.nodes)
        gone = (self._members or frozenset(self._addresses)) - members
        self._members, self._names = members, {row.node: row.name for row in topology.nodes}
        self._removed = frozenset(row.node for row in topology.removed)
        self._addresses = {row.node: row.addresses.grpc for row in topology.nodes}
        self._hints.set_committed(self._addresses)
        return gone

    def set_freshness_check(self, require_fresh: Callable[[], None]) -> None:
        """Sets the check that refuses operator requests while the local control state is stale."""
        self._require_fresh = require_fresh

    def add_addresses(self, addresses: Mapping[NodeId, str]) -> bool:
        """Adds addresses, and returns whether any was new. Ignores them once this node has the control state."""
        if self._members is not None or all(self._addresses.get(node) == host for node, host in addresses.items()):
            return False
        self._addresses = {**self._addresses, **addresses}
        self._hints.set_committed(self._addresses)
        return True

    def get_committed_addresses(self) -> Mapping[NodeId, str]:
        """Returns the addresses from the control group, or the cached ones until its state is available."""
        return self._addresses

    def addresses(self) -> Mapping[NodeId, str]:
        """Returns the best known address of each node."""
        return {node: self._hints.address(node) or committed for node, committed in self._addresses.items()}

    def address(self, node_id: NodeId) -> str:
        """Returns the node's address. Raises NotFound node.unknown."""
        address = self._hints.address(node_id)
        if address is None:
            raise NotFound("node.unknown", f"the address of node {hex_id(node_id)} is unknown")
        return address

    def name_of(self, node_id: NodeId) -> str:
        """Returns the node's name, or its id if the name is unknown."""
        return self._names.get(node_id) or hex_id(node_id)

    def update_operators(self, answer: OperatorsAnswer) -> bool:
        """Adopts the list of operators, and returns whether it changed.

        If the control group runs a version that has no list of operators, every operator certificate has the admin
        role.
        """
        operators = {row.name: row for row in answer.operators} if answer.known else None
        changed = operators != self._operators
        self._operators = operators
        return changed

    def list_enabled_operators(self) -> tuple[OperatorRow, ...]:
        """Returns the enabled operators, according to the local control state."""
        rows = (self._operators or {}).values()
        return tuple(row for row in rows if row.standing is Standing.ENABLED)

    def role_of(self, peer: Peer) -> Role:
        """Returns the operator's role, according to the local control state. Raises PermissionDenied."""
        if self._operators is None:
            return Role.ADMIN
        row = self._operators.get(peer.name)
        if self.emergency is not None and (role := self.emergency.find_role(peer, row)) is not None:
            return role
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
        """Authorizes a call by the rules in `dwd.api.plugins.access`.

        Raises PermissionDenied, or Unavailable meta.control_stale if an operator's call needs fresher control state.

        Calls from nodes are accepted even if the member list is stale, because only such calls can refresh the list.
        After a join or a disk loss, this node has no control state. It then accepts every node that has a certificate
        of this cluster, because it must get the state from one of them.
        """
        access = METHODS.get(method, NOT_LISTED)
        match peer.kind:
            case PeerKind.NODE:
                if peer.node_id is not None and peer.node_id in self._removed:
                    raise removed_peer_error(peer.node_id)
                known = self._members is None or peer.node_id in self._members
                allowed = known and (access.nodes or method.startswith(NODE_SERVICES))
            case PeerKind.OPERATOR:
                allowed = bool(access.roles)
                role = self.role_of(peer)
                if allowed:
                    require_may_call(role, method)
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


def _skip_freshness_check() -> None:
    """Allows everything, since nothing is served before this node has opened its metadata."""
