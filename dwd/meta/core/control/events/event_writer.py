"""Writes the events of a command in the command's own transaction, so that none is lost or doubled."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from dwd.base import subjects
from dwd.base.ids import stamp_ms
from dwd.meta.core.control.events import table
from dwd.meta.core.control.events.commands import Cause, RecordEvent
from dwd.meta.core.control.state import Control, Part
from dwd.meta.core.fencing import Fence
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.tx import At


def record_event(control: Control, command: RecordEvent, at: At, fence: Fence | None) -> Receipt:
    """Applies RecordEvent, or raises DwError before the first write."""
    table.check(command)
    if fence is not None and not command.key:
        command = replace(command, key="\n".join((subjects.job(fence.job), command.kind, *command.about)))
    known = table.recorded(control.tx, command.key)
    number = known or write(control, (command,), at, fence)
    return Receipt(index=at.index, stamp=at.stamp, count=number, existed=bool(known))


def write(control: Control, events: Iterable[RecordEvent], at: At, fence: Fence | None) -> int:
    """Appends the events, as effects of the job that sent the command if one did. Returns the last number, or 0."""
    number = 0
    for event in events:
        number = table.append(control.tx, event if fence is None else _of_job(event, fence), stamp_ms(at.stamp))
        control.touched.add(Part.EVENTS)
    return number


def _of_job(event: RecordEvent, fence: Fence) -> RecordEvent:
    job = subjects.job(fence.job)
    return replace(event, about=(*event.about, job), causes=(*event.causes, Cause(about=job, kinds=("job.started",))))
