"""Determines the state of each compliance check, and records its history.

A check has two parts. Its probe looks for existing violations. Its self-test attempts something forbidden, and expects
a refusal. Checks are assessed for a scope, which is one framework on one bucket or on the whole cluster.

Invariants: a check counts as enforced only while its probe finds nothing and its last self-test was refused. If the
probe or the self-test cannot run, the check is "not assessed".
"""

import asyncio
import json
from collections.abc import Awaitable, Iterator, Mapping
from dataclasses import replace

import structlog

from dwd.base import subjects
from dwd.base.clock import Clock
from dwd.base.errors import Conflict, DwError
from dwd.base.formats.audit.events import AuditEvent, Kind, Outcome
from dwd.base.formats.compliance import Check, CheckFinding, CheckId, NotRefused, Scope, State
from dwd.features.audit.recording.ports import AuditLog
from dwd.features.compliance.enforcement.check_store import CheckStore
from dwd.features.compliance.enforcement.core.catalogue import checks_of, violation
from dwd.features.compliance.enforcement.core.history import CONFIRM_MS, GAP_MS, NOT_ENABLED, CheckStatus, ScopeStatus
from dwd.features.compliance.enforcement.core.switches import describe_scope
from dwd.features.compliance.enforcement.floors import find_unmet_floors
from dwd.features.compliance.enforcement.guards import get_enabled_frameworks
from dwd.meta.client import MetaClient
from dwd.meta.core.control.events.commands import RecordEvent, Severity
from dwd.meta.records import Kept

RETEST_MS = 6 * 3_600_000
RETRY_MS = 300_000
"""The delay before a self-test that did not pass is retried."""
OUTAGE_MS = 900_000
"""If no assessment has run for this long, all self-tests run again.

Shorter gaps do not trigger this, because running all self-tests is slow and would itself cause another gap.
"""
STEP_SECONDS = 30.0
STATE_CHANGED, SELF_TEST = "compliance:StateChanged", "compliance:SelfTest"
STATE_CONFIRMED = "compliance:StateConfirmed"
"""The audit action that confirms all checks of a scope in one event.

The event's `after` is a JSON object with the state of each check.
"""
_SWITCHED_OFF = violation(
    "the framework was disabled by a direct database edit",
    "find out who made the edit, then run `dwctl compliance enable` again",
)
_UNKNOWN = CheckFinding(state=State.NOT_ASSESSED, why="this release does not support the check")
_log = structlog.get_logger("dwd.compliance")


class Assessor:
    """Assesses one scope at a time. Any node may do so, because the control Raft group serializes the saved results."""

    def __init__(self, checks: Mapping[CheckId, Check], *, meta: MetaClient, clock: Clock, audit: AuditLog) -> None:
        self._checks, self._meta, self._clock, self._audit = checks, meta, clock, audit
        self.store = CheckStore(meta=meta, clock=clock)
        self._lock = asyncio.Lock()
        self._logged: dict[Scope, tuple[int, int]] = {}
        """For each scope, when this process last saved its status and last logged a confirmation, in Unix ms."""

    async def probe(self, check: CheckId, scope: Scope) -> CheckFinding | None:
        """Runs a check's probe. Errors become findings and are never raised."""
        return await _run_check_step(self._checks[check].probe(scope)) if check in self._checks else _UNKNOWN

    async def assess(self, scope: Scope, *, test: bool = False) -> ScopeStatus:
        """Runs a scope's probes and due self-tests, and saves the results.

        With `test`, every self-test counts as due. Raises control group errors.
        """
        async with self._lock:
            old = await self.store.find(scope) if test else self.store.find_cached(scope)
            is_recent = old is not None and self._clock.unix_ms() - old.value.looked_ms <= OUTAGE_MS
            before = {status.check: status for status in old.value.standings} if old and is_recent else {}
            statuses = [
                await self._assess_check(check, scope, before.get(check), test=test)
                for check in checks_of(scope.framework)
            ]
            if (
                scope not in get_enabled_frameworks(self._meta.view).scopes
            ):  # it was disabled meanwhile, so nothing was refused
                return ScopeStatus(scope=scope, looked_ms=self._clock.unix_ms(), standings=())
            try:
                return await self._save_status(scope, old, statuses)
            except Conflict:  # another node has looked at the same time
                return await self._save_status(scope, await self.store.find(scope), statuses)

    async def mark_disabled_by_edit(self, scope: Scope) -> ScopeStatus:
        """Marks every check of a scope as violated, because its framework was disabled by a direct database edit."""
        statuses = [_status_from_finding(check, scope, _SWITCHED_OFF) for check in checks_of(scope.framework)]
        async with self._lock:
            return await self._save_status(scope, await self.store.find(scope), statuses)

    async def close(self, scope: Scope) -> None:
        """Ends the history of a scope that is no longer enabled."""
        async with self._lock:
            if old := await self.store.find(scope):
                now = self._clock.unix_ms()
                await self.store.write(scope, old, None)
                self._logged.pop(scope, None)
                self._log_gap(old, now)
                for status in old.value.statuses_at(now):
                    self._audit.note(
                        replace(
                            _build_audit_event(STATE_CHANGED, status, now),
                            before=status.state,
                            after="",
                            detail=NOT_ENABLED,
                        )
                    )

    async def _save_status(
        self, scope: Scope, old: Kept[ScopeStatus] | None, results: list[CheckStatus]
    ) -> ScopeStatus:
        now = self._clock.unix_ms()
        before = _index_by_check(old, now)
        standings = tuple(_with_state_start_time(result, before, now) for result in results)
        status = ScopeStatus(scope=scope, looked_ms=now, standings=standings, valid_ms=GAP_MS)
        written_ms, confirmed_ms = self._logged.get(scope, (0, now))
        # The events of another process's write may be lost, and a write that failed here may have committed.
        confirm = old is not None and (old.value.looked_ms != written_ms or now - confirmed_ms >= RETEST_MS)
        if confirm or old is None or old.value.standings != standings or now - old.value.looked_ms >= CONFIRM_MS:
            changed = [result for result in status.standings if _has_changed(before.get(result.check), result)]
            await self.store.write(scope, old, status, *_build_violation_events(changed, before))
            self._log_gap(old, now)
            for result in changed:
                was = before[result.check].state if result.check in before else ""
                self._audit.note(replace(_build_audit_event(STATE_CHANGED, result, now), before=was))
            if old and confirm:
                self._audit.note(_build_confirmation(status, max(now, old.value.looked_ms + 1)))
            self._logged[scope] = now, now if confirm else confirmed_ms
        return status

    def _log_gap(self, old: Kept[ScopeStatus] | None, now_ms: int) -> None:
        """Writes audit events for the checks that became "not assessed" because their stored status went stale.

        Reports compare the history with the audit log, so both must show the gap.
        """
        if old is not None:
            for previous, current in zip(old.value.standings, old.value.statuses_at(now_ms), strict=True):
                if current.state is not previous.state:
                    self._audit.note(
                        replace(
                            _build_audit_event(STATE_CHANGED, current, old.value.looked_ms + 1), before=previous.state
                        )
                    )

    async def _assess_check(self, check: CheckId, scope: Scope, old: CheckStatus | None, *, test: bool) -> CheckStatus:
        for floor in find_unmet_floors(scope, self._meta.view.topology()):
            if floor.check is check:
                hint = "set it with `dwctl settings set`"
                return _status_from_finding(check, scope, violation(floor.requirement, hint))
        if finding := await self.probe(check, scope):
            return _status_from_finding(check, scope, finding)
        now = self._clock.unix_ms()
        if old and not test and 0 <= now - old.tested_ms < (RETEST_MS if old.state is State.ENFORCED else RETRY_MS):
            return old
        result = await _run_check_step(self._checks[check].self_test(scope))
        if isinstance(result, str):
            tested = CheckStatus(
                check=check, scope=scope, state=State.ENFORCED, since_ms=0, proof=result, tested_ms=now
            )
        else:
            tested = replace(_status_from_finding(check, scope, result), tested_ms=now)
        outcome = Outcome.OK if tested.state is State.ENFORCED else Outcome.FAILED
        self._audit.note(replace(_build_audit_event(SELF_TEST, tested, now), outcome=outcome))
        return tested


async def _run_check_step[T](step: Awaitable[T]) -> T | CheckFinding:
    try:
        async with asyncio.timeout(STEP_SECONDS):
            return await step
    except NotRefused as error:
        return violation(error.message, error.hint)
    except DwError as error:
        # The messages of other packages may hold figures that move, and each new text is an entry of the history.
        why = error.message if error.code.startswith("compliance.") else f"the check could not run ({error.code})"
        return CheckFinding(state=State.NOT_ASSESSED, why=why, hint=error.hint)
    except TimeoutError:
        return CheckFinding(state=State.NOT_ASSESSED, why="the check timed out")
    except Exception:  # noqa: BLE001 - one broken check must not keep the others from being assessed
        _log.exception("unexpected error in a compliance check")
        return CheckFinding(
            state=State.NOT_ASSESSED, why="the check failed with an internal error", hint="see the daemon's log"
        )


def _status_from_finding(check: CheckId, scope: Scope, finding: CheckFinding) -> CheckStatus:
    return CheckStatus(check=check, scope=scope, state=finding.state, since_ms=0, why=finding.why, hint=finding.hint)


def _index_by_check(record: Kept[ScopeStatus] | None, now_ms: int) -> dict[CheckId, CheckStatus]:
    return {status.check: status for status in record.value.statuses_at(now_ms)} if record else {}


def _with_state_start_time(new: CheckStatus, before: Mapping[CheckId, CheckStatus], now_ms: int) -> CheckStatus:
    old = before.get(new.check)
    return replace(new, since_ms=old.since_ms if old and old.state is new.state else now_ms)


def _has_changed(old: CheckStatus | None, new: CheckStatus) -> bool:
    return old is None or (old.state, old.why) != (new.state, new.why)


def _build_violation_events(changed: list[CheckStatus], before: Mapping[CheckId, CheckStatus]) -> Iterator[RecordEvent]:
    for status in changed:
        scope, was_violated = status.scope, status.check in before and before[status.check].state is State.VIOLATED
        what = f"{status.check} of {scope.framework.label} for {describe_scope(scope)}"
        about = (subjects.bucket(scope.bucket),) if scope.bucket else ()
        if status.state is State.VIOLATED and not was_violated:
            text = f"{what} is violated: {status.why}"
            yield RecordEvent(kind="compliance.violated", text=text, about=about, severity=Severity.WARNING)
        elif was_violated and status.state is not State.VIOLATED:
            yield RecordEvent(kind="compliance.mended", text=f"{what} is no longer violated", about=about)


def _build_confirmation(status: ScopeStatus, at_ms: int) -> AuditEvent:
    return AuditEvent(
        at_ms=at_ms,
        kind=Kind.SYSTEM,
        outcome=Outcome.OK,
        action=STATE_CONFIRMED,
        bucket=status.scope.bucket,
        target=f"{status.scope.framework}/",
        after=json.dumps({result.check: result.state for result in status.standings}),
    )


def _build_audit_event(action: str, status: CheckStatus, now_ms: int) -> AuditEvent:
    return AuditEvent(
        at_ms=now_ms,
        kind=Kind.SYSTEM,
        outcome=Outcome.OK,
        action=action,
        bucket=status.scope.bucket,
        target=f"{status.scope.framework}/{status.check}",
        after=status.state,
        detail=status.why or status.proof,
    )
