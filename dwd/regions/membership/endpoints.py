"""Chooses among a region's endpoints, and repeats a request at another endpoint when one goes silent.

A timeout cannot tell a silent endpoint from a slow link, on which a transfer may take hours. While a request is
outstanding, all endpoints of its region are therefore pinged. An endpoint is silent if it fails to answer while another
one answers. A slow link delays all of them alike.

Invariant: a request keeps running while it is repeated elsewhere, and the first answer counts. Mistaking a slow
endpoint for a silent one therefore costs bandwidth, but never discards a transfer's progress.
Hazard: two nodes can execute a request at the same time, so requests must be idempotent.
Source: Dean and Barroso 2013, "The tail at scale" (hedged requests).
"""

import asyncio
import math
from collections import defaultdict
from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass

from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.runtime.concurrency import first_error
from dwd.runtime.tasks import Tasks

POLL_SECONDS = 0.25
"""How often an outstanding request checks its endpoint. A request that is answered sooner causes no ping."""
PING_INTERVAL_SECONDS = 1.0
SILENT_SECONDS, SILENT_ROUND_TRIPS = 1.0, 3
"""An endpoint is silent once its ping is overdue by these seconds, plus these round trips of one that answers."""
RECONNECT_SECONDS = 10.0
"""The timeout of a ping. After it, the connections to a silent endpoint are replaced.

Otherwise, TCP's backoff would stall the old connections long after the endpoint has returned.
"""

Ping = Callable[[str, float], Awaitable[bool]]
"""Returns whether the endpoint at an address answers within the given seconds."""


@dataclass(slots=True, kw_only=True)
class _Endpoint:
    """What this node knows of one endpoint. Times are monotonic seconds."""

    is_fallback: bool = False
    avoided_until: float = -math.inf
    next_ping_at: float = -math.inf
    """The earliest time for another ping. It is infinite while a ping is outstanding."""
    unanswered_since: float = math.inf
    """When the first ping after the last answer was sent, or infinity if every ping was answered."""
    answered_at: float = -math.inf
    """When the last ping was answered, or minus infinity if it failed."""
    round_trip_seconds: float = 0.0


class EndpointSelector:
    """Sends each request to an endpoint that answers. `reconnect` replaces the connections to an address."""

    def __init__(self, *, clock: Clock, tasks: Tasks, reconnect: Callable[[str], None]) -> None:
        self._clock, self._tasks, self._reconnect = clock, tasks, reconnect
        self._endpoints: defaultdict[str, _Endpoint] = defaultdict(_Endpoint)
        self._rotation_count = 0

    def retain(self, addresses: Collection[str]) -> None:
        """Forgets all other endpoints, and stops avoiding these because of failed requests."""
        for address in self._endpoints.keys() - addresses:
            del self._endpoints[address]
        for endpoint in self._endpoints.values():
            endpoint.avoided_until = -math.inf

    def avoid(self, address: str, seconds: float) -> None:
        """Prefers the region's other endpoints for this long."""
        self._endpoints[address].avoided_until = self._clock.monotonic() + seconds

    def add_fallbacks(self, addresses: Sequence[str], fallbacks: Sequence[str]) -> list[str]:
        """Returns both as one list for `try_in_turn`, which tries a fallback only after all that are not silent."""
        for address in (combined := [*addresses, *fallbacks]):
            self._endpoints[address].is_fallback = address not in addresses
        return combined

    async def try_in_turn[T](
        self, addresses: Sequence[str], attempt: Callable[[str], Awaitable[T | None]], ping: Ping
    ) -> T | None:
        """Runs `attempt` on one endpoint after another, and returns the first result that is not None.

        The next attempt starts when the previous one returns None, or when its endpoint goes silent. Returns None once
        every endpoint has failed or is silent. Raises whatever `attempt` raises.
        """
        if len(addresses) == 1:
            return await attempt(addresses[0])
        try:
            async with asyncio.TaskGroup() as group:
                running: dict[asyncio.Task[T | None], str] = {}

                async def run(address: str) -> T | None:
                    return await attempt(address)

                def start(address: str) -> None:
                    running[group.create_task(run(address))] = address

                result = await self._wait_for_result(addresses, start, running, ping)
                for task in running:
                    task.cancel()
        except BaseExceptionGroup as failures:
            raise first_error(failures) from failures
        return result

    async def _wait_for_result[T](
        self,
        addresses: Sequence[str],
        start: Callable[[str], None],
        running: dict[asyncio.Task[T | None], str],
        ping: Ping,
    ) -> T | None:
        self._rotation_count += 1
        fallbacks = [address for address in addresses if self._endpoints[address].is_fallback]
        untried = [*self._rotate([each for each in addresses if each not in fallbacks]), *self._rotate(fallbacks)]
        if self._find_silent(addresses):  # no request goes there, so only a ping can notice its return
            self._ping_all(addresses, ping)
        while True:
            silent, now = self._find_silent(addresses), self._clock.monotonic()
            if silent.issuperset(running.values()):
                if not untried:
                    return None
                untried.sort(
                    key=lambda address: (
                        address in silent,
                        address in fallbacks,
                        self._endpoints[address].avoided_until > now,
                    )
                )
                start(untried.pop(0))
            finished, _ = await asyncio.wait(running, timeout=POLL_SECONDS, return_when=asyncio.FIRST_COMPLETED)
            for task in finished:
                del running[task]
                if task.exception() is None and (result := task.result()) is not None:
                    return result
            if not finished:
                self._ping_all(addresses, ping)

    def _rotate(self, addresses: Sequence[str]) -> list[str]:
        first = self._rotation_count % max(len(addresses), 1)
        return [*addresses[first:], *addresses[:first]]

    def _find_silent(self, addresses: Sequence[str]) -> set[str]:
        endpoints, now = {address: self._endpoints[address] for address in addresses}, self._clock.monotonic()
        return {
            address
            for address, suspect in endpoints.items()
            for other in endpoints.values()
            if other.answered_at >= suspect.unanswered_since
            and now - suspect.unanswered_since > SILENT_SECONDS + SILENT_ROUND_TRIPS * other.round_trip_seconds
        }

    def _ping_all(self, addresses: Sequence[str], ping: Ping) -> None:
        now = self._clock.monotonic()
        for address in addresses:
            if (endpoint := self._endpoints[address]).next_ping_at <= now:
                try:
                    _ = self._tasks.spawn(self._ping(address, addresses, ping), name=f"ping {address}")
                except DwError:  # the node is stopping
                    return
                endpoint.next_ping_at, endpoint.unanswered_since = math.inf, min(endpoint.unanswered_since, now)

    async def _ping(self, address: str, addresses: Sequence[str], ping: Ping) -> None:
        endpoint, began = self._endpoints[address], self._clock.monotonic()
        try:
            is_answered = await ping(address, RECONNECT_SECONDS)
        finally:
            endpoint.next_ping_at = began + PING_INTERVAL_SECONDS
        now = self._clock.monotonic()
        if is_answered:
            endpoint.unanswered_since, endpoint.answered_at, endpoint.round_trip_seconds = math.inf, now, now - began
            return
        endpoint.answered_at = -math.inf
        if now - began >= RECONNECT_SECONDS / 2 and address in self._find_silent(addresses):
            self._reconnect(address)
