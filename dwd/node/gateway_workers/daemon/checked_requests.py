"""Runs the daemon's checks and audit logging for requests that a gateway worker process serves itself.

This applies only to buckets that are audited or need extra checks. The worker calls ADMIT before it serves such a
request, and RELEASE afterward. Between the two calls, the request is open.

Invariant: the middleware's observers see each such request exactly once, even if its worker dies.
"""

import asyncio

from dwd.base.errors import DwError, Unavailable
from dwd.net.middleware.chain import BROKEN_OFF, Middleware
from dwd.net.middleware.request import Request
from dwd.node.gateway_workers.requests import apply_outcome, decode_request
from dwd.node.processes.calls import Handlers, IpcCall, Verb
from dwd.runtime.tasks import Tasks

OPEN_MAX = 100_000
"""The most open requests per worker.

No worker has this many in progress. Beyond the limit, the oldest request is assumed to have lost its RELEASE call, and
is aborted.
"""


class CheckedRequests:
    """Tracks one worker's open requests, and aborts them when `tasks` closes."""

    def __init__(self, middleware: Middleware, tasks: Tasks) -> None:
        self._middleware = middleware
        self._open: dict[int, Request] = {}
        tasks.spawn(asyncio.Event().wait(), name="checked requests").add_done_callback(lambda _: self._abort_oldest(0))

    def handlers(self) -> Handlers:
        return {Verb.ADMIT: self._admit, Verb.RELEASE: self._release}

    async def _admit(self, call: IpcCall) -> bytes:
        self._open[call.subject] = request = decode_request(call.payload)
        self._abort_oldest(OPEN_MAX)
        await self._middleware.check_before_auth(request)
        await self._middleware.admit(request)
        return b""

    async def _release(self, call: IpcCall) -> bytes:
        if (request := self._open.pop(call.subject, None)) is None:
            raise Unavailable("gateway.request_over", "the daemon abandoned the request", hint="retry the request")
        try:
            apply_outcome(request, call.payload)
            if request.code != BROKEN_OFF:
                await self._middleware.release(request)
        except DwError as error:
            request.fail(error)
            raise
        finally:
            self._middleware.finish(request)
        return b""

    def _abort_oldest(self, limit: int) -> None:
        while len(self._open) > limit:
            request = self._open.pop(next(iter(self._open)))
            request.code = BROKEN_OFF
            self._middleware.finish(request)
