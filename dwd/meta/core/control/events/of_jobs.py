"""Derives the cluster history events for commands about background jobs.

Each public function takes a command and yields that command's events. It does not apply the command. Progress reports
cause no events, because they come every second.
"""

import json
import re
from collections.abc import Iterator, Mapping
from dataclasses import replace

from dwd.base import subjects
from dwd.base.ids import CONTROL_GROUP, hex_id, job_name
from dwd.meta.core.control.commands import AskJob, CreateJob, FinishJob, LeaseJob
from dwd.meta.core.control.events.commands import Cause, RecordEvent, Severity
from dwd.meta.core.control.events.of_nodes import node_name
from dwd.meta.core.control.job_rows import JobState, JobWish
from dwd.meta.core.control.rows import Liveness
from dwd.meta.core.tx import Reader

DECISIONS = ("autopilot.decided", "shard.decided")
DECISION_MS = 60_000
"""An automatic decision is recorded as a job's cause if the job starts within this time of the decision.

The job and the decision must concern the same resource.
"""
VALUE_CHARACTERS_MAX = 48
_NODES = frozenset({"node", "successor", "from", "to"})
_SUBJECT_BUILDERS = {"bucket": subjects.bucket, "zone": subjects.zone}
_GROUPS = frozenset({"shard", "group"})
_NUMBER = re.compile(r"[0-9]{1,19}")
_ID = re.compile(r"[0-9a-f]{4,16}")
_REQUEST_EVENTS = {
    JobWish.PAUSE: ("job.paused", "was paused"),
    JobWish.RESUME: ("job.resumed", "was resumed"),
    JobWish.CANCEL: ("job.cancelling", "is being cancelled"),
}


def job_started_events(reader: Reader, command: CreateJob, job: int) -> Iterator[RecordEvent]:
    """Yields the job.started event. `job` is the ID that the job will get."""
    arguments = {argument.name: argument.value for argument in command.arguments}
    about = tuple(_find_subjects(reader, arguments))
    summary = " ".join(f"{name}={value}" for name, value in arguments.items() if 0 < len(value) <= VALUE_CHARACTERS_MAX)
    yield RecordEvent(
        kind="job.started",
        text=f"Job {job_name(job)} started: {command.kind} {summary}".rstrip(),
        about=(subjects.job(job), *about),
        causes=tuple(Cause(about=subject, kinds=DECISIONS, within_ms=DECISION_MS) for subject in about),
        by=command.asked_by,
    )


def job_takeover_events(reader: Reader, command: LeaseJob) -> Iterator[RecordEvent]:
    """Yields an event only if the lease is taken over from another node."""
    row = reader.row("SELECT runner FROM jobs WHERE job = ? AND runner NOT IN (0, ?)", (command.job, command.node))
    if row is None:
        return
    old, new = node_name(reader, row[0]), node_name(reader, command.node)
    is_down = reader.row("SELECT 1 FROM nodes WHERE node = ? AND liveness = ?", (row[0], Liveness.DOWN)) is not None
    down = (Cause(about=subjects.node(old), kinds=("node.down",)),) if is_down else ()
    for event in _make_job_event(reader, command.job, "job.taken_over", f"went on at {new}, because {old} fell silent"):
        about = (*event.about, subjects.node(old), subjects.node(new))
        yield replace(event, about=about, causes=(*down, *event.causes))


def job_finished_events(reader: Reader, command: FinishJob) -> Iterator[RecordEvent]:
    if command.state is JobState.FAILED:
        for event in _make_job_event(reader, command.job, "job.failed", f"failed: {command.error}"):
            yield replace(event, severity=Severity.WARNING)
    elif command.state is JobState.CANCELLED:
        yield from _make_job_event(reader, command.job, "job.cancelled", "was cancelled")
    else:
        is_sentence = command.result and not command.result.startswith("{")  # some results are JSON, for dwctl
        yield from _make_job_event(
            reader, command.job, "job.done", f"is done: {command.result}" if is_sentence else "is done"
        )


def job_request_events(reader: Reader, command: AskJob) -> Iterator[RecordEvent]:
    return _make_job_event(reader, command.job, *_REQUEST_EVENTS[command.wish])


def _make_job_event(reader: Reader, job: int, kind: str, words: str) -> Iterator[RecordEvent]:
    """Yields an event if the job exists. Its subjects are the job and the resources that the job's arguments name."""
    row = reader.row("SELECT kind, arguments FROM jobs WHERE job = ?", (job,))
    if row is None:
        return
    yield RecordEvent(
        kind=kind,
        text=f"Job {job_name(job)} ({row[0]}) {words}",
        about=(subjects.job(job), *_find_subjects(reader, json.loads(row[1]))),
        causes=(Cause(about=subjects.job(job), kinds=("job.started",)),),
    )


def _find_subjects(reader: Reader, arguments: Mapping[str, str]) -> Iterator[str]:
    for name, value in arguments.items():
        if name in _SUBJECT_BUILDERS and value:
            yield _SUBJECT_BUILDERS[name](value)
        elif name in _GROUPS and _NUMBER.fullmatch(value):
            yield subjects.group(int(value))
        elif name == "group" and value == "control":
            yield subjects.group(CONTROL_GROUP)
        elif name in _NODES and "/" in value:  # a source or target of bucket.copy
            yield subjects.bucket(value.partition("/")[0])
        elif name in _NODES:
            yield from _find_node_subject(reader, value)
        elif name == "device" and _ID.fullmatch(value):
            matches = reader.rows(
                "SELECT device, node FROM devices WHERE printf('%016x', device) GLOB ? || '*'", (value,)
            )
            for device, node in sorted(matches)[:1]:
                yield from (subjects.device(device), subjects.node(node_name(reader, node)))


def _find_node_subject(reader: Reader, wanted: str) -> Iterator[str]:
    """Finds a current or removed node by name or ID prefix, and yields the label by which events refer to it."""
    nodes = sorted(reader.rows("SELECT node, name FROM nodes UNION ALL SELECT node, name FROM removed_nodes"))
    names = [name for _, name in nodes if name == wanted]
    names = names or [name for node, name in nodes if _ID.fullmatch(wanted) and hex_id(node).startswith(wanted)]
    return map(subjects.node, names[:1])
