"""Simulates a runbook. It runs checks, plans jobs and tests permissions, but changes and records nothing.

A step may fail only because an earlier step's change was not really made. So once the simulation has skipped a change,
failing steps are marked as UNSURE instead of FAILED.
"""

import asyncio
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from dwd.base.errors import DeadlineExceeded, DwError, InvalidArgument, PermissionDenied
from dwd.base.job_arguments import normalize_choices
from dwd.base.units import counted, format_duration
from dwd.features.runbooks.calls import Webhooks, call, format_step_error, webhook_of
from dwd.features.runbooks.context import RunbookContext
from dwd.features.runbooks.core.admin_port import Actor
from dwd.features.runbooks.core.interpreter import Interpreter, Mode, Task
from dwd.features.runbooks.core.model import Action, Entry, Runbook, State
from dwd.features.runbooks.thread_pool import run_in_pool
from dwd.meta.core.control.rows import Role, Standing

SECONDS_MAX = 120.0
_CHANGING = frozenset({Action.DO, Action.RUN, Action.ASK})


class DryRun:
    def __init__(self, context: RunbookContext, webhooks: Webhooks, actor: Actor, secrets: Mapping[str, str]) -> None:
        self._context, self._webhooks, self._actor, self._secrets = context, webhooks, actor, secrets
        self._admin = context.admin
        self._changed = False

    async def run(self, runbook: Runbook, parameters: Mapping[str, Any]) -> tuple[list[Entry], str]:
        """Simulates the runbook. Raises DeadlineExceeded.

        Returns the record of each step, and the reason why a real run would fail, or "".
        """
        interpreter = Interpreter(runbook, parameters, run="(dry run)", by=self._actor.name)
        entries: dict[str, Entry] = {}
        try:
            async with asyncio.timeout(SECONDS_MAX):
                while (turn := await run_in_pool(interpreter.plan_next_steps, entries, Mode.REHEARSE)).tasks:
                    task = turn.tasks[0]
                    entry = await self._simulate_step(
                        task, task.create_entry(len(entries) + 1, self._context.clock.unix_ms())
                    )
                    entries[task.path] = entry
                    self._changed |= entry.action in _CHANGING and entry.state not in {State.DONE, State.SKIPPED}
        except TimeoutError:
            message = f"the dry run timed out after {counted(len(entries), 'step')} ({SECONDS_MAX:.0f} s)"
            raise DeadlineExceeded("runbook.timeout", message, hint="see `dwctl cluster status`") from None
        return list(entries.values()), turn.failure

    async def _simulate_step(self, task: Task, entry: Entry) -> Entry:
        try:
            if task.step.verb and task.verdict is not State.SKIPPED:
                self._admin.require(self._actor, task.step.verb)
            if task.verdict:
                return entry
            entry = await self._check_step(task, replace(entry, state=State.PLANNED))
        except (InvalidArgument, PermissionDenied) as error:
            return task.fail(entry, format_step_error(error, self._secrets))
        except DwError as error:
            entry = task.fail(entry, format_step_error(error, self._secrets))
        if entry.state is State.FAILED and self._changed:
            why = "" if entry.output is not None else f": {entry.error}"
            return replace(entry, state=State.UNSURE, error=f"would fail now, but earlier steps may change that{why}")
        return entry

    async def _check_step(self, task: Task, entry: Entry) -> Entry:
        step = task.step
        if step.starts_job:
            request = {
                "kind": step.verb,
                "arguments": normalize_choices(step.verb, task.arguments),
                "force": step.force,
            }
            plan = await self._admin.call(self._actor, "Jobs/PlanJob", request)
            lines = (*plan["lines"], *plan["estimates"], *(f"warning: {text}" for text in plan["warnings"]))
            return replace(entry, text="\n".join(f"- {line}" for line in lines))
        if step.verb and self._admin.verbs.methods[step.verb].reads:
            result, _ = await call(self._admin, self._actor, task, self._secrets)
            return await run_in_pool(task.apply_result, entry, result)
        if step.verb:
            self._admin.verbs.methods[step.verb].validate(task.input)
        elif step.action is Action.NOTIFY:
            webhook_of(task, self._webhooks)
        elif step.action is Action.WAIT:
            return replace(entry, text=f"waits {format_duration(step.timeout_ms / 1000)}")
        elif step.action is Action.APPROVE:
            return self._check_approvers(entry)
        return entry

    def _check_approvers(self, entry: Entry) -> Entry:
        role, count = entry.input["role"], entry.input["count"]
        eligible = [
            row.name
            for row in self._context.meta.view.operators().operators
            if row.standing is Standing.ENABLED
            and row.role >= Role[role.upper()]
            and f"operator/{row.name}" != self._actor.person
        ]
        if len(eligible) >= count:
            return replace(entry, text=f"{entry.text}\n\n{count} of these must approve: {', '.join(eligible)}")
        why = (
            f"the run would wait here: approvals required from role {role}: {count}, eligible operators: "
            f"{len(eligible)}; see `dwctl operator add`"
        )
        return replace(entry, state=State.UNSURE, error=why)
