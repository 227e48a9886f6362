"""Checks a gateway worker's requests against the node's rate limit, which the daemon enforces.

Requests that arrive together are checked in one call to the daemon:

    request    {caller: requests}, in JSON
    answer     {caller: [requests admitted, the error for the others in hex]}, only for callers at their limit

Invariant: only the daemon has token buckets, and workers keep no allowance of their own. The limit is therefore exact
with any number of workers.
"""

import asyncio
import json
from collections.abc import Awaitable, Callable

from dwd.base import wire
from dwd.base.errors import Busy, DwError
from dwd.node.processes.calls import IpcClient, Verb
from dwd.runtime.tasks import Tasks


class RateChecks:
    """Batches a worker's rate checks, with at most one call in flight."""

    def __init__(self, line: IpcClient, tasks: Tasks) -> None:
        self._line, self._tasks = line, tasks
        self._waiting: dict[str, list[asyncio.Future[None]]] = {}
        self._sender: asyncio.Task[None] | None = None

    def check(self, caller: str) -> asyncio.Future[None]:
        """Charges one request to the caller's rate limit. The returned future may fail with Busy or an IPC error."""
        if self._sender is None or self._sender.done():
            self._sender = self._tasks.spawn(self._send(), name="rate checks")
        future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._waiting.setdefault(caller, []).append(future)
        return future

    async def _send(self) -> None:
        while self._waiting:
            batch, self._waiting = self._waiting, {}
            counts = json.dumps({caller: len(futures) for caller, futures in batch.items()})
            try:
                limited = json.loads(await self._line.call(Verb.KEEP_RATE, payload=counts.encode()))
            except DwError as error:
                limited = dict.fromkeys(batch, (0, wire.encode(error).hex()))
            for caller, futures in batch.items():
                _resolve(futures, *limited.get(caller, (len(futures), "")))


async def answer_rate_checks(request: bytes, keep_rate: Callable[[str], Awaitable[None]]) -> bytes:
    """Charges a worker's batch of requests to the daemon's rate limiter, and returns the encoded rejections.

    `keep_rate` charges one request, and also counts each rejection.
    """
    limited = {}
    for caller, requests in json.loads(request).items():
        admitted, refusal = requests, None
        for _ in range(requests):
            try:
                await keep_rate(caller)
            except Busy as error:
                admitted, refusal = admitted - 1, error
        if refusal is not None:
            limited[caller] = admitted, wire.encode(refusal).hex()
    return json.dumps(limited).encode()


def _resolve(futures: list[asyncio.Future[None]], admitted: int, refusal: str) -> None:
    for position, future in enumerate(futures):
        if future.done():
            continue
        if position < admitted:
            future.set_result(None)
        else:
            future.set_exception(wire.decode(bytes.fromhex(refusal)))
