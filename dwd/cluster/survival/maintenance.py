"""Starts and ends node maintenance, and removes expired maintenance notices.

A notice is the record in the control Raft group that says that a node is in maintenance. It has an end time, so
maintenance ends on time even if no worker runs.

An expired notice is kept while its node is down. Autopilot removes a dead node after a grace period that starts when
maintenance ends, so it needs the notice's end time.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress

from dwd.base import subjects
from dwd.base.clock import Clock
from dwd.base.errors import Conflict, InvalidArgument
from dwd.base.ids import CONTROL_GROUP
from dwd.base.limits import CALL_SECONDS
from dwd.base.units import DAY_SECONDS, format_duration
from dwd.meta.core.absences import Absence, AbsenceKind, Notice, absence_command, check_reason, list_absences
from dwd.meta.core.control.events.commands import Cause, RecordEvent
from dwd.meta.core.control.queries import GetTopology
from dwd.meta.core.control.rows import Liveness, NodeRow
from dwd.meta.events import record
from dwd.meta.jobs.ports import JobMeta
from dwd.runtime.worker import UNTIL_CHANGE, Progress

SECONDS_MAX = 7 * DAY_SECONDS
BEGAN, ENDED = "maintenance.began", "maintenance.ended"


class Maintenance:
    """Writes maintenance notices. On the control group's leader, it also removes the expired ones.

    Methods raise the errors of Raft proposals.
    """

    name = "survival.maintenance"
    idle_seconds = 5.0
    quiet_seconds = UNTIL_CHANGE

    def __init__(self, meta: JobMeta, clock: Clock, *, now_ms: Callable[[], int]) -> None:
        """Creates the worker.

        `now_ms` returns the Raft log's time, so that a jump of the local clock does not end maintenance early.
        """
        self._meta, self._clock, self._now_ms = meta, clock, now_ms
        self._recorded: set[Absence] = set()
        """The expired maintenance notices whose end is already in the event history."""

    async def begin(self, nodes: Sequence[NodeRow], seconds: int, *, by: str, reason: str) -> None:
        """Starts or extends maintenance on the nodes. An extension without a reason keeps the earlier one.

        Raises InvalidArgument.
        """
        if not 0 < seconds <= SECONDS_MAX:
            raise InvalidArgument(
                "node.maintenance_time",
                "maintenance must last between 1 second and 7 days",
                hint="for a longer outage, run `dwctl node drain NODE`",
            )
        given, now_ms = check_reason(reason), self._now_ms()
        topology = await self._meta.read(GetTopology(), deadline=self._make_deadline())
        present = list_absences(topology, AbsenceKind.MAINTENANCE)
        for row in nodes:
            earlier = present.get(row.node)
            kept = earlier.notice.reason if earlier and (earlier.until_ms or 0) > now_ms else ""
            notice = Notice(seconds=seconds, by=by, reason=given or kept, asked_ms=now_ms)
            await self._meta.control(
                absence_command(AbsenceKind.MAINTENANCE, row.node, notice), deadline=self._make_deadline()
            )
            text = f"{row.name} is in maintenance for {format_duration(seconds)}{reason and ': '}{reason}"
            event = RecordEvent(kind=BEGAN, text=text, about=(subjects.node(row.name),), by=by)
            await record(self._meta, event, deadline=self._make_deadline())

    async def end(self, nodes: Sequence[NodeRow], *, by: str) -> None:
        """Ends the nodes' maintenance now. Skips nodes that are not in maintenance."""
        topology = await self._meta.read(GetTopology(), deadline=self._make_deadline())
        notice = Notice(seconds=0, by=by, asked_ms=self._now_ms())
        present = list_absences(topology, AbsenceKind.MAINTENANCE)
        for row in nodes:
            if row.node in present and present[row.node].notice.seconds:
                await self._meta.control(
                    absence_command(AbsenceKind.MAINTENANCE, row.node, notice), deadline=self._make_deadline()
                )

    async def work(self) -> Progress:
        """Removes expired notices of every `AbsenceKind`, but keeps a maintenance notice while its node is down."""
        if not self._meta.leads(CONTROL_GROUP):
            return Progress.IDLE
        topology, now_ms = self._meta.view.topology(), self._now_ms()
        all_absences = [entry for kind in AbsenceKind for entry in list_absences(topology, kind).values()]
        self._recorded.intersection_update(all_absences)
        for absence in all_absences:
            row = topology.node(absence.node)
            if row is not None and absence.is_active(now_ms):
                continue
            if row is not None and absence.kind is AbsenceKind.MAINTENANCE:
                await self._record_end(absence, row)
                if row.liveness is Liveness.DOWN:
                    continue
            with suppress(Conflict):  # an operator has renewed it
                await self._meta.control(absence.removal_command(), deadline=self._make_deadline())
        return Progress.IDLE

    async def _record_end(self, absence: Absence, row: NodeRow) -> None:
        if absence in self._recorded:
            return
        ran_out, about = bool(absence.notice.seconds), subjects.node(row.name)
        event = RecordEvent(
            kind=ENDED,
            text=f"Maintenance of {row.name} {'expired' if ran_out else 'was ended'}",
            about=(about,),
            causes=(Cause(about=about, kinds=(BEGAN,)),),
            by="" if ran_out else absence.notice.by,
            key=f"maintenance/{row.node:x}/{absence.since_ms}",
        )
        await record(self._meta, event, deadline=self._make_deadline())
        self._recorded.add(absence)

    def _make_deadline(self) -> float:
        return self._clock.monotonic() + CALL_SECONDS
