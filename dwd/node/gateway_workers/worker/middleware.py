"""Runs a gateway worker's request checks and audit logging in the daemon, since a worker has neither of its own."""

from collections.abc import Callable
from contextlib import suppress
from itertools import count

from dwd.base.errors import DwError
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Request
from dwd.node.gateway_workers.requests import FinishedRequests, encode_outcome, encode_request
from dwd.node.processes.calls import IpcClient, Verb
from dwd.runtime.tasks import Tasks


class WorkerMiddleware(Middleware):
    """The middleware of a worker, which delegates to the daemon.

    Requests that need checks or auditing are reported to the daemon at once. The others are collected in `finished`
    until the next heartbeat.
    """

    def __init__(self, line: IpcClient, tasks: Tasks, is_checked: Callable[[Request], bool]) -> None:
        super().__init__()
        self.finished = FinishedRequests()
        self._line, self._tasks, self._is_checked = line, tasks, is_checked
        self._numbers = count()
        self._open: dict[Request, int] = {}

    async def admit(self, request: Request) -> None:
        """Has the daemon run its checks on the request, if the request needs them."""
        if self._is_checked(request):
            self._open[request] = number = next(self._numbers)
            _ = await self._line.call(Verb.ADMIT, number, encode_request(request))

    async def release(self, request: Request) -> None:
        """Reports the outcome of a request that the daemon checked, and waits for the daemon's reply."""
        if (number := self._open.get(request)) is not None:
            _ = await self._line.call(Verb.RELEASE, number, encode_outcome(request))
            request.recorded = True

    def finish(self, request: Request) -> None:
        """Reports the request to the daemon without waiting, unless `release` has already done so."""
        if (number := self._open.pop(request, None)) is None:
            self.finished.add(request)
        elif not request.recorded:
            with suppress(DwError):  # the worker is stopping, which the daemon notices
                _ = self._tasks.spawn(self._line.call(Verb.RELEASE, number, encode_outcome(request)), name="release")
