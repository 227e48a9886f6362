"""Shows job progress as a bar on a terminal, or as a line per change in a pipe.

Machine-readable output formats show no progress.
"""

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager

lazy from rich import progress as parts
lazy from rich.progress import Progress
lazy from rich.text import Text

from dwctl.output import Output
from dwd.base.frozen import frozen
from dwd.base.step_titles import step_title
from dwd.base.units import format_bytes, format_time_left
lazy from dwd.pb.admin.v1 import jobs_pb2

BYTES = "bytes"


@frozen
class Seen:
    """A job's last known state, and any error that prevents further updates."""

    job: jobs_pb2.JobInfo
    trouble: str = ""


Show = Callable[[Seen], None]


@contextmanager
def open_job_display(sink: Output) -> Iterator[Show]:
    """Yields a callback that displays each job update."""
    if sink.as_json:
        yield lambda _seen: None
    elif not sys.stderr.isatty():
        yield Lines(sink).show
    else:
        with Bar.progress(sink) as progress:
            yield Bar(progress).show


class Lines:
    """Prints a progress line when a job's step or state changes, or when it starts to wait for something else.

    It also prints a line after each 10% of the job's work.
    """

    def __init__(self, sink: Output) -> None:
        self._sink = sink
        self._last: tuple[str, ...] = ()
        self._blocker = ""

    def show(self, seen: Seen) -> None:
        job = seen.job
        tenth = str(job.done * 10 // job.total) if job.total else ""
        status = (job.state, job.step_name, seen.trouble, tenth)
        if not job.over and (status != self._last or job.blocker not in {"", self._blocker}):
            self._sink.note(format_job_line(seen))
        self._last, self._blocker = status, job.blocker


class Bar:
    """A progress bar that shows a job's step, counts, rate and remaining time, and what the job is waiting for."""

    def __init__(self, progress: Progress) -> None:
        self._progress = progress
        self._task = progress.add_task("", total=None, step="", counts="", blocker="")

    @staticmethod
    def progress(sink: Output) -> Progress:
        class TimeRemaining(parts.TimeRemainingColumn):
            """Extrapolates from the bar, unless the job gives its own estimate."""

            def render(self, task: parts.Task) -> Text:
                return Text() if task.fields.get("has_estimate") else super().render(task)

        return parts.Progress(
            parts.TextColumn("{task.fields[step]}", markup=False),
            parts.BarColumn(),
            parts.TextColumn("{task.fields[counts]}", markup=False),
            TimeRemaining(compact=True),
            parts.TextColumn("{task.fields[blocker]}", markup=False, style="yellow"),
            console=sink.create_stderr_console(),
            transient=True,
        )

    def show(self, seen: Seen) -> None:
        job = seen.job
        total = job.total or len(job.steps) + 1
        done = job.done if job.total else job.step
        speed = self._progress.tasks[self._task].speed
        rate = f"  {format_amount(int(speed), job.unit)}/s" if speed and job.total else ""
        self._progress.update(
            self._task,
            completed=total if job.state == "done" else done,
            total=total,
            step=f"{job.job}  {format_job_step(job)}",
            counts=format_job_progress(job) + rate,
            blocker=describe_blocker(seen),
            has_estimate=bool(job.eta_seconds),
        )


def format_job_line(seen: Seen) -> str:
    """Renders the job in one line."""
    parts = [seen.job.job, format_job_step(seen.job), format_job_progress(seen.job), describe_blocker(seen)]
    return "  ".join(part for part in parts if part)


def format_job_step(job: jobs_pb2.JobInfo) -> str:
    if job.state in {"queued", "paused"} or job.over:
        return job.state
    number = min(job.step + 1, len(job.steps))
    return step_title(job.step_name) + (f" ({number}/{len(job.steps)})" if len(job.steps) > 1 else "")


def format_job_counts(job: jobs_pb2.JobInfo) -> str:
    if not job.total:
        return ""
    done = format_bytes(job.done) if job.unit == BYTES else f"{job.done:,}"
    return f"{done} of {format_amount(job.total, job.unit)}"


def format_job_progress(job: jobs_pb2.JobInfo) -> str:
    """Renders the counts, and the remaining time if the job estimates it."""
    left = f", about {format_time_left(job.eta_seconds)} left" if job.eta_seconds and not job.over else ""
    return format_job_counts(job) + left


def describe_blocker(seen: Seen) -> str:
    if seen.trouble:
        return seen.trouble
    if seen.job.state == "queued":
        return "waiting for a runner"
    return f"waiting for: {seen.job.blocker}" if seen.job.blocker else ""


def format_amount(count: int, unit: str) -> str:
    return format_bytes(count) if unit == BYTES else f"{count:,} {unit}".rstrip()
