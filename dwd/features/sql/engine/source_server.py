"""Serves a SQL worker process's requests for files and table rows, and counts the bytes that the worker reads."""

import asyncio
import itertools
from collections.abc import AsyncGenerator, AsyncIterator

from dwd.base.json_form import to_json
from dwd.base.units import format_bytes
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.frames import LANE_BYTES_MAX, RANGE, RANGE_BYTES_MAX, Found, Kind
from dwd.features.sql.engine.channel import Channel, Frame, HungUp, decode_text, protocol_violation
from dwd.features.sql.ports import Sources
from dwd.runtime.files import Buffer

OPEN_SCANS_MAX = 64


class SourceServer:
    """Serves the data requests of one worker.

    Each socket carries one request at a time, so the number of sockets limits how many requests run at once.
    """

    def __init__(self, sources: Sources, scanned_bytes_max: int) -> None:
        self.scanned_bytes = 0
        self._sources = sources
        self._scanned_bytes_max = scanned_bytes_max
        self._scans: dict[int, AsyncIterator[bytes]] = {}
        self._busy_scans: set[int] = set()
        self._numbers = itertools.count(1)

    async def serve(self, lane: Channel) -> None:
        """Serves requests until the worker exits. Errors from the sources are raised, and never sent to the worker."""
        while True:
            try:
                request = await lane.receive(LANE_BYTES_MAX)
            except HungUp:
                return
            await self._serve_request(request, lane)

    async def close(self) -> None:
        """Ends the unfinished scans. Call it only when no socket is being served."""
        while self._scans:
            _, pages = self._scans.popitem()
            if isinstance(pages, AsyncGenerator):
                await pages.aclose()

    async def _serve_request(self, question: Frame, lane: Channel) -> None:
        if question.kind is Kind.READ:
            await lane.send(Kind.REPLY, await self._read(question.payload))
        elif question.kind is Kind.FIND:
            reply = Found(files=await self._sources.files.find(decode_text(question.payload)))
            await lane.send(Kind.REPLY, await asyncio.to_thread(to_json, reply))
        elif question.kind is Kind.SCAN:
            await lane.send(Kind.REPLY, number=self._open_scan(question.payload))
        elif (page := await self._read_next_page(question.number)) is None:
            await lane.send(Kind.EXHAUSTED)
        else:
            await lane.send(Kind.REPLY, page)

    async def _read(self, payload: bytes) -> Buffer:
        if len(payload) < RANGE.size:
            raise protocol_violation()
        offset, length = RANGE.unpack_from(payload)
        if not 0 < length <= RANGE_BYTES_MAX:
            raise protocol_violation()
        return self._charge_bytes(await self._sources.files.read(decode_text(payload[RANGE.size :]), offset, length))

    def _open_scan(self, request: bytes) -> int:
        if len(self._scans) >= OPEN_SCANS_MAX:
            raise Failure.TOO_COMPLEX.error(
                f"the query reads system tables in more than {OPEN_SCANS_MAX} places at once",
                hint="read each table once, using WITH name AS MATERIALIZED (...)",
            )
        number = next(self._numbers)
        self._scans[number] = self._sources.tables.scan(request)
        return number

    async def _read_next_page(self, number: int) -> Buffer | None:
        if number not in self._scans or number in self._busy_scans:
            raise protocol_violation()
        self._busy_scans.add(number)
        page = await anext(self._scans[number], None)
        self._busy_scans.remove(number)
        if page is None:
            del self._scans[number]
            return None
        return self._charge_bytes(page)

    def _charge_bytes(self, data: Buffer) -> Buffer:
        self.scanned_bytes += len(data)
        self._sources.charge(len(data))
        if self.scanned_bytes > self._scanned_bytes_max:
            raise Failure.TOO_MANY_BYTES.error(f"the query reads more than {format_bytes(self._scanned_bytes_max)}")
        return data
