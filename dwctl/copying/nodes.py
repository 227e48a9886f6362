"""The connections of a copy. Each thread has its own, to a node of its own, and tries another when a call fails."""

from __future__ import annotations

import itertools
import threading
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import replace
from typing import TYPE_CHECKING, TypeVar

from dwd.base.errors import DwError, Unavailable
from dwd.base.units import KIB

if TYPE_CHECKING:
    from dwctl.client import AdminClient

A = TypeVar("A")

PAUSES = (0.2, 0.5, 1.0, 2.0, 4.0, 8.0, 15.0)
"""Seconds between the tries of one call. Together they outlast an election."""
CALL_SECONDS = 30.0
BYTES_PER_SECOND_MIN = 64 * KIB


def seconds_for(size: int) -> float:
    """Returns a timeout for a call that moves so many bytes. Only programs written for 1.2 use it."""
    return CALL_SECONDS + size / BYTES_PER_SECOND_MIN


class Stopped(Exception):
    """The copy ends, and this thread's work with it."""


class Nodes:
    """`first` stays its owner's. It serves all threads where the context names no other node."""

    def __init__(self, first: AdminClient) -> None:
        self._first = first
        self._stopping = threading.Event()
        self._turn = itertools.count()
        self._lock = threading.Lock()
        self._held: dict[int, tuple[AdminClient, ExitStack]] = {}

    def insist(self, act: Callable[[AdminClient], A]) -> A:
        """Calls `act` until it works, or fails for good. It must be harmless when done twice. Raises Stopped too."""
        for pause in PAUSES:
            try:
                return act(self._client())
            except DwError as error:
                if not error.retryable:
                    raise
                self._drop(threading.get_ident())
            self._stopping.wait(pause)
        return act(self._client())

    def go_on(self) -> None:
        """Raises Stopped once the copy ends."""
        if self._stopping.is_set():
            raise Stopped

    def stop(self) -> None:
        """Refuses new calls, and has streams end at their next chunk."""
        self._stopping.set()

    def close(self) -> None:
        """Closes the connections, which ends the calls that are still under way."""
        for thread in list(self._held):
            self._drop(thread)

    def _client(self) -> AdminClient:
        from dwctl.client import connect

        self.go_on()
        cluster, thread = self._first.cluster, threading.get_ident()
        if cluster is None or len(cluster.nodes) == 1:
            return self._first
        if thread not in self._held:
            with self._lock:  # connecting may write down which authorities the cluster trusts
                at, stack = next(self._turn) % len(cluster.nodes), ExitStack()
                turned = replace(cluster, nodes=cluster.nodes[at:] + cluster.nodes[:at])
                try:
                    self._held[thread] = (stack.enter_context(connect(turned)), stack)
                except Unavailable:  # the other threads may fill the link, so that no handshake ends in time
                    self._held[thread] = (self._first, stack)
        return self._held[thread][0]

    def _drop(self, thread: int) -> None:
        if (held := self._held.pop(thread, None)) is not None:
            held[1].close()
