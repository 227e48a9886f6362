"""Tells the time that a request waits for its client from the time that the node works on it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable


class Transfer:
    """The state of a connection's current request. Enter it with `with` around every wait for the client.

    Waits may nest and overlap. A transfer that is shed sees its connection close.
    """

    __slots__ = ("_since", "_waited", "_waits", "on_wait", "shed_slowest")

    def __init__(self) -> None:
        self._waits = 0
        self._since = self._waited = 0.0
        self.on_wait: Callable[[], None] | None = None
        """Is called once, when the request next waits."""
        self.shed_slowest: Callable[[], bool] = bool
        """Closes the listener's slowest transfer if it moves next to nothing, and returns whether it did."""

    def __enter__(self) -> None:
        if not self._waits:
            self._since = asyncio.get_running_loop().time()
        self._waits += 1
        if (notify := self.on_wait) is not None:
            self.on_wait = None
            notify()

    def __exit__(self, *_raised: object) -> None:
        self._waited = self.waited_seconds
        self._since = asyncio.get_running_loop().time()
        self._waits -= 1

    @property
    def is_waiting(self) -> bool:
        return self._waits > 0

    @property
    def waited_seconds(self) -> float:
        """How long this request has waited for its client, including the current wait."""
        return self._waited + (asyncio.get_running_loop().time() - self._since if self._waits else 0.0)

    def reset(self) -> None:
        """Prepares for the connection's next request."""
        self._waited, self.on_wait = 0.0, None
