"""Where the threads and tasks of this process stand. No value of any variable is shown."""

from __future__ import annotations

import asyncio
import sys
import threading
from collections import Counter
from collections.abc import Iterator
from types import FrameType
from typing import Any

TASKS_MAX = 5_000


def stacks() -> str:
    """Lists each distinct stack once, innermost frame last, with how many stand there. Call it on the event loop."""
    names = {thread.ident: thread.name for thread in threading.enumerate()}
    found: Counter[str] = Counter()
    for ident, frame in sys._current_frames().items():  # noqa: SLF001 - the documented way
        found[_entry(f"thread {names.get(ident, '?').rstrip('_0123456789')}", [*_callers(frame)][::-1])] += 1
    tasks = list(asyncio.all_tasks())
    for task in tasks[:TASKS_MAX]:
        found[_entry(f"task {task.get_name().rstrip('-0123456789')}", [*_awaited(task.get_coro())])] += 1
    head = f"{len(names)} threads, {len(tasks)} tasks\n"
    return "\n".join([head, *(f"{count} x {entry}\n" for entry, count in found.most_common())])


def _entry(title: str, frames: list[FrameType]) -> str:
    places = (f"  {one.f_globals.get('__name__')}:{one.f_lineno} {one.f_code.co_qualname}" for one in frames)
    return "\n".join([title, *places])


def _callers(frame: FrameType | None) -> Iterator[FrameType]:
    while frame is not None:
        yield frame
        frame = frame.f_back


def _awaited(coroutine: Any) -> Iterator[FrameType]:
    """Follows the awaits down. A task's own stack would end at its outermost coroutine."""
    while (frame := getattr(coroutine, "cr_frame", None)) is not None:
        yield frame
        coroutine = coroutine.cr_await
