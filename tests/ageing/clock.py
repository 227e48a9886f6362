"""Steps the clocks of a run's processes by whole days. The machine's clock stays as it is.

The calendar is a file with an offset in seconds, which each process maps. The offset is added to the wall clock of dwd,
dwctl and TLS, and to dwd's monotonic clock. Timers keep real time, so a step also ends the rests of background workers.

Hazard: a worker runs once or a few times in a stepped day, however often it would run in a real one.
"""

import asyncio
import math
import mmap
import os
import subprocess
import sys
import time
from collections.abc import Callable
from functools import cache
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from dwd.base.units import DAY_SECONDS
from dwd.runtime.clock import SystemClock

ENV_CALENDAR = "AGEING_CALENDAR"
STARTUP = Path(__file__).resolve().with_name("startup")
POLL_SECONDS = 0.05
STEP_TICKS_MIN = 36_000
"""An hour of missed Raft ticks can only come from a step."""
UNWOKEN_WORKER = "metrics.history"
"""With one sample a day, it would write more than it can downsample, and its backlog would slow the run."""


def create_calendar(directory: Path) -> dict[str, str]:
    """Returns the environment variables with which a process and its children follow the new calendar."""
    calendar, library = directory / "calendar", directory / "time.so"
    calendar.write_bytes(bytes(8))
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, STARTUP / "time.c"], check=True)
    return {ENV_CALENDAR: str(calendar), "LD_PRELOAD": str(library), "PYTHONPATH": f"{STARTUP}:{STARTUP.parents[2]}"}


def step_day() -> None:
    _map_offset()[0] += DAY_SECONDS


def today() -> int:
    return _map_offset()[0] // DAY_SECONDS


def follow_calendar() -> None:
    """Patches the clocks of this process. `time.time` stays real, because gRPC derives its deadlines from it."""
    offset, real_ns, real_monotonic = _map_offset(), time.time_ns, SystemClock().monotonic
    time.time_ns = lambda: real_ns() + offset[0] * 10**9
    if any(word.startswith("dwd.") for word in sys.orig_argv):
        SystemClock.monotonic = lambda _: real_monotonic() + offset[0]
        if "run" in sys.orig_argv:
            _wake_workers_at_steps()
            _ignore_steps_in_durations(real_monotonic)
    else:
        import dwctl.credentials

        dwctl.credentials.now_unix_ms = SystemClock().unix_ms


@cache
def _map_offset() -> memoryview:
    with Path(os.environ[ENV_CALENDAR]).open("r+b") as stream:
        return memoryview(mmap.mmap(stream.fileno(), 8)).cast("q")


def _wake_workers_at_steps() -> None:
    from dwd.runtime.workers import WorkerRunner

    initialize = WorkerRunner.__init__

    def poll(runner: WorkerRunner, last_day: int) -> None:
        if (day := today()) != last_day:
            for name in runner._runs.keys() - {UNWOKEN_WORKER}:
                runner._runs[name].signal.set()  # the runner then compares the end of the rest with the clock
        asyncio.get_running_loop().call_later(POLL_SECONDS, poll, runner, day)

    def initialize_and_poll(runner: WorkerRunner, *arguments: Any, **options: Any) -> None:
        initialize(runner, *arguments, **options)
        poll(runner, today())

    WorkerRunner.__init__ = initialize_and_poll


def _ignore_steps_in_durations(real_monotonic: Callable[[], float]) -> None:
    """A step must not look like a silent node, a paused leader, a blocked event loop, or a day of work."""
    from dwd.raft.host.host import Host
    from dwd.raft.host.replica import Replica
    from dwd.runtime.loop_lag import LoopLag
    from dwd.runtime.pacing import Pacer

    last_contact, initialize_lag, tick = Host.last_contact, LoopLag.__init__, Replica.tick

    def last_contact_in_real_time(host: Host, node: Any) -> float:
        seconds = last_contact(host, node)
        return seconds if math.isinf(seconds) else seconds % DAY_SECONDS

    Host.last_contact = last_contact_in_real_time
    Replica.tick = lambda replica, now, missed: tick(replica, now, missed if missed < STEP_TICKS_MIN else 0)
    LoopLag.__init__ = lambda lag, _clock: initialize_lag(lag, SimpleNamespace(monotonic=real_monotonic))
    Pacer.compute_pause = lambda _pacer, _seconds: 0.0
