"""Decides whether this node has started, and whether it is ready to be sent requests.

A restarted node is ready only once its Raft replicas have caught up. A rolling restart would otherwise stop the next
node before this one can take part in a quorum.

Invariant: a node counts as started even if it is draining or its devices have failed. It must keep running until its
replicas and data have been moved elsewhere, and a supervisor would kill it if it did not report having started.
"""

import asyncio
from collections.abc import Callable, Iterable
from contextlib import suppress

from dwd.base.clock import Clock
from dwd.base.errors import DwError, NotFound
from dwd.base.ids import GroupId, NodeId
from dwd.blocks.placement.core.layout import Layout
from dwd.blocks.placement.settings import AUTOMATIC_LAYOUT
from dwd.blocks.placement.topology import DeviceView
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import DeviceState, NodeStanding
from dwd.meta.disk.shortages import DiskShortages
from dwd.node.background import Background
from dwd.node.metadata import Metadata
from dwd.node.network import Network
from dwd.raft.host.host import Host
from dwd.runtime.concurrency import for_each_concurrent
from dwd.runtime.observability.health import Health

AT_ONCE = 32
ANSWER_SECONDS = 2.0
AGAIN_SECONDS = 0.05
LEADERLESS_SECONDS = 5.0
"""How long readiness waits for a Raft group that has no leader. The node then serves its other groups anyway."""
OUT_OF_SPACE_SECONDS = 5.0
"""How long the metadata disk must be full before the node reports that it is not ready.

The delay gives the node time to free space by releasing its ballast file, which exists only to reserve space.
"""
NAMED_MAX = 5
_WORKING = frozenset({DeviceState.ACTIVE, DeviceState.DRAINING, DeviceState.READ_ONLY})


class CatchUpCheck:
    """Checks that this node's replicas have caught up after startup.

    The check is not repeated, so a node that later lags under load stays in its load balancer.
    """

    def __init__(self, host: Host, clock: Clock) -> None:
        self._host, self._clock = host, clock
        self._behind = set(host.groups())

    def why_not_ready(self) -> str:
        """Returns why the node is not ready, or an empty string."""
        if not self._behind:
            return ""
        named = ", ".join(map(str, sorted(self._behind)[:NAMED_MAX]))
        return f"this node is catching up in {len(self._behind)} of its groups, including {named}"

    async def run(self, is_connected: Callable[[], bool]) -> None:
        """Waits until no local replica is behind.

        First waits for `is_connected`, because a disconnected node cannot tell which groups have a leader.
        """
        while not is_connected():  # noqa: ASYNC110 - it also changes with time, and no event signals that
            await asyncio.sleep(AGAIN_SECONDS)
        leader_deadline = self._clock.monotonic() + LEADERLESS_SECONDS

        async def check_group(group: GroupId) -> None:
            with suppress(DwError):
                if self._can_catch_up(group, patient=self._clock.monotonic() < leader_deadline):
                    _ = await self._host.read_index(group, deadline=self._clock.monotonic() + ANSWER_SECONDS)
                self._behind.discard(group)

        while self._behind:
            await for_each_concurrent(sorted(self._behind), check_group, at_once=AT_ONCE)
            await asyncio.sleep(AGAIN_SECONDS)

    def _can_catch_up(self, group: GroupId, *, patient: bool) -> bool:
        """Returns whether the replica is worth waiting for. If not, requests for its group go to other nodes."""
        try:
            status = self._host.status(group)
        except NotFound:
            return False
        return self._host.serves(group) and not status.hindered and (patient or bool(status.leader_node))


def build_health_checks(node: NodeId, network: Network, metadata: Metadata, background: Background) -> Health:
    """Returns the checks behind /health/started and /health/ready."""
    health = Health()

    def check_control() -> str:
        try:
            metadata.client.freshness.require()
            if metadata.client.view.topology().cluster is None:
                return "this node has not loaded the cluster state yet"
        except DwError as error:
            return error.message
        return ""

    def check_layout() -> str:
        try:
            background.topology.layout()
        except DwError as error:
            return error.message
        return ""

    def check_placement() -> str:
        if check_layout() or not AUTOMATIC_LAYOUT.effective_value(metadata.client.view.topology()):
            return ""
        return why_not_in_layout(background.topology.layout(), background.topology.devices().values(), node)

    health.add_startup_check("certificate", network.certificate.check)
    health.add_startup_check("control", check_control)
    health.add_startup_check("version", background.barrier.explain)
    health.add_startup_check("layout", lambda: check_layout() or background.disks.explain_not_ready())
    if background.node_context.settings.devices:
        health.add_readiness_check("devices", lambda: why_no_devices(metadata.client.view.topology_or_none(), node))
    health.add_readiness_check("draining", lambda: why_draining(metadata.client.view.topology_or_none(), node))
    health.add_readiness_check("space", lambda: why_no_space(metadata.host, metadata.client.disk_shortages, node))
    health.add_readiness_check("failover", background.survival.door.why_not_ready)
    health.add_readiness_check("disks", background.regions.why_not_ready)
    if background.node_context.settings.kubernetes.stateful_set:
        # `helm --wait` and `kubectl rollout status` go by readiness, and whatever follows them writes at once.
        health.add_readiness_check("placed", check_placement)
    catching_up = CatchUpCheck(metadata.host, background.node_context.clock)
    _ = background.tasks.spawn(catching_up.run(metadata.client.freshness.is_fresh), name="catching up")
    health.add_readiness_check("replicas", catching_up.why_not_ready)
    return health


def why_no_devices(topology: Topology | None, node: NodeId) -> str:
    """Returns a not-ready reason if the node has no readable device, and otherwise an empty string."""
    if topology is not None and any(row.node == node and row.state in _WORKING for row in topology.devices):
        return ""
    return "this node has no device that is known to work; see `dwctl device list`"


def why_no_space(host: Host, shortages: DiskShortages, node: NodeId) -> str:
    """Returns a not-ready reason once the metadata disk's reserve is used up, and otherwise an empty string.

    The node stays ready if no other node has space either.
    """
    reason, seconds = host.get_space_blockage() or ("", 0.0)
    if seconds < OUT_OF_SPACE_SECONDS or not shortages.find_nodes_with_space() - {node}:
        return ""
    return f"the metadata disk is full ({reason}); free space on the file system of data_dir"


def why_not_in_layout(layout: Layout, devices: Iterable[DeviceView], node: NodeId) -> str:
    """Returns a not-ready reason while a new node is missing from the layout, and otherwise an empty string.

    The layout is the table that maps blocks to devices. The `auto` erasure-coding profile adapts to the cluster's size,
    but ignores a node until the layout includes it.
    """
    if any(device.node == node for device in layout.devices) or not any(
        device.node == node and device.is_placeable for device in devices
    ):
        return ""
    return "the layout does not include this node yet; see `dwctl layout show`"


def why_draining(topology: Topology | None, node: NodeId) -> str:
    """Returns a reason if the node is draining or drained."""
    row = None if topology is None else topology.node(node)
    if row is None or row.standing is NodeStanding.ACTIVE:
        return ""
    return f"this node is {row.standing.name.lower()}; to undo, run `dwctl node undrain {row.name}`"
