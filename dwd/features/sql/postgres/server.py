"""Accepts PostgreSQL connections and manages their lifecycle."""

import asyncio
import secrets
from contextlib import suppress

import structlog

from dwd.base.errors import DwError, Unavailable
from dwd.features.sql.core.errors import Failure, shutting_down_error
from dwd.features.sql.postgres.core import backend
from dwd.features.sql.postgres.core.frontend import CancelRequest
from dwd.features.sql.postgres.core.settings import initial_settings
from dwd.features.sql.postgres.link import Link
from dwd.features.sql.postgres.ports import PostgresOptions
from dwd.features.sql.postgres.session_handler import SessionContext, SessionHandler
from dwd.features.sql.postgres.sign_in import ALPN, Authenticator
from dwd.net.http.limiter import ConnectionLimiter, ConnectionLimits
from dwd.net.http.listener import Listener
from dwd.net.middleware.chain import Middleware
from dwd.runtime.tasks import Tasks

SESSIONS_SHARE = 0.75
"""The share of connections that sessions may use. The rest are reserved for sign-ins and cancel requests."""
CALLER_SHARE = 0.5
"""The largest share of the sessions that a single user, or a single operator token, may hold."""

_log = structlog.get_logger("dwd.sql")


class PostgresServer:
    """The PostgreSQL listener. Call `start` and `stop` once each.

    A client must sign in within the connection limiter's `head_seconds`.
    """

    def __init__(self, means: SessionContext, middleware: Middleware, options: PostgresOptions) -> None:
        self._context, self._options = means, options
        self._authenticator = Authenticator(means.accounts, middleware, options)
        self._sessions: dict[bytes, SessionHandler] = {}
        """The sessions, by cancel key."""
        self._draining, self._emptied = False, asyncio.Event()
        most = options.connections_max
        self._tasks = Tasks("postgres", self._log_failure)
        if options.tls is not None:
            options.tls.context.set_alpn_protocols([ALPN])
        self.gate = ConnectionLimiter("postgres", ConnectionLimits(connections=most, per_address=most), means.clock)
        self._listener = Listener(
            self.gate,
            lambda permit: Link(permit, lambda link: self._tasks.spawn(self._serve(link), name="connection")),
            host=options.host,
            port=options.port,
            clock=means.clock,
            tls=None if options.tls is None else options.tls.context,
            plain_too=True,
            proxies=options.tcp_proxies,
        )

    async def start(self) -> int:
        """Starts listening and returns the port. Raises Unavailable."""
        try:
            return await self._listener.start()
        except OSError as error:
            message = f"cannot listen on {self._options.host}:{self._options.port}: {error.strerror}"
            raise Unavailable(
                "sql.cannot_listen", message, hint="choose another address for [postgres] listen"
            ) from error

    async def stop(self, drain_seconds: float = 0.0) -> None:
        """Ends all sessions with SQLSTATE 57P01 (admin shutdown).

        Idle sessions end immediately, and busy sessions within `drain_seconds`.
        """
        try:
            await self._listener.close()
            self._draining = True
            for handler in self._sessions.values():
                handler.close_when_idle()
            if self._sessions:
                with suppress(TimeoutError):
                    await asyncio.wait_for(self._emptied.wait(), drain_seconds)
        finally:
            await self._tasks.close()

    def on_accounts_changed(self) -> None:
        """Makes every session, even an idle one, check its key or token again and end if it is no longer valid."""
        for handler in self._sessions.values():
            handler.request_recheck()

    async def _serve(self, link: Link) -> None:
        farewell: DwError | None = shutting_down_error()
        try:
            await self._run_session(link)
            farewell = None
        except DwError as error:
            farewell = error
        except OSError:  # TLS failed, or the client takes no more bytes
            farewell = None
        except Exception:
            farewell = Failure.INTERNAL.error("the session failed")
            raise
        finally:
            link.close(b"" if farewell is None else backend.encode_error_response(farewell, fatal=True))

    async def _run_session(self, link: Link) -> None:
        opening = await self._authenticator.negotiate_encryption(link)
        if isinstance(opening, CancelRequest):
            if (cancelled := self._sessions.get(opening.key)) is not None:
                cancelled.cancel()
            return
        client = await self._authenticator.sign_in(link, opening)
        settings = initial_settings(
            opening.parameters,
            self._context.time_zones,
            infer_types=self._options.infer_parameter_types,
            dialect=self._options.choose_dialect(),
        )
        self._require_session_slot(client.request.who)
        link.mark_authenticated()
        # Clients take the first half for a process id, which must be positive. It is as secret as the second.
        key = (1 << 62 | secrets.randbits(62)).to_bytes(8)
        handler = self._sessions[key] = SessionHandler(link, client, self._context)
        try:
            await link.send(backend.encode_key_data(key))
            await handler.serve(settings, self._options.idle_seconds)
        finally:
            del self._sessions[key]
            if self._draining and not self._sessions:
                self._emptied.set()

    def _require_session_slot(self, who: str) -> None:
        if self._draining:
            raise shutting_down_error()
        most, hint = (
            int(self._options.connections_max * SESSIONS_SHARE),
            "close some sessions, or connect to another node",
        )
        if len(self._sessions) >= most:
            raise Failure.BUSY.error(f"this node already has {most} sessions", hint=hint)
        own = sum(handler.who == who for handler in self._sessions.values())
        if own >= most * CALLER_SHARE:
            raise Failure.BUSY.error(f"{who} already has {own} sessions on this node", hint=hint)

    def _log_failure(self, name: str, error: BaseException) -> None:
        _log.error("PostgreSQL connection failed", task=name, exc_info=error)
