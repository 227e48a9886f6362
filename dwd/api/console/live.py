"""Keeps open console pages up to date, by sending new HTML to the browser as server-sent events.

A page consists of parts, which are sections that are rendered and refreshed independently.

Invariants:
* A part is rendered only while it has a viewer. Unless the part is marked `personal`, all viewers with the same URL and
  role share one rendering.
* A stream has no queue. A slow reader skips updates, and gets the newest HTML of each part.
* An open stream does not count as activity, so it never prevents its session's idle timeout.

Source: HTML Living Standard, 9.2 (the format of events).
"""

import asyncio
import re
from collections import OrderedDict
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, field

import structlog
from markupsafe import Markup

from dwd.api.console.page import Page, Part, View
from dwd.api.console.sessions import Session, Sessions
from dwd.base.clock import Clock
from dwd.base.errors import Busy, Unauthenticated
from dwd.meta.core.control.rows import Role
from dwd.runtime.tasks import Tasks

STREAMS_MAX = 32
"""The most open streams on one node.

Each stream occupies a connection of the admin listener, which lets one client address use only half of its connections.
The limit keeps streams from using up that share.
"""
STREAMS_PER_SESSION_MAX = 8
STREAMS_PER_PERSON_MAX = STREAMS_MAX // 2
"""The most open streams per user. Without it, one user, even a read-only one, could use up all streams."""
BEAT_SECONDS = 5.0
"""The heartbeat interval, which lets the browser distinguish a broken connection from an idle cluster."""
KEPT_MAX = 64
"""The most page parts whose HTML is cached after a page is served.

The browser opens the page's event stream soon afterward, and the cache saves rendering the parts again for it.
"""
_LINE_END = re.compile(r"\r\n|\r|\n")
_log = structlog.get_logger("dwd.console")

Render = Callable[[Page, Part, View], Awaitable[Markup]]
"""Renders a part. It returns a failure as HTML instead of raising it."""
_Key = tuple[str, str, Role, str, tuple[tuple[str, str], ...]]


@dataclass(slots=True, kw_only=True, eq=False)
class _Stream:
    session: Session
    view: View
    stirred: asyncio.Event = field(default_factory=asyncio.Event)


@dataclass(slots=True, kw_only=True, eq=False)
class _Feed:
    """The shared HTML of one page part, for one URL and role. `at` is its render time in monotonic seconds."""

    html: str | None = None
    at: float = float("-inf")
    streams: list[_Stream] = field(default_factory=list)
    outdated: asyncio.Event = field(default_factory=asyncio.Event)
    task: asyncio.Task[None] | None = None


class Live:
    """Manages one node's server-sent event streams, and re-renders the page parts that they show."""

    def __init__(self, render: Render, sessions: Sessions, clock: Clock) -> None:
        self._render = render
        self._sessions = sessions
        self._clock = clock
        self._streams: list[_Stream] = []
        self._feeds: dict[_Key, _Feed] = {}
        self._kept: OrderedDict[_Key, _Feed] = OrderedDict()
        self._tasks = Tasks("console", lambda name, error: _log.error("console task failed", task=name, exc_info=error))
        self._closed = False

    def __len__(self) -> int:
        return len(self._streams)

    async def render_initial(self, page: Page, part: Part, view: View) -> Markup:
        """Renders a part during a page load, and caches its HTML for the event stream that the browser opens next."""
        html, key = await self._render(page, part, view), _make_sharing_key(page, part, view)
        if key in self._feeds:
            self._publish(self._feeds[key], html)
        else:
            self._kept[key] = _Feed(html=html, at=self._clock.monotonic())
            if len(self._kept) > KEPT_MAX:
                _ = self._kept.popitem(last=False)
        return html

    def refresh(self) -> None:
        """Re-renders all live page parts immediately. Call it after a change to the cluster."""
        self._kept.clear()
        for feed in self._feeds.values():
            feed.outdated.set()

    def wake_streams(self) -> None:
        """Wakes every stream, so that it rechecks its session."""
        for stream in self._streams:
            stream.stirred.set()

    async def close(self) -> None:
        self._closed = True
        self.wake_streams()
        await self._tasks.close()

    async def stream_events(
        self, session: Session, view: View, parts: Iterable[tuple[Page, Part]]
    ) -> AsyncGenerator[bytes]:
        """Yields an empty chunk once the stream is admitted, and then its events. Raises Busy."""
        if self._closed or not self._has_room(session):
            raise Busy("console.streams", "too many live pages are open", hint="close some pages, or use another node")
        stream, feeds = _Stream(session=session, view=view), {}
        self._streams.append(stream)
        try:
            for page, part in parts:
                feeds[part.name] = self._subscribe(stream, page, part)
            yield b""
            sent: dict[str, str] = {}
            while not self._closed:
                stream.stirred.clear()
                if last_event := self._make_closing_event(stream):
                    yield last_event
                    return
                ready = {name: feed.html for name, feed in feeds.items() if feed.html is not None}
                changed = {name: html for name, html in ready.items() if html != sent.get(name)}
                sent |= changed
                yield b"".join(_encode_event(f"part-{name}", html) for name, html in changed.items()) + _encode_event(
                    "beat", ""
                )
                await _wait_for_event(stream.stirred, BEAT_SECONDS)
        finally:
            self._unsubscribe(stream)

    def _has_room(self, session: Session) -> bool:
        sessions = [stream.session for stream in self._streams if str(stream.session.peer) == str(session.peer)]
        return (
            len(self._streams) < STREAMS_MAX
            and len(sessions) < STREAMS_PER_PERSON_MAX
            and sessions.count(session) < STREAMS_PER_SESSION_MAX
        )

    def _make_closing_event(self, stream: _Stream) -> bytes:
        """Returns the event that ends a stream if its session has ended or changed its role. Otherwise returns b""."""
        try:
            return b"" if self._sessions.role(stream.session) is stream.view.role else _encode_event("stale", "")
        except Unauthenticated as error:
            return _encode_event("ended", error.message)

    def _subscribe(self, stream: _Stream, page: Page, part: Part) -> _Feed:
        key = _make_sharing_key(page, part, stream.view)
        if (feed := self._feeds.get(key)) is None:
            feed = self._kept.pop(key, None)
            if feed is None or self._clock.monotonic() - feed.at > BEAT_SECONDS:
                feed = _Feed()
            feed.task = self._tasks.spawn(self._run_render_loop(feed, page, part), name=part.name)
            self._feeds[key] = feed
        feed.streams.append(stream)
        return feed

    def _unsubscribe(self, stream: _Stream) -> None:
        self._streams.remove(stream)
        for key, feed in list(self._feeds.items()):
            if stream in feed.streams:
                feed.streams.remove(stream)
            if not feed.streams and feed.task is not None:
                feed.task.cancel()
                del self._feeds[key]

    async def _run_render_loop(self, feed: _Feed, page: Page, part: Part) -> None:
        while True:
            if feed.html is not None:
                due_in = None if part.seconds is None else feed.at + part.seconds - self._clock.monotonic()
                await _wait_for_event(feed.outdated, due_in)
            feed.outdated.clear()
            self._publish(feed, await self._render(page, part, feed.streams[-1].view))

    def _publish(self, feed: _Feed, html: str) -> None:
        feed.at = self._clock.monotonic()
        if html != feed.html:
            feed.html = html
            for stream in feed.streams:
                stream.stirred.set()


def _make_sharing_key(page: Page, part: Part, view: View) -> _Key:
    """Returns the key under which viewers share a part's HTML.

    A part of the layout around all pages, such as the cluster status, has the same key on every page.
    """
    viewer = str(view.peer) if part.personal else ""
    return page.path, part.name, view.role, viewer, tuple(sorted(view.arguments.items())) if page.path else ()


async def _wait_for_event(event: asyncio.Event, seconds: float | None) -> None:
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await event.wait()


def _encode_event(name: str, data: str) -> bytes:
    """Encodes a server-sent event. Every line ending starts a new data line, so content cannot forge an event."""
    lines = "".join(f"data: {line}\n" for line in _LINE_END.split(data))
    return f"event: {name}\n{lines}\n".encode(errors="replace")
