"""What daemons used, from outside and from inside: processor time by thread, and what they counted."""

import contextlib
import json
import os
import pstats
import re
import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from perf.harness.cluster import cpu_seconds, families
from perf.harness.counting.sitecustomize import FOLDER, ORDER, SIGNAL

COUNTING = Path(__file__).parent / "counting"
ANSWER_SECONDS = 30.0
POLL_SECONDS = 0.005
_DEVICE = re.compile(r"[0-9a-f]{6,}_?\d*")
_FOLDERS = re.compile(r".*/(?=dwd/)|.*/site-packages/|.*/python3\.\d+/")


@dataclass(slots=True)
class Used:
    """`seconds` of processor time by daemon and by thread: (node, thread) to seconds. `elapsed`: of the clock."""

    seconds: Counter[tuple[str, str]] = field(default_factory=Counter)
    elapsed: float = 0.0

    def without(self, idle: Used) -> Used:
        """What remains when what an idle cluster uses in the same time is taken off."""
        share = self.elapsed / idle.elapsed if idle.elapsed else 0.0
        left = {key: max(0.0, used - idle.seconds[key] * share) for key, used in self.seconds.items()}
        return Used(Counter(left), self.elapsed)


class Meter:
    """Reads the daemons `pids`, by name. They were started with `environment`."""

    def __init__(self, pids: dict[str, int], folder: Path) -> None:
        self._pids = pids
        self._folder = folder

    @staticmethod
    def environment(folder: Path) -> dict[str, str]:
        """What daemons must be started with, so that they can be told to count into `folder`."""
        folder.mkdir(parents=True, exist_ok=True)
        return {FOLDER: str(folder), "PYTHONPATH": str(COUNTING)}

    @contextlib.contextmanager
    def timed(self) -> Iterator[Used]:
        """Processor time used inside."""
        used, began, before = Used(), time.monotonic(), self._seconds()
        yield used
        used.seconds = Counter({key: value - before.get(key, 0.0) for key, value in self._seconds().items()})
        used.elapsed = time.monotonic() - began

    @contextlib.contextmanager
    def counted(self) -> Iterator[Counter[str]]:
        """Count what the daemons do inside. It slows them down a little: take no times at once."""
        counts: Counter[str] = Counter()
        self._order("count")
        before = self._moved_bytes()
        yield counts
        counts["bytes read or written"] = self._moved_bytes() - before
        counts.update(self._order("stop"))

    @contextlib.contextmanager
    def profiled(self) -> Iterator[Counter[str]]:
        """Count the calls of the main threads inside, by file and function: lines differ between trees."""
        calls: Counter[str] = Counter()
        self._order("profile")
        yield calls
        self._order("stop")
        profile: Any = pstats.Stats(*(str(self._folder / f"{pid}.prof") for pid in self._pids.values()))
        for (file, _, name), (_, count, *_times) in profile.stats.items():
            calls[re.sub(r" at 0x[0-9a-f]+", "", name) if file == "~" else f"{_FOLDERS.sub('', file)}:{name}"] += count

    @contextlib.contextmanager
    def watch_holds(self) -> Iterator[Counter[str]]:
        """Record the longest holds of one daemon's event loop inside, in ms of processor time by place in the code."""
        holds_ms: Counter[str] = Counter()
        self._order("holds")
        yield holds_ms
        holds_ms.update(self._order("stop"))

    def _moved_bytes(self) -> int:
        lines = (
            line.split() for pid in self._pids.values() for line in Path(f"/proc/{pid}/io").read_text().splitlines()
        )
        return sum(int(count) for name, count in lines if name in {"rchar:", "wchar:"})

    def _seconds(self) -> dict[tuple[str, str], float]:
        found: Counter[tuple[str, str]] = Counter()
        for name, (pid, *workers) in zip(self._pids, families(self._pids.values()), strict=True):
            found[name, "worker processes"] = sum(map(cpu_seconds, workers))
            threads = 0
            for task in Path(f"/proc/{pid}/task").iterdir():
                with contextlib.suppress(OSError):  # the thread has just ended
                    nanoseconds = int((task / "schedstat").read_text().split()[0])
                    thread = "main" if task.name == str(pid) else (task / "comm").read_text().strip()
                    found[name, _kind_of(thread)] += nanoseconds / 1e9
                    threads += nanoseconds
            found[name, "ended threads"] = max(0.0, cpu_seconds(pid) - threads / 1e9)
        return dict(found)

    def _order(self, order: str) -> Counter[str]:
        """Have all daemons carry out an order, and return the sum of their counts."""
        (self._folder / ORDER).write_text(order)
        for pid in self._pids.values():
            os.kill(pid, SIGNAL)
        counts: Counter[str] = Counter()
        deadline = time.monotonic() + ANSWER_SECONDS
        for name, pid in self._pids.items():
            answer = self._folder / f"{pid}.json"
            while not answer.exists():
                if time.monotonic() > deadline:
                    raise TimeoutError(f"{name} did not answer the order to {order}")
                time.sleep(POLL_SECONDS)
            counts.update(json.loads(answer.read_text()))
            answer.unlink()
        return counts


def _kind_of(thread: str) -> str:
    """What threads of one pool have in common; those that serve one device are named by its id."""
    return "device" if _DEVICE.fullmatch(thread) else thread.rstrip("0123456789_-")
