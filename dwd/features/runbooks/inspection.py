"""Dry-runs a stored runbook with nobody present, and tells lasting problems from the state of the day.

A runbook is written for a bad day, so on a good day its checks may fail and its jobs may be refused. That is not a
problem. It is one if the runbook is invalid, or if something that it names is gone.

Invariant: an inspection calls only methods that every role may call, and that read no object.
"""

from collections.abc import Callable, Collection, Mapping
from dataclasses import replace
from typing import Any

from dwd.base.errors import DeadlineExceeded, DwError, InvalidArgument, NotFound
from dwd.base.frozen import frozen
from dwd.features.backup.catalogue.entries import POLICY_KIND, REPO_KIND
from dwd.features.runbooks.api.local_admin import INSPECTOR, ReadOnlyAdmin
from dwd.features.runbooks.calls import Webhooks, format_step_error
from dwd.features.runbooks.context import RunbookContext
from dwd.features.runbooks.core import references
from dwd.features.runbooks.core.interpreter import Task
from dwd.features.runbooks.core.model import Action, Entry, Runbook, State, Step, clip_text
from dwd.features.runbooks.core.references import Reference
from dwd.features.runbooks.core.templates import UNKNOWN
from dwd.features.runbooks.dry_run import DryRun
from dwd.features.runbooks.thread_pool import run_in_pool
from dwd.meta.core.control.lookup import resolve_device, resolve_node
from dwd.meta.core.control.rows import DeviceState

LINES_MAX, LINE_BYTES_MAX, NAMES_MAX = 8, 300, 200
_LASTING = frozenset({"runbook.no_webhook", "federation.none", "failover.no_target", "device.no_other"})
"""The refusals that are a problem even after an earlier step's change."""
_ADVICE = {
    references.REGION: "dwctl region list",
    references.NODE: "dwctl node list",
    references.DEVICE: "dwctl device list",
    references.BUCKET: "dwctl bucket list",
    references.USER: "dwctl user list",
    references.WEBHOOK: "dwctl remote add",
    references.POLICY: "dwctl backup policy list",
    references.REPOSITORY: "dwctl backup repo list",
}
_PASSING = ("Alerts/", "Jobs/")
"""The services whose lists change by themselves, so that a missing name means nothing."""


@frozen
class Findings:
    problems: tuple[str, ...] = ()
    unchecked: tuple[str, ...] = ()
    found: tuple[str, ...] = ()
    """What the runbook names and has existed at some inspection."""


class Inspection(DryRun):
    """One dry run with the default parameters, and with unknown values for the required ones."""

    def __init__(self, context: RunbookContext, webhooks: Webhooks, admin: ReadOnlyAdmin) -> None:
        super().__init__(replace(context, admin=admin), webhooks, INSPECTOR, {})
        self._reader = admin
        self._problems: dict[str, str] = {}
        self._inputs: list[tuple[Step, Mapping[str, Any]]] = []

    async def inspect(self, runbook: Runbook, found_before: Collection[str]) -> Findings:
        parameters = {one.name: UNKNOWN if one.required else one.default for one in runbook.parameters}
        unchecked: list[str] = []
        try:
            entries, _ = await self.run(runbook, parameters)
        except DeadlineExceeded as error:
            entries, unchecked = [], [error.message]
        steps = list(references.list_all_steps(runbook.steps))
        variables = {"params": parameters, "run": {"id": "", "by": ""}, "steps": {one.id: UNKNOWN for one in steps}}
        for step in steps:
            self._inputs.append((step, await run_in_pool(references.render_known_fields, step, variables)))
        found = self._check_references(steps, found_before, unchecked)
        self._check_majority(steps)
        unchecked += [
            f"{entry.path}: {why}"
            for entry in entries
            if entry.path not in self._problems and (why := _explain_unchecked(entry))
        ]
        if skipped := [entry.path for entry in entries if entry.state is State.SKIPPED]:
            unchecked.insert(0, f"skipped today or with the default parameters: {', '.join(skipped)}")
        if handlers := [inner.id for step in steps for inner in (*step.on_failure, *step.undo)]:
            unchecked.insert(0, f"run only after a failure: {', '.join(handlers)}")
        problems = [f"{path}: {why}" for path, why in self._problems.items()]
        return Findings(problems=_clip(problems), unchecked=_clip(unchecked), found=tuple(sorted(found))[:NAMES_MAX])

    async def _simulate_step(self, task: Task, entry: Entry) -> Entry:
        if task.verdict is State.FAILED:
            self._problems[task.path] = task.error
        if task.verdict:
            return entry
        self._inputs.append((task.step, task.input))
        try:
            entry = await self._check_step(task, replace(entry, state=State.PLANNED))
        except DwError as error:
            why = format_step_error(error, {})
            is_gone = (
                isinstance(error, NotFound) and not self._changed and references.is_named(task.input, error.message)
            )
            is_created = error.code == "runbook.no_webhook" and self._is_webhook_created(task)
            if (is_gone or isinstance(error, InvalidArgument) or error.code in _LASTING) and not is_created:
                self._problems[task.path] = why
            return replace(entry, state=State.UNSURE, error=f"cannot be tried now: {why}")
        if entry.state is not State.FAILED:
            return entry
        name = references.find_unlisted_name(task.step, task.variables["params"], self._reader.last_answer)
        if name and not self._changed and not task.step.verb.startswith(_PASSING):
            self._problems[task.path] = f"{task.step.verb} does not list {name[:64]!r}"
        self._changed = True  # the later steps are meant for a day on which this check passes
        return replace(entry, state=State.UNSURE, error=f"does not pass now: {entry.error}")

    def _is_webhook_created(self, task: Task) -> bool:
        hooks = references.find_references(task.step, task.input)
        return any(references.is_created_by(hook, *each) for hook in hooks for each in self._inputs)

    def _check_references(self, steps: list[Step], found_before: Collection[str], unchecked: list[str]) -> set[str]:
        """Notes what is missing and not created by the runbook, and returns what exists or has existed."""
        found, order = set(), {step.id: index for index, step in enumerate(steps)}
        for step, fields in self._inputs:
            for reference in references.find_references(step, fields):
                exists, has_existed = self._exists(reference), str(reference) in found_before
                if exists or has_existed:
                    found.add(str(reference))
                if exists or any(references.is_created_by(reference, *each) for each in self._inputs):
                    continue
                earlier = (each for each in self._inputs if order[each[0].id] < order[step.id])
                if has_existed:
                    self._problems.setdefault(step.id, f"{reference} no longer exists")
                elif not any(references.may_be_created_by(reference, *each) for each in earlier):
                    self._problems.setdefault(step.id, f"{reference} does not exist; see `{_ADVICE[reference.kind]}`")
                elif (
                    line := f"{step.id}: {reference} does not exist, but an earlier step may create it"
                ) not in unchecked:
                    unchecked.append(line)
        return found

    def _check_majority(self, steps: Collection[Step]) -> None:
        """Notes a fence that is planned without complaint today, but would be refused once the region is lost."""
        federation = self._context.meta.view.federation()
        fences = [step for step in steps if step.verb == "region.fence"]
        if federation and len(federation.charter.members()) == 2 and fences and not any(one.force for one in fences):
            why = "two regions have no majority when one is lost: add a witness, or a step with `force: true`"
            self._problems.setdefault(fences[0].id, why)

    def _exists(self, reference: Reference) -> bool:
        view, name = self._context.meta.view, reference.name
        federation, topology = view.federation(), view.topology()
        lookups: Mapping[str, Callable[[], object]] = {
            references.REGION: lambda: federation and federation.charter.region_by_name(name),
            references.NODE: lambda: resolve_node(topology, name),
            references.DEVICE: lambda: resolve_device(topology, name).state is not DeviceState.RETIRED,
            references.BUCKET: lambda: view.bucket(name),
            references.USER: lambda: view.user(name),
            references.WEBHOOK: lambda: self._webhooks(name),
            references.POLICY: lambda: view.find_record(f"{POLICY_KIND}/{name}"),
            references.REPOSITORY: lambda: view.find_record(f"{REPO_KIND}/{name}"),
        }
        try:
            return bool(lookups[reference.kind]())
        except NotFound, InvalidArgument:
            return False


def _explain_unchecked(entry: Entry) -> str:
    if entry.state is State.PLANNED and entry.action is Action.RUN:
        return "scripts are never run"
    if entry.state is State.PLANNED and "/" in entry.verb:
        return f"{entry.verb} changes something, so only its request was validated"
    return entry.error if entry.state is State.UNSURE else ""


def _clip(lines: list[str]) -> tuple[str, ...]:
    if len(lines) > LINES_MAX:
        rest = ", ".join(line.partition(":")[0] for line in lines[LINES_MAX - 1 :])
        lines = [*lines[: LINES_MAX - 1], f"also {rest}"]
    return tuple(clip_text(line, LINE_BYTES_MAX) for line in lines)
