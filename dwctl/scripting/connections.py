"""Manages the connections of a Python client, which may live for months and be shared by several threads."""

import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from dwctl.client import AdminClient, connect
from dwctl.context import read_cluster
from dwctl.renewal import renew_when_due
from dwd.base.errors import DwError
from dwd.base.frozen import frozen

REUSE_SECONDS = 10.0
"""How long a connection may be reused.

Reconnecting picks up new credentials, and avoids a node that failed while the client was idle.
"""


@frozen
class _Connection:
    admin: AdminClient
    cleanup: ExitStack
    expires: float


class Connections:
    """Lends each connection to one call at a time, and keeps at most one idle connection."""

    def __init__(self, context_file: Path) -> None:
        self._context_file = context_file
        self._warned: set[str] = set()
        self._lock = threading.Lock()
        self._idle: _Connection | None = None

    @contextmanager
    def connect(self) -> Iterator[AdminClient]:
        """Opens a new connection, and renews the operator's certificate if that is due. Raises DwError."""
        cluster = read_cluster(self._context_file)
        with connect(cluster, warned=self._warned) as admin:
            renew_when_due(admin, cluster)
            yield admin

    @contextmanager
    def borrow(self) -> Iterator[AdminClient]:
        """Yields a connection for one call, reusing the idle connection if that is recent enough.

        After a retryable error the connection is closed, so that the next call chooses a node again.
        """
        connection, reusable = self._reuse_or_connect(), False
        try:
            yield connection.admin
            reusable = True
        except DwError as error:
            reusable = not error.retryable
            raise
        finally:
            if surplus := self._swap_idle(connection) if reusable else connection:
                surplus.cleanup.close()

    def close(self) -> None:
        if connection := self._swap_idle(None):
            connection.cleanup.close()

    def _reuse_or_connect(self) -> _Connection:
        if connection := self._swap_idle(None):
            if time.monotonic() < connection.expires:
                return connection
            connection.cleanup.close()
        cleanup = ExitStack()
        admin = cleanup.enter_context(self.connect())
        return _Connection(admin=admin, cleanup=cleanup, expires=time.monotonic() + REUSE_SECONDS)

    def _swap_idle(self, connection: _Connection | None) -> _Connection | None:
        with self._lock:
            previous, self._idle = self._idle, connection
        return previous
