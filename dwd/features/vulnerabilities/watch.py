"""Runs a node's periodic vulnerability scan of itself.

Invariant: the gauges and `ScanWatch.latest` report a clean result only if the scan is current. It must not be overdue,
and it must cover the components that the node runs now.
"""

import asyncio
import hashlib
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from dwd.base import subjects
from dwd.base.clock import Clock
from dwd.base.errors import Conflict, Corrupt, InvalidArgument, NotFound, StorageFailed
from dwd.base.formats.advisories import Severity
from dwd.base.frozen import frozen
from dwd.base.json_form import from_json, to_json
from dwd.base.units import DAY_SECONDS, join_first_few
from dwd.base.version import VERSION
from dwd.features.vulnerabilities.core.ignores import Ignore
from dwd.features.vulnerabilities.core.matcher import evaluate_components, to_utc_date
from dwd.features.vulnerabilities.core.reports import format_severity_counts
from dwd.features.vulnerabilities.core.values import AdvisorySet, Component, NodeScan, Scan, ScanOutcome
from dwd.features.vulnerabilities.inputs import Offline, load_advisories, load_ignore_file
from dwd.features.vulnerabilities.online.lookup import Online
from dwd.meta.core.command_versions import TOO_EARLY
from dwd.meta.core.control.events import commands
from dwd.meta.events import Proposing
from dwd.runtime.files import Files
from dwd.runtime.worker import Progress

RETRY_SECONDS = 900
"""How soon an incomplete scan is repeated."""
RECORD_SECONDS = 10.0
UNTOLD_MAX = 10


@frozen
class Plan:
    """How a node scans itself, and the file in which it keeps its last scan."""

    node: str
    source: Offline | Online
    ignore: Path | None
    fail_on: Severity
    period_seconds: int
    kept_at: Path


@frozen
class _SavedScan:
    scan: Scan
    inputs: str
    """A hash of all the scan's inputs."""


class ScanWatch:
    """A worker that scans this node periodically, and when its components, the database or the ignore file change."""

    name = "advisories.scan"
    idle_seconds = 30.0

    def __init__(
        self,
        plan: Plan,
        *,
        components: Callable[[], Awaitable[tuple[Component, ...]]],
        files: Files,
        meta: Proposing,
        clock: Clock,
    ) -> None:
        self._plan, self._components, self._files, self._meta, self._clock = plan, components, files, meta, clock
        self._kept: _SavedScan | None = None
        self._pending_events: list[commands.RecordEvent] = []

    def latest(self) -> NodeScan | None:
        """Returns the latest scan of the running components, or None before there is one."""
        if self._kept is None:
            return None
        scan, verdict, doubts = self._kept.scan, self._kept.scan.verdict, self._kept.scan.doubts
        if self._age_seconds(scan) > self._plan.period_seconds + DAY_SECONDS:
            doubts += (f"the next scan is overdue; check the worker {self.name}",)
            verdict = verdict if verdict is ScanOutcome.VULNERABLE else ScanOutcome.UNKNOWN
        return NodeScan(
            node=self._plan.node,
            verdict=verdict,
            is_configured=True,
            scanned_unix_ms=scan.scanned_unix_ms,
            findings=scan.findings,
            sources=scan.sources,
            doubts=doubts,
            notes=scan.notes,
        )

    async def work(self) -> Progress:
        """Scans this node if a scan is due or its inputs changed, and records the resulting events."""
        plan, components, now = self._plan, await self._components(), self._clock.unix_ms()
        last = self._kept or await asyncio.to_thread(self._load)
        ignores, trouble, inputs = await asyncio.to_thread(self._read_inputs, components, now)
        if last and last.inputs == inputs and not self._is_due(last.scan):
            self._kept = last
        else:
            known, before = await load_advisories(plan.source, components, now) + trouble, last.scan if last else None
            scan = await asyncio.to_thread(
                evaluate_components,
                components,
                known,
                now_unix_ms=now,
                fail_on=plan.fail_on,
                ignores=ignores,
                before=before,
            )
            self._kept = saved = _SavedScan(scan=scan, inputs=inputs)
            self._pending_events = [*self._pending_events, *_build_events(plan.node, scan, before)][-UNTOLD_MAX:]
            await asyncio.to_thread(lambda: self._files.write_durably(plan.kept_at, to_json(saved)))
        await self._record_events()
        return Progress.IDLE

    async def _record_events(self) -> None:
        """Writes the pending events to the cluster's event log.

        A node that has just started does not yet know which version the cluster runs at, so its write is refused as too
        early. The events then stay pending until the next run.
        """
        try:
            while self._pending_events:
                await self._meta.control(self._pending_events[0], deadline=self._clock.monotonic() + RECORD_SECONDS)
                del self._pending_events[0]
        except Conflict as error:
            if error.code != TOO_EARLY:
                raise

    def _load(self) -> _SavedScan | None:
        with suppress(NotFound, StorageFailed, Corrupt):
            return from_json(_SavedScan, self._files.read(self._plan.kept_at))
        return None

    def _read_inputs(self, components: Sequence[Component], now: int) -> tuple[tuple[Ignore, ...], AdvisorySet, str]:
        """Returns the ignore entries, any error in the ignore file, and a hash of all inputs of the scan.

        The error is returned as an `AdvisorySet` that marks the scan as incomplete.
        """
        plan, today = self._plan, to_utc_date(now)
        try:
            ignores, trouble = load_ignore_file(plan.ignore, now), AdvisorySet()
        except InvalidArgument as error:
            ignores, trouble = (), AdvisorySet(doubts=(error.message,))
        inputs: list[object] = [
            VERSION,
            plan,
            components,
            trouble,
            [ignore for ignore in ignores if ignore.until >= today],
        ]
        if isinstance(plan.source, Offline):
            with suppress(OSError):
                stat = plan.source.path.stat()
                inputs += [stat.st_ino, stat.st_ctime_ns, stat.st_size, today]  # it goes stale by the day
        return ignores, trouble, hashlib.sha256(repr(inputs).encode()).hexdigest()

    def _is_due(self, scan: Scan) -> bool:
        return not 0 <= self._age_seconds(scan) < (RETRY_SECONDS if scan.doubts else self._plan.period_seconds)

    def _age_seconds(self, scan: Scan) -> float:
        return (self._clock.unix_ms() - scan.scanned_unix_ms) / 1000


def _build_events(node: str, scan: Scan, before: Scan | None) -> Iterator[commands.RecordEvent]:
    failing = [finding for finding in scan.findings if finding.fails]
    failed = {finding.id for finding in before.findings if finding.fails} if before else set()
    about, key = (subjects.node(node),), f"advisories/{node}/{scan.scanned_unix_ms}"
    if new := [finding for finding in failing if finding.id not in failed]:
        names = join_first_few(dict.fromkeys(finding.component for finding in new))
        text = f"{node} runs components with known vulnerabilities ({format_severity_counts(new)}): {names}"
        yield commands.RecordEvent(
            kind="advisories.found", text=text, about=about, severity=commands.Severity.WARNING, key=key
        )
    elif failed and not failing:
        text = f"the scan of {node} no longer has failing findings"
        yield commands.RecordEvent(kind="advisories.cleared", text=text, about=about, key=key)
