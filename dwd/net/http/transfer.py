"""Measures how long a request waits for its client, as opposed to how long the node works on it."""

import asyncio
from collections.abc import Callable

from dwd.base.units import KIB

TRANSFER_BYTES = 512 * KIB
"""The memory that admission control budgets for one large upload or download."""
CREDIT_SECONDS = 20.0
"""How many seconds a client may lag behind the minimum transfer rate.

The allowance is needed because TCP reports a slow reader's progress only every few seconds.
"""


class Transfer:
    """Measures how long a connection's current request waits for its client. Wrap each wait in `with transfer`.

    Waits may nest and overlap. To shed load, the server may close the request's connection.
    """

    __slots__ = ("_since", "_waited", "_waits", "on_wait")

    def __init__(self) -> None:
        self._waits = 0
        self._since = self._waited = 0.0
        self.on_wait: Callable[[], None] | None = None
        """A callback that runs once, when the request next waits for its client."""

    def __enter__(self) -> None:
        if not self._waits:
            self._since = asyncio.get_running_loop().time()
        self._waits += 1
        if (notify := self.on_wait) is not None:
            self.on_wait = None
            notify()

    def __exit__(self, *_raised: object) -> None:
        now = asyncio.get_running_loop().time()
        self._waited, self._since = self._waited + now - self._since, now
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


class RateCredit:
    """Tracks how many seconds a client is ahead of the minimum transfer rate.

    Only the time that the node spends waiting for the client counts against it.
    """

    __slots__ = ("_moved_bytes", "_waited_seconds", "seconds")

    def __init__(self, moved_bytes: int) -> None:
        self._moved_bytes, self._waited_seconds, self.seconds = moved_bytes, 0.0, CREDIT_SECONDS

    def may_be_exhausted(self, waited_seconds: float) -> bool:
        """Returns whether the credit has run out, assuming that no bytes were transferred since the last update."""
        return waited_seconds - self._waited_seconds > self.seconds

    def update(self, moved_bytes: int, waited_seconds: float, bytes_per_second_min: int) -> None:
        """Updates the credit from the request's running totals.

        If the client exceeded the minimum rate since the last update, a negative credit is first reset to zero.
        """
        gain = (moved_bytes - self._moved_bytes) / bytes_per_second_min - (waited_seconds - self._waited_seconds)
        self.seconds = min(CREDIT_SECONDS, gain + (max(0.0, self.seconds) if gain > 0 else self.seconds))
        self._moved_bytes, self._waited_seconds = moved_bytes, waited_seconds
