"""Counts the requests that a transfer has in flight, whatever the speed of the machine."""

import asyncio
import math
from collections.abc import Callable
from contextlib import suppress
from typing import Any

import pytest

GIVE_UP_SECONDS = 20


class InFlight:
    """Lets the first `after` calls of a method pass, and holds the next ones until `expected` are in flight."""

    def __init__(
        self,
        monkeypatch: pytest.MonkeyPatch,
        owner: object,
        method: str,
        *,
        after: int,
        expected: int,
        counts: Callable[..., bool] = lambda *_: True,
    ) -> None:
        self.peak = self.calls = self._running = 0
        real, is_full = getattr(owner, method), asyncio.Event()

        async def call(*arguments: Any, **keywords: Any) -> Any:
            if not counts(*arguments):
                return await real(*arguments, **keywords)
            self.calls, self._running = self.calls + 1, self._running + 1
            self.peak = max(self.peak, self._running)
            try:
                if self.calls > after:
                    if self.peak < expected:
                        with suppress(TimeoutError):
                            await asyncio.wait_for(is_full.wait(), GIVE_UP_SECONDS)
                    is_full.set()
                return await real(*arguments, **keywords)
            finally:
                self._running -= 1

        monkeypatch.setattr(owner, method, call)
        monkeypatch.setattr("dwd.runtime.request_window.QUICK_SECONDS", math.inf)
