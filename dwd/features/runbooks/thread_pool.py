"""Parses and evaluates runbooks in a separate thread pool, so that they cannot starve the rest of the node."""

import asyncio
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from dwd.features.runbooks.core.yield_hook import YIELD_HOOK

THREADS = 3
"""The pool size. It is one more than linting and dry runs can occupy, which leaves a thread for real runs."""
PAUSE_SECONDS = 0.000_5
_POOL = ThreadPoolExecutor(THREADS, thread_name_prefix="runbooks")


async def run_in_pool[*Given, V](work: Callable[[*Given], V], *arguments: *Given) -> V:
    """Runs `work` in the runbook thread pool, and returns its result.

    While it evaluates expressions, the thread pauses often so that the event loop can run. Evaluation stops if the
    caller is canceled.
    """
    caller_gone = threading.Event()

    def pause() -> None:
        if caller_gone.wait(PAUSE_SECONDS):
            raise asyncio.CancelledError

    def run() -> V:
        YIELD_HOOK.set(pause)
        return work(*arguments)

    try:
        return await asyncio.get_running_loop().run_in_executor(_POOL, run)
    finally:
        caller_gone.set()
