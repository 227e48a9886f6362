"""Defines parsed runbooks and the records of their steps."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import field
from enum import StrEnum
from typing import Any

from dwd.base.escaping import escape_lines
from dwd.base.frozen import frozen
from dwd.base.ids import JobId

JOB_KIND = "runbook.run"
APPROVALS_MAX = 8


class Action(StrEnum):
    DO = "do"
    CHECK = "check"
    WAIT = "wait"
    APPROVE = "approve"
    ASK = "ask"
    NOTIFY = "notify"
    RUN = "run"
    STEPS = "steps"
    PARALLEL = "parallel"


@frozen
class Parameter:
    name: str
    type: str
    description: str
    required: bool
    secret: bool
    default: Any


@frozen
class Step:
    """A parsed step. `subject` is its job kind, method, text or script, and `given` is its unrendered input."""

    id: str
    action: Action
    title: str = ""
    subject: str = ""
    given: Mapping[str, Any] = field(default_factory=dict)
    condition: str = ""
    for_each: str = ""
    expect: str = ""
    keep: str = ""
    say: str = ""
    force: bool = False
    idempotent: bool = False
    optional: bool = False
    attempts: int = 1
    pause_ms: int = 0
    timeout_ms: int = 0
    children: tuple[Step, ...] = ()
    on_failure: tuple[Step, ...] = ()
    undo: tuple[Step, ...] = ()

    @property
    def verb(self) -> str:
        """The job kind or API method that the step uses, or "" if it uses neither."""
        return self.subject if self.action in {Action.DO, Action.CHECK} else ""

    @property
    def starts_job(self) -> bool:
        return self.action is Action.DO and "/" not in self.subject


@frozen
class Runbook:
    name: str
    summary: str
    description: str
    parameters: tuple[Parameter, ...]
    steps: tuple[Step, ...]
    has_scripts: bool


class State(StrEnum):
    RUNNING = "running"
    WAITING = "waiting"
    DOUBTFUL = "doubtful"
    """It is unknown whether the step took effect, so an operator must decide."""
    RETRYING = "retrying"
    DONE = "done"
    SKIPPED = "skipped"
    FAILED = "failed"
    CANCELLED = "cancelled"
    ABANDONED = "abandoned"
    """The run was cancelled while nobody knew whether the step took effect."""
    PLANNED = "planned"
    """A dry run found no problem with the step."""
    UNSURE = "unsure"
    """A dry run cannot tell whether the step would succeed."""


OPEN = frozenset({State.RUNNING, State.WAITING, State.DOUBTFUL, State.RETRYING})


@frozen
class Reply:
    """A response to a waiting step.

    `by` is the operator or token that responded. `person` is that operator, or the operator who created the token.
    """

    by: str
    person: str
    unix_ms: int
    agrees: bool = True
    text: str = ""


@frozen
class Entry:
    """The record of one step in one run. It holds no secret."""

    path: str
    number: int
    action: Action
    verb: str
    title: str
    state: State
    began_unix_ms: int
    tried_unix_ms: int
    timeout_ms: int
    ended_unix_ms: int = 0
    input: Mapping[str, Any] = field(default_factory=dict)
    output: Any = None
    text: str = ""
    error: str = ""
    earlier: tuple[str, ...] = ()
    """The reason why each earlier attempt was retried."""
    replies: tuple[Reply, ...] = ()
    job: JobId | None = None
    joined: bool = False
    """Whether the step's job was already running when the step began. If so, this run must not cancel the job."""
    claimed: bool = False
    """Whether a dwctl process has reserved the step's script in order to run it. No other process may then run it."""


def flatten_steps(steps: Sequence[Step]) -> Iterator[Step]:
    """Yields the steps and their children in order, without `undo` and `on_failure` steps."""
    for step in steps:
        yield step
        yield from flatten_steps(step.children)


def clip_text(text: str, bytes_max: int) -> str:
    """Truncates text to fit a record, and escapes terminal control characters."""
    safe = escape_lines(text.strip()[: bytes_max + 1]).encode()
    return safe.decode() if len(safe) <= bytes_max else safe[:bytes_max].decode(errors="ignore") + "..."
