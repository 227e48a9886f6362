"""The Siem service, which adds, lists, removes and tests sinks.

A sink is an external system, such as a SIEM or a syslog server, to which audit records are forwarded.
"""

import asyncio
import ssl
from contextlib import suppress
from functools import cached_property
from typing import Any

import grpc

from dwd.api.admin.remotes import check_authority
from dwd.base.errors import Unavailable
from dwd.base.formats.audit.events import AuditEvent, Kind, Outcome, encode_event
from dwd.base.formats.audit.records import GENESIS, build_chained_record
from dwd.base.ids import stamp_from_unix_ms
from dwd.features.audit.retention.wiring import retention_context
from dwd.features.audit.siem.core.sinks import (
    OVER_SYSLOG,
    Cursor,
    Sink,
    make_sink_error,
    parse_kind,
    validate_sink,
    vendor_port,
)
from dwd.features.audit.siem.delivery import choose_port, client_context, cluster_name, deliver, with_message_size
from dwd.features.audit.siem.store import SinkStore
from dwd.features.context import FeatureContext
from dwd.net.rpc.guard import peer_of
from dwd.pb.admin.v1 import siem_pb2 as pb
from dwd.pb.admin.v1 import siem_pb2_grpc

Context = grpc.aio.ServicerContext[Any, Any]


class SiemServicer(siem_pb2_grpc.SiemServicer):
    def __init__(self, context: FeatureContext) -> None:
        self._context = context

    async def AddSink(self, request: pb.AddSinkRequest, context: Context) -> pb.Sink:
        head = await retention_context(self._context).history.reader.head(fresh=True)
        at_end = Cursor(next=head.last + 1, previous=head.hash, taken_ms=self._context.clock.unix_ms())
        requested = Sink(
            name=request.name,
            kind=parse_kind(request.kind),
            endpoint=request.endpoint,
            user=request.user,
            index=request.index,
            security_only=request.security_only,
            message_bytes_max=request.message_bytes_max,
            networks=tuple(request.networks),
            authority=request.authority,
            changed_unix_ms=self._context.clock.unix_ms(),
            changed_by=str(peer_of(context)),
            cursor=Cursor(next=head.first) if request.from_start else at_end,
        )
        sink = validate_sink(requested, request.secret)
        check_authority(sink.authority)
        if sink.kind in OVER_SYSLOG and request.secret:
            await check_client_certificate(request.secret)
        old = next((existing for existing in await self._store.all() if existing.name == sink.name), None)
        sink = with_message_size(sink, old, is_given=request.HasField("message_bytes_max"))
        if port := vendor_port(requested):
            sink = await choose_port(sink, port, old)
        keeps_cursor = not request.from_start
        stored = await self._store.add(sink, request.secret, replacing=request.replace, keeps_cursor=keeps_cursor)
        return _to_message(stored, head.last)

    async def ListSinks(self, request: pb.ListSinksRequest, context: Context) -> pb.ListSinksReply:
        sinks, last = await self._store.all(), None
        with suppress(Unavailable):
            last = (await retention_context(self._context).history.reader.head()).last if sinks else 0
        return pb.ListSinksReply(sinks=[_to_message(sink, last) for sink in sinks])

    async def RemoveSink(self, request: pb.RemoveSinkRequest, context: Context) -> pb.RemoveSinkReply:
        await self._store.remove(request.name)
        return pb.RemoveSinkReply()

    async def TestSink(self, request: pb.TestSinkRequest, context: Context) -> pb.TestSinkReply:
        stored, now_ms = await self._store.find(request.name), self._context.clock.unix_ms()
        event = AuditEvent(
            at_ms=now_ms, kind=Kind.SYSTEM, outcome=Outcome.OK, action="siem:Test", user=str(peer_of(context))
        )
        record = build_chained_record(0, stamp_from_unix_ms(now_ms), self._context.node, GENESIS, encode_event(event))
        receipt = await deliver(
            stored.value, self._store.secret(stored), [record], cluster_name(self._context.meta.view)
        )
        return pb.TestSinkReply(failure=receipt.failure)

    @cached_property
    def _store(self) -> SinkStore:
        return SinkStore(self._context.meta, self._context.clock, self._context.keyring())


async def check_client_certificate(identity: str) -> None:
    try:
        await asyncio.to_thread(client_context, b"", identity)
    except ssl.SSLError:
        raise make_sink_error(
            "the secret is not a certificate with its private key", "put both in one unencrypted PEM file"
        ) from None


def _to_message(sink: Sink, last: int | None) -> pb.Sink:
    return pb.Sink(
        name=sink.name,
        kind=sink.kind,
        endpoint=sink.endpoint,
        index=sink.index,
        security_only=sink.security_only,
        message_bytes_max=sink.message_bytes_max,
        networks=sink.networks,
        next_sequence=sink.cursor.next,
        behind=None if last is None else max(0, last + 1 - sink.cursor.next),
        failure=sink.cursor.failure,
        failing_since_unix_ms=sink.cursor.failing_since_ms,
        changed_unix_ms=sink.changed_unix_ms,
        changed_by=sink.changed_by,
    )
