"""Runs the main loop of `dwctl top`.

A separate thread polls the cluster, so that the keyboard still works while a node hangs.
"""

import threading
import time
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace

from dwctl.top.page import Picture, render_screen
from dwctl.top.panels import build_panels
from dwctl.top.rates import Rates
from dwctl.top.screen import Screen
from dwctl.top.view import View
from dwd.base.errors import DwError
lazy from dwd.pb.admin.v1 import diagnosis_pb2

LATE_SECONDS = 3.0
"""How late a reply may be before the displayed data is marked as out of date.

This allows for the two seconds that the polled node waits for unresponsive peers.
"""


class Poller:
    """Polls the cluster in a thread, and keeps the newest response."""

    def __init__(self, answers: Iterator[diagnosis_pb2.Overview | DwError], screen: Screen) -> None:
        self._newest: deque[diagnosis_pb2.Overview | DwError] = deque(maxlen=1)
        self._failure: Exception | None = None
        threading.Thread(target=self._run, args=(answers, screen), name="asker", daemon=True).start()

    def pop_latest(self) -> diagnosis_pb2.Overview | DwError | None:
        """Returns the newest unread response, or None. Re-raises any error that stopped the polling thread."""
        if self._failure is not None:
            raise self._failure
        return self._newest.pop() if self._newest else None

    def _run(self, answers: Iterator[diagnosis_pb2.Overview | DwError], screen: Screen) -> None:
        try:
            for answer in answers:
                self._newest.append(answer)
                screen.wake()
        except Exception as error:  # noqa: BLE001 - the main thread raises it
            self._failure = error
            screen.wake()


def update_rates_and_panels(found: diagnosis_pb2.Overview, rates: Rates) -> Picture:
    """Updates `rates` from the cluster overview `found`, and returns the data to display with new panels."""
    rates.update(found)
    return Picture(found=found, rates=rates, panels=build_panels(found, rates))


def run(answers: Iterator[diagnosis_pb2.Overview | DwError], view: View, interval_seconds: float) -> None:
    """Runs the live view until the user quits. It takes over the screen only after the first response."""
    first = next(answers)
    if isinstance(first, DwError):
        raise first
    picture, last_reply, error = update_rates_and_panels(first, Rates()), time.monotonic(), ""
    with Screen() as screen, suppress(EOFError):
        poller = Poller(answers, screen)
        while not view.done:
            answer = poller.pop_latest()
            if isinstance(answer, DwError):
                error = f", trying other nodes: {answer.message}"
            elif answer is not None:
                picture, last_reply, error = update_rates_and_panels(answer, picture.rates), time.monotonic(), ""
            age = time.monotonic() - last_reply
            seconds_left = interval_seconds + LATE_SECONDS - age
            trouble = f"out of date for {age:.0f} s{error}" if error or seconds_left <= 0 else ""
            screen.draw(render_screen(replace(picture, trouble=trouble), view, *screen.size()))
            for key in screen.wait(1.0 if trouble else seconds_left):
                view.handle_key(key, picture.panels)
