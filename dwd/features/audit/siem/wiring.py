"""Builds the worker that sends the audit log to the SIEM sinks."""

from __future__ import annotations

from collections.abc import Sequence

import structlog

from dwd.base.formats.audit.records import Record
from dwd.features.audit.recording.context import AuditContext
from dwd.features.audit.recording.metrics import SIEM_LAG
from dwd.features.audit.retention.wiring import retention_context
from dwd.features.audit.siem.core.sinks import Receipt, Sink
from dwd.features.audit.siem.delivery import cluster_name, deliver
from dwd.features.audit.siem.exporter import Outbox, SiemExporter
from dwd.features.audit.siem.store import SinkStore
from dwd.features.context import FeatureContext
from dwd.runtime.tasks import Tasks
from dwd.runtime.worker import Worker

_log = structlog.get_logger("dwd.siem")


async def workers(context: FeatureContext) -> tuple[Worker, ...]:
    """Builds the SIEM exporter and registers its lag gauge."""

    async def send(sink: Sink, secret: str, records: Sequence[Record]) -> Receipt:
        return await deliver(sink, secret, records, cluster_name(context.meta.view))

    store = SinkStore(context.meta, context.clock, context.keyring())
    tasks = Tasks("siem", lambda sink, error: _log.error("sending failed", sink=sink, exc_info=error))
    audit = context.get(AuditContext)
    outbox = Outbox(audit.recorder, audit.reader, retention_context(context).history, context.clock)
    exporter = SiemExporter(store, outbox, send, context.clock, await context.stack.enter_async_context(tasks))
    context.stack.callback(SIEM_LAG.watch(exporter.lags))
    return (exporter,)
