"""Runs calls to a disk that may hang. Each has its own thread, which does not keep the process from exiting."""

import asyncio
import errno
import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any

from dwd.base.errors import DeadlineExceeded
from dwd.runtime.system_errors import build_shortage_error, translate_os_error

CALL_SECONDS = 20.0
CALLS_MAX = 4


class DiskCalls:
    """Runs blocking calls to one disk, with a timeout and a limit on how many may be unfinished."""

    def __init__(self) -> None:
        self._calls: list[Future[Any]] = []

    def is_idle(self) -> bool:
        return all(call.done() for call in self._calls)

    async def run[T](self, work: Callable[[], T]) -> T:
        """Runs `work` on a new thread. Raises DeadlineExceeded, StorageFailed, Busy, or the error of `work`."""
        self._calls = [call for call in self._calls if not call.done()]
        if len(self._calls) >= CALLS_MAX:
            raise DeadlineExceeded("metadata_copy.timeout", "the disk does not respond")
        self._calls.append(call := run_in_new_thread(work))
        try:
            async with asyncio.timeout(CALL_SECONDS):
                return await asyncio.wrap_future(call)
        except TimeoutError:
            raise DeadlineExceeded("metadata_copy.timeout", "the disk does not respond") from None


def run_in_new_thread[T](work: Callable[[], T]) -> Future[T]:
    """Starts `work` on a new thread. Raises Busy if the system cannot create one."""
    call = Future[T]()
    call.set_running_or_notify_cancel()

    def run() -> None:
        try:
            call.set_result(work())
        except OSError as error:
            call.set_exception(translate_os_error(error, "accessing the metadata copy"))
        except Exception as error:  # noqa: BLE001 - it belongs to whoever holds the future
            call.set_exception(error)

    try:
        threading.Thread(target=run, name="dwd-device-copy", daemon=True).start()
    except RuntimeError as error:
        raise build_shortage_error(errno.EAGAIN, "starting a thread for the metadata copy") from error
    return call
