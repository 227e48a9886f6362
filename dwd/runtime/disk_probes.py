"""Runs calls that a hung disk may block forever, each on a thread of its own."""

import asyncio
import errno
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Any, cast

from dwd.base.errors import DeadlineExceeded
from dwd.base.units import format_duration
from dwd.runtime.system_errors import build_shortage_error, translate_os_error


class Probes:
    """Runs disk probes, which may block forever, without tying up the daemon's threads. Use it on one event loop.

    Invariant: each probe name has at most one thread, and concurrent callers share its result. A hung disk therefore
    costs one thread, however often it is probed.
    """

    def __init__(self) -> None:
        self._running: dict[str, asyncio.Future[Any]] = {}

    async def run[T](self, name: str, work: Callable[[], T], *, seconds: float) -> T:
        """Runs `work` in a thread and returns its result.

        Raises DeadlineExceeded, Busy and the errors of `work`, with OSError translated to DwError.
        """
        running = self._running.get(name) or self._start(name, work)
        done, _ = await asyncio.wait([running], timeout=seconds)
        if not done:
            raise DeadlineExceeded("diagnosis.no_answer", f"no response within {format_duration(seconds)}")
        outcome = running.result()
        if isinstance(outcome, OSError):
            raise translate_os_error(outcome, "probing") from outcome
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
            raise build_shortage_error(errno.EAGAIN, "starting a probe") from error
        self._running[name] = loop.create_future()
        return self._running[name]
