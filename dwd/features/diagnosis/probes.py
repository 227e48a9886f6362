"""Runs blocking looks at disks, which may never return, without tying up the daemon's threads.

Invariant: there is at most one thread for each name. Whoever asks while it runs waits for the same answer, so a disk
that hangs costs one thread however often it is asked.
"""

from __future__ import annotations

import asyncio
import errno
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Any, TypeVar, cast

from dwd.base.errors import DeadlineExceeded
from dwd.base.units import format_duration
from dwd.runtime.system_errors import shortage, translated

T = TypeVar("T")


class Probes:
    """Owned by one event loop."""

    def __init__(self) -> None:
        self._running: dict[str, asyncio.Future[Any]] = {}

    async def run(self, name: str, work: Callable[[], T], *, seconds: float) -> T:
        """Returns what `work` does. Raises DeadlineExceeded, Busy, and what `work` raises, an OSError as DwError."""
        running = self._running.get(name) or self._start(name, work)
        done, _ = await asyncio.wait([running], timeout=seconds)
        if not done:
            raise DeadlineExceeded("diagnosis.no_answer", f"no answer within {format_duration(seconds)}")
        outcome = running.result()
        if isinstance(outcome, OSError):
            raise translated(outcome, "probing") from outcome
        if isinstance(outcome, Exception):
            raise outcome
        return cast("T", outcome)

    def _start(self, name: str, work: Callable[[], object]) -> asyncio.Future[Any]:
        loop = asyncio.get_running_loop()

        def probe() -> None:
            try:
                outcome = work()
            except Exception as error:  # noqa: BLE001 - whoever waits raises it
                outcome = error
            with suppress(RuntimeError):  # the loop was closed meanwhile
                loop.call_soon_threadsafe(lambda: self._running.pop(name).set_result(outcome))

        try:
            threading.Thread(target=probe, name="dwd-probe", daemon=True).start()
        except RuntimeError as error:
            raise shortage(errno.EAGAIN, "starting a probe") from error
        self._running[name] = loop.create_future()
        return self._running[name]
