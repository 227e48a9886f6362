"""Gives each copy thread its own node connection, and switches nodes when a call fails."""

import itertools
import threading
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import replace

from dwd.base.errors import DwError, Unavailable
lazy from dwctl.client import AdminClient

PAUSES = (0.2, 0.5, 1.0, 2.0, 4.0, 8.0, 15.0)
"""The pauses between retries, in seconds. Together they last longer than a Raft leader election."""


class Stopped(Exception):
    """Raised in a worker thread when the copy is stopping."""


class Nodes:
    """A pool of node connections, with one connection per thread.

    `first` is an open connection that the caller still owns. All threads share it if dwctl knows only one node of the
    cluster. A thread also uses it if the thread cannot open its own connection.
    """

    def __init__(self, first: AdminClient) -> None:
        self._first = first
        self._stopping = threading.Event()
        self._turn = itertools.count()
        self._lock = threading.Lock()
        self._held: dict[int, tuple[AdminClient, ExitStack]] = {}

    def call_with_retries[A](self, act: Callable[[AdminClient], A]) -> A:
        """Calls `act`, which must be idempotent, and retries transient errors. Raises its last error, or Stopped."""
        for pause in PAUSES:
            try:
                return act(self._get_client())
            except DwError as error:
                if not error.retryable:
                    raise
                self._close_connection(threading.get_ident())
            self._stopping.wait(pause)
        return act(self._get_client())

    def raise_if_stopped(self) -> None:
        """Raises Stopped if the copy is stopping."""
        if self._stopping.is_set():
            raise Stopped

    def stop(self) -> None:
        """Rejects new calls and makes streams stop at their next chunk."""
        self._stopping.set()

    def close(self) -> None:
        """Closes the connections, which ends the calls that are still under way."""
        for thread in list(self._held):
            self._close_connection(thread)

    def _get_client(self) -> AdminClient:
        from dwctl.client import connect

        self.raise_if_stopped()
        cluster, thread = self._first.cluster, threading.get_ident()
        if cluster is None or len(cluster.nodes) == 1:
            return self._first
        if thread not in self._held:
            with self._lock:  # connecting may write down which authorities the cluster trusts
                index, stack = next(self._turn) % len(cluster.nodes), ExitStack()
                rotated = replace(cluster, nodes=cluster.nodes[index:] + cluster.nodes[:index])
                try:
                    self._held[thread] = (stack.enter_context(connect(rotated)), stack)
                except Unavailable:  # the other threads may fill the link, so that no handshake ends in time
                    self._held[thread] = (self._first, stack)
        return self._held[thread][0]

    def _close_connection(self, thread: int) -> None:
        if (held := self._held.pop(thread, None)) is not None:
            held[1].close()
