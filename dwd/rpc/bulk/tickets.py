"""Tickets: each lets the node that asked for it open one lane, once and soon.

offer      [clear u8][port u16][ticket (32)], big-endian
"""

from __future__ import annotations

import asyncio
import secrets
import struct
from collections.abc import Iterator
from contextlib import contextmanager
from enum import StrEnum

from dwd.base.errors import Busy, PermissionDenied
from dwd.base.ids import NodeId
from dwd.rpc.exchange.socket_carrier import SocketCarrier

LANES_MAX = 128
"""A process opens so many and serves so many. Each has a descriptor and about a megabyte of buffers."""
TICKET_BYTES = 32
TICKET_SECONDS = 5.0
"""How long a ticket is good."""
OFFER = struct.Struct(f">?H{TICKET_BYTES}s")


class BulkMode(StrEnum):
    TLS = "tls"
    CLEAR = "clear"
    """Checksummed but not encrypted. Both nodes must ask for it."""
    OFF = "off"


class Tickets:
    """The tickets of one listener. At most `limit` are out or in use."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._issued: dict[bytes, tuple[NodeId | None, asyncio.Future[SocketCarrier]]] = {}

    @property
    def outstanding(self) -> bool:
        """Whether any ticket is waiting to be shown."""
        return any(not shown.done() for _, shown in self._issued.values())

    @contextmanager
    def issue(self, node: NodeId | None) -> Iterator[tuple[bytes, asyncio.Future[SocketCarrier]]]:
        """Yield a ticket and the future connection that shows it. Both end with the context. Raises Busy.

        `node` is whom the connection's certificate must name, and None where connections have none.
        """
        if len(self._issued) >= self._limit:
            raise Busy("bulk.too_many_lanes", f"this node serves {self._limit} bulk lanes already")
        ticket = secrets.token_bytes(TICKET_BYTES)
        shown: asyncio.Future[SocketCarrier] = asyncio.get_running_loop().create_future()
        self._issued[ticket] = node, shown
        try:
            yield ticket, shown
        finally:
            del self._issued[ticket]
            if shown.done() and not shown.cancelled():
                shown.result().cut()

    def redeem(self, ticket: bytes, node: NodeId | None, connection: SocketCarrier) -> None:
        """Hand the connection to the call that waits for it. Raises PermissionDenied."""
        holder, shown = self._issued.get(ticket, (None, None))
        if shown is None or shown.done() or holder != node:
            raise PermissionDenied("bulk.bad_ticket", "the ticket is unknown, used, late, or of another node")
        shown.set_result(connection)
