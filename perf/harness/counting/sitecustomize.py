"""Counts inside a daemon what its processor time does not tell. Python imports it where PYTHONPATH names this folder.

It works on daemons of any tree, and costs nothing until it is told to count. On `SIGNAL` a daemon carries out the order
in the folder that `FOLDER` names ("count", "profile", "holds" or "stop") and answers there with a JSON document.
"""

import asyncio
import cProfile
import ctypes
import json
import os
import signal
import sys
import threading
import time
import traceback
from collections import Counter
from contextlib import ExitStack
from importlib import import_module
from pathlib import Path
from typing import Any

FOLDER, ORDER = "COUNTS_FOLDER", "order"
SMALL_PARTS = "ALLOW_SMALL_PARTS"
"""With this variable, an upload may have parts of any size. Otherwise 10,000 parts take 49 GiB."""
SIGNAL = signal.SIGUSR1
OF_THE_LOOP = {"create_task": "tasks", "call_later": "timers", "call_soon_threadsafe": "hand-overs"}
"""What a call of each method counts as. uvloop's `call_at` calls `call_later`."""
WATCH = "dwd.net.rpc.exchange.watch"
"""Every message of an exchange passes its `StallWatch.write`, whether gRPC or a socket carries it."""
TICK_SECONDS, SAMPLE_SECONDS = 0.005, 0.03
FRAMES = 6
_PR_SET_NAME = 15
_NAME_BYTES = 15


class Counting:
    """What one process did since it was told to count."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._counts: Counter[str] = Counter()
        self._ending = ExitStack()

    def signalled(self, *_: object) -> None:
        """Obey between two callbacks of the loop: a signal may arrive in the middle of anything."""
        asyncio.get_running_loop().call_soon_threadsafe(self._obey)

    def _obey(self) -> None:
        orders = {
            "count": self._count,
            "profile": self._profile,
            "holds": self._watch_holds,
            "stop": self._ending.close,
        }
        orders[(self._folder / ORDER).read_text()]()
        unfinished = self._folder / f"{os.getpid()}.unfinished"
        unfinished.write_text(json.dumps(self._counts))
        unfinished.rename(self._folder / f"{os.getpid()}.json")

    def _count(self) -> None:
        self._counts = Counter(dict.fromkeys((*OF_THE_LOOP.values(), "messages", "bytes sent"), 0))
        for method, what in OF_THE_LOOP.items():
            self._count_calls(type(asyncio.get_running_loop()), method, what)
        self._count_calls(import_module(WATCH).StallWatch, "write", "messages")
        before = statements()
        self._ending.callback(lambda: self._counts.update(SQL=(statements() - before).total()))

    def _count_calls(self, owner: type[Any], method: str, what: str) -> None:
        plain = getattr(owner, method)

        def counted(*arguments: Any, **options: Any) -> Any:
            self._counts[what] += 1
            if what == "messages":
                self._counts["bytes sent"] += size_of(arguments[-1])
            return plain(*arguments, **options)

        setattr(owner, method, counted)
        self._ending.callback(setattr, owner, method, plain)

    def _profile(self) -> None:
        """Count calls. Their processor time is not asked for: that would be a system call at each call and return."""
        profile = cProfile.Profile()
        self._ending.callback(profile.dump_stats, self._folder / f"{os.getpid()}.prof")
        self._ending.enter_context(profile)

    def _watch_holds(self) -> None:
        self._counts = Counter()
        self._ending.callback(HoldWatch(self._counts).stop)


class HoldWatch:
    """Records the event loop's longest processor time between two turns of a timer, in ms by the place in the code.

    A thread samples the place, so short holds have none.
    """

    def __init__(self, holds_ms: Counter[str]) -> None:
        self._holds_ms, self._place = holds_ms, ""
        self._loop_thread, self._stopped = threading.get_ident(), threading.Event()
        self._clock = time.pthread_getcpuclockid(self._loop_thread)
        self._ticked = time.clock_gettime(self._clock)
        self._tick()
        threading.Thread(target=self._sample, name="holds", daemon=True).start()

    def stop(self) -> None:
        self._stopped.set()
        self._timer.cancel()

    def _tick(self) -> None:
        now = time.clock_gettime(self._clock)
        self._holds_ms[self._place] = max(self._holds_ms[self._place], round(1000 * (now - self._ticked)))
        self._ticked, self._place = now, ""
        self._timer = asyncio.get_running_loop().call_later(TICK_SECONDS, self._tick)

    def _sample(self) -> None:
        while not self._stopped.wait(SAMPLE_SECONDS):
            if time.clock_gettime(self._clock) - self._ticked > SAMPLE_SECONDS:
                stack = traceback.walk_stack(sys._current_frames()[self._loop_thread])  # noqa: SLF001 - it is documented
                places = [f"{frame.f_code.co_filename}:{line}" for frame, line in stack]
                ours = [place.rpartition("/dwd/")[2] for place in places if "/dwd/" in place]
                self._place = " < ".join(ours[:FRAMES])


def statements() -> Counter[Any]:
    """Return how many statements each open SQLite connection has run: each is looked up in its cache once."""
    caches = {connection: connection.cache_stats() for connection in sys.modules["apsw"].connections()}
    return Counter({connection: cache["hits"] + cache["misses"] for connection, cache in caches.items()})


def size_of(message: Any) -> int:
    """Return the bytes of a buffer, a protobuf message, a `Scattered` message, or a sequence of them."""
    message = getattr(message, "pieces", message)
    if isinstance(message, (list, tuple)):
        return sum(map(size_of, message))
    return int(message.ByteSize()) if hasattr(message, "ByteSize") else len(message)


def name_threads() -> None:
    """Let the system know each thread by the name that Python has for it."""
    libc = ctypes.CDLL(None)
    bootstrap = threading.Thread._bootstrap_inner  # type: ignore[attr-defined]  # noqa: SLF001 - there is no other hook

    def named(thread: threading.Thread) -> None:
        _ = libc.prctl(_PR_SET_NAME, thread.name.encode()[-_NAME_BYTES:], 0, 0, 0)
        bootstrap(thread)

    threading.Thread._bootstrap_inner = named  # type: ignore[attr-defined]  # noqa: SLF001


def install() -> None:
    folder = os.environ.get(FOLDER)
    if folder is None:
        return
    _ = signal.signal(SIGNAL, Counting(Path(folder)).signalled)
    name_threads()
    if SMALL_PARTS in os.environ:
        vars(import_module("dwd.meta.core.shard.uploads"))["PART_BYTES_MIN"] = 1


install()
