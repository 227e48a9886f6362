"""Runs the steps of a background worker concurrently for several targets, such as devices.

A step is one short unit of the worker's job. A target that hangs or fails does not delay the others.
Invariant: a target has at most one step running. A hung disk therefore occupies only one task, however long it hangs.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable, Collection, Hashable
from dataclasses import dataclass

from dwd.base.errors import InvariantViolation
from dwd.runtime.delivery import Destination
from dwd.runtime.pacing import PAUSE_SECONDS_MAX
from dwd.runtime.tasks import Tasks
from dwd.runtime.worker import CURRENT_PACE, Progress

WAIT_SECONDS = 1.0
"""How long `IsolatedSteps.run` waits for a step. A step that takes longer continues in the background."""
IDLE_SECONDS = 2.0
"""The polling interval for an idle target while other targets have work."""
RETRY_SECONDS_MIN, RETRY_SECONDS_MAX = 2.0, 60.0
PACED_SECONDS_MAX = 6.0
"""The longest step duration that is used to compute the pause after a step.

The pause grows with the step's duration. Without this cap, a disk that has just hung would then get a long pause.
"""
FORGET_SECONDS = 60.0
"""How long a target is remembered as slow after its last step, if it is no longer passed to `run`."""


@dataclass(slots=True, kw_only=True)
class _Target(Destination):
    is_slow: bool = False
    ended_at: float = 0.0
    has_more: bool = False
    error: Exception | None = None

    def was_slow_lately(self, now: float) -> bool:
        return self.is_slow and now < self.ended_at + FORGET_SECONDS


class IsolatedSteps[T: Hashable]:
    """Runs one worker's steps in a separate task per target. Closing `tasks` cancels unfinished steps."""

    def __init__(self, tasks: Tasks | None = None) -> None:
        # Steps hand their errors to `run`, so no task fails.
        self._tasks = Tasks("steps", lambda _name, _error: None) if tasks is None else tasks
        self._targets: dict[T, _Target] = {}

    def is_running(self, target: T) -> bool:
        state = self._targets.get(target)
        return state is not None and state.task is not None and not state.task.done()

    async def run(self, targets: Collection[T], step: Callable[[T], Awaitable[bool | None]]) -> Progress:
        """Starts `step` for each target that is due and has no step running.

        Waits up to WAIT_SECONDS for the steps. It waits for a target known to be slow only if all targets are slow.

        A step returns whether it has more to do, or None to be called on every run. The result is THROTTLED if only
        unfinished or paused steps remain. If a step fails, this method raises the error once. That target then backs
        off, while the others continue.
        """
        now = asyncio.get_running_loop().time()
        self._targets = {
            target: state
            for target, state in self._targets.items()
            if (not state.task.cancelled() if state.task else target in targets or state.was_slow_lately(now))
        }
        states = {target: self._targets.setdefault(target, _Target()) for target in targets}
        all_fail = all(state.pause_seconds for state in states.values())  # then the worker's runner backs off
        for target, state in states.items():
            if state.task is None and state.error is None and (all_fail or state.due <= now):
                state.task = self._tasks.spawn(_run_step(state, target, step), name="step")
        await _wait_for_fast_steps(states.values())
        _raise_errors(states.values())
        if any(state.has_more and state.task is None and state.due <= now for state in states.values()):
            return Progress.BUSY
        if any(state.task or state.has_more for state in states.values()):
            return Progress.THROTTLED
        for state in states.values():
            if not state.pause_seconds:
                state.due = -math.inf
        return Progress.IDLE


async def _run_step[T: Hashable](state: _Target, target: T, step: Callable[[T], Awaitable[bool | None]]) -> None:
    loop = asyncio.get_running_loop()
    began, state.has_more = loop.time(), False
    try:
        has_more = await step(target)
    except Exception as error:  # noqa: BLE001 - `run` raises it
        state.error = error
        state.back_off(loop.time(), RETRY_SECONDS_MIN, RETRY_SECONDS_MAX)
    else:
        state.has_more, state.pause_seconds = bool(has_more), 0.0
        state.due = loop.time() + IDLE_SECONDS if has_more is False else -math.inf
        rest_seconds = (min(loop.time() - began, PACED_SECONDS_MAX) - WAIT_SECONDS) * CURRENT_PACE.get()
        if has_more and rest_seconds > 0:
            state.due = loop.time() + min(rest_seconds, PAUSE_SECONDS_MAX)  # the runner did not see this time
    finally:
        state.task, state.ended_at = None, loop.time()
        state.is_slow = state.ended_at - began >= WAIT_SECONDS


async def _wait_for_fast_steps(states: Collection[_Target]) -> None:
    """Waits up to WAIT_SECONDS for the fast targets, or for the slow ones if there are no others."""
    awaited = [state for state in states if not state.is_slow] or states
    running = {state.task: state for state in awaited if state.task}
    if not running:
        await asyncio.sleep(0)
        return
    try:
        _, late = await asyncio.wait(running, timeout=WAIT_SECONDS)
    except asyncio.CancelledError:
        for task in running:
            _ = task.cancel()
        raise
    for task in late:
        running[task].is_slow = True


def _raise_errors(states: Collection[_Target]) -> None:
    errors = [state.error for state in states if state.error is not None]
    for state in states:
        state.error = None
    if errors:
        raise next((error for error in errors if isinstance(error, InvariantViolation)), errors[0])
