"""Follows a runbook run until it ends, through any node that responds.

The run's script steps are executed on this machine if the operator allowed scripts.
"""

import os
import signal
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial

from dwctl.interrupts import interrupt_on_termination
from dwctl.invocation import current_invocation
from dwctl.jobs import AGAIN_SECONDS, SILENT_SECONDS_MAX
from dwctl.output import Output
from dwctl.runbooks import page
from dwctl.session import Client, admin
from dwd.base.client_variables import CONTEXT_VARIABLE
from dwd.base.errors import Conflict, DeadlineExceeded, DwError, OutcomeUnknown
lazy from dwd.pb.admin.v1 import runbooks_pb2 as pb

LOOK_SECONDS = 0.5
ASK_SECONDS = 2.0
OUTPUT_BYTES_MAX = 64 * 1024
"""The maximum number of bytes of a script's output that are sent to the cluster.

The cluster redacts secrets, and then stores only a much shorter part of the output. A secret that this limit cuts in
two might not be recognized. The limit is high so that such a cut falls outside the stored part.
"""


class Follower:
    """Follows one run. `attend` is called for each step that waits for an approval or an answer."""

    def __init__(
        self,
        job: str,
        context: str | None,
        sink: Output,
        *,
        scripts: bool,
        attend: Callable[[pb.RunbookStep], None] = lambda _: None,
    ) -> None:
        self._job, self._context, self._sink, self._scripts, self._attend = job, context, sink, scripts, attend
        self._shown: dict[str, tuple[str, str]] = {}
        self._unreported: pb.RunbookWord | None = None
        self._last_reply_at, self._deadline = time.monotonic(), current_invocation().deadline()

    def follow(self) -> None:
        """Shows the run's progress until the run ends. The run continues if dwctl is interrupted.

        Raises DwError if the run fails, Conflict if it is canceled, and OutcomeUnknown if no node responds.
        """
        see = f"see `dwctl runbook status {self._job} --follow{' --allow-scripts' if self._scripts else ''}`"
        while True:
            try:
                with admin(self._context) as client:
                    return print_run_result(self._watch(client), self._sink)
            except KeyboardInterrupt:
                hint = f"{see}, or undo it with `dwctl job cancel {self._job}`"
                self._sink.report_interrupt(f"{self._job} is still running", hint, job=self._job)
                raise
            except DwError as error:
                if not error.retryable:
                    raise
                if time.monotonic() > min(self._deadline, self._last_reply_at + SILENT_SECONDS_MAX):
                    message = f"stopped following {self._job} before it finished: {error.message}"
                    raise OutcomeUnknown("job.not_over", message, hint=see, job=self._job) from error
            time.sleep(AGAIN_SECONDS)

    def _watch(self, client: Client) -> pb.RunbookRun:
        make_request = client.runbooks_pb.GetRunbookRunRequest
        while True:
            client.refresh_trust()  # the run may be replacing the authority
            if self._unreported is not None:
                with suppress(Conflict):  # it has arrived before, or the step has ended without it
                    client.change(client.runbooks.ReportRunbookScript, self._unreported)
                self._unreported = None
            run = client.ask(client.runbooks.GetRunbookRun, make_request(job=self._job, brief=True))
            for step in run.steps:
                self._show(run, step)
                if step.wants == "script" and self._scripts and self._unreported is None and not run.over:
                    self._run_script(client, step)
                elif step.wants in {"approval", "answer"}:
                    self._attend(step)
            self._last_reply_at = time.monotonic()
            if run.over:
                return client.ask(client.runbooks.GetRunbookRun, make_request(job=self._job))
            if self._last_reply_at > self._deadline:
                raise DeadlineExceeded("dwctl.timeout", "--timeout has expired")
            time.sleep(LOOK_SECONDS)

    def _show(self, run: pb.RunbookRun, step: pb.RunbookStep) -> None:
        news = (step.state, step.next or step.job)
        quiet = step.state in {"running", "waiting"} and not news[1] and step.action not in {"wait", "check"}
        if not (self._sink.as_json or quiet or self._shown.get(step.step) == news):
            if not self._shown:
                page.show_head(run)
            self._shown[step.step] = news
            page.show_step(step)

    def _run_script(self, client: Client, step: pb.RunbookStep) -> None:
        report = client.runbooks_pb.RunbookWord(job=self._job, step=step.step)
        try:
            claim = client.change(client.runbooks.ClaimRunbookScript, report)
        except Conflict:  # the operator's other terminal claimed it first, or the run is paused
            return
        report.attempt = claim.attempt
        chosen = {CONTEXT_VARIABLE: self._context} if self._context else {}
        try:
            with interrupt_on_termination():
                cancelled = partial(self._should_kill_script, client, step.step)
                result = run_script(claim.script, {**chosen, **claim.environment}, claim.seconds, cancelled)
        except KeyboardInterrupt:
            with suppress(DwError):  # the step can be answered all the same
                client.change(client.runbooks.AbandonRunbookScript, report)
            raise
        if result:
            code, output = result
            report.negative, report.text = bool(code), f"{output}\nexit code {code}" if code else output
            self._unreported = report

    def _should_kill_script(self, client: Client, path: str) -> bool:
        """Returns whether a running script must be killed, because its step was abandoned or the run has ended.

        Canceling the run does not by itself count, because a canceled run still executes undo scripts. Returns False if
        no node responds, so that the script continues.
        """

        def is_step_over(node: Client) -> bool:
            request = node.runbooks_pb.GetRunbookRunRequest(job=self._job, brief=True)
            run = node.ask(node.runbooks.GetRunbookRun, request, seconds=ASK_SECONDS)
            return run.over or any(step.step == path and step.state == "abandoned" for step in run.steps)

        with suppress(DwError):
            return is_step_over(client)
        with suppress(DwError), admin(self._context) as fallback:
            return is_step_over(fallback)
        return False


def run_script(
    script: str, environment: Mapping[str, str], seconds: float, cancelled: Callable[[], bool] = lambda: False
) -> tuple[int, str] | None:
    """Runs a shell script, and returns its exit code and output.

    On timeout or cancellation, kills the script's process group and returns None.
    """
    with (
        tempfile.TemporaryFile() as output,
        subprocess.Popen(
            ["/bin/sh", "-ec", script],
            env={**os.environ, **environment},
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
        ) as process,
    ):
        killed = threading.Event()

        def kill() -> None:
            if process.poll() is None:
                killed.set()
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)

        timer = threading.Timer(seconds, kill)  # a slow answer of the cluster must not extend the time-out
        try:
            timer.start()
            while process.returncode is None:
                try:
                    process.wait(LOOK_SECONDS)
                except subprocess.TimeoutExpired:
                    if cancelled():
                        kill()
        finally:
            timer.cancel()
            kill()
        if killed.is_set():
            return None
        output.seek(0)
        return process.returncode, output.read(OUTPUT_BYTES_MAX).decode(errors="replace")


def print_run_result(run: pb.RunbookRun, sink: Output) -> None:
    """Prints a finished run's outcome. Raises DwError if the run failed, and Conflict if it was canceled."""
    see = f"see `dwctl runbook status {run.job}`"
    sink.print_result(page.run_document(run), f"\n{run.job} done; {run.outcome}" if run.state == "done" else "")
    if run.state == "failed":
        raise DwError("runbook.failed", f"{run.job} failed: {run.outcome}", hint=see, job=run.job)
    if run.state == "cancelled":
        raise Conflict("job.cancelled", f"{run.job}: {run.outcome}", hint=see, job=run.job)
