"""Reports compare the stored history of checks with the audit log."""

from collections.abc import Callable
from dataclasses import replace
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from dwd.base.errors import Unavailable
from dwd.base.formats.audit.events import AuditEvent, Kind, Outcome
from dwd.base.formats.compliance import CheckFinding, CheckId, Scope, State
from dwd.features.audit.retention.wiring import retention_context
from dwd.features.compliance.enforcement.assessor import RETEST_MS, STATE_CHANGED, STATE_CONFIRMED
from dwd.features.compliance.enforcement.check_store import HISTORY, scope_record_prefix
from dwd.features.compliance.enforcement.core.history import NOBODY_LOOKED, NOT_ENABLED, Entry, Mark
from dwd.features.compliance.reports.builder import reports
from dwd.features.compliance.reports.builder.sources import SOURCES
from dwd.features.compliance.reports.core.forms import lay_out_report
from dwd.features.compliance.reports.core.report import NOTICE, Origin, Period, Report
from dwd.meta.records import Records, zero_padded_name
from tests.support.fakes.audit_retention_node import hot_history
from tests.support.fakes.memory_audit_log import MemoryAuditLog
from tests.support.features.compliance import BROKEN, Told
from tests.unit.features.compliance.enforcement.conftest import PHI, Clinic

VIOLATED, UNASSESSED = State.VIOLATED, State.NOT_ASSESSED
PASSED = ("compliance:SelfTest", State.ENFORCED)
STORED = [(0, 60, UNASSESSED), (120, 180, VIOLATED), (840, 900, UNASSESSED), (960, 1020, UNASSESSED)]
"""The exceptions of `Past`, in seconds."""


class Past:
    """Enabled at second 60, violated from 120 to 180, a gap from 180 to 780, disabled from 840 to 900 and at 960."""

    def __init__(self, clinic: Clinic) -> None:
        self.clinic, self.began, self.check = clinic, clinic.clock.unix_ms(), Told()
        self.assessor, _ = clinic.assessing({CheckId.TLS: self.check})
        self.entries = Records(HISTORY, Entry, meta=clinic.meta, clock=clinic.clock)

    async def play(self) -> None:
        await self.clinic.enable()
        self.clinic.trail.note(AuditEvent(at_ms=self.began, kind=Kind.ADMIN, outcome=Outcome.OK, action="admin:Enable"))
        for second in (60, 120, 180, 780, 840, 900, 960):
            self.clinic.clock.set_unix_ms(self.began + second * 1000)
            self.check.finding = BROKEN if second == 120 else None
            await (self.assessor.close if second in {840, 960} else self.assessor.assess)(PHI)
        self.clinic.clock.advance(60)

    async def edit(self, second: float, state: State | None) -> None:
        """Replaces or removes an entry, as an edit of the database does."""
        at_ms = self.began + round(second * 1000)
        name = scope_record_prefix(PHI) + zero_padded_name(at_ms)
        if state is None:
            assert await self.entries.remove(name)
        else:
            await self.entries.put(name, Entry(at_ms=at_ms, marks=(Mark(check=CheckId.TLS, state=state),)))

    def lose(self, is_lost: Callable[[AuditEvent], bool]) -> None:
        log = self.clinic.trail
        kept = [record for record in log.records if not is_lost(record.act)]
        log.records = [replace(record, sequence=number) for number, record in enumerate(kept, 1)]

    def crash(self) -> None:
        """Loses the events of this second, and continues in a new process."""
        self.lose(lambda event: event.at_ms == self.clinic.clock.unix_ms())
        self.assessor, _ = self.clinic.assessing({CheckId.TLS: self.check})

    async def run(self, *findings: CheckFinding | None) -> None:
        """Assesses once a minute."""
        for self.check.finding in findings:
            self.clinic.clock.advance(60)
            await self.assessor.assess(PHI)

    def as_of_1_1(self) -> None:
        """Release 1.1 logs no confirmations, and neither the start of a gap nor the end of a scope."""
        self.lose(lambda event: event.action == STATE_CONFIRMED)
        self.lose(lambda event: event.detail in {NOT_ENABLED, NOBODY_LOOKED})

    def context(self) -> Any:
        components = {retention_context: SimpleNamespace(history=hot_history(self.clinic.trail))}
        return SimpleNamespace(meta=self.clinic.meta, clock=self.clinic.clock, components=components)

    async def report(self, since: int = 0, scope: Scope = PHI) -> Report:
        context, now = self.context(), self.clinic.clock.unix_ms()
        period = Period(from_unix_ms=self.began + since * 1000, to_unix_ms=now)
        return await reports.build_compliance_report(
            context, scope, period, Origin(cluster="c", version="1", by="", made_unix_ms=now)
        )

    async def exceptions(self, since: int = 0, scope: Scope = PHI) -> list[tuple[int, int, State]]:
        (check,) = (one for one in (await self.report(since, scope)).assessment.checks if one.check is CheckId.TLS)
        return [
            (self.second(one.period.from_unix_ms), self.second(one.period.to_unix_ms), one.state)
            for one in check.exceptions
            if scope.bucket or one.why != NOT_ENABLED
        ]

    def second(self, unix_ms: int) -> int:
        return (unix_ms - self.began) // 1000


@pytest.fixture
async def past(clinic: Clinic, monkeypatch: pytest.MonkeyPatch) -> Past:
    monkeypatch.setattr(reports, "_collect_samples", AsyncMock(return_value=()))
    made = Past(clinic)
    await made.play()
    return made


@pytest.mark.parametrize("old", [False, True])
async def test_history_is_reported_as_stored_when_nobody_edited_it(past: Past, old: bool) -> None:
    if old:
        past.as_of_1_1()
    assert await past.exceptions() == STORED
    report = await past.report()
    assert report.notice == NOTICE
    assert not [lapse for one in report.assessment.checks for lapse in one.exceptions if "audit log" in lapse.why]


@pytest.mark.parametrize("state", [None, State.ENFORCED, State.NOT_APPLICABLE, UNASSESSED])
async def test_violation_is_reported_when_its_entry_was_edited(past: Past, state: State | None) -> None:
    past.as_of_1_1()
    await past.edit(120, state)
    assert (120, 180, VIOLATED) in await past.exceptions()
    assert (150, 180, VIOLATED) in await past.exceptions(since=150)


async def test_violation_is_reported_when_the_history_of_its_bucket_was_deleted(past: Past) -> None:
    await past.entries.trim(0)
    assert (120, 180, VIOLATED) in await past.exceptions(scope=Scope(framework=PHI.framework))


@pytest.mark.parametrize(
    ("second", "state", "old", "doubted"),
    [
        (30, State.ENFORCED, True, (30, 60)),
        (180.001, None, False, (180, 780)),
        (180.001, None, True, (180, 780)),
        (500, State.ENFORCED, False, (500, 780)),
        (840, None, True, (780, 900)),
        (960, None, False, (960, 1020)),
    ],
)
async def test_time_is_not_assessed_when_only_an_edit_calls_it_enforced(
    past: Past, second: float, state: State | None, old: bool, doubted: tuple[int, int]
) -> None:
    if old:
        past.as_of_1_1()
    await past.edit(second, state)
    assert (*doubted, UNASSESSED) in await past.exceptions()


async def test_self_test_confirms_a_state_when_the_event_of_its_change_was_lost(past: Past) -> None:
    await past.assessor.assess(PHI)
    past.lose(lambda event: event.action in {STATE_CHANGED, STATE_CONFIRMED} and past.second(event.at_ms) == 1020)
    past.clinic.clock.advance(100)
    assert await past.exceptions(since=1030) == []
    past.lose(lambda event: past.second(event.at_ms) == 1020)
    assert await past.exceptions(since=1030) == [(1030, 1120, UNASSESSED)]


async def test_change_is_not_doubted_when_its_event_is_still_on_the_way(past: Past) -> None:
    await past.assessor.assess(PHI)
    past.lose(lambda event: past.second(event.at_ms) == 1020)
    past.clinic.clock.advance(2)
    assert await past.exceptions() == STORED


async def test_change_is_not_doubted_when_the_clock_of_a_new_leader_was_behind(past: Past) -> None:
    events, past.clinic.trail = past.clinic.trail.acts, MemoryAuditLog()
    for event in events:
        past.clinic.trail.note(replace(event, at_ms=event.at_ms - 3_000 * (event.after == VIOLATED)))
    assert await past.exceptions() == STORED


async def test_report_says_so_when_the_audit_log_cannot_be_read(past: Past) -> None:
    past.clinic.trail.quorum = False
    report = await past.report()
    assert "not fully compared with the audit log" in report.notice
    assert report.notice in lay_out_report(report, "").summary
    assert await past.exceptions() == STORED


async def test_old_state_is_not_doubted_when_its_event_has_expired(past: Past, monkeypatch: pytest.MonkeyPatch) -> None:
    past.lose(lambda event: past.second(event.at_ms) < 800)
    monkeypatch.setattr("dwd.features.audit.retention.full_log.FullLog.first", AsyncMock(return_value=9))
    assert await past.exceptions() == STORED
    assert "at the start of the period" in (await past.report()).notice


async def test_state_is_confirmed_in_the_next_round_when_its_write_committed_but_failed(
    past: Past, monkeypatch: pytest.MonkeyPatch
) -> None:
    await past.run(None)
    write, absent = past.assessor.store.write, CheckFinding(state=State.NOT_APPLICABLE, why="there is no listener")

    async def commit_and_fail(*arguments: Any) -> None:
        await write(*arguments)
        raise Unavailable("meta.no_leader", "the leader changed")

    with monkeypatch.context() as patch:
        patch.setattr(past.assessor.store, "write", commit_and_fail)
        with pytest.raises(Unavailable):
            await past.run(absent)
    await past.run(*[absent] * 5)
    assert await past.exceptions(since=1080) == [(1140, 1200, UNASSESSED)]


@pytest.mark.parametrize("rounds", [0, 5])
async def test_violation_ends_as_stored_when_a_crash_lost_the_event_of_its_repair(past: Past, rounds: int) -> None:
    await past.run(BROKEN, None)
    past.crash()
    await past.run(*[None] * rounds)
    past.clinic.clock.advance(60)
    assert await past.exceptions(since=1080) == [(1080, 1140, VIOLATED), (1140, 1200, UNASSESSED)]
    assert "does not confirm" in (await past.report(since=1080)).notice
    assert not rounds or (await past.report(since=1200)).notice == NOTICE


@pytest.mark.parametrize("repaired", [False, True])
async def test_whole_violation_is_reported_when_an_edit_shortened_it(past: Past, repaired: bool) -> None:
    await past.run(BROKEN, BROKEN)
    past.crash()
    await past.run(None if repaired else BROKEN)
    if repaired:  # a real self-test is a little earlier than the change that it causes
        test = next(one for one in reversed(past.clinic.trail.acts) if (one.action, one.after) == PASSED)
        past.clinic.trail.note(replace(test, at_ms=test.at_ms - 500))
    await past.edit(1100, State.ENFORCED)
    assert (1100, 1200, VIOLATED) in await past.exceptions(since=1080)


@pytest.mark.slow
async def test_confirmations_are_rare_and_are_not_changes(past: Past) -> None:
    await past.run(None)
    count = len(past.clinic.trail.acts)
    past.assessor, _ = past.clinic.assessing({CheckId.TLS: past.check})
    await past.run(*[None] * (RETEST_MS // 60_000 + 5))
    actions = [one.action for one in past.clinic.trail.acts[count:]]
    assert (actions.count(STATE_CONFIRMED), actions.count(STATE_CHANGED)) == (2, 0)


async def test_earlier_history_is_kept_with_a_notice_when_the_audit_log_is_new(past: Past) -> None:
    await past.run(None, None)
    past.lose(lambda _: True)
    past.crash()
    await past.run(None, None)
    assert await past.exceptions() == [*STORED[:-1], (960, 1080, UNASSESSED)]
    assert "not fully compared with the audit log: it starts at" in (await past.report()).notice
    await past.edit(1230, State.NOT_APPLICABLE)
    assert await past.exceptions(since=1080) == [(1230, 1260, UNASSESSED)]


async def test_evidence_says_so_when_the_history_was_not_compared(past: Past) -> None:
    past.clinic.trail.quorum = False
    period = Period(from_unix_ms=past.began, to_unix_ms=past.clinic.clock.unix_ms())
    files = {
        member.name: b"".join([piece async for piece in member.content()])
        async for member in SOURCES["check-history"](past.context(), period, "")
    }
    assert b"hipaa.json: The states were not fully compared" in files["notice.txt"]
