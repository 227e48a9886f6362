"""The courier that brings the audit trail to the sinks, put together from the parts of a node."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

import structlog

from dwd.api.admin.context import AdminContext
from dwd.base.formats.audit.records import Record
from dwd.features.audit.siem.core.sinks import Receipt, Sink
from dwd.features.audit.siem.delivery import cluster_name, deliver
from dwd.features.audit.siem.exporter import LAG, SiemExporter
from dwd.features.audit.siem.outbox import Outbox
from dwd.features.audit.siem.store import SinkStore
from dwd.node.context import NodeContext
from dwd.node.metadata import Metadata
from dwd.runtime.tasks import Tasks

_log = structlog.get_logger("dwd.siem")


@asynccontextmanager
async def exporter_of(
    node_context: NodeContext, metadata: Metadata, context: AdminContext
) -> AsyncIterator[SiemExporter]:
    """Yields the worker. Its rounds end with the block."""

    async def send(sink: Sink, secret: str, records: Sequence[Record]) -> Receipt:
        return await deliver(sink, secret, records, cluster_name(metadata.client.view))

    store = SinkStore(metadata.client, node_context.clock, node_context.keyring)
    async with Tasks("siem", lambda sink, error: _log.error("sending failed", sink=sink, exc_info=error)) as tasks:
        outbox = Outbox(metadata.trail, metadata.trail_reader, context.custody.history, node_context.clock)
        exporter = SiemExporter(store, outbox, send, node_context.clock, tasks)
        unwatch = LAG.watch(exporter.lags)
        try:
            yield exporter
        finally:
            unwatch()
