"""Makes one attempt to give a sink some records."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from ipaddress import ip_network
from urllib.parse import urlsplit

from dwd.base.errors import DwError, PermissionDenied
from dwd.base.formats.audit.records import Record
from dwd.base.units import KIB
from dwd.base.version import VERSION
from dwd.features.audit.siem.core import elastic, splunk, syslog
from dwd.features.audit.siem.core.sinks import OVER_SYSLOG, Receipt, Sink, SinkKind
from dwd.features.audit.siem.tls_stream import client_context, send_all
from dwd.meta.view import ControlView
from dwd.net.http.egress import EgressPolicy, connected, failure_of, posted

SEND_SECONDS = 15.0
ANSWER_BYTES_MAX = 256 * KIB


def cluster_name(view: ControlView) -> str:
    cluster = view.topology().cluster
    return cluster.name if cluster else ""


def reach_of(sink: Sink) -> EgressPolicy:
    return EgressPolicy(networks=tuple(map(ip_network, sink.networks)), public=not sink.endpoint.startswith("http://"))


async def deliver(
    sink: Sink, secret: str, records: Sequence[Record], cluster: str, *, seconds: float = SEND_SECONDS
) -> Receipt:
    """Raises nothing for what a sink does. `cluster` is the name by which the events go."""
    reach = reach_of(sink)
    try:
        if sink.kind not in OVER_SYSLOG:
            return await _post(sink, secret, records, cluster, reach, seconds)
        async with asyncio.timeout(seconds):
            place = urlsplit(sink.endpoint)
            context = await asyncio.to_thread(client_context, sink.authority, secret)
            with await connected(place.hostname or "", place.port or 0, reach) as connection:
                await send_all(connection, context, place.hostname or "", syslog.frames(sink, records, cluster))
    except PermissionDenied as error:
        return Receipt(taken=0, failure=f"{error.message}; --allow-network allows it")
    except DwError as error:
        return Receipt(taken=0, failure=error.message)
    except (OSError, ValueError) as error:
        return Receipt(taken=0, failure=failure_of(error, seconds))
    return Receipt(taken=len(records))


async def _post(
    sink: Sink, secret: str, records: Sequence[Record], cluster: str, reach: EgressPolicy, seconds: float
) -> Receipt:
    vendor = splunk if sink.kind is SinkKind.SPLUNK else elastic
    answer = bytearray()
    async with posted(
        sink.endpoint + vendor.path(sink),
        vendor.body(sink, records, cluster),
        headers={"User-Agent": f"dwd/{VERSION}", **vendor.headers(sink, secret)},
        reach=reach,
        authority=sink.authority,
        seconds=seconds,
    ) as reply:
        while (room := ANSWER_BYTES_MAX - len(answer)) and (piece := await reply.content.read(room)):
            answer += piece
    receipt: Receipt = vendor.receipt(reply.status, bytes(answer), len(records))
    return receipt
