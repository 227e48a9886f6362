"""Defines the stored form of a background job: its plan, its progress, and the lease of the node that runs it."""

import base64
import hashlib
import json
from collections.abc import Mapping
from enum import IntEnum
from typing import Any

from dwd.base.frozen import frozen
from dwd.base.ids import JobId, NodeId, Stamp


class JobState(IntEnum):
    QUEUED = 0
    """The job waits for a node to run it."""
    RUNNING = 1
    """A node holds the lease. If that node stops responding, another takes over."""
    PAUSED = 2
    CANCELLING = 3
    """The job's partial work is being undone."""
    CANCELLED = 4
    DONE = 5
    FAILED = 6


class JobWish(IntEnum):
    """An operator's request to pause, resume or cancel an unfinished job."""

    PAUSE = 0
    RESUME = 1
    CANCEL = 2


OVER = (JobState.CANCELLED, JobState.DONE, JobState.FAILED)
LEASABLE = (JobState.QUEUED, JobState.RUNNING, JobState.CANCELLING)
WORKING = (JobState.RUNNING, JobState.CANCELLING)
"""The states in which the lease holder may act."""


@frozen
class JobArgument:
    name: str
    value: str


@frozen
class JobPlan:
    """A preview of a job, shown before it starts."""

    steps: tuple[str, ...]
    """The short names of the steps, in order."""
    lines: tuple[str, ...] = ()
    """The description that the operator confirms."""
    warnings: tuple[str, ...] = ()
    estimates: tuple[str, ...] = ()
    """Figures that change as clients write, such as the bytes to move. They are shown below `lines`."""
    total: int = 0
    unit: str = ""
    """The unit of progress, such as "bytes". It is empty if only steps are counted."""
    details: bytes = b""
    """The input of the steps, as canonical JSON."""


@frozen
class JobRow:
    job: JobId
    kind: str
    arguments: tuple[JobArgument, ...]
    """The arguments, sorted by name."""
    plan: JobPlan
    plan_hash: str
    state: JobState
    step: int
    """The index of the current step. It equals the number of steps during the final verification."""
    done: int
    total: int
    blocker: str
    """What the job is waiting for, or an empty string."""
    cursor: bytes
    """The position at which the step resumes. Each kind of job defines its format."""
    result: str
    error_code: str
    error: str
    runner: NodeId
    """The node that holds the lease, or 0."""
    epoch: int
    """A counter that increases with each lease, pause and cancellation. Commands with an older epoch are refused."""
    lease_until: int
    """The lease's expiry in Unix milliseconds. It is compared with Raft log timestamps, not with a node's clock."""
    attempts: int
    asked_by: str
    created: Stamp
    updated: Stamp

    @property
    def is_finished(self) -> bool:
        return self.state in OVER

    @property
    def step_name(self) -> str:
        """The name of the current step."""
        if self.state is JobState.CANCELLING:
            return "undo"
        return self.plan.steps[self.step] if self.step < len(self.plan.steps) else "verify"


def arguments_of(arguments: Mapping[str, str]) -> tuple[JobArgument, ...]:
    return tuple(JobArgument(name=name, value=arguments[name]) for name in sorted(arguments))


def plan_hash(kind: str, arguments: tuple[JobArgument, ...], plan: JobPlan) -> str:
    """Returns the hex SHA-256 of what the operator confirms. It omits estimates and totals, which keep changing."""
    agreed = {
        "kind": kind,
        "arguments": {argument.name: argument.value for argument in arguments},
        "steps": plan.steps,
        "lines": plan.lines,
        "warnings": plan.warnings,
        "details": base64.b64encode(plan.details).decode(),
    }
    return hashlib.sha256(_encode_canonical_json(agreed)).hexdigest()


def encode_plan(plan: JobPlan) -> bytes:
    return _encode_canonical_json(
        {
            "steps": plan.steps,
            "lines": plan.lines,
            "warnings": plan.warnings,
            "estimates": plan.estimates,
            "total": plan.total,
            "unit": plan.unit,
            "details": base64.b64encode(plan.details).decode(),
        }
    )


def decode_plan(encoded: bytes) -> JobPlan:
    document: dict[str, Any] = json.loads(encoded)
    return JobPlan(
        steps=tuple(document["steps"]),
        lines=tuple(document["lines"]),
        warnings=tuple(document["warnings"]),
        estimates=tuple(document["estimates"]),
        total=document["total"],
        unit=document["unit"],
        details=base64.b64decode(document["details"]),
    )


def encode_arguments(arguments: tuple[JobArgument, ...]) -> str:
    return _encode_canonical_json({argument.name: argument.value for argument in arguments}).decode()


def decode_arguments(encoded: str) -> tuple[JobArgument, ...]:
    return arguments_of(json.loads(encoded))


def _encode_canonical_json(document: Mapping[str, Any]) -> bytes:
    return json.dumps(document, sort_keys=True, separators=(",", ":"), ensure_ascii=False).encode(
        "utf-8", "surrogatepass"
    )
