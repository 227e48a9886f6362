"""Serves /metrics to unauthenticated clients, which may scrape very often or read very slowly.

The metrics are rendered as text by one task at a time. All requests that arrived before a rendering began share its
text. At most SENT_MAX such texts are kept for clients that are still reading. Beyond that, the responses that use the
oldest text are aborted. A client that never finishes reading therefore neither fills the memory nor blocks Prometheus.

Bucket names are hidden from clients on other machines, unless the settings allow them.
"""

import asyncio
from collections.abc import AsyncGenerator
from dataclasses import dataclass

from dwd.api.rest.exchange import Exchange
from dwd.api.s3.exchange import Reply
from dwd.base.errors import DeadlineExceeded
from dwd.runtime.observability import increments
from dwd.runtime.observability.exposition import Form, render
from dwd.runtime.process_metrics import STANDARD
from dwd.runtime.turns import run_in_steps

SENT_MAX = 4


@dataclass(slots=True, eq=False)
class _Rendering:
    """The text of all metrics, rendered once and shared by several responses.

    `number` is its sequence number. Emptying `pieces` aborts the responses that are still sending it.
    """

    number: int
    pieces: list[bytes]
    readers: int = 0


class Scrapes:
    """Shares renderings of the metrics among concurrent scrapes. Use it from one event loop only."""

    def __init__(self) -> None:
        self._render_lock = asyncio.Lock()
        self._renders_started = 0
        self._waiting = 0
        self._newest: dict[tuple[Form, bool, bool], _Rendering] = {}
        """The latest rendering for each `(form, gzip, by_bucket)`. It is kept only while a request waits."""
        self._sent: list[_Rendering] = []

    async def answer(self, exchange: Exchange) -> Reply:
        """Serves a /metrics request in the format and encoding that the client accepts."""
        accepted = _parse_weights(exchange.head.headers.get("accept", ""))
        plain = accepted.get("text/plain", accepted.get("*/*", 0.0))
        openmetrics = accepted.get("application/openmetrics-text", 0.0)
        form = Form.OPENMETRICS if openmetrics > 0 and openmetrics >= plain else Form.PROMETHEUS
        encodings = _parse_weights(exchange.head.headers.get("accept-encoding", ""))
        by_bucket = exchange.local or exchange.context.options.public_bucket_metrics
        return await self.build_reply(form, gzip=encodings.get("gzip", 0.0) > 0, by_bucket=by_bucket)

    async def build_reply(self, form: Form, *, gzip: bool, by_bucket: bool = False) -> Reply:
        """Returns a reply with all metrics recorded before this call, including those of S3 worker processes."""
        text = await self._render_fresh(form, gzip=gzip, by_bucket=by_bucket)
        headers = {"Content-Type": form.value, "Vary": "Accept, Accept-Encoding"}
        if gzip:
            headers["Content-Encoding"] = "gzip"
        return Reply(headers=headers, stream=self._stream_rendering(text), length=sum(map(len, text.pieces)))

    async def _render_fresh(self, form: Form, *, gzip: bool, by_bucket: bool) -> _Rendering:
        stale = self._renders_started
        self._waiting += 1
        try:
            async with self._render_lock:
                text = self._newest.get((form, gzip, by_bucket))
                if text is None or text.number <= stale or not text.pieces:
                    self._renders_started += 1
                    await increments.gather_process_metrics()
                    pieces = await run_in_steps(render(form, gzip=gzip, by_bucket=by_bucket, also=STANDARD))
                    text = self._newest[form, gzip, by_bucket] = _Rendering(self._renders_started, pieces)
                return text
        finally:
            self._waiting -= 1
            if not self._waiting:
                self._newest.clear()

    async def _stream_rendering(self, text: _Rendering) -> AsyncGenerator[bytes]:
        text.readers += 1
        if text not in self._sent:
            self._sent.append(text)
        if len(self._sent) > SENT_MAX:
            self._sent.pop(0).pieces.clear()
        try:
            for index in range(len(text.pieces)):
                if not text.pieces:
                    raise DeadlineExceeded("rest.scrape_too_slow", "the scraper is reading too slowly")
                yield text.pieces[index]
        finally:
            text.readers -= 1
            if not text.readers and text in self._sent:
                self._sent.remove(text)


def _parse_weights(header: str) -> dict[str, float]:
    """Returns the highest weight of each choice in `Accept` or `Accept-Encoding` (RFC 9110, section 12.4.2)."""
    weights: dict[str, float] = {}
    for choice in header.lower().replace(" ", "").split(","):
        name, *parameters = choice.split(";")
        try:
            weight = next((float(parameter[2:]) for parameter in parameters if parameter.startswith("q=")), 1.0)
        except ValueError:
            continue
        weights[name] = max(weights.get(name, 0.0), weight)
    return weights
