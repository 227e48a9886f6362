"""Runs lookups on the first server that answers, on threads that nothing else uses."""

import asyncio
import threading
from collections.abc import Callable
from contextlib import closing

from dwd.base.clock import Clock
from dwd.base.errors import Busy, Unavailable
from dwd.features.ldap.connection import Connection, is_installed
from dwd.features.ldap.reader import DirectoryReader
from dwd.features.ldap.store import LdapConfig
from dwd.runtime.threads import start_thread_pool

AVOID_SECONDS = 30.0
"""How long a server that has failed is tried last."""
PENDING_MAX, PENDING_IN_OUTAGE_MAX = 64, 4
"""A waiting sign-in occupies one of its listener's request slots, so few may wait."""
NOT_INSTALLED = "this node lacks python-ldap: install the extra dwd[ldap] on every node, and restart it"


class LdapClient:
    def __init__(self, clock: Clock, *, threads: int, timeout_seconds: float) -> None:
        self._clock, self._timeout_seconds = clock, timeout_seconds
        self._pool = start_thread_pool(threads, "ldap")
        self._avoid_until: dict[str, float] = {}
        self._pending = 0

    def close(self) -> None:
        self._pool.shutdown(wait=False, cancel_futures=True)

    async def run[T](self, config: LdapConfig, lookup: Callable[[DirectoryReader], T]) -> T:
        """Returns the result of `lookup`, which starts over if a server fails. Raises Unavailable or Busy."""
        if not is_installed():
            raise Unavailable("ldap.not_installed", NOT_INSTALLED, hint="see `dwctl help ldap`")
        is_outage = all(map(self._is_avoided, config.settings.servers))
        if self._pending >= (PENDING_IN_OUTAGE_MAX if is_outage else PENDING_MAX):
            raise Busy("ldap.busy", "too many sign-ins are waiting for the directory", retry_after_seconds=1)
        abandoned, loop = threading.Event(), asyncio.get_running_loop()
        self._pending += 1
        try:
            async with asyncio.timeout(self._timeout_seconds):
                return await loop.run_in_executor(self._pool, self._try_servers, config, lookup, abandoned)
        except TimeoutError:
            raise Unavailable("ldap.unavailable", f"the directory took over {self._timeout_seconds:g} s") from None
        finally:
            self._pending -= 1
            abandoned.set()

    def _try_servers[T](
        self, config: LdapConfig, lookup: Callable[[DirectoryReader], T], abandoned: threading.Event
    ) -> T:
        failures = []
        for server in sorted(config.settings.servers, key=self._is_avoided):
            if abandoned.is_set():
                break
            try:
                with closing(Connection(config.settings, server, abandoned.is_set)) as connection:
                    result = lookup(DirectoryReader(connection, config, self._clock.unix_ms()))
            except Unavailable as error:
                self._avoid_until[server] = self._clock.monotonic() + AVOID_SECONDS
                failures.append(f"{server}: {error.message}")
            else:
                self._avoid_until.pop(server, None)
                return result
        raise Unavailable("ldap.unavailable", "; ".join(sorted(failures)), hint="see `dwctl help ldap`")

    def _is_avoided(self, server: str) -> bool:
        return self._clock.monotonic() < self._avoid_until.get(server, 0)
