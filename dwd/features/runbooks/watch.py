"""Inspects each stored runbook on a schedule, keeps the last result, and exports which ones would no longer work."""

import hashlib
from collections.abc import Callable, Iterable
from dataclasses import field

import structlog

from dwd.base.errors import DwError, InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP
from dwd.base.json_form import from_json
from dwd.features.runbooks.context import RunbookContext
from dwd.features.runbooks.core.model import clip_text
from dwd.features.runbooks.inspection import LINE_BYTES_MAX, Findings, Inspection
from dwd.features.runbooks.library import load
from dwd.features.runbooks.store import RunbookStore
from dwd.runtime.observability.metrics import Audience, Reading, gauge
from dwd.runtime.worker import Progress

KIND = "runbook.check"
EVERY_MS, BROKEN_EVERY_MS = 3_600_000, 300_000
"""The time between two checks of a runbook. It is long because planning a restore sends requests to the repository."""

_BROKEN = gauge(
    "dwd.runbooks.broken",
    "1 if a stored runbook's last scheduled dry run found a problem; reported by the control group leader",
    labels=("runbook",),
    needed_by=Audience.ON_CALL,
)
_log = structlog.get_logger("dwd.dr")


@frozen
class Check:
    """The last scheduled dry run of a stored runbook. `digest` identifies the source that was checked."""

    digest: str
    unix_ms: int
    findings: Findings = field(default_factory=Findings)


def read_checks(context: RunbookContext) -> dict[str, Check]:
    """Returns the checks of the runbooks as they are stored now, by name, from this node's copy."""
    sources = RunbookStore(context).read_local_sources()
    checks = _read_last_checks(context, sources)
    return {name: check for name, check in checks.items() if check.digest == _digest(sources[name])}


class RunbookWatch:
    """The worker that checks one runbook at a time, on the leader of the control Raft group."""

    name = "runbook.watch"
    idle_seconds = 10.0

    def __init__(self, context: RunbookContext, make_inspection: Callable[[], Inspection]) -> None:
        self._context, self._make_inspection = context, make_inspection
        self._records = context.records(KIND, Check)
        self._broken: dict[str, bool] = {}
        _BROKEN.watch(self._read_gauge)

    async def work(self) -> Progress:
        """Checks the runbook that has waited longest, if it is due, and forgets the checks of removed runbooks."""
        context, meta = self._context, self._context.meta
        if not meta.leads(CONTROL_GROUP):
            self._broken = {}
            return Progress.IDLE
        sources, current = RunbookStore(context).read_local_sources(), read_checks(context)
        earlier = _read_last_checks(context, sources)
        self._broken = {name: bool(check.findings.problems) for name, check in earlier.items()}
        for record in self._records.read_local(meta.view):
            if record.name not in sources:
                await self._records.remove(record.name)
        due = [name for name in sources if name not in current or self._is_due(current[name])]
        if not due:
            return Progress.IDLE
        name = min(due, key=lambda name: current[name].unix_ms if name in current else 0)
        findings = await self._inspect(sources[name], earlier[name].findings.found if name in earlier else ())
        if findings.problems and not self._broken.get(name):
            _log.warning(
                "stored runbook would no longer work",
                runbook=name,
                problem=findings.problems[0],
                hint="run `dwctl runbook lint`",
            )
        check = Check(digest=_digest(sources[name]), unix_ms=context.clock.unix_ms(), findings=findings)
        await self._records.put(name, check)
        await meta.refresh_view(deadline=context.deadline())
        return Progress.BUSY

    async def _inspect(self, source: str, found_before: tuple[str, ...]) -> Findings:
        try:
            runbook = await load(self._context, source)
        except InvalidArgument as error:
            return Findings(problems=(clip_text(error.message, LINE_BYTES_MAX),), found=found_before)
        try:
            return await self._make_inspection().inspect(runbook, found_before)
        except DwError:
            raise
        except Exception as error:  # noqa: BLE001 - a defect in one plan must not stop the checks of other runbooks
            _log.exception("scheduled dry run failed with an internal error", runbook=runbook.name)
            return Findings(problems=(f"internal error: {type(error).__name__}",), found=found_before)

    def _is_due(self, check: Check) -> bool:
        every_ms = BROKEN_EVERY_MS if check.findings.problems else EVERY_MS
        return abs(self._context.clock.unix_ms() - check.unix_ms) >= every_ms

    def _read_gauge(self) -> Reading:
        return [(float(is_broken), {"runbook": name}) for name, is_broken in self._broken.items()]


def _read_last_checks(context: RunbookContext, names: Iterable[str]) -> dict[str, Check]:
    """Reads the records one by one, because together they may not fit in a page."""
    rows = {name: context.meta.view.find_record(f"{KIND}/{name}") for name in names}
    return {name: from_json(Check, row.body) for name, row in rows.items() if row}


def _digest(source: str) -> str:
    return hashlib.sha256(source.encode()).hexdigest()[:16]
