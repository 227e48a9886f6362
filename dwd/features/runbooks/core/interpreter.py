"""Computes which steps of a runbook run execute next, using only the runbook and the stored record of each step.

There is no program counter. Each call of `Interpreter.plan_next_steps` walks the runbook from the start and skips
finished steps. Any node that reads the records therefore reaches the same position.
"""

import json
from collections.abc import Mapping
from dataclasses import field, replace
from enum import Enum, auto
from typing import Any

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.features.runbooks.core.model import APPROVALS_MAX, OPEN, Action, Entry, Runbook, State, Step, clip_text
from dwd.features.runbooks.core.options import explain_options
from dwd.features.runbooks.core.secrecy import check_secret_fields
from dwd.features.runbooks.core.templates import (
    UNKNOWN,
    Unforeseen,
    Variables,
    as_text,
    evaluate_condition,
    evaluate_expression,
    render_plain_text,
    render_value,
)

ITEMS_MAX = 100
PLACES_MAX = 500
"""The maximum total number of steps that the loops of a run expand to."""
TITLE_BYTES_MAX = 200
TEXT_BYTES_MAX = 4 * 1024
ERROR_BYTES_MAX = 500
OUTPUT_BYTES_MAX = 24 * 1024
PATIENCE_MS = {Action.APPROVE: 86_400_000, Action.ASK: 86_400_000, Action.RUN: 3_600_000}
"""The default timeouts of steps that wait for a person."""


class Mode(Enum):
    RUN = auto()
    CANCEL = auto()
    REHEARSE = auto()


@frozen
class Task:
    """One instance of a step, with its input evaluated.

    If `verdict` is set, the step does not run, and is recorded with that state.
    """

    path: str
    step: Step
    variables: Variables
    title: str = ""
    text: str = ""
    input: Mapping[str, Any] = field(default_factory=dict)
    items: tuple[Any, ...] = ()
    verdict: State | None = None
    error: str = ""
    stop: bool = False
    """True if the run was cancelled while this step was in progress."""
    runbook: Runbook | None = None

    def fail(self, entry: Entry, why: str) -> Entry:
        """Marks the step as failed by a refusal, and adds how to give the options that the refusal names."""
        entry, note = mark_failed(entry, why), self.runbook and explain_options(self.runbook, self.step, why)
        return replace(entry, error=f"{entry.error}; {clip_text(note, ERROR_BYTES_MAX)}") if note else entry

    def create_entry(self, number: int, now_ms: int) -> Entry:
        """Returns the step's initial record."""
        return Entry(
            path=self.path,
            number=number,
            action=self.step.action,
            verb=self.step.verb,
            title=self.title,
            state=self.verdict or State.RUNNING,
            began_unix_ms=now_ms,
            tried_unix_ms=now_ms,
            timeout_ms=self.step.timeout_ms or PATIENCE_MS.get(self.step.action, 0),
            ended_unix_ms=now_ms if self.verdict else 0,
            input=self.input,
            text=self.text,
            error=self.error,
        )

    @property
    def arguments(self) -> dict[str, str]:
        """Returns the input as the arguments of a job, without the empty ones."""
        return {name: as_text(value) for name, value in self.input.items() if value is not None and value != ""}

    def apply_result(self, entry: Entry, result: Any) -> Entry:
        """Returns the step's record, updated with the result of its call or job.

        This evaluates the step's `expect` condition, its `keep` expression for the output, and its `say` message. A
        completed action stays DONE even if `say` or `keep` fails. If it were marked FAILED, the action could be retried
        although it took effect, and its undo steps would not run.
        """
        step, variables = self.step, {**self.variables, "result": result}
        entry = replace(entry, state=State.DONE, error="")
        try:
            if step.expect and not evaluate_condition(step.expect, variables):
                entry = mark_failed(entry, f"expected {step.expect}")
            output = evaluate_expression(step.keep, variables) if step.keep else result
            if len(json.dumps(output)) > OUTPUT_BYTES_MAX:
                output = "too large to record: select a part with `keep`"
            entry = replace(entry, output=output)
            return replace(entry, text=clip_text(render_plain_text(step.say, variables) or entry.text, TEXT_BYTES_MAX))
        except Unforeseen as error:
            return replace(entry, state=State.UNSURE, error=error.message)
        except InvalidArgument as error:
            state = State.FAILED if step.action is Action.CHECK else State.DONE
            return replace(entry, state=state, error=entry.error or error.message)


@frozen
class Turn:
    """The tasks that can now run concurrently. If there are none, the run has ended."""

    tasks: tuple[Task, ...]
    failure: str = ""
    undone: int = 0
    not_undone: tuple[str, ...] = ()


def mark_failed(entry: Entry, why: str) -> Entry:
    return replace(entry, state=State.FAILED, error=clip_text(why, ERROR_BYTES_MAX))


def mark_in_doubt(entry: Entry, why: str) -> Entry:
    return replace(mark_failed(entry, f"it is unknown whether the step took effect: {why}"), state=State.DOUBTFUL)


class Interpreter:
    """Decides which steps of one run execute next. It caches the values of expressions, because they never change."""

    def __init__(self, runbook: Runbook, parameters: Mapping[str, Any], *, run: str, by: str) -> None:
        self._runbook = runbook
        self._room = PLACES_MAX // max(1, _count_looped_steps(runbook.steps))
        self._variables = {"params": parameters, "run": {"id": run, "by": by}}
        self._prepared: dict[str, Task] = {}

    def plan_next_steps(self, entries: Mapping[str, Entry], mode: Mode) -> Turn:
        turn = self._walk(entries, mode)
        return replace(turn, tasks=tuple(replace(task, runbook=self._runbook) for task in turn.tasks))

    def _walk(self, entries: Mapping[str, Entry], mode: Mode) -> Turn:
        forward = _Walk(entries, self._prepared, mode)
        failure = forward.visit_sequence(self._runbook.steps, "", {**self._variables, "steps": {}}, self._room) or ""
        if forward.tasks or mode is Mode.REHEARSE or not (failure or mode is Mode.CANCEL):
            return Turn(tasks=tuple(forward.tasks), failure=failure)
        back, troubles = _Walk(entries, self._prepared, Mode.RUN), [*forward.foreign]
        for step, indices, variables, room in reversed(forward.undoable):
            trouble = back.visit_sequence(step.undo, indices, variables, room)
            if trouble is None:
                return Turn(tasks=tuple(back.tasks), failure=failure)
            troubles.append(trouble)
        unknown = [f"{entry.path}: {entry.error}" for entry in entries.values() if entry.state is State.ABANDONED]
        return Turn(
            tasks=(), failure=failure, undone=troubles.count(""), not_undone=(*unknown, *filter(None, troubles))
        )


class _Walk:
    """One pass over a runbook's steps, which collects those that can run now.

    The visit methods return None if a step is unfinished, "" if it succeeded, and otherwise its failure message. `room`
    is the most items that a loop in the visited step may have.
    """

    def __init__(self, entries: Mapping[str, Entry], prepared: dict[str, Task], mode: Mode) -> None:
        self._entries, self._prepared, self._mode = entries, prepared, mode
        self.tasks: list[Task] = []
        self.foreign: list[str] = []
        self.undoable: list[tuple[Step, str, Variables, int]] = []

    def visit_sequence(self, steps: tuple[Step, ...], indices: str, variables: Variables, room: int) -> str | None:
        first = ""
        for step in steps:
            outcome = self._visit_step(step, indices, variables, room)
            if self._should_stop(outcome):
                return outcome
            first = first or outcome or ""
        return first

    def _should_stop(self, outcome: str | None) -> bool:
        return outcome is None or (bool(outcome) and self._mode is not Mode.REHEARSE)

    def _visit_step(self, step: Step, indices: str, variables: Variables, room: int) -> str | None:
        task = self._prepare_task(step, indices, variables, room)
        if task.items:
            return self._visit_loop(task, indices, room // len(task.items))
        if task.verdict or not step.children:
            outcome = self._visit_leaf(task, indices, variables, room)
        elif step.action is Action.STEPS:
            outcome = self.visit_sequence(step.children, indices, variables, room)
        else:
            outcomes = [self._visit_step(child, indices, variables, room) for child in step.children]
            outcome = None if None in outcomes else next(filter(None, outcomes), "")
        handlers = step.on_failure if outcome and self._mode is not Mode.REHEARSE else ()
        if self.visit_sequence(handlers, indices, {**variables, "error": outcome}, room) is None:
            return None
        return "" if outcome and step.optional else outcome

    def _visit_loop(self, task: Task, indices: str, room: int) -> str | None:
        body, first = replace(task.step, for_each=""), ""
        for index, item in enumerate(task.items):
            outcome = self._visit_step(
                body, f"{indices}.{index}", {**_copy_variables(task.variables), "item": item}, room
            )
            if self._should_stop(outcome):
                return outcome
            first = first or outcome or ""
        return first

    def _visit_leaf(self, task: Task, indices: str, variables: Variables, room: int) -> str | None:
        entry, step = self._entries.get(task.path), task.step
        if entry is None or entry.state in OPEN:
            if entry is not None or self._mode is not Mode.CANCEL:
                self.tasks.append(replace(task, stop=self._mode is Mode.CANCEL))
            return None
        if entry.state in {State.CANCELLED, State.ABANDONED}:
            return None
        if entry.state is State.DONE:
            variables["steps"][step.id] = entry.output
            if step.undo and entry.joined:
                self.foreign.append(f"{task.path}: its job was already running")
            elif step.undo:
                self.undoable.append((step, indices, _copy_variables(variables), room))
        elif self._mode is Mode.REHEARSE and entry.state is not State.SKIPPED:
            variables["steps"].update(dict.fromkeys(_list_step_ids(step), UNKNOWN))
        return f"{task.path}: {entry.error}" if entry.state is State.FAILED else ""

    def _prepare_task(self, step: Step, indices: str, variables: Variables, room: int) -> Task:
        path = step.id + indices
        if path not in self._prepared:
            task = Task(
                path=path, step=step, variables=_copy_variables(variables), title=_render_title(step, variables)
            )
            try:
                task = _evaluate_items(task, room) if step.for_each else _evaluate_input(task)
            except InvalidArgument as error:
                verdict = State.UNSURE if isinstance(error, Unforeseen) else State.FAILED
                task = replace(task, verdict=verdict, error=error.message)
            self._prepared[path] = task
        return self._prepared[path]


def _render_title(step: Step, variables: Variables) -> str:
    try:
        return clip_text(render_plain_text(step.title, variables), TITLE_BYTES_MAX) if not step.for_each else ""
    except InvalidArgument:
        return ""


def _evaluate_items(task: Task, room: int) -> Task:
    items, most = evaluate_expression(task.step.for_each, task.variables), min(ITEMS_MAX, room)
    if not isinstance(items, list) or len(items) > most:
        raise InvalidArgument("runbook.for_each", f"for_each must be a list of at most {most} items in this step")
    return replace(task, items=tuple(items), verdict=None if items else State.SKIPPED)


def _evaluate_input(task: Task) -> Task:
    step, variables = task.step, task.variables
    if step.condition and not evaluate_condition(step.condition, variables):
        return replace(task, verdict=State.SKIPPED)
    given, text = render_value(dict(step.given), variables), step.subject
    if step.verb:
        check_secret_fields(given, of_job=step.starts_job)
        return replace(task, input=given)
    if step.action is Action.APPROVE and given["count"] not in range(1, APPROVALS_MAX + 1):
        raise InvalidArgument("runbook.count", f"count must be between 1 and {APPROVALS_MAX}")
    if step.action is not Action.RUN:
        text = clip_text(render_plain_text(text, variables), TEXT_BYTES_MAX)
    return replace(task, input=given, text=text)


def _copy_variables(variables: Variables) -> dict[str, Any]:
    return {**variables, "steps": dict(variables["steps"])}


def _list_step_ids(step: Step) -> list[str]:
    return [
        step.id,
        *(name for child in (*step.children, *step.on_failure, *step.undo) for name in _list_step_ids(child)),
    ]


def _count_looped_steps(steps: tuple[Step, ...]) -> int:
    """Counts the steps that are inside a loop."""
    return sum(
        len(_list_step_ids(step)) if step.for_each else _count_looped_steps(step.children + step.on_failure + step.undo)
        for step in steps
    )
