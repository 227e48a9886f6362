"""The ClusterSettings service on nodes with real metadata. Nodes call each other's servicers directly."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from dwd.api.admin.rpc.cluster_settings.servicer import ClusterSettingsServicer
from dwd.base.errors import Unavailable
from dwd.base.ids import CONTROL_GROUP, DeviceId, NodeId
from dwd.blocks.placement.topology import DeviceHealth, DeviceView
from dwd.meta.core.control.commands import AddDevice, CreateBucket
from dwd.meta.core.control.rows import Role
from dwd.meta.core.versions import NEWEST
from dwd.net.pki.peers import Peer, PeerKind
from dwd.net.rpc.guard import bind_caller
from dwd.node.blocks.healing import watch_repair_pace
from dwd.pb.admin.v1 import settings_pb2 as pb
from tests.support.fakes.memory_blocks import MemoryTopology, NodeTopology
from tests.support.fakes.meta_nodes import CLOCK, Node, running, soon
from tests.support.fakes.waiting import PATIENCE_SECONDS


def operator(name: str) -> Peer:
    return Peer(kind=PeerKind.OPERATOR, name=name, node_id=None, expires_unix_ms=0)


@dataclass
class Desk:
    """`contexts` are by node; one that is taken out cannot be reached. Only n1 and n2 have a device."""

    contexts: dict[int, Any]

    @property
    def context(self) -> Any:
        return self.contexts[1]

    @property
    def service(self) -> Any:
        return ClusterSettingsServicer(self.context)

    async def send(self, request: pb.SettingsChangeRequest, by: str = "ann") -> pb.SettingsChange:
        with bind_caller(operator(by)):
            done: pb.SettingsChange = await self.service.ChangeSettings(request, None)
        return done

    async def set(self, name: str, value: str | None, *, by: str = "ann", **scope: str) -> pb.SettingsChange:
        return await self.send(wishing(name, value, **scope), by)

    async def roll_back(self, to: int | None = None, name: str = "") -> pb.SettingsChange:
        return await self.send(pb.SettingsChangeRequest(rollback=pb.SettingsRollback(to=to, name=name)))

    async def get(self, name: str, **scope: str) -> tuple[str, str]:
        found = await self.service.ListClusterSettings(pb.ListClusterSettingsRequest(name=name, **scope), None)
        return found.settings[0].value, found.settings[0].source

    async def explain(self, name: str, **scope: str) -> pb.SettingExplanation:
        found: pb.SettingExplanation = await self.service.ExplainSetting(
            pb.ExplainSettingRequest(name=name, **scope), None
        )
        return found

    async def history(self, name: str = "") -> list[tuple[int, str, str, str, str]]:
        found = await self.service.ListSettingVersions(pb.ListSettingVersionsRequest(name=name), None)
        return [(v.version, v.by, one.name, one.before, one.after) for v in found.versions for one in v.changes]

    async def add_bucket(self, name: str, profile: str = "auto") -> None:
        await self.context.meta.control(CreateBucket(name=name, owner="u", profile=profile), deadline=soon())

    def channel_to(self, node: NodeId) -> Any:
        async def tell(request: pb.SettingsInUseRequest, **_options: object) -> pb.SettingsInUse:
            return await ClusterSettingsServicer(self.contexts[node]).TellSettingsInUse(request, None)  # type: ignore[arg-type]

        if node not in self.contexts:
            raise Unavailable("test.down", "the node is down")
        return SimpleNamespace(unary_unary=lambda *_names, **_options: tell)


def wishing(name: str, value: str | None, **scope: str) -> pb.SettingsChangeRequest:
    return pb.SettingsChangeRequest(wishes=[pb.SettingWish(name=name, value=value, **scope)])


def moves(change: pb.SettingsChange) -> list[tuple[str, str, str, str]]:
    return [(one.name, one.before, one.after, one.after_source) for one in change.effects]


@asynccontextmanager
async def opened(root: Path, count: int = 1, *, version: int = NEWEST) -> AsyncIterator[Desk]:
    """Profiles are judged on a layout of nine nodes. Every operator but otto is an admin."""
    layout = MemoryTopology()
    for number in range(1, 10):
        layout.views[DeviceId(number)] = DeviceView(
            device=DeviceId(number), node=NodeId(number), zone="", rack="", weight=1, health=DeviceHealth.UP
        )
    layout.relayout()
    async with running(root, count) as nodes:
        desk, meta = Desk({}), nodes[NodeId(1)].client
        desk.contexts = {number: _context(desk, node, layout) for number, node in nodes.items()}
        for step in range(2, version + 1):
            await meta.set_version(CONTROL_GROUP, step, deadline=soon())
        for number in range(1, min(count, 2) + 1):
            device = AddDevice(device=DeviceId(number), node=NodeId(number), weight=1, capacity_bytes=1)
            await meta.control(device, deadline=soon())
        yield desk


def _context(desk: Desk, node: Node, layout: MemoryTopology) -> Any:
    healing = SimpleNamespace(pacing=SimpleNamespace(fixed=None))
    watch_repair_pace(node.client.view, SimpleNamespace(fragments=healing), node.id)  # type: ignore[arg-type]
    return SimpleNamespace(
        node=node.id,
        clock=CLOCK,
        role_of=lambda peer: Role.OPERATOR if peer.name == "otto" else Role.ADMIN,
        meta=node.client,
        topology=NodeTopology(layout, node.id),
        healing=healing,
        scrub=SimpleNamespace(period_days=7.0),
        channels=SimpleNamespace(to=desk.channel_to),
        settings=lambda: [SimpleNamespace(name="listen.s3")],
        deadline=lambda seconds=PATIENCE_SECONDS: CLOCK.monotonic() + PATIENCE_SECONDS,
    )
