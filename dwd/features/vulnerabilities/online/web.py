"""Fetches documents from advisory services over HTTP.

The URLs come from the node's config file or dwctl's command line, never from an API call. They are therefore trusted,
and may point to private addresses. Like pip-audit, this module uses the proxy that the environment names, unless
`[egress] proxy` says otherwise.
"""

import asyncio
from collections.abc import Mapping
from http import HTTPStatus

from dwd.base.errors import Unavailable
from dwd.base.frozen import frozen
from dwd.base.units import KIB, MIB
from dwd.net.http.egress import ANYWHERE, HTTP_FAILURES, GuardedConnector, describe_http_failure, open_session
from dwd.net.http.tls import client_context

ANSWER_BYTES_MAX = 16 * MIB
ATTEMPTS = 4
_RETRYABLE_STATUSES = frozenset({403, 429, 500, 502, 503, 504})
"""The HTTP statuses that are retried. NVD returns 403 when it rate-limits a caller."""


@frozen
class RetryPolicy:
    answer_seconds: float = 60.0
    retry_seconds: float = 16.0
    """The delay between attempts. Two delays outlast NVD's rate-limit window of 30 s."""


async def fetch(url: str, query: Mapping[str, str], patience: RetryPolicy) -> bytes | None:
    """Fetches a document with retries, or returns None on 404. Raises Unavailable advisories.unreachable."""
    status = 0
    for attempt in range(ATTEMPTS):
        if attempt:
            await asyncio.sleep(patience.retry_seconds)
        status, body = await _get(url, query, patience.answer_seconds)
        if status in {HTTPStatus.OK, HTTPStatus.NOT_FOUND}:
            return body if status == HTTPStatus.OK else None
        if status not in _RETRYABLE_STATUSES:
            break
    raise Unavailable("advisories.unreachable", f"the server returned {status}")


async def _get(url: str, query: Mapping[str, str], seconds: float) -> tuple[int, bytes]:
    body = bytearray()
    try:
        tls = await asyncio.to_thread(client_context)
        async with (
            asyncio.timeout(seconds),
            open_session(GuardedConnector(ANYWHERE, ssl=tls), trust_env=True, auto_decompress=True) as session,
            session.get(url, params=query, allow_redirects=False) as answer,
        ):
            async for piece in answer.content.iter_chunked(64 * KIB):
                body += piece
                if len(body) > ANSWER_BYTES_MAX:
                    raise Unavailable("advisories.unreachable", "the response is too large")
            return answer.status, bytes(body)
    except HTTP_FAILURES as error:
        raise Unavailable("advisories.unreachable", describe_http_failure(error, seconds)) from None
