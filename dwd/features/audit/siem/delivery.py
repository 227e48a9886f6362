"""Makes one attempt to send audit records to a SIEM sink. Also chooses a sink's default port and message size.

Each batch of syslog messages uses a new TLS connection. Syslog has no acknowledgement, so delivery is inferred from
TCP. The messages count as read if both of these conditions hold:
* TCP has acknowledged every byte. A receiver that closed before the bytes arrived does not acknowledge them.
* The receiver closed the connection normally. A receiver that closes with unread bytes resets the connection instead.

The transports of asyncio expose neither fact, so this module runs TLS directly on a socket.

Source: RFC 5425, section 4.4; RFC 2525, section 2.17.
"""

import asyncio
import socket
import ssl
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from ipaddress import ip_network
from urllib.parse import urlsplit

from dwd.base.errors import DwError, PermissionDenied
from dwd.base.formats.audit.records import Record
from dwd.base.units import KIB
from dwd.base.version import VERSION
from dwd.features.audit.siem.core import elastic, splunk, syslog
from dwd.features.audit.siem.core.sinks import OVER_SYSLOG, Receipt, Sink, SinkKind
from dwd.features.audit.siem.core.syslog import MESSAGE_BYTES_DEFAULT
from dwd.meta.view import ControlView
from dwd.net.http.egress import (
    DIAL_SECONDS,
    LOOKUP_SECONDS,
    EgressPolicy,
    connect_permitted,
    describe_http_failure,
    posted,
    send_guarded_request,
)
from dwd.net.http.egress_config import get_egress_config
from dwd.net.http.http import acknowledged_bytes
from dwd.net.http.tls import load_chain_and_key, new_client_context

SEND_SECONDS = 15.0
ACK_PAUSES_SECONDS = (0.1, 0.2, 0.4, 0.8, 1.5, *[3.0] * 19)
"""The pauses before each question whether Splunk has indexed a batch. After this minute, the batch is sent again."""
ANSWER_BYTES_MAX = 256 * KIB
READ_BYTES = 16_384
PROBE_SECONDS = DIAL_SECONDS + 1
"""The timeout for testing whether a sink's port is open. It is long enough to try a second address of the host."""


def cluster_name(view: ControlView) -> str:
    cluster = view.topology().cluster
    return cluster.name if cluster else ""


def egress_policy_of(sink: Sink) -> EgressPolicy:
    return EgressPolicy(networks=tuple(map(ip_network, sink.networks)), public=not sink.endpoint.startswith("http://"))


async def deliver(
    sink: Sink, secret: str, records: Sequence[Record], cluster: str, *, seconds: float = SEND_SECONDS
) -> Receipt:
    """Sends the records, labeled with the cluster's name. Failures are returned in the receipt, not raised."""
    reach, is_volatile = egress_policy_of(sink), sink.kind is not SinkKind.ELASTIC
    try:
        if sink.kind not in OVER_SYSLOG:
            return await _post(sink, secret, records, cluster, reach, seconds)
        async with asyncio.timeout(seconds):
            url = urlsplit(sink.endpoint)
            context = await asyncio.to_thread(client_context, sink.authority, secret)
            with await connect_permitted(url.hostname or "", url.port or 0, reach) as connection:
                await send_all(connection, context, url.hostname or "", syslog.encode_frames(sink, records, cluster))
    except PermissionDenied as error:
        return Receipt(taken=0, failure=f"{error.message}; pass --allow-network to allow it")
    except DwError as error:
        return Receipt(taken=0, failure=error.message, may_have_crashed=is_volatile)
    except (OSError, ValueError) as error:
        return Receipt(taken=0, failure=describe_http_failure(error, seconds), may_have_crashed=is_volatile)
    return Receipt(taken=len(records))


async def _post(
    sink: Sink, secret: str, records: Sequence[Record], cluster: str, reach: EgressPolicy, seconds: float
) -> Receipt:
    vendor = splunk if sink.kind is SinkKind.SPLUNK else elastic
    headers = {"User-Agent": f"dwd/{VERSION}", **vendor.headers(sink, secret)}

    async def exchange(path: str, body: bytes) -> tuple[int, bytes]:
        url, answer = sink.endpoint + path, bytearray()
        async with posted(url, body, headers=headers, reach=reach, authority=sink.authority, seconds=seconds) as reply:
            while (room := ANSWER_BYTES_MAX - len(answer)) and (piece := await reply.content.read(room)):
                answer += piece
        return reply.status, bytes(answer)

    status, answer = await exchange(vendor.path(sink), vendor.body(sink, records, cluster))
    receipt: Receipt = vendor.receipt(status, answer, len(records))
    if receipt.failure or sink.kind is not SinkKind.SPLUNK or (ack_id := splunk.find_ack_id(answer)) is None:
        return receipt
    for pause_seconds in ACK_PAUSES_SECONDS:
        await asyncio.sleep(pause_seconds)
        if splunk.is_indexed((await exchange(splunk.ACK_PATH, splunk.encode_ack_query(ack_id)))[1], ack_id):
            return receipt
    return Receipt(taken=0, failure="the collector did not confirm that it has indexed the events")


def client_context(authority: bytes, identity: str) -> ssl.SSLContext:
    """Builds a TLS client context, in a blocking call. Raises ssl.SSLError.

    `identity` is empty, or a certificate and its key in PEM.
    """
    context = new_client_context(authority)
    if identity:
        load_chain_and_key(context, identity.encode(), identity.encode())
    return context


async def send_all(connection: socket.socket, context: ssl.SSLContext, host: str, data: bytes) -> None:
    """Sends the data over TLS and checks that the receiver read it. Raises OSError.

    The caller sets the deadline and closes the socket.
    """
    loop, incoming, outgoing = asyncio.get_running_loop(), ssl.MemoryBIO(), ssl.MemoryBIO()
    tls, sent = context.wrap_bio(incoming, outgoing, server_hostname=host), 0

    async def flush() -> None:
        nonlocal sent
        sent += outgoing.pending
        await loop.sock_sendall(connection, outgoing.read())

    while not _try_handshake(tls):
        await flush()
        if not (piece := await loop.sock_recv(connection, READ_BYTES)):
            raise ConnectionResetError
        incoming.write(piece)
    tls.write(data)
    with suppress(ssl.SSLWantReadError):
        tls.unwrap()
    await flush()
    connection.shutdown(socket.SHUT_WR)
    while piece := await loop.sock_recv(connection, READ_BYTES):
        incoming.write(piece)
        with suppress(ssl.SSLWantReadError, ssl.SSLZeroReturnError):
            if tls.read(READ_BYTES):  # an alert, such as the refusal of a certificate, raises here
                raise ConnectionAbortedError  # receivers of syslog say nothing, so this is something else
    if acknowledged_bytes(connection) < sent:
        raise ConnectionResetError


def _try_handshake(tls: ssl.SSLObject) -> bool:
    try:
        tls.do_handshake()
    except ssl.SSLWantReadError:
        return False
    return True


async def choose_port(sink: Sink, vendor_port: int, old: Sink | None) -> Sink:
    """Returns the sink with the port to use, for an HTTPS endpoint that was given without a port.

    The choice is between 443, which `sink` has, and `vendor_port`, the default port of the SIEM product. `old` is the
    sink being replaced. If it used either port on the same host, that port is kept. Otherwise `vendor_port` is chosen,
    unless it is closed and port 443 is open.
    """
    moved = replace(sink, endpoint=f"{sink.endpoint.rpartition(':')[0]}:{vendor_port}")
    if old and old.endpoint in {sink.endpoint, moved.endpoint}:
        return replace(sink, endpoint=old.endpoint)
    is_open, is_vendor_open = await asyncio.gather(_is_port_open(sink), _is_port_open(moved))
    return sink if is_open and not is_vendor_open else moved


def with_message_size(sink: Sink, old: Sink | None, *, is_given: bool) -> Sink:
    """Returns the sink with its message size limit set.

    If no size is given, a syslog sink inherits the size of `old`, the sink being replaced, or gets the default.
    """
    if is_given or sink.kind not in OVER_SYSLOG:
        return sink
    size = old.message_bytes_max if old and old.kind in OVER_SYSLOG else MESSAGE_BYTES_DEFAULT
    return replace(sink, message_bytes_max=size)


async def _is_port_open(sink: Sink) -> bool:
    url, config = urlsplit(sink.endpoint), get_egress_config()
    may_use_proxy = url.scheme in config.proxies
    if may_use_proxy and not config.is_automatic:
        return await _answers_http(sink)
    try:
        async with asyncio.timeout(PROBE_SECONDS):
            (await connect_permitted(url.hostname or "", url.port or 0, egress_policy_of(sink))).close()
    except DwError:
        return may_use_proxy and await _answers_http(sink)
    except OSError:
        return False
    return True


async def _answers_http(sink: Sink) -> bool:
    reach, seconds = egress_policy_of(sink), LOOKUP_SECONDS + PROBE_SECONDS
    try:
        async with send_guarded_request("HEAD", sink.endpoint, reach=reach, authority=sink.authority, seconds=seconds):
            return True
    except DwError:
        return False
