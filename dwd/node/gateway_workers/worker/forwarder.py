"""Forwards S3 requests from a gateway worker process to the daemon.

The client's body is read only when the daemon asks for a piece of it.
"""

import asyncio
from collections.abc import AsyncGenerator, Callable
from contextlib import suppress
from dataclasses import replace
from itertools import count

from dwd.api.s3.body import BodySource
from dwd.api.s3.core.head import RequestHead
from dwd.api.s3.core.routing import Operation
from dwd.api.s3.exchange import Reply
from dwd.api.s3.telemetry import AccessRecord
from dwd.base import wire
from dwd.base.errors import DwError, OutcomeUnknown
from dwd.net.middleware.request import Request
from dwd.node.gateway_workers.messages import Forwarded, Step, decode_head
from dwd.node.gateway_workers.rate_checks import RateChecks
from dwd.node.gateway_workers.requests import is_suspect
from dwd.node.processes.calls import IpcClient, Verb
from dwd.objects.download_pace import PACED_BYTES_MIN, begin_download, current_pace
from dwd.runtime.files import Buffer
from dwd.runtime.observability import tracing
from dwd.runtime.tasks import Tasks


class Forwarder:
    """Sends requests and rate checks to the daemon. Implements `dwd.api.s3.main_server.MainServer`."""

    def __init__(
        self,
        line: IpcClient,
        tasks: Tasks,
        is_plain: Callable[[RequestHead, Operation], bool],
        is_federated: Callable[[], bool],
    ) -> None:
        self._is_federated = is_federated
        self._line, self._tasks, self._is_plain = line, tasks, is_plain
        self._numbers = count()
        self._rate_checks = RateChecks(line, tasks)
        self.suspected: frozenset[str] = frozenset()

    def is_needed(self, head: RequestHead, operation: Operation) -> bool:
        """Returns whether the daemon must handle the request.

        The daemon handles the requests of callers that intrusion detection suspects. While there is any such caller,
        all POST form uploads are forwarded too. A form names its signer in the body, and a request cannot be forwarded
        once its body has been read.
        """
        return (bool(self.suspected) and operation is Operation.POST_OBJECT) or not self._is_plain(head, operation)

    def decides_conditions(self) -> bool:
        return self._is_federated()

    def suspects(self, request: Request) -> bool:
        """Returns whether the request comes from a suspected caller or network."""
        return bool(self.suspected) and is_suspect(request, self.suspected)

    async def keep_rate(self, caller: str) -> None:
        """Checks the caller against the node's rate limit. Raises Busy if it is exceeded."""
        await self._rate_checks.check(caller)

    async def carry_out(self, target: str, headers: dict[str, str], body: BodySource, record: AccessRecord) -> Reply:
        """Forwards the request to the daemon, and returns the daemon's reply."""
        with tracing.span("gateway.pass_on") as span:
            answer = self._stream_reply(Forwarded(target, headers, record, traced=span is not None), body)
            reply, streams, spans = decode_head(b"".join(await anext(answer)), record)
            if span is not None:
                span.attach_remote_spans(spans)
        if streams:
            begin_download().span_bytes = PACED_BYTES_MIN
            return replace(reply, stream=answer)
        return replace(reply, body=b"".join([piece async for span in answer for piece in span]))

    async def _stream_reply(self, passed: Forwarded, body: BodySource) -> AsyncGenerator[list[Buffer]]:
        """Forwards the request, and yields the reply's encoded status and headers, followed by its body."""
        number = next(self._numbers)
        feeding: asyncio.Task[None] | None = None
        try:
            step = await self._line.call(Verb.PASS_ON, number, passed.encode())
            while step[0] != Step.END:
                if step[0] == Step.WANTS_BODY:  # in a task, for the daemon may answer before a slow client goes on
                    feeding = self._tasks.spawn(self._send_body_piece(number, body), name="feed")
                elif step[0] != Step.WORKING:
                    span: list[Buffer] = [memoryview(step)[1:]]
                    del step  # the writer empties the list before it waits for the client
                    yield span
                step = await self._fetch_next_step(number, passed.record.method)
        finally:
            with suppress(DwError):  # the daemon forgets it in the end
                _ = self._tasks.spawn(self._line.call(Verb.DROP, number), name="drop")
            if feeding is not None and feeding.cancel():
                _ = await asyncio.wait({feeding})

    async def _fetch_next_step(self, number: int, method: str) -> bytes:
        """Fetches the next step of a forwarded request from the daemon.

        The daemon may already have executed the request. Errors therefore become OutcomeUnknown, except for GET and
        HEAD.
        """
        pace = current_pace()
        try:
            return await self._line.call(Verb.NEXT, number, pace.encode() if pace else b"")
        except DwError as error:
            if method in {"GET", "HEAD"}:
                raise
            raise OutcomeUnknown("gateway.no_answer", error.message, hint=error.hint) from error

    async def _send_body_piece(self, number: int, body: BodySource) -> None:
        try:
            piece = await body.read()
        except DwError as error:
            _ = await self._line.call(Verb.BREAK_BODY, number, wire.encode(error))
        else:
            _ = await self._line.call(Verb.FEED, number, piece)
