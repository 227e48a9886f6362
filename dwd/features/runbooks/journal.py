"""Stores runbook runs and their steps in the control Raft group.

A run's secrets are encrypted, and wiped when it ends. A run begins as a stored request, called an *order*. The order
gives the run's job the data that must not appear in job arguments, such as secrets.
"""

import json
import secrets as chance
from collections.abc import Callable, Mapping
from typing import Any

from dwd.base.errors import DwError, NotFound, OutcomeUnknown, PermissionDenied
from dwd.base.frozen import frozen
from dwd.base.ids import JobId, job_name
from dwd.features.runbooks.context import RunbookContext
from dwd.features.runbooks.core.admin_port import Actor
from dwd.features.runbooks.core.model import JOB_KIND, Entry
from dwd.meta.core.control.job_rows import JobRow
from dwd.meta.core.control.rows import Role
from dwd.meta.core.fencing import Fence

RUNS_KEPT = 100
ORDER_MS = 600_000
"""A run request that no active job refers to is removed after this long."""


@frozen
class Run:
    """One run. `state` is empty until it is "done", "failed" or "cancelled"."""

    runbook: str
    source: str
    parameters: Mapping[str, Any]
    starter: Actor
    began_unix_ms: int
    job: JobId | None = None
    ended_unix_ms: int = 0
    state: str = ""
    outcome: str = ""


def run_record_name(job: JobId, path: str | None = None) -> str:
    """Returns the name of the record of a run, or of one of its steps."""
    return f"{job:016x}" if path is None else f"{job:016x}/{path}"


def encode_secrets(secrets: Mapping[str, str]) -> bytes:
    return json.dumps(secrets).encode() if secrets else b""


class Journal:
    """The records of all runs. Every call raises what `Records` raises."""

    def __init__(self, context: RunbookContext) -> None:
        self._context = context
        self.orders = context.records("runbook.order", Run)
        self.runs = context.records("runbook.run", Run)
        self.steps = context.records("runbook.step", Entry)

    async def start(self, run: Run, secrets: Mapping[str, str]) -> JobId:
        """Stores the run request, and starts the job that executes it."""
        context, order = self._context, chance.token_hex(8)
        await self.orders.put(order, run, secret=encode_secrets(secrets))
        arguments = {"runbook": run.runbook, "order": order}
        try:
            job, _ = await context.jobs.start(
                JOB_KIND, arguments, asked_by=run.starter.name, deadline=context.deadline()
            )
        except DwError as error:
            if not isinstance(error, OutcomeUnknown):
                await self.orders.remove(order)
            raise
        return job

    async def require_role(self, role: Role, row: JobRow) -> None:
        """Raises PermissionDenied if `role` is below the role of the operator who started the run.

        Resuming or cancelling a run executes steps with that operator's rights.
        """
        if role is Role.ADMIN:
            return
        record = await self.runs.find(run_record_name(row.job))
        starter = record.value.starter if record else await self._context.admin.identify(row.asked_by)
        if role < starter.role:
            message = (
                f"pausing, resuming or cancelling {job_name(row.job)} requires the role {starter.role.name.lower()}"
            )
            raise PermissionDenied("runbook.role", message, hint=f"contact {starter.name}")

    async def entries(self, job: JobId) -> list[Entry]:
        """Returns the steps in the order in which they began."""
        return sorted(
            [record.value async for record in self.steps.each(run_record_name(job, ""))], key=lambda entry: entry.number
        )

    async def update_step(
        self, job: JobId, path: str, change: Callable[[Entry], Entry], fence: Fence | None = None
    ) -> Entry:
        """Updates a step's record atomically, because operators and the runner may write it concurrently."""

        def apply_change(entry: Entry | None) -> Entry:
            if entry is None:
                message = f"{job_name(job)} has not reached a step named {path[:64]!r}"
                raise NotFound("runbook.no_step", message, hint="see `dwctl runbook status`")
            return change(entry)

        return await self.steps.update(run_record_name(job, path), apply_change, fence=fence)

    async def secrets(self, job: JobId) -> dict[str, str]:
        """Returns a run's secret parameters and outputs, keyed by the placeholders that replace them in its records."""
        boxes = [self.runs.decrypt_secret(record) async for record in self.runs.each(run_record_name(job))]
        boxes += [self.steps.decrypt_secret(record) async for record in self.steps.each(run_record_name(job, ""))]
        return {name: secret for box in boxes if box for name, secret in json.loads(box).items()}

    async def close(self, job: JobId, run: Run, fence: Fence) -> None:
        """Wipes the secrets of a run, and records its end."""
        async for record in self.steps.each(run_record_name(job, "")):
            if record.sealed:
                await self.steps.put(record.name, record.value, secret=b"", fence=fence)
        await self.runs.put(run_record_name(job), run, secret=b"", fence=fence)

    async def trim(self, fence: Fence) -> None:
        """Removes the oldest finished runs, and the stored run requests that never became a job."""
        live = self._context.jobs.live()
        running = {row.job for row in live}
        await self.runs.trim(RUNS_KEPT, spare=lambda run: run.job in running, details=self.steps, fence=fence)
        named = {argument.value for row in live for argument in row.arguments}
        async for order in self.orders.each():
            if order.name not in named and order.value.began_unix_ms + ORDER_MS < self._context.clock.unix_ms():
                await self.orders.remove(order.name, fence=fence)
