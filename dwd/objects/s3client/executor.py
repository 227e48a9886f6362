"""Signs, sends and retries the requests to one bucket.

If an error shows that the bucket is in another region or that the credentials have expired, the request is corrected
and sent again. A streaming body cannot be replayed: it is sent once, and the caller retries.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from copy import copy
from dataclasses import replace

import aiohttp

from dwd.base.errors import DwError, Unavailable
from dwd.base.frozen import frozen
from dwd.base.numbers import parse_number
from dwd.base.units import MIB
from dwd.objects.s3client.core.address import ServerAddress
from dwd.objects.s3client.core.answers import malformed_response_error
from dwd.objects.s3client.core.refusals import DOCUMENT_BYTES_MAX, Refusal, find_embedded_error, parse_error_response
from dwd.objects.s3client.core.requests import Keys, Request, Signer
from dwd.objects.s3client.core.retry_policy import choose_retry_seconds, should_retry
from dwd.objects.s3client.credentials import Credentials
from dwd.objects.s3client.request_timer import PROGRESS_BYTES
from dwd.objects.s3client.server import SILENCE_SECONDS_MAX, Server, lowercase_headers, translate_connection_error
from dwd.runtime.files import Buffer
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience
from dwd.runtime.silence import record_progress

ANSWER_BYTES_MAX = 16 * MIB
"""The response size limit. A page of 1,000 keys of 1,024 bytes takes 3 MiB when every byte is encoded."""
SLOW_PHASES = 30
"""The factor by which the read timeout grows for a request with the `slow` flag, such as completing an upload."""
DETOURS_MAX = 2
"""How many times a request may be resent with a corrected region or renewed credentials."""

_SUCCESS = frozenset({200, 201, 204, 206})

_REQUESTS = metrics.counter(
    "dwd.s3client.requests",
    "Requests to other S3 servers, by method and outcome",
    "{request}",
    labels=("method", "status"),
    needed_by=Audience.ON_CALL,
)


@frozen
class Answer:
    """A complete response. `headers` have lower-case names."""

    headers: Mapping[str, str]
    document: bytes


class RequestExecutor:
    """Executes requests against one bucket."""

    def __init__(self, server: Server, credentials: Credentials, place: ServerAddress, bucket: str) -> None:
        self._server = server
        self._credentials = credentials
        self._place = place
        self._signer = Signer(bucket)
        self.version = ""

    def with_version(self, version: str) -> RequestExecutor:
        """Returns an executor that adds `version` as the `versionId` of every object request."""
        executor = copy(self)
        executor.version = version
        return executor

    def without_bucket(self) -> RequestExecutor:
        """Returns an executor whose requests have a path on the server in place of a key."""
        return RequestExecutor(self._server, self._credentials, self._place, "")

    async def ask(self, request: Request) -> Answer:
        """Sends the request with retries, and returns the whole response.

        An error is raised even if it arrives in the body of a 200 response.
        """

        async def attempt() -> Answer:
            return await self._read(await self._send_signed(request), SLOW_PHASES if request.slow else 1)

        return await self.insist(attempt)

    async def send_command(self, request: Request) -> Answer:
        """Sends a request that expects an empty response. Raises Corrupt if there is a body, such as a login page."""
        return _require_empty_body(await self.ask(request))

    async def open(self, request: Request) -> aiohttp.ClientResponse:
        """Returns a response with an unread body. The caller must close it."""
        return await self.insist(lambda: self._send_signed(request))

    async def send(self, request: Request, body: AsyncIterator[Buffer] | None = None) -> Answer:
        """Works like `send_command`, but does not retry, and so can send a streaming body."""
        return _require_empty_body(await self._read(await self._send_signed(request, body)))

    async def pause(self, failures: int) -> None:
        """Sleeps before a retry. The delay grows with the number of `failures`."""
        await asyncio.sleep(choose_retry_seconds(failures, self._server.rng))

    async def insist[A](self, act: Callable[[], Awaitable[A]]) -> A:
        """Repeats a call with back-off for as long as `should_retry` allows."""
        failures = 0
        while True:
            try:
                return await act()
            except DwError as error:
                failures += 1
                if not should_retry(error, failures):
                    raise
            await self.pause(failures)

    async def _send_signed(self, request: Request, body: AsyncIterator[Buffer] | None = None) -> aiohttp.ClientResponse:
        """Signs and sends the request, and returns the successful response. An error response is raised."""
        corrections = 0
        if self.version and request.key:
            request = replace(request, query=(*request.query, ("versionId", self.version)))
        while True:
            await self._server.await_throttle()
            keys = await self._credentials.keys()
            now = self._server.clock.unix_ms() // 1_000
            signed = self._signer.sign(request, self._place, keys, unix_seconds=now)
            response = await self._server.send_request(signed, body)
            _REQUESTS.add(method=request.method, status=response.status // 100 * 100)
            if response.status in _SUCCESS:
                self._server.throttle.record_success()
                return response
            refused = await self._read_error(response)
            if corrections == DETOURS_MAX or not await self._adapt_to_refusal(refused, keys):
                raise refused.error
            corrections += 1
            if body is not None:
                raise Unavailable(
                    "remote.moved",
                    "the request must be resent with a different region or credentials",
                    hint="try again",
                )

    async def _adapt_to_refusal(self, refused: Refusal, keys: Keys) -> bool:
        """Corrects the region or renews the credentials after an error. Returns whether to retry at once."""
        if refused.region and refused.region != self._place.region:
            self._place = self._place.with_region(refused.region)
            return True
        return refused.error.code == "remote.keys_expired" and await self._credentials.renew(keys)

    async def _read_error(self, response: aiohttp.ClientResponse) -> Refusal:
        headers = lowercase_headers(response.headers)
        try:
            body = await _read_body(response, DOCUMENT_BYTES_MAX, self._server.phase_seconds)
        except DwError:
            if response.status < 500:  # only the document tells what such a status means
                raise
            body = b""
        refused = parse_error_response(response.status, headers, body)
        retry_after = parse_number(headers.get("retry-after", "")) or 0
        self._server.throttle.record_failure(refused.error, self._server.clock.monotonic(), wanted_seconds=retry_after)
        return refused

    async def _read(self, response: aiohttp.ClientResponse, phases: int = 1) -> Answer:
        """Reads a response's body, and raises any S3 error in it. `phases` multiplies the stall timeout."""
        document = await _read_body(response, ANSWER_BYTES_MAX, phases * self._server.phase_seconds)
        if len(document) > ANSWER_BYTES_MAX:
            raise malformed_response_error(f"it is larger than {ANSWER_BYTES_MAX} bytes")
        error = find_embedded_error(document)
        if error is not None:
            self._server.throttle.record_failure(error, self._server.clock.monotonic())
            raise error
        return Answer(headers=lowercase_headers(response.headers), document=document)


async def _read_body(response: aiohttp.ClientResponse, bytes_max: int, seconds: float) -> bytes:
    """Reads a body until it ends or exceeds `bytes_max`. The timeout restarts after every PROGRESS_BYTES."""
    if response.content.at_eof():  # most answers to writes are empty, and need no timers
        response.close()
        return b""
    body = bytearray()
    try:
        async with asyncio.timeout(seconds) as timeout:
            while len(body) <= bytes_max and (piece := await _read_piece(response)):
                if len(body) % PROGRESS_BYTES + len(piece) >= PROGRESS_BYTES:
                    timeout.reschedule(asyncio.get_running_loop().time() + seconds)
                    record_progress()
                body += piece
    except (aiohttp.ClientError, TimeoutError, OSError) as error:
        raise translate_connection_error(error) from error
    finally:
        response.close()  # a connection whose answer was complete is back in the pool already
    return bytes(body)


async def _read_piece(response: aiohttp.ClientResponse) -> bytes:
    async with asyncio.timeout(SILENCE_SECONDS_MAX):
        return await response.content.readany()


def _require_empty_body(answer: Answer) -> Answer:
    if answer.document.strip():
        raise malformed_response_error("got a page instead of a confirmation")
    return answer
