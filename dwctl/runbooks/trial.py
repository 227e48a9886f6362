"""Tests a runbook on a temporary development cluster, with automatic approvals and prepared answers."""

import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from dwctl.interrupts import interrupt_on_termination
from dwd.base.errors import DwError, InvalidArgument
lazy from dwd.pb.admin.v1 import runbooks_pb2 as pb

COMMAND_SECONDS = 900.0
PROGRAM = __name__.partition(".")[0] + ".main"
"""The name of dwctl's main module, which is run as a subprocess and never imported by this module."""


class Trial:
    """Runs dwctl commands against a temporary test cluster.

    The commands use their own configuration directory, so that the operator's current context does not change.
    """

    def __init__(self, root: Path, answers: Mapping[str, str]) -> None:
        self._root, self._answers = root, answers
        self.context = str(root / "cluster")

    def respond_to_step(self, job: str, step: pb.RunbookStep) -> None:
        """Approves a waiting step as a second administrator, or gives the step its prepared answer.

        Raises InvalidArgument if no answer was prepared.
        """
        if step.wants == "approval":
            approver = self._root / f"approver{len(step.replies) + 1}"
            if not approver.exists():
                self.run_dwctl("operator", "add", approver.name, "--role", "admin", "--out", str(approver))
            self.run_dwctl("runbook", "approve", job, "--step", step.step, "--yes", "--context", str(approver))
        elif (name := step.step.partition(".")[0]) in self._answers:
            self.run_dwctl("runbook", "answer", "--step", step.step, "--", job, self._answers[name])
        else:
            raise InvalidArgument("runbook.no_answer", f"{name} needs an answer", hint=f"pass --answer {name}=TEXT")

    def run_dwctl(self, *words: str) -> None:
        """Runs a dwctl command against the test cluster. Raises DwError."""
        environment = {**os.environ, "XDG_CONFIG_HOME": str(self._root), "DWCTL_CLUSTER": self.context}
        command = [sys.executable, "-m", PROGRAM, *words]
        try:
            subprocess.run(command, env=environment, capture_output=True, timeout=COMMAND_SECONDS, check=True)
        except (subprocess.CalledProcessError, subprocess.TimeoutExpired) as error:
            text = (error.stderr or b"").decode(errors="replace")[-1000:]
            raise DwError("runbook.trial", f"`dwctl {words[0]} {words[1]}` failed in the test run: {text}") from None


@contextmanager
def start_trial_cluster(*, nodes: int, regions: str, answers: Mapping[str, str]) -> Iterator[Trial]:
    """Starts a temporary development cluster, and removes it when the block exits, even after an error."""
    with interrupt_on_termination(), tempfile.TemporaryDirectory(prefix="dwd-runbook-") as root:
        scratch = Trial(Path(root), answers)
        try:
            scratch.run_dwctl("dev", "up", "--nodes", str(nodes), "--regions", regions, "--dir", scratch.context)
            yield scratch
        finally:
            if any(Path(scratch.context).glob("*.json")):
                scratch.run_dwctl("dev", "down", "--dir", scratch.context)
