"""Defines a worker that takes items from a queue and processes them in batches, with a blocking function `turn`.

The daemon runs the worker on a thread. The simulator runs it in virtual time.
Invariant: calls of `turn` never overlap, and they receive the items in the order in which they were queued.
"""

import queue
import threading
from collections.abc import Callable
from typing import Protocol

type Turn[T] = Callable[[T, Callable[[], T]], bool]
"""The function that a worker calls to process one batch, as `turn(first, more)`. It returns False to stop the worker.

`first` is the first item. Each call of `more` returns another item, or raises `queue.Empty` when nothing is queued.
"""


class Mailbox[T](Protocol):
    """The queue of a running worker."""

    def put(self, item: T) -> None:
        """Queues the item without blocking."""
        ...


class StartWorker(Protocol):
    def __call__[T](self, name: str, turn: Turn[T]) -> Mailbox[T]: ...


def start_thread[T](name: str, turn: Turn[T]) -> Mailbox[T]:
    """Starts a worker on its own daemon thread. Implements `StartWorker`."""
    mailbox: queue.SimpleQueue[T] = queue.SimpleQueue()

    def run() -> None:
        while turn(mailbox.get(), mailbox.get_nowait):
            pass

    threading.Thread(target=run, name=name, daemon=True).start()
    return mailbox
