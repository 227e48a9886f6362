"""Detects that this node was removed from its cluster, and keeps it from running again.

Peers reject a removed node's certificate as soon as they learn of the removal. The removal may therefore never reach
this node's own replica of the control group. So a node that has lost contact with its peers calls them, and they answer
`node.removed` if it was removed. The node then writes this file and exits:

    identity_dir/removed.json   {"format": 1, "cluster_id": ..., "node_id": ..., "unix_ms": ..., "told_by": node id}

While the file exists, the node refuses to start. Its directories are kept for inspection.

Invariant: a node considers itself removed only if told so by a node of its cluster (over mutual TLS), or by its own
copy of the control state.
"""

import json
from collections.abc import Awaitable, Callable, Mapping

from dwd.base.clock import Clock
from dwd.base.errors import DwError, PermissionDenied, SafetyRefused
from dwd.base.ids import NodeId, hex_id
from dwd.meta.core.control.queries import Topology
from dwd.net.pki.identity import Identity
from dwd.runtime.config.paths import Paths
from dwd.runtime.files import Files
from dwd.runtime.worker import UNTIL_CHANGE, Progress

FORMAT = 1
REMOVED = "node.removed"
SILENCE_SECONDS = 3.0
"""How long a node goes without contact to any peer before it asks whether it was removed."""
ASK_SECONDS = 2.0
ASKED_MAX = 3
"""The number of peers asked per round. The next round asks the following ones."""


class RemovalWorker:
    """The worker that detects removal. `ask` makes any cheap call to a peer, and `on_removed` stops this node."""

    name = "node.removal"
    idle_seconds = 2.0
    quiet_seconds = UNTIL_CHANGE

    def __init__(
        self,
        *,
        node: NodeId,
        topology: Callable[[], Topology | None],
        addresses: Callable[[], Mapping[NodeId, str]],
        last_contact: Callable[[NodeId], float],
        ask: Callable[[NodeId], Awaitable[object]],
        on_removed: Callable[[NodeId], Awaitable[None]],
    ) -> None:
        self._node = node
        self._topology = topology
        self._addresses = addresses
        self._last_contact = last_contact
        self._ask = ask
        self._on_removed = on_removed
        self._next = 0

    async def work(self) -> Progress:
        """Checks the local state for this node's removal. When no peer has been in contact, also asks the peers."""
        topology = self._topology()
        if topology is not None and any(row.node == self._node for row in topology.removed):
            await self._on_removed(self._node)
            return Progress.IDLE
        others = sorted(node for node in self._addresses() if node != self._node)
        if not others or min(self._last_contact(node) for node in others) <= SILENCE_SECONDS:
            return Progress.IDLE
        for _ in range(min(ASKED_MAX, len(others))):
            self._next = (self._next + 1) % len(others)
            node = others[self._next]
            try:
                await self._ask(node)
            except PermissionDenied as refusal:
                if refusal.code == REMOVED:
                    await self._on_removed(node)
                    return Progress.IDLE
            except DwError:
                continue
        return Progress.IDLE


def removed_peer_error(node: NodeId) -> PermissionDenied:
    """Builds the error that a removed node receives for every call."""
    return PermissionDenied(
        REMOVED,
        f"node {hex_id(node)} was removed from the cluster",
        hint="run `dwd join` to add the machine as a new node",
    )


def record_removal(files: Files, paths: Paths, identity: Identity, told_by: NodeId, clock: Clock) -> SafetyRefused:
    """Durably records that this node was removed, and returns the error to exit with."""
    content = {
        "format": FORMAT,
        "cluster_id": identity.cluster_id,
        "node_id": hex_id(identity.node_id),
        "unix_ms": clock.unix_ms(),
        "told_by": hex_id(told_by),
    }
    files.write_durably(paths.removal_marker, json.dumps(content).encode() + b"\n")
    return removed_self_error(identity.node_id, paths)


def require_not_removed(files: Files, paths: Paths, identity: Identity) -> None:
    """Raises SafetyRefused if this node was removed. Ignores a malformed record, or one of another identity."""
    if not files.exists(paths.removal_marker):
        return
    try:
        record = json.loads(files.read(paths.removal_marker))
        is_own = (record["cluster_id"], record["node_id"]) == (identity.cluster_id, hex_id(identity.node_id))
    except ValueError, KeyError, TypeError:
        return
    if is_own:
        raise removed_self_error(identity.node_id, paths)


def removed_self_error(node: NodeId, paths: Paths) -> SafetyRefused:
    return SafetyRefused(
        REMOVED,
        f"this node ({hex_id(node)}) was removed from its cluster and can no longer connect to it",
        hint=(
            "if `dwctl cluster verify` finds unreadable blocks, keep its device directories and add them to a node. "
            f"To add the machine as a new node, empty {paths.data}, {paths.identity} and its device directories, "
            "then run `dwd join` with a new token"
        ),
    )
