"""Links between regions in one process. Requests and answers pass the codec, and the checks of who may ask."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

from dwd.base.errors import Unavailable
from dwd.base.limits import MESSAGE_BYTES_MAX
from dwd.base.regions import Region
from dwd.meta.codec import decode_value, encode_value, reply_type_of
from dwd.meta.view import ControlView
from dwd.regions.membership.admission import require_admitted
from dwd.regions.membership.ports import Ask
from dwd.regions.replication.object_replicator import require_counted


class Wires:
    """All links of a federation. `cuts` are directions (from, to) by name: requests and answers that way are lost.
    `meddle` sees each request, and may change it or raise. `carried` are the requests that arrived.
    """

    def __init__(self) -> None:
        self.ends: dict[str, MemoryLinks] = {}
        self.cuts: set[tuple[str, str]] = set()
        self.meddle: Callable[[str, str, Any], Any] = lambda _from, _to, request: request
        self.carried: list[tuple[str, str, Any]] = []

    def cut(self, one: str, *others: str) -> None:
        self.cuts |= {way for other in others for way in ((one, other), (other, one))}

    def heal(self) -> None:
        self.cuts.clear()


class MemoryLinks:
    """Implements `Links`."""

    def __init__(self, wires: Wires, name: str, view: ControlView) -> None:
        self._wires, self._view = wires, view
        self._handlers: dict[type[Any], Callable[[Region, Any], Awaitable[object]]] = {}
        wires.ends[name] = self

    def serve[R: Ask[Any]](self, kind: type[R], handler: Callable[[Region, R], Awaitable[object]]) -> None:
        self._handlers[kind] = handler

    async def ask[A](self, region: Region, request: Ask[A], *, deadline: float) -> A:
        await asyncio.sleep(0)
        end, kind = self._wires.ends[region.name], type(request)
        here, there = self._view.federation(), end._view.federation()
        assert here is not None
        require_counted(self._view, request)
        lost = Unavailable("federation.unreachable", f"region {region.name} does not answer")
        if there is None or (here.own.name, region.name) in self._wires.cuts:
            raise lost
        sender = require_admitted(there.charter.region_by_number(here.own.number), here.own.epoch, kind.audience)
        encoded = encode_value(self._wires.meddle(here.own.name, region.name, request))
        assert len(encoded) <= MESSAGE_BYTES_MAX
        self._wires.carried.append((here.own.name, region.name, request))
        answer = await end._handlers[kind](sender, decode_value(kind, encoded))
        if (region.name, here.own.name) in self._wires.cuts:
            raise lost
        found: A = decode_value(reply_type_of(kind), encode_value(answer))
        return found
