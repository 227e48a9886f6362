"""Defines the interface of a disaster recovery drill's scenario, and the state of a running drill."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Protocol

from dwd.base.errors import DwError
from dwd.base.frozen import frozen
from dwd.features.backup.context import DrContext
from dwd.features.drills.archive import Archive
from dwd.features.drills.core.report import Check, Event, Report, format_recovery_time, one_line
from dwd.features.drills.core.spec import DrillSpec
from dwd.features.drills.scratch.cluster import ScratchCluster
from dwd.meta.jobs.kinds import RunningJob

PATIENCE_SECONDS = 180.0
POLL_SECONDS = 0.25
UNTOUCHED = "this cluster's nodes and data are not affected"


@frozen
class DrillPlan:
    """A scenario's plan. `scope` lists what is done to which cluster; `repo` is the repository to read, if any."""

    scope: tuple[str, ...]
    scratch_bytes: int = 0
    repo: str = ""


class Scenario(Protocol):
    async def outline(self, spec: DrillSpec) -> DrillPlan:
        """Plans the drill without changing anything. Raises if the drill cannot or must not run."""
        ...

    async def play(self, drill: DrillRun, scratch: ScratchCluster) -> None:
        """Runs the drill once, and may be canceled at any point. Any error fails the drill.

        `scratch` is a temporary cluster for the drill, and is not started yet.
        """
        ...


class DrillRun:
    """One run of a scenario. Its methods add to `report`."""

    def __init__(self, dr: DrContext, job: RunningJob, spec: DrillSpec, report: Report) -> None:
        self.dr, self.job, self.spec, self.report = dr, job, spec, report
        self._declared = dr.clock.monotonic()

    async def note(self, text: str, *, then: str = "") -> None:
        """Adds an event to the report's timeline, and saves the draft report.

        `then` describes what the job waits for next.
        """
        event = Event(unix_ms=self.dr.clock.unix_ms(), text=one_line(text))
        self.report = replace(self.report, timeline=(*self.report.timeline, event))
        await Archive(self.dr).save_draft(self.job, self.report)
        await self.job.report(blocker=then)

    def check(self, claim: str, holds: bool, evidence: str) -> None:
        """Records the result of a check. The drill continues even if the check failed."""
        check = Check(claim=claim, holds=holds, evidence=one_line(evidence))
        self.report = replace(self.report, proof=(*self.report.proof, check))

    def start_rto_clock(self) -> None:
        """Marks the moment of the simulated disaster, from which the RTO is measured."""
        self._declared = self.dr.clock.monotonic()

    def elapsed(self) -> float:
        """Returns the seconds since the disaster."""
        return round(self.dr.clock.monotonic() - self._declared, 3)

    def record_rto(self, basis: str) -> None:
        """Records the elapsed time as the RTO, unless a failed check leaves the recovery unverified.

        After a sample, the projected time for the rest of the backup is added.
        """
        if not all(check.holds for check in self.report.proof):
            return
        rto = replace(self.report.rto, seconds=(seconds := self.elapsed()), basis=basis)
        if sample := self.report.sample:
            basis = (
                f"projected from the versions and bytes of the whole backup; with the sample, it took "
                f"{format_recovery_time(seconds)} {basis}"
            )
            rto = replace(rto, seconds=round(seconds + sample.remaining_seconds, 3), basis=basis, projected=True)
        self.report = replace(self.report, rto=rto)

    def record_client_rto(self, seconds: float, basis: str) -> None:
        """Records the RTO that a client observed. It has the same objective as the overall RTO."""
        self.report = replace(self.report, client_rto=replace(self.report.rto, seconds=seconds, basis=basis))

    def record_rpo(self, span_ms: int, basis: str) -> None:
        """Records `span_ms`, the time span of lost writes, as the RPO. `basis` says how it was measured."""
        self.report = replace(self.report, rpo=replace(self.report.rpo, seconds=max(0, span_ms) / 1000, basis=basis))

    async def poll_until[A](self, what: str, look: Callable[[], Awaitable[A]], good: Callable[[A], object] = bool) -> A:
        """Polls `look` until `good` accepts its result, retrying on DwError. Raises DwError after PATIENCE_SECONDS."""
        await self.job.report(blocker=what)
        deadline, last = self.dr.deadline(PATIENCE_SECONDS), ""
        while self.dr.clock.monotonic() < deadline:
            try:
                if good(result := await look()):
                    return result
            except DwError as error:
                last = f"; the last error was: {error.message}"
            await asyncio.sleep(POLL_SECONDS)
        raise DwError("drill.in_vain", f"timed out after {PATIENCE_SECONDS:.0f} s waiting for {what}{last}")
