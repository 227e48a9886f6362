"""The keeping of the trail on one node: real objects and metadata, a trail in memory, and a clock that can leap."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from dwd.base.formats.audit.events import AuditEvent, Kind, Outcome
from dwd.base.settings.declaration import AnySetting
from dwd.features.audit.recording.core.queries import Query
from dwd.features.audit.retention.anchors.wiring import anchors_of
from dwd.features.audit.retention.exports import Form, export
from dwd.features.audit.retention.full_log import FullLog
from dwd.features.audit.retention.wiring import RetentionContext, retention_context
from dwd.meta.core.control.commands import SetSetting
from dwd.objects.transfer.remotes import Remotes
from dwd.runtime.worker import Progress
from tests.support.fakes.features import FakeContext
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.memory_audit_log import CLUSTER, MemoryAuditLog
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.object_node import ObjectNode, object_node

UNUSED: Any = None


class Calendar(ManualClock):
    """Deadlines run in real time, and the date stands still until a test moves it."""

    def __init__(self) -> None:
        super().__init__()
        self.set_unix_ms(CLOCK.unix_ms())

    def monotonic(self) -> float:
        return CLOCK.monotonic()


def act(at_ms: int = 1, **fields: Any) -> AuditEvent:
    return AuditEvent(**{"at_ms": at_ms, "kind": Kind.READ, "outcome": Outcome.OK, "action": "s3:GetObject", **fields})


def hot_history(trail: MemoryAuditLog) -> FullLog:
    """Returns the history of a trail that was never trimmed, which needs no node."""
    return FullLog(cluster=CLUSTER, reader=trail, archive=UNUSED, clock=ManualClock())


async def exported(history: FullLog, form: Form = Form.JSONL, **query: Any) -> bytes:
    return b"".join([piece.data async for piece in export(history, Query(**query), form)])


class Kept:
    """`recoveries` is how many control has on record."""

    def __init__(self, node: ObjectNode, *, remotes: Any = None, links: Any = None) -> None:
        self.node, self.clock = node, Calendar()
        self.trail = MemoryAuditLog(self.clock)
        self.recoveries = 0
        self.retention = RetentionContext(
            cluster=CLUSTER,
            audit=self.trail,
            reader=self.trail,
            meta=node.meta,
            objects=node.service,
            clock=self.clock,
            recoveries=lambda: self.recoveries,
        )
        self.history, self.archive = self.retention.history, self.retention.archive
        self.context = FakeContext(
            cluster=CLUSTER,
            meta=node.meta,
            clock=self.clock,
            regions=SimpleNamespace(links=links),
            components={retention_context: self.retention, Remotes: remotes},
        )
        self.anchors = anchors_of(self.context)

    async def write(self, *users: str) -> None:
        """Records an act of each user, a second apart, and signs a root."""
        for user in users:
            self.clock.advance(1)
            self.trail.note(act(self.clock.unix_ms(), user=user))
        await self.trail.root_now()

    async def settle(self, days: float = 0) -> None:
        """Lets days pass, and the sealer do all that it has to."""
        self.clock.advance(days * 86_400)
        while await self.retention.archiver.work() is Progress.BUSY:
            continue

    async def set(self, setting: AnySetting, text: str) -> None:
        await self.node.meta.control(SetSetting(name=setting.name, value=text), deadline=soon())


@asynccontextmanager
async def retention_node(root: Path) -> AsyncIterator[Kept]:
    async with object_node(root) as node:
        yield Kept(node)
