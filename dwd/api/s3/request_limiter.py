"""Limits a listener's concurrent requests, to bound their work and memory.

Each active request holds a concurrency slot. Copies, and uploads over SMALL_BYTES, use a separate pool of slots, so
small requests never queue behind them. A request gives up its slot early if its client proves slow, or when a large
download starts. The request then continues, limited only by the object store's memory budgets.

A large upload or download also counts as a *transfer* until it ends. When the limit on transfers or connections is
reached, the slowest client below the minimum transfer rate is disconnected to make room. If there is no such client,
the new request is refused.

Invariant: an admitted request never waits for a slot again. It is never disconnected to make room while its client
maintains the minimum rate.
"""

import asyncio
from collections.abc import Mapping

from aiohttp import web

from dwd.api.s3.exchange import Reply
from dwd.api.s3.telemetry import AccessRecord
from dwd.base.clock import Clock
from dwd.base.errors import Busy
from dwd.base.numbers import parse_number
from dwd.base.units import KIB
from dwd.net.http.http import acknowledged_bytes
from dwd.net.http.limiter import ConnectionLimiter
from dwd.net.http.protocol import GuardedProtocol, get_transfer
from dwd.net.http.transfer import TRANSFER_BYTES, RateCredit
from dwd.runtime.budget import ByteBudget, Lease

SMALL_BYTES = 256 * KIB
SLOW_SECONDS = 0.05
"""The total time that one request may wait for its client before the client counts as slow."""
RANK_SECONDS = 1.0
"""The interval between speed measurements of slow clients. They are measured only while a limit is reached."""
FULL_QUEUE_SECONDS = 1.0
"""The longest wait for a slot while the transfer limit is reached.

It is short because many of the waiting requests would be refused anyway.
"""
CROWDED_SHARE = 0.8
"""The fraction of the connection limit that may be busy before new downloads are refused.

The remaining connections serve small requests and errors.
"""
_DOWNLOAD_LINES = frozenset({"GET", "get_blob"})


class Ticket:
    """The resources that one request holds.

    `place` is its concurrency slot, and `turn` is its slot from the `OverloadQueue`, if any. `release_slot` frees both.
    """

    __slots__ = ("place", "record", "request", "transfer", "transfers", "turn")

    def __init__(self, request: web.BaseRequest, record: AccessRecord) -> None:
        self.request, self.record, self.transfer = request, record, get_transfer(request)
        self.place: Lease | None = None
        self.turn: Lease | None = None
        self.transfers = 0

    def release_slot(self) -> None:
        if self.place is not None:
            self.place.release()
            self.place = None
        if self.turn is not None:
            self.turn.release()

    def count_moved_bytes(self) -> int:
        """Returns a counter that grows with the bytes that the client sends and receives."""
        connection = self.request.get_extra_info("socket")
        acknowledged = 0 if connection is None else acknowledged_bytes(connection)
        return self.request.content.total_bytes + (acknowledged or self.record.bytes_out)


class RequestLimiter:
    """Admission control for one listener.

    Use it only on that listener's event loop. Call `finish` for every request, admitted or not.
    """

    def __init__(self, connections: ConnectionLimiter, clock: Clock, *, places: int, queue_seconds: float) -> None:
        self._limits, self._clock, self._queue_seconds = connections.limits, clock, queue_seconds
        self._small = ByteBudget(clock, places, name="small requests", waiting_max=self._limits.connections)
        self._large = ByteBudget(clock, places, name="large requests", waiting_max=self._limits.connections)
        self.admitted: dict[str, Ticket] = {}
        """The requests in progress, by id."""
        self.transfers = 0
        self._watched: set[Ticket] = set()
        """The requests that have had to wait for their client, but for less than SLOW_SECONDS so far."""
        self._timer: asyncio.TimerHandle | None = None
        self._slow: dict[Ticket, RateCredit] = {}
        self._stalled: dict[Ticket, None] = {}
        """The requests below the minimum rate, the slowest first."""
        self._ranked_at = float("-inf")
        self._connections = connections
        self._crowded_from = CROWDED_SHARE * self._limits.connections + 1
        connections.shed_slowest = self.shed_slowest

    @property
    def slots_in_use(self) -> int:
        """The number of requests that hold a concurrency slot."""
        return self._small.used + self._large.used

    async def admit(self, ticket: Ticket, headers: Mapping[str, str], line: str) -> bool:
        """Waits for a concurrency slot, and returns whether the request got one.

        `line` is the S3 method or REST operation. Each has its own queue, and the queues are served in turn. Queueing
        is cheaper than rejecting, because a rejected client retries.
        """
        slots = self._small
        if _is_large(headers):
            if not self._try_reserve_transfers(ticket, 1):
                return False
            slots = self._large
        elif self._connections.busy > self._crowded_from and line in _DOWNLOAD_LINES and not self.shed_slowest():
            return False
        ticket.place = slots.try_take(1)
        if ticket.place is None:
            is_full = self.transfers >= self._limits.transfers
            seconds = min(self._queue_seconds, FULL_QUEUE_SECONDS) if is_full else self._queue_seconds
            try:
                ticket.place = await slots.take(1, deadline=slots.deadline_after(seconds), line=line)
            except Busy:
                return False
            if ticket.request.transport is None:  # the client gave up, and may have sent something newer since
                return False
        self.admitted[ticket.record.request_id] = ticket
        ticket.transfer.on_wait = lambda: self._watch_for_slow_client(ticket)
        return True

    async def admit_download(self, record: AccessRecord, reply: Reply) -> bool:
        """Returns whether a GET reply may be sent. A large reply counts against the transfer limit, once per request.

        If the limit is reached, closes the reply's stream and returns False.
        """
        if (reply.length or len(reply.body)) <= SMALL_BYTES:
            return True
        ticket = self.admitted.get(record.request_id)
        if ticket is None or ticket.transfers:
            return True
        if self._try_reserve_transfers(ticket, 1 + len(reply.body) // TRANSFER_BYTES):
            ticket.release_slot()
            return True
        if reply.stream is not None:
            await reply.stream.aclose()
        return False

    def finish(self, ticket: Ticket) -> None:
        """Releases the request's slots, and stops counting it as a transfer. A second call changes nothing."""
        ticket.release_slot()
        self.admitted.pop(ticket.record.request_id, None)
        self.transfers -= ticket.transfers
        ticket.transfers = 0
        if ticket.transfer.on_wait is None:
            self._watched.discard(ticket)
            self._slow.pop(ticket, None)
            self._stalled.pop(ticket, None)

    def shed_slowest(self, address: str = "", *, only_transfers: bool = False) -> bool:
        """Disconnects the slowest client that is below the minimum rate. Returns whether a client was disconnected.

        If `address` is given, only clients at that address are considered.
        """
        self._rank_slow_clients()
        for ticket in self._stalled:
            protocol = ticket.request.protocol
            is_eligible = ticket.transfer.is_waiting and (ticket.transfers or not only_transfers)
            if is_eligible and isinstance(protocol, GuardedProtocol) and protocol.shed(ticket.request, address):
                self.finish(ticket)
                return True
        return False

    def _try_reserve_transfers(self, ticket: Ticket, count: int) -> bool:
        while self.transfers >= self._limits.transfers:
            if not self.shed_slowest(only_transfers=True):
                return False
        ticket.transfers = count
        self.transfers += count
        return True

    def _watch_for_slow_client(self, ticket: Ticket) -> None:
        self._watched.add(ticket)
        if self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(SLOW_SECONDS, self._free_slow_clients_slots)

    def _free_slow_clients_slots(self) -> None:
        watched, self._watched, self._timer = self._watched, set(), None
        for ticket in watched:
            if ticket.transfer.waited_seconds < SLOW_SECONDS:
                self._watch_for_slow_client(ticket)
            else:
                ticket.release_slot()
                self._slow[ticket] = RateCredit(ticket.count_moved_bytes())

    def _rank_slow_clients(self) -> None:
        now, rate = self._clock.monotonic(), self._limits.bytes_per_second_min
        if now - self._ranked_at < RANK_SECONDS:
            return
        self._ranked_at = now
        for ticket, credit in self._slow.items():
            waited_seconds = ticket.transfer.waited_seconds
            if credit.may_be_exhausted(waited_seconds):
                credit.update(ticket.count_moved_bytes(), waited_seconds, rate)
        stalled = (ticket for ticket, credit in self._slow.items() if credit.seconds < 0)
        self._stalled = dict.fromkeys(sorted(stalled, key=lambda ticket: self._slow[ticket].seconds))


def _is_large(headers: Mapping[str, str]) -> bool:
    """Returns whether the request may store more than SMALL_BYTES."""
    if "transfer-encoding" in headers or "x-amz-copy-source" in headers:
        length = parse_number(headers.get("x-amz-decoded-content-length", ""))
        return length is None or length > SMALL_BYTES
    return "content-length" in headers and (parse_number(headers["content-length"]) or 0) > SMALL_BYTES
