"""Links between simulated regions. Each direction may be cut, and loses, delays, reorders and repeats messages."""

import asyncio
import contextvars
from collections import defaultdict
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass
from typing import Any

from dwd.base.errors import DwError, InvariantViolation, Unavailable
from dwd.base.regions import Region
from dwd.meta.codec import decode_value, encode_value, reply_type_of
from dwd.meta.view import ControlView
from dwd.regions.membership.admission import require_admitted
from dwd.regions.membership.ports import Ask
from dwd.regions.replication.messages import Offer, OfferPiece
from dwd.regions.replication.object_replicator import require_counted
from tests.sim.regions.report import Report
from tests.support.fakes.virtual_time import SeededRng

BROKEN_SECONDS = 2.0
"""A caller who has no answer by then finds its connection broken. Its request may still arrive."""
LATE_SECONDS_MAX = 10.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Weather:
    """One direction of a link. `loss` and `echo` are the shares of messages that get lost, and that come again late."""

    loss: float = 0.0
    echo: float = 0.0
    delay_seconds_max: float = 0.05


class Wan:
    """All links. `weather` is by the names (from, to); `ends` are the regions that run."""

    def __init__(self, rng: SeededRng, report: Report) -> None:
        self.rng, self.report = rng, report
        self.ends: dict[str, SimLinks] = {}
        self.weather: defaultdict[tuple[str, str], Weather] = defaultdict(Weather)

    def send(self, source: str, target: str, arrive: Callable[[], None]) -> None:
        """Calls `arrive` never, once or twice, even where the sender has died by then."""
        weather, loop = self.weather[source, target], asyncio.get_running_loop()
        for chance, seconds in ((1 - weather.loss, weather.delay_seconds_max), (weather.echo, LATE_SECONDS_MAX)):
            if self.rng.uniform(0, 1) < chance:
                loop.call_later(self.rng.uniform(0, seconds), arrive, context=contextvars.Context())


class SimLinks:
    """Implements `Links` for one life of a region."""

    def __init__(
        self,
        wan: Wan,
        name: str,
        view: ControlView,
        spawn: Callable[[Coroutine[Any, Any, None]], None],
    ) -> None:
        self._wan, self._name, self._view, self._spawn = wan, name, view, spawn
        self._handlers: dict[type[Any], Callable[[Region, Any], Awaitable[object]]] = {}
        wan.ends[name] = self

    def serve[R: Ask[Any]](self, kind: type[R], handler: Callable[[Region, R], Awaitable[object]]) -> None:
        self._handlers[kind] = handler

    async def ask[A](self, region: Region, request: Ask[A], *, deadline: float) -> A:
        wan, loop, here = self._wan, asyncio.get_running_loop(), self._view.federation()
        assert here is not None
        require_counted(self._view, request)
        answers: asyncio.Queue[bytes | DwError] = asyncio.Queue()

        async def serve(end: SimLinks) -> None:
            answer = await end._answer(here.own, decode_value(type(request), encode_value(request)))
            wan.send(region.name, self._name, lambda: answers.put_nowait(answer))

        def arrive() -> None:
            if end := wan.ends.get(region.name):
                end._spawn(serve(end))

        wan.send(self._name, region.name, arrive)
        broken = Unavailable("federation.unreachable", f"region {region.name} does not answer")
        loop.call_at(min(deadline, loop.time() + BROKEN_SECONDS), answers.put_nowait, broken)
        answer = await answers.get()
        if isinstance(answer, DwError):
            raise answer
        found: A = decode_value(reply_type_of(type(request)), answer)
        return found

    async def _answer(self, caller: Region, request: Ask[Any]) -> bytes | DwError:
        federation = self._view.federation()
        if federation is None:
            return Unavailable("federation.none", "the region is in no federation yet")
        try:
            sender = require_admitted(
                federation.charter.region_by_number(caller.number), caller.epoch, request.audience
            )
            if isinstance(request, Offer | OfferPiece) and caller.epoch < sender.epoch:
                self._wan.report.fail("fencing", f"{self._name} took objects of {caller.name} under an old epoch")
            return encode_value(await self._handlers[type(request)](sender, request))
        except InvariantViolation:
            raise
        except DwError as error:
            return error
