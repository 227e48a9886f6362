"""Accounts for the events that wait in the nodes' spools, before a node is removed or a period is called complete."""

from dwd.base.formats.audit.events import CRASH_ACTION, AuditEvent, Kind, Outcome
from dwd.base.ids import stamp_ms
from dwd.cluster.decommission.arguments import Details
from dwd.cluster.decommission.gather import Survey
from dwd.features.audit.recording.ports import AuditLog
from dwd.features.audit.recording.recorder import RECORD_SECONDS
from dwd.meta.core.control.rows import Liveness
from dwd.meta.jobs.kinds import RunningJob

POLL_SECONDS = 0.5
SILENT_MARGIN_MS = 300_000
"""A silent node is assumed to have delivered the events from this long before it went down."""


async def wait_for_spool(survey: Survey, audit: AuditLog, job: RunningJob, leaving: Details) -> None:
    """Waits until the audit log has the events of a node that is about to be removed. Raises Unavailable.

    If the node is down, or the job is forced, the log gets a record of what may be lost instead.
    """
    clock = survey.clock
    began = clock.monotonic()
    while (row := survey.meta.view.topology().node(leaving.node_id)) is not None:
        waited_seconds = clock.monotonic() - began
        facts = (await survey.fleet.reports()).nodes.get(row.node) if row.liveness is Liveness.UP else None
        if facts is not None and facts.audit_behind_seconds <= waited_seconds:  # it may still serve new requests
            return
        if row.liveness is not Liveness.UP or (leaving.forced and waited_seconds >= RECORD_SECONDS):
            state = "had events in its spool" if facts else "did not answer, so events may have been in its spool"
            event = AuditEvent(
                at_ms=clock.unix_ms(),
                kind=Kind.SYSTEM,
                outcome=Outcome.FAILED,
                action=CRASH_ACTION,
                target=leaving.name,
                detail=f"node {leaving.name} was removed while it {state}",
            )
            audit.note(event)
            return
        await job.report(blocker=f"the audit log to get the events in the spool of {leaving.name}")
        await job.wait(POLL_SECONDS)


async def describe_spooled_events(survey: Survey, until_ms: int) -> list[str]:
    """Returns a sentence for each node that may not have delivered events from before `until_ms`, or 0 for now."""
    now_ms, topology = survey.clock.unix_ms(), survey.meta.view.topology()
    seconds_min = max(RECORD_SECONDS, (now_ms - (until_ms or now_ms)) / 1000)
    reports, gaps = (await survey.fleet.reports()).nodes, list[str]()
    for row in topology.nodes:
        silent_ms = now_ms if row.liveness is Liveness.UP else stamp_ms(row.liveness_since)
        if (facts := reports.get(row.node)) is None:
            if (until_ms or now_ms) > silent_ms - SILENT_MARGIN_MS:
                gaps.append(f"{row.name} does not answer, and events may be waiting in its spool")
        elif facts.audit_behind_seconds > seconds_min:
            gaps.append(f"events are still waiting in the spool of {row.name}")
    return gaps
