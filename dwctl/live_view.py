"""Implements --watch: polls whichever node answers, and redraws the page.

If the polled node fails, another node is used, because operators need the view most while nodes are failing.
"""

import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager

lazy from rich.console import Console, Group, RenderableType
lazy from rich.live import Live
lazy from rich.text import Text

from dwctl.output import Output
from dwd.base.errors import DeadlineExceeded, DwError, Unavailable
lazy from dwctl.client import AdminClient

REFRESH_SECONDS = 1.0


def poll_cluster[Answer](
    connect: Callable[[], AbstractContextManager[AdminClient]],
    ask: Callable[[AdminClient], Answer],
    *,
    patient: bool = False,
    seconds: float | None = None,
) -> Iterator[Answer | DwError]:
    """Calls `ask` every `seconds` (default: REFRESH_SECONDS), and yields each result.

    If a node is unavailable or times out, yields the error and tries another node. Before the first result, such an
    error is raised instead, unless `patient` is set. Other errors are always raised, since every node would return
    them.
    """
    answered = patient
    while True:
        try:
            with connect() as client:
                while True:
                    answer = ask(client)
                    answered = True
                    yield answer
                    time.sleep(seconds or REFRESH_SECONDS)
        except (Unavailable, DeadlineExceeded) as error:
            if not answered:
                raise
            yield error
        time.sleep(REFRESH_SECONDS)


def print_and_skip_errors[Answer](sink: Output, answers: Iterator[Answer | DwError]) -> Iterator[Answer]:
    """Yields the successful results in `answers`. Errors are printed instead of yielded."""
    for answer in answers:
        if isinstance(answer, DwError):
            sink.error(answer)
        else:
            yield answer


def show[Answer](
    console: Console, answers: Iterator[Answer | DwError], draw: Callable[[Answer, int], RenderableType]
) -> None:
    """Shows a page on the terminal, and redraws it for each new answer until the user interrupts.

    `draw` receives the answer and the number of lines available. While no node responds, the last page stays visible
    below a notice.
    """
    last: Answer | None = None
    with Live(console=console, auto_refresh=False) as live:
        size = console.size
        for answer in answers:
            if size != (size := console.size):
                console.clear()  # the terminal has rewrapped the last page, so its lines can no longer be counted
            if not isinstance(answer, DwError):
                last = answer
                live.update(draw(last, console.height - 1), refresh=True)
            elif last is not None:
                notice = Text(f"out of date, trying other nodes: {answer.message}", style="bold red")
                notice.truncate(console.width, overflow="ellipsis")
                live.update(Group(notice, draw(last, console.height - 2)), refresh=True)
