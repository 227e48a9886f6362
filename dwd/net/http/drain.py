"""Closes the connections of an HTTP listener without failing a request.

In HTTP/1.1, a server can ask a client to disconnect only in a response. If the server closes an idle connection, the
client may be sending a request at that moment, and cannot know whether it ran.

So a connection is closed only after it has been idle for QUIET_SECONDS. A busy client sends its next request before
then, and the response tells it to disconnect with `Connection: close`.

Hazard: a request sent just as an idle connection is closed is lost, as at any keep-alive timeout.
Source: RFC 9112 sections 9.5 and 9.6.
"""

import asyncio
from collections.abc import Callable

import structlog

from dwd.base.clock import Clock
from dwd.net.http.http import HttpServer
from dwd.net.http.limiter import ConnectionLimiter
from dwd.net.http.listener import Listener

QUIET_SECONDS = 0.5
LOOK_SECONDS = 0.01
CUT_SECONDS = 0.1
"""How long an aborted request gets to clean up."""

_log = structlog.get_logger("dwd.connections")


async def drain(
    listener: Listener, gate: ConnectionLimiter, http: HttpServer, clock: Clock, *, is_late: Callable[[], bool]
) -> None:
    """Closes a listener's connections gracefully, and aborts the remaining ones once `is_late` returns True.

    The caller must add `Connection: close` to every response.

    The port stays open until the idle connections are gone, because their clients reconnect at once.
    """

    async def wait_while(condition: Callable[[], bool]) -> None:
        while True:
            if not http.has_unsent_bytes():
                gate.close_idle(QUIET_SECONDS)
            if not condition() or is_late():
                return
            await asyncio.sleep(LOOK_SECONDS)

    all_quiet_at = clock.monotonic() + QUIET_SECONDS
    await wait_while(lambda: gate.has_idle_connections() and clock.monotonic() < all_quiet_at)
    listener.stop_accepting()
    await wait_while(lambda: gate.count > 0)
    if gate.count:
        _log.warning(
            "closing remaining connections at shutdown",
            listener=gate.name,
            count=gate.count,
            hint="to wait longer, raise `[stop] drain_seconds`",
        )
    await listener.close()
    http.pre_shutdown()
    await http.shutdown(CUT_SECONDS)
