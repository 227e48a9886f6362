"""Wakes background workers after a change in this process that may have created work for them.

There is one signal for the whole process. Workers on an idle node sleep instead of polling (`dwd.runtime.quiet`). A
needless notification is harmless: it only makes them poll again for a while.
"""

from collections.abc import Callable
from contextlib import suppress

_waiters: set[Callable[[], object]] = set()


def notify() -> None:
    """Wakes all waiters. Call it after the change, on any thread. It is cheap enough for every request."""
    while _waiters:
        try:
            waiter = _waiters.pop()
        except KeyError:  # another thread took it
            return
        with suppress(RuntimeError):  # its event loop is closed
            waiter()


def watch_next(waiter: Callable[[], object]) -> None:
    """Registers `waiter` to be called once, on the thread that next calls `notify`."""
    _waiters.add(waiter)


def unwatch(waiter: Callable[[], object]) -> None:
    _waiters.discard(waiter)
