"""The courier that brings the audit trail to the sinks, put together from the parts of a node."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

import structlog

from dwd.admin.context import AdminContext
from dwd.base.audit.records import Record
from dwd.node.essentials import Essentials
from dwd.node.metadata import Metadata
from dwd.runtime.tasks import Tasks
from dwd.siem.core.sinks import Receipt, Sink
from dwd.siem.courier import LAG, Courier
from dwd.siem.delivery import cluster_name, deliver
from dwd.siem.outbox import Outbox
from dwd.siem.store import SinkStore

_log = structlog.get_logger("dwd.siem")


@asynccontextmanager
async def siem_courier(essentials: Essentials, metadata: Metadata, context: AdminContext) -> AsyncIterator[Courier]:
    """Yields the worker. Its rounds end with the block."""

    async def send(sink: Sink, secret: str, records: Sequence[Record]) -> Receipt:
        return await deliver(sink, secret, records, cluster_name(metadata.client.view))

    store = SinkStore(metadata.client, essentials.clock, essentials.keyring)
    async with Tasks("siem", lambda sink, error: _log.error("sending failed", sink=sink, exc_info=error)) as tasks:
        outbox = Outbox(metadata.trail, metadata.trail_reader, context.custody.history, essentials.clock)
        courier = Courier(store, outbox, send, essentials.clock, tasks)
        unwatch = LAG.watch(courier.lags)
        try:
            yield courier
        finally:
            unwatch()
